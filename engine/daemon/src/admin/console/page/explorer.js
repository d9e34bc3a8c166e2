// The expandable tree of znodes. It loads the children of a znode when that is expanded, a page at a time.

import { reported } from "./dialogs.js";
import { draw, h } from "./dom.js";
import { addressOf, childOf, count, nameOf, parentOf, plural, size } from "./format.js";
import { isTransient, messageOf, read } from "./server.js";
import { button, icon } from "./widgets.js";

/** @typedef {{name: string, readable?: boolean, kind?: string | null, bytes?: number | null, children?: number | null}} Child */
/**
 * @typedef {object} Branch An expanded znode.
 * @property {Child[] | null} children Null until they are loaded.
 * @property {number} total
 * @property {number} found Number of children that match the filter.
 * @property {number} pages Number of pages that are shown.
 * @property {string} filter
 * @property {string} error
 * @property {number} loads Number of loads so far; only the newest one's result is used.
 * @property {number} due Time of the next refresh.
 */

/** Number of children from which a branch has a filter. */
const FILTER_FROM = 20;
/** Most branches that one refresh reloads. */
const RELOADS = 6;
const REFRESH_MS = 3_000;

export class Explorer {
  /** @type {Map<string, Branch>} */
  #branches = new Map();
  #selected = "/";
  #newestFirst = true;
  #needsScroll = false;

  /**
   * Selects a znode, and expands it and its ancestors.
   * @param {string} path
   */
  select(path) {
    this.#selected = path;
    this.#needsScroll = true;
    for (let at = path; at !== "/"; at = parentOf(at)) {
      this.#expand(at);
    }
    this.#expand("/");
  }

  /** Makes the next refresh reload the branches that lead to the selected znode. */
  invalidate() {
    for (const [path, branch] of this.#branches) {
      branch.due = this.#leadsToSelected(path) ? 0 : branch.due;
    }
  }

  async refresh() {
    const due = [...this.#branches].filter(([path, { due }]) => due <= Date.now() && this.#isShown(path));
    due.sort(([one, a], [other, b]) => a.due - b.due || one.length - other.length);
    for (const [at, [path, branch]] of due.entries()) {
      if (at < RELOADS || branch.due === 0) {
        await this.#load(path, branch);
      }
    }
    if (this.#needsScroll) {
      this.#needsScroll = false;
      this.#scrollToSelected();
    }
  }

  /** Scrolls only the list: `scrollIntoView` would move the page, too. */
  #scrollToSelected() {
    const list = document.querySelector(".explorer .branches");
    const [box, row] = [list, list?.querySelector(".selected")].map((element) => element?.getBoundingClientRect());
    if (list && box && row && (row.top < box.top || row.bottom > box.bottom)) {
      list.scrollTop += row.top - box.top - box.height / 3;
    }
  }

  /** @param {string} path */
  #expand(path) {
    const branch = { children: null, total: 0, found: 0, pages: 1, filter: "", error: "", loads: 0, due: 0 };
    const known = this.#branches.get(path) ?? branch;
    this.#branches.set(path, known);
    return known;
  }

  /**
   * Returns true if all ancestors are expanded, and each lists the next.
   * @param {string} path
   * @returns {boolean}
   */
  #isShown(path) {
    if (path === "/") {
      return true;
    }
    const parent = this.#branches.get(parentOf(path));
    const row = parent?.children?.find(({ name }) => name === nameOf(path));
    const isListed = this.#leadsToSelected(path) || Boolean(row?.children);
    return parent !== undefined && isListed && this.#isShown(parentOf(path));
  }

  /** @param {string} path */
  #leadsToSelected(path) {
    return path === "/" || `${this.#selected}/`.startsWith(`${path}/`);
  }

  /**
   * @param {string} path
   * @param {Branch} branch
   */
  async #load(path, branch) {
    branch.loads += 1;
    const own = branch.loads;
    const query = { path, find: branch.filter, order: this.#newestFirst ? "newest" : "name" };
    /** Pages overlap if children are created between two requests. @type {Map<string, Child>} */
    const children = new Map();
    let result = { total: 0, found: 0, error: "" };
    try {
      for (let [page, from] = [0, 0]; page === 0 || (page < branch.pages && from < result.found); page += 1) {
        const answer = await read("children", { ...query, from });
        for (const child of answer.children) {
          children.set(child.name, child);
        }
        result = { total: answer.total, found: answer.found, error: "" };
        from = answer.from + answer.page;
      }
    } catch (error) {
      if (isTransient(error)) {
        throw error;
      }
      children.clear();
      result = { total: 0, found: 0, error: messageOf(error) };
    }
    if (own === branch.loads) {
      // The server lists all children for each page, so a large branch is refreshed less often: 500,000 once a minute.
      const due = Date.now() + REFRESH_MS + (result.total * branch.pages) / 9;
      Object.assign(branch, result, { children: [...children.values()], due });
      draw();
    }
  }

  /** @param {string} path */
  #toggle(path) {
    if (!this.#branches.delete(path)) {
      reported(() => this.#load(path, this.#expand(path)))();
    }
    draw();
  }

  /**
   * @param {string} path
   * @param {Branch} branch
   * @returns {import("./dom.js").Child}
   */
  #describeBranch(path, branch) {
    const { children, total, found, filter, error } = branch;
    const reload = reported(() => this.#load(path, branch));
    const oninput = (/** @type {{target: HTMLInputElement}} */ { target }) => {
      Object.assign(branch, { filter: target.value, pages: 1 });
      setTimeout(() => branch.filter === target.value && reload(), 150);
    };
    const showMore = () => {
      branch.pages += 1;
      reload();
    };
    const rows = [...(children ?? [])];
    // The way to the selected znode is shown even if it is on a later page, or if the user may not list its parent.
    const next = this.#leadsToSelected(path) && this.#selected.slice(path === "/" ? 1 : path.length + 1).split("/")[0];
    const isCut = children === null || error !== "" || (filter === "" && rows.length < total);
    if (next && isCut && !rows.some(({ name }) => name === next)) {
      rows.unshift({ name: next });
    }
    const label = `Filter children of ${path}`;
    const field = h("input", { type: "search", placeholder: "Filter", "aria-label": label, value: filter, oninput });
    const left = found - (children?.length ?? 0);
    return h(
      "ul",
      { class: "children" },
      (total >= FILTER_FROM || filter !== "") &&
        h("li", { class: "filter" }, field, filter !== "" && h("small", {}, `${count(found)} of ${count(total)}`)),
      rows.map((child) => this.#describeRow(childOf(path, child.name), child)),
      left > 0 && h("li", {}, button(`Show more (${count(left)})`, showMore, { class: "plain more" })),
    );
  }

  /**
   * @param {string} path
   * @param {Child} child
   */
  #describeRow(path, { name, readable, kind, bytes, children }) {
    const branch = this.#branches.get(path);
    const total = children ?? (branch?.children && !branch.error ? branch.total : undefined);
    const isSelected = path === this.#selected;
    const canExpand = Boolean(total) || (!isSelected && this.#leadsToSelected(path));
    const toggle = button("", () => this.#toggle(path), {
      icon: "chevron",
      class: "plain toggle",
      tabindex: -1,
      "aria-label": `Children of ${path}`,
      "aria-expanded": String(branch !== undefined),
    });
    const about = total ? plural(total, "child", "children") : typeof bytes === "number" && size(bytes);
    const onkeydown = (/** @type {KeyboardEvent} */ event) => this.#onKey(event, path, canExpand);
    // Tab skips the other rows, which the arrow keys reach.
    const tabindex = isSelected || path === "/" ? 0 : -1;
    return h(
      "li",
      { key: name },
      h(
        "div",
        { class: isSelected ? "row selected" : "row" },
        canExpand ? toggle : h("span", { class: `leaf ${kind ?? ""}` }),
        h("a", { href: addressOf(path), title: name, "aria-current": isSelected && "true", tabindex, onkeydown }, name),
        readable === false
          ? h("small", { title: "You have no permission to read this znode" }, icon("lock"))
          : h("small", {}, kind && kind !== "persistent" && !total ? kind : about),
      ),
      canExpand && branch && this.#describeBranch(path, branch),
    );
  }

  /**
   * Up and down move between rows; right and left expand and collapse.
   * @param {KeyboardEvent} event
   * @param {string} path
   * @param {boolean} canExpand
   */
  #onKey(event, path, canExpand) {
    const links = /** @type {HTMLElement[]} */ ([...document.querySelectorAll(".explorer .row a")]);
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (event.altKey || event.metaKey) {
      return;
    }
    if (step) {
      event.preventDefault();
      links[links.indexOf(/** @type {HTMLElement} */ (event.target)) + step]?.focus();
    } else if (canExpand && event.key === (this.#branches.has(path) ? "ArrowLeft" : "ArrowRight")) {
      event.preventDefault();
      this.#toggle(path);
    }
  }

  describe() {
    const onchange = reported(() => {
      this.#newestFirst = !this.#newestFirst;
      for (const branch of this.#branches.values()) {
        branch.due = 0;
      }
      return this.refresh();
    });
    const order = h(
      "label",
      { class: "check", title: "Sort sequential znodes by descending sequence number" },
      h("input", { type: "checkbox", checked: this.#newestFirst, onchange }),
      "Newest first",
    );
    return h(
      "nav",
      { class: "card explorer", "aria-label": "Znodes" },
      h("div", { class: "card-head" }, h("h3", {}, "Znodes"), h("div", { class: "tools" }, order)),
      h("ul", { class: "branches" }, this.#describeRow("/", { name: "/" })),
    );
  }
}

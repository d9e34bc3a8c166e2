// View of the tree: the search, the expandable tree, and the selected znode.

import { draw, h } from "./dom.js";
import { Explorer } from "./explorer.js";
import { count } from "./format.js";
import { messageOf, read } from "./server.js";
import { button, card, note, pageHead, pathList } from "./widgets.js";
import { ZnodePanel } from "./znode.js";

/** @returns {import("./console.js").View} */
export function treeView() {
  const explorer = new Explorer();
  const refresh = () => Promise.all([panel.refresh(), explorer.refresh()]);
  const onChange = () => {
    explorer.invalidate();
    return refresh().finally(draw);
  };
  let panel = new ZnodePanel("/", onChange);
  /** @type {{summary: string, paths: string[]} | null} */
  let search = null;

  const closeSearch = () => {
    search = null;
    draw();
  };
  const onsubmit = async (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const typed = String(new FormData(/** @type {HTMLFormElement} */ (event.target)).get("text"));
    const text = typed.trim().replace(/(?<=.)\/+$/, "");
    const own = { summary: "Searching…", paths: [] };
    search = own;
    draw();
    try {
      const { paths, seen, complete } = await read("search", { text });
      const summary = `${count(paths.length)}${complete ? "" : " or more"} found, ${count(seen)} znodes scanned`;
      Object.assign(own, { summary, paths });
    } catch (error) {
      own.summary = messageOf(error);
    }
    draw();
  };
  const describe = () => {
    const field = h("input", {
      type: "search",
      name: "text",
      required: true,
      placeholder: "Search by name or /part/of/path",
      "aria-label": "Search all znodes",
      oninput: (/** @type {{target: HTMLInputElement}} */ { target }) => void (target.value === "" && closeSearch()),
    });
    const close = button("", closeSearch, { icon: "close", class: "plain", "aria-label": "Close the search results" });
    return [
      pageHead("Tree", h("form", { role: "search", class: "tools", onsubmit }, field, h("button", {}, "Search"))),
      search && card("Search results", close, note(search.summary), pathList(search.paths)),
      h("div", { class: panel.path === "/" ? "split root" : "split" }, explorer.describe(), panel.describe()),
    ];
  };
  const open = (/** @type {string[]} */ names) => {
    const path = `/${names.join("/")}`;
    panel = path === panel.path ? panel : new ZnodePanel(path, onChange);
    explorer.select(path);
    search = null;
    return path;
  };
  return { open, refresh, describe, intervalMs: () => panel.intervalMs(), isStale: () => panel.isStale() };
}

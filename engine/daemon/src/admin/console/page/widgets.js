// Parts that several views use: icons, buttons, cards, tables and lists of facts.

import { h } from "./dom.js";
import { addressOf } from "./format.js";

/** @typedef {import("./dom.js").Child} Child */

/** Outlines on a grid of 16 by 16. */
const ICONS = {
  ensemble: "M2.5 2.5h11v4.5h-11zM2.5 9h11v4.5h-11zM5 4.75h.01M5 11.25h.01",
  tree: "M2 2.5h5v3H2zM9 6.5h5v3H9zM9 11h5v3H9zM4.5 5.5v7H9M4.5 8H9",
  sessions: "M6 2v3M10 2v3M4 5h8v3a4 4 0 0 1-8 0zM8 12v2.5",
  requests: "M1.5 8h3l2-5 3 10 2-5h3",
  chevron: "M6 4l4 4-4 4",
  copy: "M5.5 5.5h8v8h-8zM10.5 3.5v-1h-8v8h1",
  plus: "M8 3v10M3 8h10",
  download: "M8 2.5v8M5 7.5l3 3 3-3M3 13.5h10",
  trash: "M2.5 4.5h11M6 4.5v-2h4v2M4 4.5l.6 9h6.8l.6-9",
  lock: "M3.5 7.5h9v6h-9zM5.5 7.5V5a2.5 2.5 0 0 1 5 0v2.5",
  close: "M4 4l8 8M12 4l-8 8",
  warning: "M8 2l6.5 11.5h-13zM8 6.5v3M8 11.5h.01",
};

/** @typedef {keyof typeof ICONS} Icon */

/** @param {Icon} name */
export function icon(name) {
  return h("svg", { class: "icon", viewBox: "0 0 16 16", "aria-hidden": "true" }, h("path", { d: ICONS[name] }));
}

/**
 * @param {string} text
 * @param {() => unknown} onclick
 * @param {import("./dom.js").Attributes & {icon?: Icon}} [options] Further attributes, and an icon.
 */
export function button(text, onclick, { icon: name, ...attributes } = {}) {
  return h("button", { type: "button", onclick: () => void onclick(), ...attributes }, name && icon(name), text);
}

/**
 * @param {string} text
 * @param {string} [tone] good, warn, bad or accent.
 */
export function badge(text, tone = "") {
  return h("span", { class: `badge ${tone}` }, text);
}

/**
 * @param {"warn" | "bad"} tone
 * @param {Child[]} content
 */
export function callout(tone, ...content) {
  return h("div", { class: `callout ${tone}`, role: "alert" }, icon("warning"), h("div", {}, content));
}

/** @param {Child[]} content */
export function note(...content) {
  return h("p", { class: "note" }, content);
}

/**
 * @param {string} title
 * @param {Child} tools Controls on the right of the title.
 * @param {Child[]} content
 */
export function card(title, tools, ...content) {
  const head = h("div", { class: "card-head" }, h("h3", {}, title), h("div", { class: "tools" }, tools));
  return h("section", { class: "card", "aria-label": title }, head, content);
}

/**
 * @param {string} title
 * @param {Child[]} tools
 */
export function pageHead(title, ...tools) {
  return h("div", { class: "page-head" }, h("h1", { tabindex: -1 }, title), tools);
}

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} name
 * @property {(row: Row) => Child} cell
 * @property {string} [class] `number` aligns right; `wide` wraps, and takes a whole line on a phone.
 * @property {string} [order] Name of the sort order, if the table can be sorted by this column.
 */

/**
 * Returns a table. On a phone, one with many columns shows each row as a block.
 * @template Row
 * @param {Row[]} rows
 * @param {(Column<Row> | false)[]} all
 * @param {{key?: (row: Row) => string, order?: string, descending?: boolean, onsort?: (order: string) => void}} [options]
 */
export function table(rows, all, { key, order, descending, onsort } = {}) {
  const columns = all.filter((column) => column !== false);
  const heads = columns.map(({ name, class: kind, order: own }) => {
    const sort = own && own === order && (descending ? "descending" : "ascending");
    const text = own ? button(name, () => onsort?.(own)) : name;
    return h("th", { key: name, scope: "col", class: kind, "aria-sort": sort }, text);
  });
  const cells = (/** @type {Row} */ row) =>
    columns.map(({ name, class: kind, cell }) => h("td", { key: name, class: kind, "data-label": name }, cell(row)));
  return h(
    "div",
    { class: "scrolled", tabindex: 0 },
    h(
      "table",
      { class: columns.length > 4 && "blocks" },
      h("thead", {}, h("tr", {}, heads)),
      h(
        "tbody",
        {},
        rows.map((row) => h("tr", { key: key?.(row) }, cells(row))),
      ),
    ),
  );
}

/**
 * Returns names with their values. A pair without a value is left out.
 * @param {[string, Child][]} pairs
 * @param {string} [layout] `rows`: each value beside its name.
 */
export function facts(pairs, layout = "") {
  const isOmitted = (/** @type {Child} */ value) => value === null || value === undefined || value === false;
  return h(
    "dl",
    { class: layout },
    pairs.map(([name, value]) => !isOmitted(value) && h("div", {}, h("dt", {}, name), h("dd", {}, value))),
  );
}

/** @param {string} path */
export function linkToNode(path) {
  return h("a", { href: addressOf(path), class: "mono" }, path);
}

/** @param {string} id */
export function linkToSession(id) {
  return h("a", { key: id, href: `#/sessions/${id}`, class: "mono" }, id);
}

/** @param {string[]} paths */
export function pathList(paths) {
  return h(
    "ul",
    { class: "paths" },
    paths.map((path) => h("li", { key: path }, linkToNode(path))),
  );
}

/**
 * Lets the browser save a file.
 * @param {string} name
 * @param {BlobPart} content
 */
export function download(name, content) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

// View of the tree: the children of a node, the node itself, search, and changes.

import { addressOf, count, element, facts, linkToNode, put, size, time } from "./elements.js";
import { change, read, visitor } from "./server.js";
import { bytesOf, editable, hexOf, indented, propertiesOf, textOf, toBase64 } from "./values.js";

/** @typedef {{scheme: string, id: string, perms: string}} Entry */
/**
 * @typedef {object} TreeNode
 * @property {string} path
 * @property {string | null} data
 * @property {string} kind
 * @property {number | null} ttlMs
 * @property {string | null} owner
 * @property {Record<string, any>} stat
 * @property {Entry[]} acl
 * @property {{path: string, nodes: number, mostNodes: number | null, bytes: number, mostBytes: number | null} | null} quota
 * @property {string[]} watchers
 */
/** @typedef {{name: string, kind: string, bytes: number, children: number}} Child */
/** @typedef {(text: string, undo?: () => Promise<void>) => void} Tell */

/**
 * @param {string} parent
 * @param {string} name
 */
function below(parent, name) {
  return `${parent === "/" ? "" : parent}/${name}`;
}

/** @param {string} path */
function parentOf(path) {
  return path.slice(0, path.lastIndexOf("/")) || "/";
}

/** @param {string} path */
function crumbs(path) {
  const names = path.split("/").filter((name) => name !== "");
  const links = names.map((name, at) => linkToNode(`/${names.slice(0, at + 1).join("/")}`, name));
  return element("nav", { class: "crumbs", "aria-label": "Path" }, linkToNode("/", "/"), ...links);
}

/** @param {number} children */
function childCount(children) {
  return `${count(children)} ${children === 1 ? "child" : "children"}`;
}

/**
 * Returns the list of children, with a field that narrows it.
 * @param {string} path
 */
function childList(path) {
  const [about, list] = [element("p"), element("ul", { class: "children" })];
  /** @type {Child[]} */
  let shown = [];
  const item = (/** @type {Child} */ { name, kind, bytes, children }) =>
    element(
      "li",
      {},
      linkToNode(below(path, name), name),
      element(
        "small",
        {},
        [kind !== "persistent" && kind, children > 0 && childCount(children), size(bytes)].filter(Boolean).join(" · "),
      ),
    );
  const load = async (/** @type {number} */ from) => {
    const wanted = find.value;
    const told = await read("children", { path, from, find: wanted });
    if (wanted !== find.value) {
      return; // A later answer belongs to what is typed now.
    }
    shown = from === 0 ? told.children : [...shown, ...told.children];
    const end = told.from + told.page;
    const number = told.found === told.total ? count(told.total) : `${count(told.found)} of ${count(told.total)}`;
    put(about, `${number} ${told.total === 1 ? "child" : "children"}`);
    find.toggleAttribute("hidden", told.total === 0);
    const more = element("button", { type: "button", onclick: () => void load(end) }, "Show more");
    put(list, ...shown.map(item), end < told.found && element("li", {}, more));
  };
  const find = element("input", {
    type: "search",
    placeholder: "Filter by name",
    "aria-label": "Filter children",
    oninput: () => void load(0),
  });
  const part = element("section", { class: "list", "aria-label": "Children" }, find, about, list);
  return { part, load: () => load(0) };
}

/**
 * Returns the node's data in the forms that fit it.
 * @param {Uint8Array} bytes
 * @param {string | null} text
 */
function forms(bytes, text) {
  const pre = (/** @type {string} */ shown) => element("pre", { tabindex: 0 }, shown);
  const json = text === null ? null : indented(text);
  const properties = text === null ? null : propertiesOf(text);
  /** @type {[string, () => Element][]} */
  const all = [];
  if (json !== null) {
    all.push(["JSON", () => pre(json)]);
  }
  if (text !== null) {
    all.push(["Text", () => pre(text)]);
  }
  if (properties !== null) {
    all.push(["Properties", () => facts(properties)]);
  }
  all.push(["Hex", () => pre(hexOf(bytes))]);
  const place = element("div", { class: "data" });
  const buttons = all.map(([name, show]) => {
    const choose = () => {
      buttons.forEach((other) => void other.setAttribute("aria-pressed", String(other === button)));
      put(place, show());
    };
    const button = element("button", { type: "button", "aria-pressed": false, onclick: choose }, name);
    return button;
  });
  buttons[0]?.click();
  return element("div", {}, element("div", { class: "forms", role: "group", "aria-label": "View" }, ...buttons), place);
}

/**
 * Runs a change, and tells the visitor if the server refuses it.
 * @param {Tell} tell
 * @param {() => Promise<void>} act
 */
function attempt(tell, act) {
  act().catch((error) => tell(error.message));
}

/**
 * Returns the forms that change the node.
 * @param {TreeNode} node
 * @param {Uint8Array} bytes
 * @param {string | null} text
 * @param {() => Promise<void>} reload
 * @param {Tell} tell
 */
function changes(node, bytes, text, reload, tell) {
  const { path, stat, acl, data } = node;
  const edit = text === null ? null : editable(text);
  const field = element("textarea", { "aria-label": "Data", rows: 8, spellcheck: false });
  field.value = edit?.shown ?? "";
  const save = async () => {
    const stored = toBase64(new TextEncoder().encode(edit?.stored(field.value) ?? ""));
    await change("set", { path, data: stored, version: stat.version });
    await reload();
    tell(`Saved ${path}.`, async () => {
      await change("set", { path, data, version: stat.version + 1 });
      await reload();
    });
  };
  const remove = async () => {
    if (!window.confirm(`Delete ${path}?`)) {
      return;
    }
    await change("delete", { path, version: stat.version });
    location.hash = addressOf(parentOf(path));
    // Hashes of passwords that the visitor may not see cannot be written again: then the parent's list applies.
    const isWhole = !acl.some(({ scheme, id }) => scheme === "digest" && id.endsWith(":x"));
    const again = async () => {
      await change("create", { path, data, acl: isWhole ? acl : null });
      location.hash = addressOf(path);
    };
    tell(`Deleted ${path}.`, node.kind === "persistent" ? again : undefined);
  };
  const name = element("input", { "aria-label": "Name of the new znode", placeholder: "Name", required: true });
  const value = element("input", { "aria-label": "Data of the new znode", placeholder: "Data" });
  const create = async () => {
    const made = below(path, name.value);
    await change("create", { path: made, data: toBase64(new TextEncoder().encode(value.value)) });
    location.hash = addressOf(made);
    tell(`Created ${made}.`, async () => {
      await change("delete", { path: made, version: 0 });
      location.hash = addressOf(path);
    });
  };
  const submit = (/** @type {() => Promise<void>} */ act) => (/** @type {Event} */ event) => {
    event.preventDefault();
    attempt(tell, act);
  };
  return element(
    "section",
    { class: "changes" },
    edit
      ? element("form", { onsubmit: submit(save) }, field, element("button", {}, "Save"))
      : element("p", {}, `The data (${bytes.length} bytes) cannot be edited here: it is binary or mixes line endings.`),
    element("form", { class: "bar", onsubmit: submit(create) }, name, value, element("button", {}, "Create child")),
    path !== "/" &&
      element("button", { type: "button", class: "danger", onclick: () => attempt(tell, remove) }, "Delete znode"),
  );
}

/** @param {TreeNode} node */
function properties({ stat, kind, ttlMs, owner, quota, watchers, acl }) {
  const limit = (/** @type {number | null} */ most, /** @type {(most: number) => string} */ format) =>
    most === null ? "" : ` of ${format(most)}`;
  const links = watchers.map((session) => element("a", { href: `#/sessions/${session}` }, session));
  return facts([
    ["Type", ttlMs === null ? kind : `${kind}, ${count(ttlMs)} ms`],
    ["Owner", owner && element("a", { href: `#/sessions/${owner}` }, owner)],
    ["Version", stat.version],
    ["Modified", time(stat.mtime)],
    ["Created", time(stat.ctime)],
    ["Modified (mzxid)", stat.mzxid],
    ["Created (czxid)", stat.czxid],
    ["Children modified (pzxid)", stat.pzxid],
    ["Child version (cversion)", stat.cversion],
    ["ACL version (aversion)", stat.aversion],
    [
      "Quota",
      quota &&
        `${quota.path}: ${count(quota.nodes)}${limit(quota.mostNodes, count)} znodes, ${size(quota.bytes)}${limit(quota.mostBytes, size)}`,
    ],
    ["Watched by", links.length > 0 && element("span", { class: "sessions" }, ...links)],
    [
      "ACL",
      element(
        "ul",
        {},
        ...acl.map(({ scheme, id, perms }) => element("li", {}, `${scheme}:${id} `, element("b", {}, perms))),
      ),
    ],
  ]);
}

/**
 * Returns the search, whose hits take the place of the rest while there are any.
 * @param {Element} rest
 */
function search(rest) {
  const hits = element("section", { class: "hits", "aria-live": "polite" });
  const field = element("input", {
    type: "search",
    id: "search",
    placeholder: "Search all znodes by name or /part/of/path",
    "aria-label": "Search all znodes",
    oninput: () => {
      if (field.value === "") {
        put(hits);
        rest.removeAttribute("hidden");
      }
    },
  });
  const find = async () => {
    put(hits, element("p", {}, "Searching …"));
    rest.setAttribute("hidden", "");
    const { paths, seen, complete } = await read("search", { text: field.value });
    put(
      hits,
      element("p", {}, `${count(paths.length)}${complete ? "" : " or more"} found, ${count(seen)} znodes scanned`),
      element(
        "ul",
        { class: "paths" },
        ...paths.map((/** @type {string} */ path) => element("li", {}, linkToNode(path))),
      ),
    );
  };
  const begin = (/** @type {Event} */ event) => {
    event.preventDefault();
    if (field.value !== "") {
      find().catch((error) => put(hits, element("p", {}, error.message)));
    }
  };
  const form = element(
    "form",
    { role: "search", class: "bar", onsubmit: begin },
    field,
    element("button", {}, "Search"),
  );
  return [form, hits];
}

/**
 * Returns the view.
 * @param {string} path
 * @param {Tell} tell
 */
export function treeView(path, tell) {
  const node = element("section", { class: "node", "aria-label": "Znode" });
  const children = childList(path);
  const both = element("div", { class: "tree" }, children.part, node);
  const refresh = async () => {
    /** @type {TreeNode} */
    let found;
    try {
      [found] = await Promise.all([read("node", { path }), children.load()]);
    } catch (error) {
      put(node, element("h2", {}, path), element("p", { class: "refused" }, /** @type {Error} */ (error).message));
      return;
    }
    const bytes = bytesOf(found.data ?? "");
    const text = textOf(bytes);
    const file = URL.createObjectURL(new Blob([bytes]));
    put(
      node,
      element("h2", {}, path),
      bytes.length > 0 ? forms(bytes, text) : element("p", {}, found.data === null ? "No data (null)" : "Empty data"),
      bytes.length > 0 &&
        element(
          "p",
          {},
          element("a", { href: file, download: path.split("/").pop() }, `Download ${size(bytes.length)}`),
        ),
      visitor.mayWrite && changes(found, bytes, text, refresh, tell),
      properties(found),
    );
  };
  return { title: path, content: [...search(both), crumbs(path), both], refresh, everyMs: 0 };
}

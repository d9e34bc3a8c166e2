// The selected znode: its stat, its watchers, and the actions on it.

import { AclCard, isMasked } from "./acl.js";
import { DataCard } from "./data.js";
import { notify, notifyChange, openDialog, reported } from "./dialogs.js";
import { draw, h } from "./dom.js";
import { addressOf, childOf, count, parentOf, plural, size, time } from "./format.js";
import { change, isTransient, messageOf, RequestError, read, user } from "./server.js";
import { confirmDeletion, confirmExport } from "./subtree.js";
import { badge, button, callout, card, facts, linkToSession, note } from "./widgets.js";

/**
 * @typedef {object} Stat
 * @property {string} czxid
 * @property {string} mzxid
 * @property {string} pzxid
 * @property {number} ctime
 * @property {number} mtime
 * @property {number} version
 * @property {number} cversion
 * @property {number} aversion
 * @property {number} dataLength
 * @property {number} numChildren
 */
/**
 * @typedef {object} Znode
 * @property {string} path
 * @property {string | null} data
 * @property {string} kind
 * @property {number | null} ttlMs
 * @property {string | null} owner
 * @property {Stat} stat
 * @property {import("./acl.js").Entry[]} acl
 * @property {string} permissions
 * @property {{path: string, nodes: number, mostNodes: number | null, bytes: number, mostBytes: number | null} | null} quota
 * @property {boolean} stale
 */

/** Unsaved edits by kind and path. They outlast refreshes, other views and a login. @type {Map<string, any>} */
export const drafts = new Map();

const WATCHERS_MS = 6_000;
const UNDELETABLE = ["/", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"];

/** @param {string} text */
async function copy(text) {
  if (navigator.clipboard) {
    await navigator.clipboard.writeText(text);
  } else {
    // Browsers have no Clipboard API over plain HTTP.
    const fill = (/** @type {ClipboardEvent} */ event) => {
      event.clipboardData?.setData("text/plain", text);
      event.preventDefault();
    };
    document.addEventListener("copy", fill);
    const isCopied = document.execCommand("copy");
    document.removeEventListener("copy", fill);
    if (!isCopied) {
      throw new Error("the browser does not allow copying");
    }
  }
  notify(`Copied ${text}`);
}

export class ZnodePanel {
  /** @type {Znode | null} */
  #node = null;
  /** The ACL of a znode that the user may administer, but not read. @type {import("./acl.js").Acl | null} */
  #aclOnly = null;
  #error = "";
  #loads = 0;
  /** @type {{watchers: string[], isComplete: boolean} | null} */
  #watchers = null;
  #watchersDue = 0;
  #onChange;
  #data;
  #acl;

  /**
   * @param {string} path
   * @param {() => Promise<unknown>} onChange Refreshes the view after a change.
   */
  constructor(path, onChange) {
    this.path = path;
    // A refresh that fails must not make the change look failed; the next one reports it.
    this.#onChange = () => onChange().catch(() => {});
    this.#data = new DataCard(path, drafts, this.#onChange);
    this.#acl = new AclCard(path, drafts, this.#onChange);
  }

  /** Large data is read less often: a megabyte every 12 s. */
  intervalMs() {
    return 2_000 + (this.#node?.stat.dataLength ?? 0) / 100;
  }

  isStale() {
    return this.#node?.stale ?? false;
  }

  async refresh() {
    const { path } = this;
    this.#loads += 1;
    const own = this.#loads;
    let [node, aclOnly, error] = [null, null, ""];
    try {
      node = await read("node", { path, watchers: "false" });
    } catch (failure) {
      if (isTransient(failure)) {
        throw failure;
      }
      error = messageOf(failure);
      if (failure instanceof RequestError && failure.status === 403) {
        aclOnly = await read("acl", { path }).catch(() => null);
      }
    }
    if (own === this.#loads) {
      [this.#node, this.#aclOnly, this.#error] = [node, aclOnly, error];
      draw();
      void this.#refreshWatchers();
    }
  }

  /** Nothing waits for this: it asks the other servers, which may be slow. */
  async #refreshWatchers() {
    if (this.#node && this.#watchersDue <= Date.now()) {
      this.#watchersDue = Number.POSITIVE_INFINITY;
      this.#watchers = await read("watchers", { path: this.path }).catch(() => this.#watchers);
      this.#watchersDue = Date.now() + WATCHERS_MS;
      draw();
    }
  }

  #createChild() {
    const submit = async (/** @type {Record<string, string>} */ { name = "", data = "" }) => {
      if (name.includes("/")) {
        throw new Error("a name cannot contain a slash: select the parent first");
      }
      const path = childOf(this.path, name);
      await change("create", { path, data: new TextEncoder().encode(data).toBase64() });
      /** @type {Znode | null} */
      const created = await read("node", { path, watchers: "false" }).catch(() => null);
      await this.#goTo(path);
      const undo = async () => {
        // Without czxid, this would also delete a later znode with the same path.
        await change("delete", { path, version: 0, czxid: created?.stat.czxid });
        await this.#goTo(this.path);
      };
      notifyChange(path, `Created ${path}.`, created?.kind === "persistent" ? undo : undefined);
    };
    openDialog({
      title: "Create child",
      action: "Create",
      content: [
        note(`A persistent znode with the same ACL as its parent, ${this.path}.`),
        h("label", {}, "Name", h("input", { name: "name", required: true, autofocus: true, autocomplete: "off" })),
        h("label", {}, "Data", h("textarea", { name: "data", rows: 4, spellcheck: "false" })),
      ],
      submit,
    });
  }

  /** @param {string} path */
  async #goTo(path) {
    await this.#onChange();
    location.hash = addressOf(path);
  }

  /** @param {Znode} node */
  async #delete({ path, data, acl, kind, stat: { version, czxid, aversion } }) {
    // Undo needs the exact ACL: any other could let more users in.
    const obstacle =
      kind !== "persistent"
        ? `it is ${kind === "ttl" ? "a TTL znode" : kind}`
        : isMasked(acl) && "its ACL is masked for you";
    if (!window.confirm(`Delete ${path}?${obstacle ? ` This cannot be undone, because ${obstacle}.` : ""}`)) {
      return;
    }
    // With czxid and aversion, the ACL that Undo restores is the one that the znode had last.
    await change("delete", { path, version, czxid, aversion });
    await this.#afterDeletion();
    const undo = async () => {
      await change("create", { path, data, acl });
      await this.#goTo(path);
    };
    notifyChange(path, `Deleted ${path}.`, obstacle ? undefined : undo);
  }

  async #afterDeletion() {
    this.#data.discard();
    this.#acl.discard();
    location.hash = addressOf(parentOf(this.path));
    await this.#onChange();
  }

  #describeHead() {
    const { path } = this;
    const node = this.#node;
    const names = path.split("/").slice(1);
    const crumbs = names.map((name, at) => {
      const href = addressOf(`/${names.slice(0, at + 1).join("/")}`);
      return [h("span", {}, "/"), at + 1 < names.length ? h("a", { href }, name) : name];
    });
    const isSystem = path === "/" || names[0] === "zookeeper";
    const deleteAll = () => confirmDeletion(path, (isGone) => (isGone ? this.#afterDeletion() : this.#onChange()));
    const browse = () => document.querySelector(".explorer")?.scrollIntoView();
    const actions = node && [
      user.mayWrite && node.kind !== "ephemeral" && button("Create child", () => this.#createChild(), { icon: "plus" }),
      !isSystem &&
        button(
          "Export",
          reported(() => confirmExport(path)),
          { icon: "download" },
        ),
      user.mayWrite &&
        !UNDELETABLE.includes(path) &&
        (node.stat.numChildren === 0
          ? button(
              "Delete",
              reported(() => this.#delete(node)),
              { icon: "trash", class: "danger" },
            )
          : !isSystem && button("Delete recursively", reported(deleteAll), { icon: "trash", class: "danger" })),
    ];
    const copyPath = reported(() => copy(path));
    return h(
      "div",
      { class: "node-head" },
      h(
        "div",
        { class: "title" },
        h("h2", { class: "mono", "aria-label": path, tabindex: -1 }, crumbs),
        button("", copyPath, { icon: "copy", class: "plain", "aria-label": "Copy path", title: "Copy path" }),
        node && badge(node.ttlMs === null ? node.kind : `TTL ${count(node.ttlMs)} ms`),
      ),
      h("div", { class: "tools" }, path !== "/" && button("Browse", browse, { icon: "tree", class: "phone" }), actions),
    );
  }

  /** @param {Znode} node */
  #describeStat({ stat, owner, quota }) {
    const limit = (/** @type {number | null} */ most, /** @type {(most: number) => string} */ format) =>
      most === null ? "" : ` of ${format(most)}`;
    const usage =
      quota &&
      `${count(quota.nodes)}${limit(quota.mostNodes, count)} znodes, ${size(quota.bytes)}${limit(quota.mostBytes, size)}`;
    const pairs = /** @type {const} */ (["czxid", "mzxid", "pzxid", "version", "cversion", "aversion"]);
    return card(
      "Stat",
      null,
      facts(
        [
          ...pairs.map((name) => /** @type {[string, string]} */ ([name, String(stat[name])])),
          ["ctime", time(stat.ctime)],
          ["mtime", time(stat.mtime)],
          ["dataLength", count(stat.dataLength)],
          ["numChildren", count(stat.numChildren)],
          ["ephemeralOwner", owner && linkToSession(owner)],
          [`Quota of ${quota?.path}`, usage],
        ],
        "rows",
      ),
    );
  }

  #describeWatchers() {
    const { watchers, isComplete } = this.#watchers ?? { watchers: null, isComplete: true };
    const sessions = [...new Set(watchers)];
    return card(
      "Watchers",
      sessions.length > 0 && h("small", {}, plural(sessions.length, "session")),
      sessions.length > 0
        ? h("div", { class: "watchers" }, sessions.map(linkToSession))
        : note(watchers ? "No session watches this znode." : "Loading…"),
      !isComplete && note("Some servers did not respond, so their watchers are missing."),
    );
  }

  describe() {
    const node = this.#node;
    const acl = node ? { ...node, aversion: node.stat.aversion, czxid: node.stat.czxid } : this.#aclOnly;
    return h(
      "section",
      { key: this.path, class: "node", "aria-label": "Znode" },
      this.#describeHead(),
      this.#error && callout("bad", this.#error),
      this.#data.describe(node),
      h(
        "div",
        { class: this.#acl.isEditing() ? "columns editing" : "columns" },
        node && this.#describeStat(node),
        h("div", { class: "stack" }, this.#acl.describe(acl), node && this.#describeWatchers()),
      ),
    );
  }
}

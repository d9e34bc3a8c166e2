// The data of a znode: its formats, and the editor.

import { notifyChange, reported } from "./dialogs.js";
import { draw, h } from "./dom.js";
import { nameOf, size } from "./format.js";
import { change, messageOf, user } from "./server.js";
import { editable, hexOf, indented, propertiesOf, textOf, tokensOf } from "./values.js";
import { button, callout, card, download, facts, note } from "./widgets.js";

/** @typedef {import("./znode.js").Znode} Znode */
/** @typedef {import("./dom.js").Child} Child */
/** An edit, and the znode as it was when the edit began. @typedef {{text: string, base: Znode}} Draft */

/** Longest JSON that is highlighted: each token is an element. */
const HIGHLIGHTED = 100_000;

/** @param {Child} content */
function pre(content) {
  return h("pre", { tabindex: 0 }, content);
}

/** @param {string} json */
function highlight(json) {
  return json.length > HIGHLIGHTED
    ? json
    : tokensOf(json).map(({ text, kind }) => (kind ? h("span", { class: `json-${kind}` }, text) : text));
}

/**
 * Decodes data, and describes it in each format that fits.
 * @param {string | null} data
 */
function decode(data) {
  const bytes = Uint8Array.fromBase64(data ?? "");
  const text = textOf(bytes);
  const json = text === null ? null : indented(text);
  const properties = text === null || json !== null ? null : propertiesOf(text);
  /** @type {Map<string, Child>} */
  const formats = new Map();
  if (json !== null) {
    formats.set("JSON", pre(highlight(json)));
  }
  if (text !== null) {
    formats.set("Text", text === "" ? note(data === null ? "No data (null)" : "Empty data") : pre(text));
  }
  if (properties !== null) {
    formats.set("Properties", facts(properties, "rows properties"));
  }
  if (bytes.length > 0) {
    formats.set("Hex", pre(hexOf(bytes)));
  }
  return { data, bytes, formats, isBinary: text === null, edit: text === null ? null : editable(text) };
}

/**
 * Returns why a text is not JSON; empty if it is.
 * @param {string} text
 */
function jsonFault(text) {
  try {
    JSON.parse(text);
    return "";
  } catch (error) {
    return messageOf(error);
  }
}

export class DataCard {
  #format = "";
  #decoded = decode(null);
  #isSaving = false;
  #key;
  #drafts;
  #onChange;

  /**
   * @param {string} path
   * @param {Map<string, Draft>} drafts
   * @param {() => Promise<unknown>} onChange
   */
  constructor(path, drafts, onChange) {
    this.#key = `data ${path}`;
    this.#drafts = drafts;
    this.#onChange = onChange;
  }

  discard() {
    this.#drafts.delete(this.#key);
    draw();
  }

  /**
   * Saves the draft, unless the znode is no longer as in `replaced`.
   * @param {Draft} draft
   * @param {Znode} replaced
   */
  async #save(draft, { path, data, stat: { version, czxid, aversion } }) {
    const { edit, formats } = decode(draft.base.data);
    const stored = edit?.stored(draft.text) ?? draft.text;
    const fault = formats.has("JSON") && jsonFault(stored);
    if (fault && !window.confirm(`The data is no longer valid JSON: ${fault}. Save it anyway?`)) {
      return;
    }
    const saved = new TextEncoder().encode(stored).toBase64();
    this.#isSaving = true;
    draw();
    try {
      await change("set", { path, data: saved, version, czxid });
      await this.#onChange();
    } finally {
      this.#isSaving = false;
    }
    const newer = this.#drafts.get(this.#key);
    if (newer === draft) {
      this.#drafts.delete(this.#key);
    } else if (newer) {
      // The user has typed on meanwhile, which continues from the saved version.
      newer.base = { ...newer.base, data: saved, stat: { ...newer.base.stat, version: version + 1, czxid } };
    }
    notifyChange(path, `Saved ${path}.`, async () => {
      // Under another ACL, the former data might reach users who could not read it before.
      await change("set", { path, data, version: version + 1, czxid, aversion });
      await this.#onChange();
    });
  }

  /**
   * @param {Znode | null} node
   * @param {Znode} base
   * @param {Draft | undefined} draft
   */
  #describeEditor(node, base, draft) {
    const unchanged = this.#decoded.edit?.shown ?? "";
    const text = draft?.text ?? unchanged;
    const oninput = (/** @type {{target: HTMLTextAreaElement}} */ { target }) => {
      if (node && target.value === unchanged && !this.#isSaving) {
        this.#drafts.delete(this.#key);
      } else {
        this.#drafts.set(this.#key, { text: target.value, base });
      }
      // The editor stays when the data turns into another format.
      this.#format = "Text";
      draw();
    };
    const hasConflict =
      node && !this.#isSaving && (node.stat.version !== base.stat.version || node.stat.czxid !== base.stat.czxid);
    const save = (/** @type {Znode} */ replaced) => reported(async () => draft && this.#save(draft, replaced));
    const rows = Math.min(Math.max(text.split("\n", 15).length, Math.ceil(text.length / 90), 3), 14);
    const placeholder = node?.data === null && !draft ? "No data (null)" : "Empty data";
    const onfocus = () => {
      this.#format = "Text";
    };
    return [
      h("textarea", { "aria-label": "Data", rows, spellcheck: "false", placeholder, value: text, oninput, onfocus }),
      hasConflict &&
        callout("warn", `The znode has changed since you began to edit: it now has version ${node.stat.version}.`),
      draft &&
        h(
          "div",
          { class: "tools end" },
          h("small", {}, "Unsaved changes"),
          button("Discard", () => this.discard()),
          hasConflict && button("Overwrite", save(node), { class: "danger" }),
          button("Save", save(base), { class: "primary", disabled: this.#isSaving || !node }),
        ),
    ];
  }

  /** @param {Znode | null} node Null if it cannot be read (any more); a draft is still shown. */
  describe(node) {
    const draft = this.#drafts.get(this.#key);
    const base = draft?.base ?? node;
    if (!base) {
      return null;
    }
    if (node && node.data !== this.#decoded.data) {
      this.#decoded = decode(node.data);
    }
    const { bytes, formats, isBinary, edit } = this.#decoded;
    const names = [...new Set([...(draft && !formats.has("Text") ? ["Text"] : []), ...formats.keys()])];
    const format = names.includes(this.#format) ? this.#format : draft ? "Text" : (names[0] ?? "");
    const mayWrite = user.mayWrite && Boolean(node?.permissions.includes("w"));
    const hasEditor = draft !== undefined || (mayWrite && edit !== null);
    const tab = (/** @type {string} */ name) => {
      const choose = () => {
        this.#format = name;
        draw();
      };
      const text = name === "Text" && hasEditor ? "Edit" : name;
      return button(text, choose, { key: name, "aria-pressed": String(name === format) });
    };
    const save = () => download(nameOf(base.path) || "root", bytes);
    const tools = [
      bytes.length > 0 && h("small", {}, isBinary && "Binary data, ", size(bytes.length)),
      names.length > 1 && h("div", { class: "tabs", role: "group", "aria-label": "Format" }, names.map(tab)),
      bytes.length > 0 &&
        button("", save, {
          icon: "download",
          class: "plain",
          "aria-label": "Download the data",
          title: "Download the data",
        }),
    ];
    const content = format === "Text" && hasEditor ? this.#describeEditor(node, base, draft) : formats.get(format);
    return card(
      "Data",
      tools,
      h("div", { key: format, class: "data" }, content),
      mayWrite && !isBinary && !edit && note("The text mixes line endings, which the editor would change."),
    );
  }
}

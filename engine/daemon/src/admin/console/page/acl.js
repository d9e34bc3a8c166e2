// The ACL of a znode, and its editor.

import { notifyChange, openDialog, reported } from "./dialogs.js";
import { draw, h } from "./dom.js";
import { change, user } from "./server.js";
import { button, callout, card, note } from "./widgets.js";

/** @typedef {{scheme: string, id: string, perms: string}} Entry */
/** @typedef {{acl: Entry[], aversion: number, czxid?: string, permissions: string}} Acl */
/** The edited entries, and the version that they were copied from. @typedef {Omit<Acl, "permissions">} Draft */

const PERMISSIONS = Object.entries({ c: "create", d: "delete", r: "read", w: "write", a: "admin" });
/** The form of each scheme's ID. @type {Record<string, string>} */
const SCHEMES = {
  world: "anyone",
  auth: "your current identities",
  digest: "user:hash (base64), not the password",
  ip: "10.0.0.0/8",
  sasl: "principal",
  x509: "CN=name",
};

/** Entries whose ID the user has typed. @type {WeakSet<Entry>} */
const typed = new WeakSet();

/**
 * Returns true if the server has hidden password hashes, as it does without the admin permission.
 * @param {Entry[]} acl
 */
export function isMasked(acl) {
  return acl.some(({ scheme, id }) => scheme === "digest" && id.endsWith(":x"));
}

/** @param {Entry} entry */
function describeEntry({ scheme, id, perms }) {
  const letters = PERMISSIONS.map(([letter, name]) =>
    perms.includes(letter) ? h("b", { title: name }, letter) : h("span", { title: `no ${name}` }, "-"),
  );
  return h("li", {}, h("span", { class: "mono" }, `${scheme}:${id}`), h("span", { class: "perms mono" }, letters));
}

/**
 * @param {Entry} entry
 * @param {Entry[]} all
 */
function describeFields(entry, all) {
  /** @type {(edit: (field: HTMLInputElement) => void) => (event: {target: HTMLInputElement}) => void} */
  const handler = (edit) => (event) => {
    edit(event.target);
    draw();
  };
  const setScheme = handler(({ value }) =>
    Object.assign(entry, { scheme: value, id: value === "world" ? "anyone" : "" }),
  );
  const schemes = [...new Set([...Object.keys(SCHEMES), entry.scheme])].map((value) => h("option", { value }, value));
  const boxes = PERMISSIONS.map(([letter, name]) => {
    const onchange = handler(({ checked }) => {
      entry.perms = entry.perms.replace(letter, "") + (checked ? letter : "");
    });
    const box = h("input", { type: "checkbox", checked: entry.perms.includes(letter), onchange });
    return h("label", { class: "check" }, box, name);
  });
  const remove = () => {
    all.splice(all.indexOf(entry), 1);
    draw();
  };
  return h(
    "li",
    {},
    h("select", { "aria-label": "Scheme", value: entry.scheme, onchange: setScheme }, schemes),
    h("input", {
      class: "mono",
      "aria-label": "ID",
      placeholder: SCHEMES[entry.scheme],
      required: true,
      // A password typed in place of its hash would be stored, and shown, as it is.
      pattern: entry.scheme === "digest" && typed.has(entry) && "[^:]*:[A-Za-z0-9+\\/]{27,}={0,2}",
      title: SCHEMES[entry.scheme],
      disabled: entry.scheme === "world" || entry.scheme === "auth",
      value: entry.id,
      oninput: handler(({ value }) => typed.add(Object.assign(entry, { id: value }))),
    }),
    h("div", { class: "tools" }, boxes),
    button("", remove, { icon: "trash", class: "plain", "aria-label": "Remove entry" }),
  );
}

export class AclCard {
  #path;
  #drafts;
  #onChange;
  #isSaving = false;

  /**
   * @param {string} path
   * @param {Map<string, Draft>} drafts
   * @param {() => Promise<unknown>} onChange
   */
  constructor(path, drafts, onChange) {
    this.#path = path;
    this.#drafts = drafts;
    this.#onChange = onChange;
  }

  get #key() {
    return `acl ${this.#path}`;
  }

  isEditing() {
    return this.#drafts.has(this.#key);
  }

  discard() {
    this.#drafts.delete(this.#key);
    draw();
  }

  /**
   * Saves the draft, after a warning if it locks the user out. There is no Undo, which could widen the ACL.
   * @param {Draft} draft
   * @param {string} before The user's permissions now.
   */
  async #save(draft, before) {
    const path = this.#path;
    const body = structuredClone({ path, ...draft });
    const apply = async () => {
      this.#isSaving = true;
      try {
        await change("set-acl", body);
        await this.#onChange();
      } finally {
        this.#isSaving = false;
      }
      this.discard();
      notifyChange(path, `Saved the ACL of ${path}.`);
    };
    const { permissions } = await change("set-acl", { ...body, dryRun: true });
    const loses = (/** @type {string} */ letter) => before.includes(letter) && !permissions.includes(letter);
    if (!loses("a") && !loses("r")) {
      return apply();
    }
    openDialog({
      title: "Lock yourself out?",
      action: "Save anyway",
      isDangerous: true,
      content: [
        loses("r") && callout("warn", `You will no longer be able to read ${path} or to list its children.`),
        loses("a") && callout("bad", "You will lose the admin permission, so you cannot change this ACL back."),
        note(`Your permissions afterwards: ${permissions || "none"}.`),
      ],
      submit: apply,
    });
  }

  /**
   * @param {Draft} draft
   * @param {Acl | null} current
   */
  #describeEditor(draft, current) {
    const add = () => {
      draft.acl.push({ scheme: "digest", id: "", perms: "r" });
      draw();
    };
    const onsubmit = (/** @type {Event} */ event) => {
      event.preventDefault();
      reported(() => this.#save(draft, current?.permissions ?? "ra"))();
    };
    const hasConflict = current && !this.#isSaving && current.aversion !== draft.aversion;
    return h(
      "form",
      { onsubmit },
      h(
        "ul",
        { class: "acl-editor" },
        draft.acl.map((entry) => describeFields(entry, draft.acl)),
      ),
      hasConflict && callout("warn", "The ACL has changed since you began to edit. Cancel to see the new one."),
      h(
        "div",
        { class: "tools end" },
        button("Add entry", add, { icon: "plus", class: "first" }),
        button("Cancel", () => this.discard()),
        h("button", { class: "primary", disabled: draft.acl.length === 0 || this.#isSaving }, "Save ACL"),
      ),
    );
  }

  /** @param {Acl | null} current Null if it cannot be read (any more); a draft is still shown. */
  describe(current) {
    const draft = this.#drafts.get(this.#key);
    if (draft) {
      return card("ACL", null, this.#describeEditor(draft, current));
    }
    if (!current) {
      return null;
    }
    const { acl, aversion, czxid, permissions } = current;
    const edit = () => {
      this.#drafts.set(this.#key, { acl: structuredClone(acl), aversion, czxid });
      draw();
    };
    const mayAdminister = permissions.includes("a");
    return card(
      "ACL",
      user.mayWrite && mayAdminister && button("Edit ACL", edit, { class: "small" }),
      h("ul", { class: "acl" }, acl.map(describeEntry)),
      note(`Your permissions: ${permissions}.`, !mayAdminister && isMasked(acl) && " Password hashes are masked."),
    );
  }
}

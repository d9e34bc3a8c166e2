// The modal dialog, the notice that reports the result of an action, and the offers to undo changes.

import { draw, h } from "./dom.js";
import { messageOf } from "./server.js";
import { button, callout } from "./widgets.js";

/** @typedef {import("./dom.js").Child} Child */
/**
 * @typedef {object} Dialog
 * @property {string} title
 * @property {Child} content
 * @property {string} [action] Text of the submit button; without one the dialog only informs.
 * @property {boolean} [isDangerous]
 * @property {(fields: Record<string, string>) => Promise<unknown>} [submit] If it fails, the dialog shows the error.
 */

/** @type {(Dialog & {number: number, error?: string, isBusy?: boolean}) | null} */
let dialog = null;
let opened = 0;
/** @type {{text: string, isError: boolean} | null} */
let notice = null;
/**
 * The last change of each znode, by path, until it is undone or dismissed. It may hold the only copy of the data.
 * @type {Map<string, {text: string, undo: () => Promise<unknown>, isBusy: boolean}>}
 */
export const undos = new Map();

/** Time after which a notice goes away, unless it reports an error. */
const NOTICE_MS = 8_000;

/** @param {Dialog} wanted */
export function openDialog(wanted) {
  opened += 1;
  dialog = { ...wanted, number: opened };
  draw();
  document.querySelector("dialog")?.showModal();
}

export function describeDialog() {
  const own = dialog;
  if (!own) {
    return null;
  }
  const close = () => {
    if (dialog === own) {
      dialog = null;
      // Closing it before it is removed returns the focus to where it was.
      document.querySelector("dialog")?.close();
      draw();
    }
  };
  const onsubmit = async (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const fields = [...new FormData(/** @type {HTMLFormElement} */ (event.target))];
    own.isBusy = true;
    draw();
    try {
      await own.submit?.(Object.fromEntries(fields.map(([name, value]) => [name, String(value)])));
      close();
    } catch (error) {
      Object.assign(own, { error: messageOf(error), isBusy: false });
      if (dialog === own) {
        draw();
      } else {
        showError(error);
      }
    }
  };
  const style = own.isDangerous ? "primary danger" : "primary";
  return h(
    "dialog",
    { key: own.number, "aria-label": own.title, onclose: close },
    h(
      "form",
      { onsubmit },
      h("h2", { tabindex: own.isBusy !== undefined && -1 }, own.title),
      own.content,
      own.error && callout("bad", own.error),
      h(
        "div",
        { class: "tools end" },
        button(own.action ? "Cancel" : "Close", close, { disabled: own.isBusy }),
        own.action && h("button", { class: style, disabled: own.isBusy }, own.action),
      ),
    ),
  );
}

/** @param {string} text */
export function notify(text) {
  const own = { text, isError: false };
  notice = own;
  draw();
  setTimeout(() => notice === own && clearNotice(), NOTICE_MS);
}

/**
 * Reports a change of a znode, which ends the offer to undo its previous one.
 * @param {string} path
 * @param {string} text
 * @param {() => Promise<unknown>} [undo]
 */
export function notifyChange(path, text, undo) {
  undos.delete(path);
  if (undo) {
    undos.set(path, { text, undo, isBusy: false });
    clearNotice();
  } else {
    notify(text);
  }
}

/** @param {unknown} error */
export function showError(error) {
  notice = { text: messageOf(error), isError: true };
  draw();
}

export function clearNotice() {
  notice = null;
  draw();
}

/**
 * Returns a handler that runs an action and reports its failure.
 * @param {() => Promise<unknown>} action
 */
export function reported(action) {
  return () => void action().catch(showError);
}

export function describeNotice() {
  const dismiss = (/** @type {() => void} */ onclick) =>
    button("", onclick, { icon: "close", class: "plain", "aria-label": "Dismiss" });
  const offers = [...undos].reverse().map(([path, offer]) => {
    const revert = async () => {
      offer.isBusy = true;
      clearNotice();
      await offer.undo().finally(() => {
        offer.isBusy = false;
      });
      notifyChange(path, `Undid the change of ${path}.`);
    };
    const discard = () => {
      undos.delete(path);
      draw();
    };
    // The second click of a double click would hit the next offer, which takes this one's place.
    const onclick = (/** @type {MouseEvent} */ event) => void (event.detail <= 1 && reported(revert)());
    const undo = h("button", { type: "button", onclick, disabled: offer.isBusy }, "Undo");
    return h("div", { key: path }, h("span", {}, offer.text), undo, dismiss(discard));
  });
  return h(
    "div",
    { id: "notice", role: "status" },
    notice && h("div", { class: notice.isError && "bad" }, h("span", {}, notice.text), dismiss(clearNotice)),
    offers,
  );
}

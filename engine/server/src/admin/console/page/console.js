// The console: chooses the view by the address, keeps it up to date, and lets visitors log in.

import { element, put } from "./elements.js";
import { ensembleView } from "./ensemble.js";
import { requestsView } from "./requests.js";
import { logIn, logOut, Refused, visit, visitor } from "./server.js";
import { sessionsView } from "./sessions.js";
import { treeView } from "./tree.js";

/**
 * @typedef {object} View
 * @property {string} title
 * @property {Element[]} content
 * @property {() => Promise<void>} refresh
 * @property {number} everyMs Time between two refreshes; 0 for a view that stays as it is.
 */

/** Time until the next attempt while the server does not answer. */
const AGAIN_MS = 2_000;

/** @param {string} id */
function place(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}

/**
 * Tells the visitor something, which can perhaps be undone.
 * @param {string} text
 * @param {() => Promise<void>} [undo]
 */
function tell(text, undo) {
  const back = () => {
    put(place("notice"));
    undo?.().catch((error) => tell(error.message));
  };
  put(
    place("notice"),
    element("span", {}, text),
    undo && element("button", { type: "button", onclick: back }, "Undo"),
    element("button", { type: "button", "aria-label": "Close", onclick: () => put(place("notice")) }, "×"),
  );
}

/** @returns {View} */
function chosen() {
  const [, name = "", ...rest] = location.hash.split("/");
  switch (name) {
    case "tree":
      return treeView(`/${rest.map(decodeURIComponent).join("/")}`, tell);
    case "sessions":
      return sessionsView(rest[0] ?? "", tell);
    case "requests":
      return requestsView();
    default:
      return ensembleView();
  }
}

// One view is shown at a time. It is not refreshed while nobody can see it.

/** @type {View} */
let view;
/** @type {number | undefined} */
let timer;
let isLost = false;

async function refresh() {
  clearTimeout(timer);
  const refreshed = view;
  let next = refreshed.everyMs;
  try {
    if (isLost) {
      await visit(); // The server may have been started again, and then knows no visits.
      showVisitor();
    }
    await refreshed.refresh();
    if (isLost) {
      isLost = false;
      put(place("notice"));
    }
  } catch (error) {
    if (error instanceof Refused && error.status !== 503) {
      tell(error.message);
    } else {
      isLost = true;
      next = AGAIN_MS;
      tell(error instanceof Refused ? error.message : "The server is not responding. Retrying …");
    }
  }
  if (refreshed === view && next > 0 && !document.hidden) {
    clearTimeout(timer);
    timer = setTimeout(refresh, next);
  }
}

function show() {
  view = chosen();
  document.title = `${view.title} · Ringkeeper`;
  const [, name = ""] = location.hash.split("/");
  for (const link of document.querySelectorAll("header nav a")) {
    const isCurrent = link.getAttribute("href")?.startsWith(`#/${name || "ensemble"}`);
    link.toggleAttribute("data-current", isCurrent);
    link.setAttribute("aria-current", isCurrent ? "page" : "false");
  }
  put(place("view"), ...view.content);
  void refresh();
}

// Who the visitor is.

function showVisitor() {
  const names = visitor.identities.map(({ scheme, name }) => `${name} (${scheme})`);
  const leave = async () => {
    await logOut();
    showVisitor();
    show();
  };
  const shown = [visitor.super && "super user", ...names].filter(Boolean).join(", ");
  put(
    place("visitor"),
    shown && element("span", {}, shown),
    visitor.identities.some(({ scheme }) => scheme !== "x509") || visitor.super
      ? element("button", { type: "button", onclick: () => void leave() }, "Log out")
      : element("button", { type: "button", onclick: () => loginDialog().showModal() }, "Log in"),
  );
}

function loginDialog() {
  const option = (/** @type {string} */ value, /** @type {string} */ text) => element("option", { value }, text);
  const scheme = element(
    "select",
    { name: "scheme" },
    visitor.hasDigest && option("digest", "digest (addauth)"),
    visitor.hasSasl && option("sasl", "SASL"),
  );
  const user = element("input", { name: "user", autocomplete: "username", required: true, autofocus: true });
  const password = element("input", { name: "password", type: "password", autocomplete: "current-password" });
  const refusal = element("p", { class: "refused", role: "alert" });
  const enter = async (/** @type {Event} */ event) => {
    event.preventDefault();
    try {
      await logIn(scheme.value, user.value, password.value);
    } catch (error) {
      return put(refusal, /** @type {Error} */ (error).message);
    }
    dialog.close();
    showVisitor();
    show();
  };
  const label = (/** @type {string} */ text, /** @type {Element} */ field) => element("label", {}, text, field);
  const dialog = element(
    "dialog",
    { "aria-label": "Log in", onclose: () => dialog.remove() },
    element(
      "form",
      { onsubmit: enter },
      element("h2", {}, "Log in"),
      element("p", {}, "ACLs determine what you can see, as for any client."),
      !window.isSecureContext && element("p", { class: "refused" }, "Unencrypted connection: the password is exposed."),
      label("Scheme", scheme),
      label("User", user),
      label("Password", password),
      refusal,
      element(
        "div",
        { class: "bar" },
        element("button", {}, "Log in"),
        element("button", { type: "button", onclick: () => dialog.close() }, "Cancel"),
      ),
    ),
  );
  document.body.append(dialog);
  return dialog;
}

document.addEventListener("visibilitychange", () => {
  if (!document.hidden) {
    void refresh();
  }
});
document.addEventListener("keydown", (event) => {
  const isTyping = event.target instanceof HTMLElement && event.target.matches("input, textarea, select");
  if (event.key === "/" && !isTyping) {
    event.preventDefault();
    document.querySelector("main")?.querySelector("input")?.focus();
  }
});
window.addEventListener("hashchange", show);

try {
  await visit();
} catch {
  isLost = true;
}
showVisitor();
show();

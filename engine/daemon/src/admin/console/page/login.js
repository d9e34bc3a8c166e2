// Shows who the user is, and lets them log in and out.

import { openDialog, reported } from "./dialogs.js";
import { h } from "./dom.js";
import { isLoggedIn, logIn, logOut, user } from "./server.js";
import { button, callout, note } from "./widgets.js";

/** @param {() => void} onLogin */
function openLogin(onLogin) {
  const schemes = [
    user.hasDigest && h("option", { value: "digest" }, "digest (addauth)"),
    user.hasSasl && h("option", { value: "sasl" }, "SASL"),
  ];
  openDialog({
    title: "Log in",
    action: "Log in",
    content: [
      note("ACLs determine what you can see and change, as for any client."),
      !window.isSecureContext && callout("warn", "Unencrypted connection: the password is exposed."),
      h("label", {}, "Scheme", h("select", { name: "scheme" }, user.needsSasl ? schemes.reverse() : schemes)),
      h("label", {}, "User", h("input", { name: "user", autocomplete: "username", required: true, autofocus: true })),
      h("label", {}, "Password", h("input", { name: "password", type: "password", autocomplete: "current-password" })),
    ],
    submit: (fields) => logIn(fields).then(onLogin),
  });
}

/**
 * @param {() => void} onLogin
 * @param {() => void} onLogout
 */
export function describeUser(onLogin, onLogout) {
  const names = user.identities.map(({ scheme, name }) => `${name} (${scheme})`);
  const shown = names.join(", ");
  const leave = reported(() => logOut().then(onLogout));
  return h(
    "div",
    { class: "user" },
    h(
      "span",
      { title: shown },
      shown || "Anonymous",
      user.super && h("small", {}, "Super user"),
      isLoggedIn() && user.needsSasl && h("small", {}, "The tree needs a SASL login"),
      !user.mayWrite && h("small", {}, "Read-only console"),
    ),
    (!isLoggedIn() || user.needsSasl) && button("Log in", () => openLogin(onLogin)),
    isLoggedIn() && button("Log out", leave),
  );
}

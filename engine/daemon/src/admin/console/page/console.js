// The console's frame: chooses the view by the address, and keeps it up to date.

import { clearNotice, describeDialog, describeNotice, undos } from "./dialogs.js";
import { draw, h, mount } from "./dom.js";
import { ensembleView } from "./ensemble.js";
import { describeUser } from "./login.js";
import { requestsView } from "./requests.js";
import { messageOf } from "./server.js";
import { sessionsView } from "./sessions.js";
import { describeBanner, ensemble, health, isDisconnected, refreshStatus } from "./status.js";
import { treeView } from "./tree.js";
import { icon } from "./widgets.js";
import { drafts } from "./znode.js";

/**
 * @typedef {object} View
 * @property {(rest: string[]) => string} open Takes the rest of the address, and returns the title.
 * @property {() => Promise<unknown>} refresh
 * @property {() => number} intervalMs
 * @property {() => import("./dom.js").Child} describe
 * @property {() => boolean} [isStale]
 */

/** @type {{name: import("./widgets.js").Icon, text: string, create: () => View}[]} */
const VIEWS = [
  { name: "ensemble", text: "Ensemble", create: ensembleView },
  { name: "tree", text: "Tree", create: treeView },
  { name: "sessions", text: "Sessions", create: sessionsView },
  { name: "requests", text: "Requests", create: requestsView },
];
const STATUS_MS = 2_000;
/** A slow refresh of a view is repeated less often, so that an open console does not add to an overload. */
const SLOWDOWN = 3;
const MAX_INTERVAL_MS = 30_000;

/** Views keep their state while others are shown. @type {Map<string, View>} */
const views = new Map();
let current = { name: "", view: ensembleView(), failure: "" };

/**
 * Repeats a task while the page is visible. Returns a function that runs it at once.
 * @param {() => Promise<void>} task
 * @param {(tookMs: number) => number} intervalMs
 */
function repeat(task, intervalMs) {
  let [timer, runs] = [0, 0];
  const run = async () => {
    clearTimeout(timer);
    runs += 1;
    const [own, began] = [runs, performance.now()];
    await task();
    draw();
    if (own === runs && !document.hidden) {
      timer = setTimeout(run, intervalMs(performance.now() - began));
    }
  };
  document.addEventListener("visibilitychange", () => document.hidden || run());
  return run;
}

const refreshView = repeat(
  async () => {
    const own = current;
    own.failure = await own.view.refresh().then(() => "", messageOf);
  },
  (tookMs) => Math.max(current.view.intervalMs(), Math.min(SLOWDOWN * tookMs, MAX_INTERVAL_MS)),
);

/**
 * A part of an address that someone has typed may have a bare percent sign.
 * @param {string} part
 */
function decode(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

function route() {
  const [, wanted, ...rest] = location.hash.split("/");
  const { name, create } = VIEWS.find(({ name }) => name === wanted) ?? { name: "ensemble", create: ensembleView };
  const view = views.get(name) ?? create();
  views.set(name, view);
  current = { name, view, failure: "" };
  document.title = `${view.open(rest.filter(Boolean).map(decode))} · Ringkeeper`;
  draw();
  void refreshView();
}

/** Forgets what was read with the former identities. */
function reset() {
  views.clear();
  route();
  clearNotice();
}

function onLogout() {
  drafts.clear();
  undos.clear();
  reset();
}

function describeSidebar() {
  const { text, tone } = health();
  const logo = h("svg", { viewBox: "0 0 32 32", "aria-hidden": "true" }, h("circle", { cx: 16, cy: 16, r: 11 }));
  const links = VIEWS.map(({ name, text }) =>
    h("a", { href: `#/${name}`, "aria-current": name === current.name && "page" }, icon(name), text),
  );
  const server = ensemble?.name ? `${ensemble.name} · server ${ensemble.own}` : "Standalone";
  return h(
    "header",
    {},
    h("a", { class: "brand", href: "#/ensemble" }, logo, h("span", {}, "Ringkeeper")),
    h("div", { class: "cluster" }, h("span", { class: `health ${tone}` }, text), ensemble && h("small", {}, server)),
    h("nav", { "aria-label": "Views" }, links),
    describeUser(reset, onLogout),
  );
}

mount(() => {
  const { name, view, failure } = current;
  const isStale = view.isStale !== undefined && (view.isStale() || ensemble?.serving === false);
  const banner = h("div", { class: "banner" }, describeBanner(isStale, failure));
  const classes = `view ${name} ${isDisconnected() ? "stale" : ""}`;
  const main = h("main", {}, banner, h("div", { key: name, class: classes }, view.describe()));
  return [describeSidebar(), main, describeNotice(), describeDialog()];
});

document.addEventListener("keydown", (event) => {
  const isTyping = event.target instanceof HTMLElement && event.target.matches("input, textarea, select");
  if (event.key === "/" && !isTyping) {
    event.preventDefault();
    /** @type {HTMLElement | null} */ (document.querySelector("main input[type=search]"))?.focus();
  }
});
window.addEventListener("beforeunload", (event) => drafts.size > 0 && event.preventDefault());
window.addEventListener("hashchange", () => {
  route();
  window.scrollTo(0, 0);
});

route();
// After an outage, the view must not wait out the slowdown that its unanswered request has caused.
void repeat(
  () => refreshStatus(refreshView),
  () => STATUS_MS,
)();

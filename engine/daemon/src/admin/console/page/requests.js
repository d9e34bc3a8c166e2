// View of the requests: the busiest clients and paths, the largest namespaces, slow and throttled requests, and recent
// changes.

import { h } from "./dom.js";
import { count, millis, percent, rate, size, time } from "./format.js";
import { read } from "./server.js";
import { ensemble } from "./status.js";
import { badge, callout, card, linkToNode, note, pageHead, table } from "./widgets.js";

/** @typedef {{address: string, server: number, connections: number, load: number}} ClientLoad */
/** @typedef {{path: string, reads: number, writes: number}} HotPath */
/** @typedef {{znodes: number, bytes: number, memory: number}} Usage */
/** @typedef {Usage & Partial<HotPath>} Namespace */
/** @typedef {{server: number, line: string}} Refusal */
/**
 * @typedef {object} SlowRequest
 * @property {number} answered
 * @property {number} duration_ms
 * @property {string} operation
 * @property {string | null} path
 * @property {string} remote_socket_address
 * @property {Record<string, number> | null} stages_ms
 */
/** @typedef {{at: number, user: string | null, address: string | null, operation: string, path: string | null, result: string}} Change */

/**
 * Links to a path, unless its end is hidden from this user: then it ends with a slash.
 * @param {string | null} path
 */
function known(path) {
  return path && (path === "/" || !path.endsWith("/")) ? linkToNode(path) : path;
}

/** @param {SlowRequest} request */
function slowest({ stages_ms: stages }) {
  const all = Object.entries(stages ?? {}).sort(([, one], [, other]) => other - one);
  return all
    .slice(0, 3)
    .map(([name, took]) => `${name} ${millis(took)}`)
    .join(", ");
}

/** @param {ClientLoad[]} clients */
function describeClients(clients) {
  /** @type {(import("./widgets.js").Column<ClientLoad> | false)[]} */
  const columns = [
    { name: "Address", class: "wide", cell: ({ address }) => h("a", { href: `#/sessions/from/${address}` }, address) },
    ensemble?.name !== null && { name: "Server", class: "number", cell: ({ server }) => server },
    { name: "Connections", class: "number", cell: ({ connections }) => count(connections) },
    { name: "Load", class: "number", cell: ({ load }) => percent(load) },
  ];
  return card(
    "Busiest clients",
    h("small", {}, "Last 10 s"),
    clients.length === 0
      ? note("None.")
      : [
          table(clients, columns, { key: ({ server, address }) => `${server} ${address}` }),
          note("100% is one core. Estimated from counted work, not measured."),
        ],
  );
}

/** @param {HotPath[]} paths */
function describePaths(paths) {
  /** @type {import("./widgets.js").Column<HotPath>[]} */
  const columns = [
    { name: "Path", class: "wide", cell: ({ path }) => known(path) },
    { name: "Reads/s", class: "number", cell: ({ reads }) => rate(reads) },
    { name: "Writes/s", class: "number", cell: ({ writes }) => rate(writes) },
  ];
  const content = paths.length === 0 ? note("None yet.") : table(paths, columns, { key: ({ path }) => path });
  return card("Hot paths", h("small", {}, "One request in 32 is sampled"), content);
}

/**
 * @param {Namespace[]} namespaces
 * @param {Usage} total
 */
function describeNamespaces(namespaces, total) {
  /** @type {import("./widgets.js").Column<Namespace>[]} */
  const columns = [
    { name: "Path", class: "wide", cell: ({ path }) => (path ? linkToNode(path) : "Others, hidden or smaller") },
    { name: "Memory", class: "number", cell: ({ memory }) => size(memory) },
    { name: "Znodes", class: "number", cell: ({ znodes }) => count(znodes) },
    { name: "Size", class: "number", cell: ({ bytes }) => size(bytes) },
    { name: "Reads/s", class: "number", cell: ({ reads }) => (reads === undefined ? "–" : rate(reads)) },
    { name: "Writes/s", class: "number", cell: ({ writes }) => (writes === undefined ? "–" : rate(writes)) },
  ];
  const shown = namespaces.slice(0, 20);
  const rest = (/** @type {keyof Usage} */ field) =>
    Math.max(0, total[field] - shown.reduce((sum, namespace) => sum + namespace[field], 0));
  // The total is read a moment after the rows, so a small remainder may only be the writes in between.
  if (rest("memory") > total.memory / 100) {
    shown.push({ znodes: rest("znodes"), bytes: rest("bytes"), memory: rest("memory") });
  }
  const content = table(shown, columns, { key: ({ path }) => path ?? "others" });
  const hint = h("small", {}, "Everything below each; the row / has the top-level znodes themselves");
  return card("Largest top-level znodes", hint, content);
}

/**
 * @param {SlowRequest[]} requests
 * @param {number} thresholdMs
 */
function describeSlow(requests, thresholdMs) {
  /** @type {import("./widgets.js").Column<SlowRequest>[]} */
  const columns = [
    { name: "Time", class: "first", cell: ({ answered }) => time(answered) },
    { name: "Client", class: "first", cell: (request) => request.remote_socket_address },
    { name: "Path", class: "wide", cell: ({ path }) => known(path) },
    { name: "Operation", cell: ({ operation }) => operation },
    { name: "Duration", class: "number", cell: (request) => millis(request.duration_ms) },
    { name: "Slowest stages", class: "wide", cell: slowest },
  ];
  const none = note(`No request took ${count(thresholdMs)} ms or longer (slow.request.threshold.ms).`);
  return card("Slow requests", null, requests.length === 0 ? none : table(requests, columns));
}

/** @param {Refusal[]} refusals */
function describeThrottled(refusals) {
  const items = refusals.map(({ server, line }) => h("li", {}, server > 0 && `Server ${server}: `, line));
  const content = items.length === 0 ? note("None since startup.") : h("ul", { class: "paths" }, items);
  return card("Throttled requests", null, content);
}

/**
 * @param {Change[] | null} changes
 * @param {boolean} hasAudit
 */
function describeChanges(changes, hasAudit) {
  /** @type {import("./widgets.js").Column<Change>[]} */
  const columns = [
    { name: "Time", class: "first", cell: ({ at }) => time(at) },
    { name: "Client", class: "first", cell: ({ address }) => address },
    { name: "Path", class: "wide", cell: ({ path }) => known(path) },
    { name: "User", class: "name", cell: ({ user }) => user },
    { name: "Operation", cell: ({ operation }) => operation },
    { name: "Result", cell: ({ result }) => badge(result, result === "failure" ? "bad" : "") },
  ];
  const content = !hasAudit
    ? note("The audit log is disabled. Set audit.enable=true to record who changes what.")
    : changes === null
      ? note("To see changes, log in as a super user.")
      : table(changes, columns);
  return card("Recent changes", null, content);
}

/** @returns {import("./console.js").View} */
export function requestsView() {
  /** @type {import("./dom.js").Child} */
  let content = null;
  const refresh = async () => {
    const { isComplete, clients, hot, namespaces, total, slowMs, slow, refusals, hasAudit, changes } =
      await read("requests");
    const side = h("div", { class: "stack" }, describeClients(clients), describeThrottled(refusals));
    content = [
      !isComplete && callout("warn", "Some servers did not report, so their clients' requests are missing."),
      describeNamespaces(namespaces, total),
      h("div", { class: "columns" }, describePaths(hot), side),
      describeSlow(slow, slowMs),
      describeChanges(changes, hasAudit),
    ];
  };
  return { open: () => "Requests", refresh, describe: () => [pageHead("Requests"), content], intervalMs: () => 5_000 };
}

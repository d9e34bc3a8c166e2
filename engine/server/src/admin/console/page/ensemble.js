// View of the ensemble: what is wrong, its servers, and their load in the last hour.

import { chart } from "./charts.js";
import { count, duration, element, facts, millis, put, rate, size } from "./elements.js";
import { read } from "./server.js";

/**
 * @typedef {object} Load
 * @property {number} readsPerSecond
 * @property {number} writesPerSecond
 * @property {number} writeP99
 */
/**
 * @typedef {object} Report
 * @property {string} version
 * @property {string} role
 * @property {string} why
 * @property {[number, number]} zxid
 * @property {number} uptimeSeconds
 * @property {number} leaderChanges
 * @property {number} connections
 * @property {number} sessions
 * @property {number} nodes
 * @property {number} dataBytes
 * @property {number} watches
 * @property {number} clockMs
 * @property {{used: number, limit: number}} memory
 * @property {{used: number, limit: number}} disk
 * @property {Record<number, {transactions: number, ms: number}>} followers
 * @property {Load} load
 */
/** @typedef {{id: number, name: string, votes: boolean, state: string, ageSeconds: number | null, report: Report | null}} Server */
/** @typedef {{own: number, problems: {what: string, help: string}[], servers: Server[]}} Ensemble */
/** @typedef {{at: number, leader: number | null, loads: Record<string, number[]>}} Point */

/** Places of the numbers in a point's loads. */
const PLACES = { reads: 0, writes: 1, p50: 3, p99: 4, stages: 5 };
const STAGES = ["queue", "prepare", "log", "quorum", "apply", "reply"];
/** Lag that is more than the way to a disk and back. */
const NOTICEABLE_MS = 500;
/** Number of points of an hour. */
const KEPT = 360;

const STATES = /** @type {Record<string, string>} */ ({
  away: "unreachable",
  older: "no metrics: runs an older release",
  silent: "not reporting",
});

/**
 * Returns the serving leader, or the standalone server. A deposed one may not know it yet.
 * @param {Server[]} servers
 */
export function leaderOf(servers) {
  const leads = servers.filter(({ report }) => report?.role === "leader" || report?.role === "standalone");
  const epoch = (/** @type {Server} */ server) => server.report?.zxid[0] ?? 0;
  return leads.sort((one, other) => epoch(other) - epoch(one))[0];
}

/**
 * Returns how far a server is behind the one that it follows, as that one knows it.
 * @param {Server} server
 * @param {Server[]} servers
 */
function behind({ id }, servers) {
  const lag = servers.map(({ report }) => report?.followers[id]).find(Boolean);
  if (!lag) {
    return "–";
  }
  return lag.ms < NOTICEABLE_MS ? "up to date" : `${count(lag.transactions)} transactions, ${duration(lag.ms / 1_000)}`;
}

/**
 * @param {{used: number, limit: number}} room
 * @param {string} name
 */
function meter(room, name) {
  if (room.limit === 0) {
    return null;
  }
  const part = Math.min(1, room.used / room.limit);
  const bar = element("meter", { min: 0, max: 1, high: 0.85, optimum: 0, value: part.toFixed(3), "aria-label": name });
  return element("span", { class: "room" }, bar, `${size(room.used)} of ${size(room.limit)}`);
}

/**
 * @param {Server} server
 * @param {Ensemble} ensemble
 */
function card(server, { own, servers }) {
  const { report } = server;
  const role = report ? report.role || "not serving" : (STATES[server.state] ?? "");
  const health = report?.role ? "well" : server.state === "older" ? "unknown" : "ill";
  const load = report?.load;
  const fields =
    report && load
      ? facts([
          ["Lag", own > 0 && behind(server, servers)],
          ["Reads", `${rate(load.readsPerSecond)}/s`],
          ["Writes", `${rate(load.writesPerSecond)}/s`],
          ["Write p99", load.writeP99 > 0 ? millis(load.writeP99) : "–"],
          ["Connections", count(report.connections)],
          ["Watches", count(report.watches)],
          ["Clock skew", own > 0 && `${report.clockMs > 0 ? "+" : ""}${report.clockMs} ms`],
          ["Elections", own > 0 && count(report.leaderChanges)],
          ["Uptime", duration(report.uptimeSeconds)],
          ["Version", report.version],
          ["Disk", meter(report.disk, "disk")],
          ["Memory", meter(report.memory, "memory")],
        ])
      : null;
  return element(
    "article",
    { class: `server ${health}`, "data-server": server.id },
    element(
      "h2",
      {},
      server.id > 0 ? `Server ${server.id}` : "This server",
      " ",
      element("span", { class: `role ${report?.role ?? ""}` }, role),
    ),
    server.id > 0 && element("p", { class: "address" }, server.name, server.id === own && " · serves this page"),
    report?.why ? element("p", {}, report.why) : null,
    fields,
  );
}

/** @param {Ensemble} ensemble */
function summary({ servers }) {
  const serving = servers.filter(({ report }) => report?.role);
  const leader = leaderOf(servers);
  const known = leader?.report ?? serving[0]?.report;
  const leads = leader ? (leader.id > 0 ? `server ${leader.id} is the leader` : "standalone") : "no leader";
  const total = known && `${count(known.nodes)} znodes, ${size(known.dataBytes)}, ${count(known.sessions)} sessions`;
  return element(
    "p",
    { class: "summary" },
    element(
      "strong",
      {},
      `${serving.length} of ${servers.length} ${servers.length === 1 ? "server is serving" : "servers are serving"}`,
    ),
    `, ${leads}`,
    total && ` · ${total}`,
  );
}

/** @param {Point[]} points */
function charts(points) {
  const times = points.map(({ at }) => at);
  const sum = (/** @type {number} */ place) =>
    points.map(({ loads }) => {
      const all = Object.values(loads);
      return all.length === 0 ? null : all.reduce((total, load) => total + (load[place] ?? 0), 0);
    });
  const worst = (/** @type {number} */ place) =>
    points.map(({ loads }) => {
      const all = Object.values(loads).map((load) => load[place] ?? 0);
      return all.length === 0 ? null : Math.max(...all);
    });
  const ofLeader = (/** @type {number} */ place) =>
    points.map(({ leader, loads }) => (leader === null ? null : (loads[leader]?.[place] ?? null)));
  const marks = points.flatMap(({ leader }, at) => {
    const before = points[at - 1];
    return before && before.leader !== leader
      ? [{ at, text: leader === null ? "no leader" : `server ${leader} became leader` }]
      : [];
  });
  return [
    chart({
      title: "Requests per second",
      times,
      marks,
      format: rate,
      series: [
        { name: "reads", values: sum(PLACES.reads) },
        { name: "writes", values: sum(PLACES.writes) },
      ],
    }),
    chart({
      title: "Write latency",
      times,
      marks,
      format: millis,
      series: [
        { name: "median", values: worst(PLACES.p50) },
        { name: "p99", values: worst(PLACES.p99) },
      ],
    }),
    chart({
      title: "Write latency by stage on the leader",
      times,
      marks,
      format: millis,
      stacked: true,
      series: STAGES.map((name, at) => ({ name, values: ofLeader(PLACES.stages + at) })),
    }),
  ];
}

/** Returns the view. */
export function ensembleView() {
  const [problems, head, cards, history] = [
    element("ul", { class: "problems", "aria-label": "Problems" }),
    element("div"),
    element("div", { class: "servers" }),
    element("div", { class: "charts" }),
  ];
  /** @type {Point[]} */
  let points = [];
  let next = 0;
  const refresh = async () => {
    const [ensemble, news] = await Promise.all([read("ensemble"), read("history", { after: next })]);
    put(
      problems,
      ...ensemble.problems.map((/** @type {{what: string, help: string}} */ { what, help }) =>
        element("li", {}, element("strong", {}, what), help && element("span", {}, help)),
      ),
    );
    put(head, summary(ensemble));
    put(cards, ...ensemble.servers.map((/** @type {Server} */ server) => card(server, ensemble)));
    // A server that was started again counts from zero.
    const isAnother = news.first < next;
    if (isAnother || news.points.length > 0 || next === 0) {
      points = [...(isAnother ? [] : points), ...news.points].slice(-KEPT);
      next = news.first + news.points.length;
      put(history, ...(points.length > 1 ? charts(points) : [element("p", {}, "Charts appear in about 30 s.")]));
    }
  };
  return { title: "Ensemble", content: [head, problems, cards, history], refresh, everyMs: 2_000 };
}

// View of the ensemble: its health and quorum headroom, its problems, its servers, and their load in the last hour.

import { describeChart } from "./charts.js";
import { h } from "./dom.js";
import { count, duration, millis, plural, rate, size } from "./format.js";
import { read } from "./server.js";
import { ensemble, health, isDisconnected } from "./status.js";
import { badge, facts, icon, note, pageHead } from "./widgets.js";

/** @typedef {import("./status.js").Ensemble} Ensemble */
/** @typedef {import("./status.js").Server} Server */
/** @typedef {import("./status.js").Report} Report */
/** @typedef {{at: number, leader: number | null, loads: Record<string, number[]>}} Point */

/** Indexes of the numbers in a point's loads. */
const LOAD = {
  reads: 0,
  writes: 1,
  p50: 3,
  p99: 4,
  queue: 5,
  prepare: 6,
  log: 7,
  quorum: 8,
  apply: 9,
  reply: 10,
};
/** Lag that is more than a disk write and a round trip. */
const NOTICEABLE_MS = 500;
/** Number of points of an hour. */
const KEPT = 360;

/** @type {Record<string, string>} */
const STATES = { unreachable: "unreachable", unresponsive: "not reporting", reporting: "no report yet" };

/**
 * Returns the serving leader, or the standalone server. A deposed one may not know it yet.
 * @param {Server[]} servers
 */
function leaderOf(servers) {
  const leaders = servers.filter(({ report }) => report?.role === "leader" || report?.role === "standalone");
  return leaders.sort((one, other) => epochOf(other.report) - epochOf(one.report))[0];
}

/** @param {Report | null} report */
function epochOf(report) {
  return Math.max(report?.epoch ?? 0, report?.zxid[0] ?? 0);
}

/** @param {Report} report */
function zxidOf({ zxid: [epoch, counter] }) {
  return `0x${((BigInt(epoch) << 32n) | BigInt(counter)).toString(16)}`;
}

/**
 * Returns how far a server lags behind the one that it follows, as that one knows it.
 * @param {Server} server
 * @param {Server[]} servers
 */
function lagOf({ id }, servers) {
  const lag = servers.map(({ report }) => report?.followers[id]).find(Boolean);
  if (!lag) {
    return "–";
  }
  return lag.ms < NOTICEABLE_MS ? "In sync" : `${count(lag.transactions)} txns, ${duration(lag.ms / 1_000)}`;
}

/**
 * @param {string} name
 * @param {{used: number, limit: number}} usage
 */
function meter(name, { used, limit }) {
  const part = Math.min(1, used / limit);
  return (
    limit > 0 &&
    h(
      "div",
      { class: `meter ${part > 0.85 ? "bad" : ""}` },
      h("span", {}, name),
      h("span", {}, `${size(used)} / ${size(limit)}`),
      h(
        "svg",
        { "aria-hidden": "true" },
        h("rect", { width: `${Math.max(part * 100, 1).toFixed(1)}%`, height: "100%" }),
      ),
    )
  );
}

/**
 * A standalone server that listens on all addresses has the host of this page.
 * @param {Server} server
 */
function clientAddressOf({ clientAddress, report }) {
  const port = report?.clientPort ?? report?.secureClientPort;
  const host = report?.clientHost?.includes(":") ? `[${report.clientHost}]` : (report?.clientHost ?? location.hostname);
  const address = clientAddress ?? (port ? `${host}:${port}` : null);
  return address && report?.secureClientPort && !report.clientPort ? `${address} (TLS)` : address;
}

/**
 * @param {Server} server
 * @param {Ensemble} ensemble
 */
function describeServer(server, { own, name, servers }) {
  const { id, report, state, votes, weight } = server;
  const role = report ? report.role || "not serving" : (STATES[state] ?? state);
  const isServing = Boolean(report?.role) && role !== "read-only";
  const tone = isServing ? "good" : !report && state === "reporting" ? "" : "bad";
  const isMember = name !== null;
  const client = clientAddressOf(server);
  return h(
    "article",
    { key: id, class: `card server ${tone}`, "data-server": id },
    h(
      "div",
      { class: "card-head" },
      h("h2", { class: `health ${tone}` }, isMember ? `Server ${id}` : "This server"),
      isMember && id === own && h("small", {}, "this server"),
      h(
        "div",
        { class: "tools" },
        weight !== null && badge(`weight ${weight}`),
        !votes && role !== "observer" && badge("observer"),
        badge(role, role === "leader" || role === "standalone" ? "accent" : isServing ? "" : tone),
      ),
    ),
    facts(
      [
        ["Client address", client],
        ["Quorum address", isMember && server.name],
        ["Zxid", report && zxidOf(report)],
        ["Version", report?.version],
        ["Resident memory", report?.residentBytes ? size(report.residentBytes) : null],
      ],
      "rows addresses",
    ),
    report?.why && note(report.why),
    report && [
      facts([
        ["Reads", `${rate(report.load.readsPerSecond)}/s`],
        ["Writes", `${rate(report.load.writesPerSecond)}/s`],
        ["Write p99", report.load.writeP99 > 0 ? millis(report.load.writeP99) : "–"],
        ["Lag", isMember && lagOf(server, servers)],
        ["Connections", count(report.connections)],
        ["Watches", count(report.watches)],
        ["Clock skew", isMember && `${report.clockMs > 0 ? "+" : ""}${report.clockMs} ms`],
        ["Elections", isMember && count(report.leaderChanges)],
        ["Uptime", duration(report.uptimeSeconds)],
      ]),
      h("div", { class: "meters" }, meter("Disk", report.disk), meter("Memory limit", report.memory)),
    ],
  );
}

/**
 * @param {string} name
 * @param {string} value
 * @param {import("./dom.js").Child} detail
 * @param {string} [tone]
 */
function tile(name, value, detail, tone = "") {
  const parts = [h("span", {}, name), h("strong", {}, value), h("small", {}, detail)];
  return h("div", { class: `card tile ${tone}`, role: "group", "aria-label": name }, parts);
}

/** @param {Ensemble} ensemble */
function describeHeadroom({ name, quorum: { voters, up, hasQuorum, tolerates, weighted, oracle } }) {
  const rule = weighted ? ", weighted" : oracle ? ", with an oracle" : "";
  const detail = name === null ? "Standalone, no replicas" : `${up} of ${plural(voters, "voter")} serving${rule}`;
  if (tolerates === null) {
    const [text, tone] = hasQuorum ? ["Unknown", ""] : [name === null ? "Not serving" : "No quorum", "bad"];
    return tile("Quorum headroom", text, hasQuorum ? "Waiting for reports" : detail, tone);
  }
  const text = `Tolerates ${plural(tolerates, up < voters ? "more failure" : "failure")}`;
  return tile("Quorum headroom", text, detail, tolerates === 0 && name !== null ? "warn" : "");
}

/** @param {Ensemble} ensemble */
function describeSummary(ensemble) {
  const { servers, name, quorum } = ensemble;
  const problems = ensemble.problems.filter(({ isNote }) => !isNote);
  const leader = leaderOf(servers);
  const reports = servers.flatMap(({ report }) => report ?? []);
  const known = leader?.report ?? reports[0];
  const total = (/** @type {(report: Report) => number} */ of) => reports.reduce((sum, one) => sum + of(one), 0);
  const { text, tone } = health();
  const problemCount = problems.length > 0 ? plural(problems.length, "problem") : tone === "good" && "No problems";
  const leaderName = leader
    ? name === null
      ? "Standalone"
      : `Server ${leader.id}`
    : quorum.hasQuorum
      ? "Unknown"
      : "None";
  return h(
    "div",
    { class: "summary" },
    tile("Health", text, isDisconnected() ? "Problems unknown" : problemCount, tone),
    describeHeadroom(ensemble),
    tile("Leader", leaderName, known && `Epoch ${epochOf(known)}`, quorum.hasQuorum ? "" : "bad"),
    tile("Znodes", known ? count(known.nodes) : "–", known && size(known.dataBytes)),
    tile(
      "Sessions",
      known ? count(known.sessions) : "–",
      plural(
        total(({ watches }) => watches),
        "watch",
        "watches",
      ),
    ),
  );
}

/**
 * Returns the stages of a write on the leader. The leader writes its log while it waits for the quorum, so `log` is a
 * line of its own and no part of the sum.
 * @param {Point[]} points
 */
export function stageSeries(points) {
  const stages = /** @type {const} */ (["queue", "prepare", "quorum", "apply", "reply", "log"]);
  return stages.map((stage) => ({
    name: stage === "log" ? "log (parallel to quorum)" : stage,
    stacked: stage !== "log",
    values: points.map(({ leader, loads }) => (leader === null ? null : (loads[leader]?.[LOAD[stage]] ?? null))),
  }));
}

/** @param {Point[]} points */
function describeCharts(points) {
  /** @type {(name: string, index: number, combine: (...values: number[]) => number | null) => import("./charts.js").Series} */
  const line = (name, index, combine) => ({
    name,
    values: points.map(({ loads }) => {
      const all = Object.values(loads).map((load) => load[index] ?? 0);
      return all.length === 0 ? null : combine(...all);
    }),
  });
  const sum = (/** @type {number[]} */ ...values) => values.reduce((total, value) => total + value, 0);
  const marks = points.flatMap(({ leader }, at) => {
    const text = leader === null ? "No leader" : `Server ${leader} became leader`;
    return at > 0 && points[at - 1]?.leader !== leader ? [{ at, text }] : [];
  });
  const shared = { times: points.map(({ at }) => at), marks, format: millis, unit: "ms, slowest server" };
  const throughput = [line("reads", LOAD.reads, sum), line("writes", LOAD.writes, sum)];
  // Without writes there is no latency, rather than one of 0.
  const worst = (/** @type {number[]} */ ...values) => Math.max(...values) || null;
  const latency = [line("p50", LOAD.p50, worst), line("p99", LOAD.p99, worst)];
  return [
    { ...shared, title: "Throughput", unit: "requests/s", format: rate, series: throughput },
    { ...shared, title: "Write latency", series: latency },
    { ...shared, title: "Write latency by stage", unit: "ms, leader", series: stageSeries(points) },
  ].map(describeChart);
}

/** @returns {import("./console.js").View} */
export function ensembleView() {
  /** @type {Point[]} */
  let points = [];
  let next = 0;
  const refresh = async () => {
    const after = next;
    const history = await read("history", { after });
    if (after !== next) {
      return;
    }
    // A server that has restarted counts from zero.
    const hasRestarted = history.first < after;
    points = hasRestarted ? [] : [...points, ...history.points].slice(-KEPT);
    next = hasRestarted ? 0 : history.first + history.points.length;
  };
  const describe = () => {
    const shown = ensemble;
    const problem = (/** @type {Ensemble["problems"][number]} */ { what, help, isNote }) =>
      h(
        "li",
        { class: `callout ${isNote ? "warn" : "bad"}` },
        icon("warning"),
        h("div", {}, h("strong", {}, what), help && h("p", {}, help)),
      );
    return [
      pageHead("Ensemble", shown?.name && badge(shown.name)),
      shown && [
        describeSummary(shown),
        h("ul", { class: "problems", "aria-label": "Problems" }, shown.problems.map(problem)),
        h(
          "div",
          { class: "servers" },
          shown.servers.map((server) => describeServer(server, shown)),
        ),
        h("div", { class: "charts" }, describeCharts(points)),
      ],
    ];
  };
  return { open: () => "Ensemble", refresh, describe, intervalMs: () => 5_000 };
}

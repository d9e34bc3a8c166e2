// The state of the ensemble, which every view shows: its health, and whether the data may be stale.

import { h } from "./dom.js";
import { isTransient, messageOf, read, resume } from "./server.js";
import { callout } from "./widgets.js";

/**
 * @typedef {object} Report
 * @property {string} version
 * @property {string} role
 * @property {string} why
 * @property {[number, number]} zxid
 * @property {number | null} epoch
 * @property {string | null} clientHost
 * @property {number | null} clientPort
 * @property {number | null} secureClientPort
 * @property {number} uptimeSeconds
 * @property {number} leaderChanges
 * @property {number} connections
 * @property {number} sessions
 * @property {number} nodes
 * @property {number} dataBytes
 * @property {number} watches
 * @property {number} clockMs
 * @property {number | null} residentBytes
 * @property {{used: number, limit: number}} memory
 * @property {{used: number, limit: number}} disk
 * @property {Record<number, {transactions: number, ms: number}>} followers
 * @property {{readsPerSecond: number, writesPerSecond: number, writeP99: number}} load
 */
/**
 * @typedef {object} Server
 * @property {number} id
 * @property {string} name
 * @property {boolean} votes
 * @property {number | null} weight
 * @property {string | null} clientAddress
 * @property {string} state
 * @property {Report | null} report
 */
/**
 * @typedef {object} Ensemble
 * @property {number} own
 * @property {string | null} name Null for a standalone server.
 * @property {boolean} serving
 * @property {{voters: number, up: number, hasQuorum: boolean, tolerates: number | null, weighted: boolean, oracle: boolean}} quorum
 * @property {{what: string, help: string, isNote: boolean}[]} problems
 * @property {Server[]} servers
 */

/** @type {Ensemble | null} */
export let ensemble = null;
/** Why the last refresh has failed; empty if it has not. */
let failure = "";
let needsSession = true;

// While the page was hidden, the session may have expired, or another tab may have logged in or out.
document.addEventListener("visibilitychange", () => {
  needsSession = true;
});

export async function refreshStatus() {
  try {
    if (needsSession) {
      await resume();
      needsSession = false;
    }
    ensemble = await read("ensemble");
    failure = "";
  } catch (error) {
    // A server that has restarted knows no login sessions.
    needsSession ||= isTransient(error);
    failure = messageOf(error);
  }
}

/** Returns the health in a few words, and its tone. */
export function health() {
  if (failure || !ensemble) {
    return failure ? { text: "Disconnected", tone: "bad" } : { text: "Connecting", tone: "" };
  }
  const { own, serving, servers, quorum, problems } = ensemble;
  const isServing = (/** @type {Server} */ { id, report }) =>
    id === own ? serving : report ? report.role !== "" && report.role !== "read-only" : false;
  const up = servers.filter(isServing).length;
  const share = `${up}/${servers.length}`;
  if (!quorum.hasQuorum) {
    return { text: `${servers.length > 1 ? "No quorum" : "Not serving"}, ${share}`, tone: "bad" };
  }
  const isHealthy = up === servers.length && problems.every(({ isNote }) => isNote);
  return isHealthy ? { text: `Healthy, ${share}`, tone: "good" } : { text: `Degraded, ${share}`, tone: "warn" };
}

/**
 * Returns the warning that what the page shows is not current, if it is not.
 * @param {boolean} isStale The view's data is from a server that was not serving.
 * @param {string} viewFailure
 */
export function describeBanner(isStale, viewFailure) {
  if (failure || viewFailure) {
    return callout("bad", h("strong", {}, `${failure || viewFailure}.`), " The data shown may be stale. Retrying…");
  }
  if (isStale) {
    const reason = ensemble?.quorum.hasQuorum === false && ensemble.servers.length > 1 ? ": it has no quorum" : "";
    const advice = " It shows its last known state, including ephemeral znodes whose sessions may have expired.";
    return callout("bad", h("strong", {}, `Stale data. This server is not serving clients${reason}.`), advice);
  }
  return null;
}

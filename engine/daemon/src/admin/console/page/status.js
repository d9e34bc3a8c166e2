// The state of the ensemble, which every view shows: its health, and whether the data may be stale.

import { showError } from "./dialogs.js";
import { draw, h } from "./dom.js";
import { time } from "./format.js";
import { isLoggedIn, isTransient, messageOf, read, resume } from "./server.js";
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
 * @property {string | null} console URL of its console.
 * @property {string} state
 * @property {Report | null} report
 */
/**
 * @typedef {object} Ensemble
 * @property {number} own
 * @property {string | null} name Null for a standalone server.
 * @property {boolean} serving
 * @property {boolean} hasSession The server knows the login session of this page.
 * @property {{voters: number, up: number, hasQuorum: boolean, tolerates: number | null, weighted: boolean, oracle: boolean}} quorum
 * @property {{what: string, help: string, isNote: boolean}[]} problems
 * @property {Server[]} servers
 */

/** Age at which the page is stale, even if its request has not failed yet. */
const STALE_MS = 5_000;
/** Time that each request gets, also after the page was hidden. */
const GRACE_MS = 1_500;

/** @type {Ensemble | null} */
export let ensemble = null;
/** Why the last refresh has failed; empty if it has not. */
let failure = "";
let needsSession = true;
let updatedAt = Date.now();
/** URLs of consoles by server ID. They outlast the servers' reports. @type {Map<number, string>} */
const consoles = new Map();

// While the page was hidden, the session may have expired, or another tab may have logged in or out.
document.addEventListener("visibilitychange", () => {
  needsSession = true;
});

/** @param {() => unknown} onReconnect */
export async function refreshStatus(onReconnect) {
  const markStale = () => {
    failure ||= "The server is not responding";
    draw();
  };
  const timer = setTimeout(markStale, Math.max(GRACE_MS, updatedAt + STALE_MS - Date.now()));
  try {
    if (needsSession) {
      await resumeSession();
    }
    /** @type {Ensemble} */
    const answer = await read("ensemble");
    for (const server of answer.servers) {
      if (server.console) {
        consoles.set(server.id, server.console);
      }
    }
    needsSession = !answer.hasSession && isLoggedIn();
    if (failure) {
      void onReconnect();
    }
    [ensemble, updatedAt, failure] = [answer, Date.now(), ""];
  } catch (error) {
    // A server that has restarted knows no login sessions.
    needsSession ||= isTransient(error);
    failure = messageOf(error);
  } finally {
    clearTimeout(timer);
  }
}

async function resumeSession() {
  const wasLoggedIn = isLoggedIn();
  await resume();
  needsSession = false;
  if (wasLoggedIn && !isLoggedIn()) {
    showError("you were logged out, because the server has restarted or the login has expired: log in again");
  }
}

/** Returns true if everything on the page is old. */
export function isDisconnected() {
  return failure !== "";
}

function describeOtherConsoles() {
  const others = ensemble?.servers.filter(({ id }) => id !== ensemble?.own && consoles.has(id)) ?? [];
  const links = others.map(({ id }) => [" ", h("a", { href: consoles.get(id) + location.hash }, `Server ${id}`)]);
  return links.length > 0 && [" Other consoles:", links];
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
    const age =
      failure && ensemble ? ` The data shown is stale, from ${time(updatedAt)}.` : " The data shown may be stale.";
    return callout("bad", h("strong", {}, `${failure || viewFailure}.`), age, " Retrying…", describeOtherConsoles());
  }
  if (isStale) {
    const reason = ensemble?.quorum.hasQuorum === false && ensemble.servers.length > 1 ? ": it has no quorum" : "";
    const advice = " It shows its last known state, including ephemeral znodes whose sessions may have expired.";
    return callout(
      "bad",
      h("strong", {}, `Stale data. This server is not serving clients${reason}.`),
      advice,
      describeOtherConsoles(),
    );
  }
  return null;
}

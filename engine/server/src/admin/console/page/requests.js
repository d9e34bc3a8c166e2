// View of the requests: the busiest clients and paths, slow requests, refusals and the last changes.

import { count, element, linkToNode, millis, put, rate, table, time } from "./elements.js";
import { read } from "./server.js";

/** @typedef {{address: string, server: number, connections: number, load: number}} ClientLoad */
/** @typedef {{path: string, reads: number, writes: number}} HotPath */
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
 * @param {string} title
 * @param {import("./elements.js").Child[]} content
 */
function part(title, ...content) {
  return element("section", {}, element("h2", {}, title), ...content);
}

/**
 * Links to a path, unless its end is hidden from this visitor: then it ends with a slash.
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

/** Returns the view. */
export function requestsView() {
  const shown = element("div", { class: "parts" });
  const refresh = async () => {
    const { isComplete, clients, hot, slowMs, slow, refusals, hasAudit, changes } = await read("requests");
    const none = (/** @type {string} */ text) => element("p", {}, text);
    const changesShown = () => {
      if (!hasAudit) {
        return none("The audit log is disabled. Set audit.enable=true to record who changes what.");
      }
      if (changes === null) {
        return none("To see changes, log in as the super user, or as a user with all permissions in the ACL of /.");
      }
      return table(
        "Changes",
        ["Time", "User", "Client", "Operation", "Path", "Result"],
        changes.map((/** @type {Change} */ { at, user, address, operation, path, result }) => [
          time(at),
          user,
          address,
          operation,
          known(path),
          result,
        ]),
      );
    };
    put(
      shown,
      !isComplete && none("Some servers did not report, so their clients' requests are missing."),
      part(
        "Busiest clients",
        clients.length === 0
          ? none("None in the last 10 seconds.")
          : table(
              "Busiest clients",
              ["Address", "Server time", "Connections", "Server"],
              clients.map((/** @type {ClientLoad} */ { address, server, connections, load }) => [
                address,
                load < 0.001 ? "< 0.1%" : `${(load * 100).toFixed(1)}%`,
                count(connections),
                server > 0 && server,
              ]),
            ),
        clients.length > 0 && none("Last 10 seconds; 100% is one core. Estimated from counted work, not measured."),
      ),
      part(
        "Busiest paths",
        hot.length === 0
          ? none("None yet. One request in 32 is sampled.")
          : table(
              "Busiest paths",
              ["Path", "Reads/s", "Writes/s"],
              hot.map((/** @type {HotPath} */ path) => [known(path.path), rate(path.reads), rate(path.writes)]),
            ),
      ),
      part(
        "Slow requests",
        slow.length === 0
          ? none(`No request took ${slowMs} ms or longer (slow.request.threshold.ms).`)
          : table(
              "Slow requests",
              ["Time", "Duration", "Slowest stages", "Operation", "Path", "Client"],
              slow.map((/** @type {SlowRequest} */ request) => [
                time(request.answered),
                millis(request.duration_ms),
                slowest(request),
                request.operation,
                known(request.path),
                request.remote_socket_address,
              ]),
            ),
      ),
      part(
        "Rejected by limits",
        refusals.length === 0
          ? none("None since startup.")
          : element(
              "ul",
              {},
              ...refusals.map((/** @type {Refusal} */ { server, line }) =>
                element("li", {}, server > 0 && `Server ${server}: `, line),
              ),
            ),
      ),
      part("Recent changes", changesShown()),
    );
  };
  return { title: "Requests", content: [shown], refresh, everyMs: 5_000 };
}

// View of the sessions: who is connected from where, and what the sessions hold and watch.

import { count, duration, element, linkToNode, millis, put, table } from "./elements.js";
import { change, read } from "./server.js";

/** @typedef {{address: string, secure: boolean, silentMs: number, received: number, waiting: number, serverTimeUs: number | null}} Connection */
/** @typedef {{id: string, timeoutMs: number, ephemerals: number, server: number | null, connection: Connection | null}} Session */

/** @param {string} id */
async function details(id) {
  const { ephemerals, watches } = await read("session", { id });
  const list = (/** @type {string} */ title, /** @type {string[]} */ paths) =>
    element(
      "section",
      {},
      element("h3", {}, title),
      paths.length === 0
        ? element("p", {}, "None that you have permission to see.")
        : element("ul", { class: "paths" }, ...paths.map((path) => element("li", {}, linkToNode(path)))),
    );
  return [element("h2", {}, `Session ${id}`), list("Ephemeral znodes", ephemerals), list("Watches", watches)];
}

/**
 * Returns the view.
 * @param {string} chosen Session that is shown with its nodes; empty for none.
 * @param {(text: string, undo?: () => Promise<void>) => void} tell
 */
export function sessionsView(chosen, tell) {
  const [about, list, detail] = [element("p"), element("div"), element("div", { class: "detail" })];
  const find = element("input", {
    type: "search",
    placeholder: "Session ID or address",
    "aria-label": "Find sessions",
    value: chosen,
    oninput: () => void refresh(),
  });
  const order = element(
    "select",
    { "aria-label": "Sort sessions", onchange: () => void refresh() },
    element("option", { value: "time" }, "By server time"),
    element("option", { value: "id" }, "By session ID"),
  );
  const end = async (/** @type {Session} */ { id, connection }) => {
    if (
      window.confirm(
        `Close session ${id}${connection ? ` from ${connection.address}` : ""}? Its ephemeral znodes will be deleted.`,
      )
    ) {
      await change("end-session", { id });
      tell(`Closed session ${id}.`);
      await refresh();
    }
  };
  const refresh = async () => {
    const told = await read("sessions", { find: find.value.trim(), order: order.value });
    put(
      about,
      `${count(told.total)} sessions in the ensemble, ${count(told.connected)} of them connected`,
      told.found > told.sessions.length && `; the first ${told.sessions.length} of ${count(told.found)} are shown`,
    );
    const nowhere = told.isComplete ? "not connected" : "unknown: some servers did not report";
    const row = (/** @type {Session} */ session) => {
      const { id, timeoutMs, ephemerals, server, connection } = session;
      const ask = () => end(session).catch((error) => tell(error.message));
      return [
        element("a", { href: `#/sessions/${id}` }, id),
        connection ? `${connection.address}${connection.secure ? " (TLS)" : ""}` : nowhere,
        server,
        typeof connection?.serverTimeUs === "number" && millis(connection.serverTimeUs / 1_000),
        connection && duration(connection.silentMs / 1_000),
        duration(timeoutMs / 1_000),
        count(ephemerals),
        connection && count(connection.received),
        connection && count(connection.waiting),
        told.mayEnd && element("button", { type: "button", onclick: ask }, "Close session"),
      ];
    };
    const heads = ["Session", "Client address", "Server", "Server time (estimated)", "Idle for", "Timeout"];
    // A focused button must not vanish under the visitor's finger.
    if (!list.contains(document.activeElement)) {
      put(list, table("Sessions", [...heads, "Ephemeral znodes", "Requests", "Pending", ""], told.sessions.map(row)));
    }
    if (chosen) {
      put(detail, ...(await details(chosen)));
    }
  };
  const content = [element("div", { class: "bar" }, find, order, about), detail, list];
  return { title: "Sessions", content, refresh, everyMs: 10_000 };
}

// View of the sessions: who is connected from where, and what the sessions own and watch.

import { notify, reported } from "./dialogs.js";
import { draw, h } from "./dom.js";
import { count, duration, percent, plural } from "./format.js";
import { change, isTransient, messageOf, read } from "./server.js";
import { ensemble } from "./status.js";
import { badge, button, callout, card, icon, linkToSession, note, pageHead, pathList, table } from "./widgets.js";

/**
 * @typedef {object} Connection
 * @property {string} address
 * @property {boolean} secure
 * @property {number} silentMs
 * @property {number} received
 * @property {number} waiting
 * @property {number | null} loadPpm
 * @property {number | null} watches
 * @property {string | null} user
 */
/** @typedef {{id: string, timeoutMs: number, ephemerals: number, server: number | null, connection: Connection | null}} Session */
/**
 * @typedef {object} Listing
 * @property {Session[]} sessions
 * @property {number} total
 * @property {number} connected
 * @property {number} found
 * @property {boolean} isComplete
 * @property {boolean} showsUsers
 * @property {boolean} mayEnd
 * @property {boolean} stale
 */

/** @typedef {{ephemerals: string[], watches: string[], isComplete: boolean, seesAll: boolean}} Paths */

/** Orders that begin with the lowest value; the others begin with the highest. */
const ASCENDING = ["id", "address", "user", "server"];
/** Most paths of each kind that the server returns for a session. */
const MAX_PATHS = 200;

/**
 * @param {string} name
 * @param {string} order
 * @param {(session: Session) => number | null | undefined} value
 * @param {(value: number) => string} [format]
 */
function numeric(name, order, value, format = count) {
  const cell = (/** @type {Session} */ session) => {
    const known = value(session);
    return typeof known === "number" ? format(known) : "–";
  };
  return { name, order, class: "number", cell };
}

/**
 * @param {Listing} listing
 * @param {(session: Session) => Promise<void>} close
 * @returns {(import("./widgets.js").Column<Session> | false)[]}
 */
function columns({ isComplete, showsUsers, mayEnd }, close) {
  const seconds = (/** @type {number} */ ms) => duration(ms / 1_000);
  const address = (/** @type {Session} */ { connection }) =>
    connection
      ? [connection.address, connection.secure && [" ", badge("TLS")]]
      : badge(isComplete ? "disconnected" : "unknown", "warn");
  const closeButton = (/** @type {Session} */ session) =>
    button(
      "Close",
      reported(() => close(session)),
      { class: "small danger", "aria-label": `Close session ${session.id}` },
    );
  return [
    { name: "Session ID", order: "id", class: "first", cell: ({ id }) => linkToSession(id) },
    { name: "Client", order: "address", class: "first", cell: address },
    showsUsers && { name: "User", order: "user", class: "name", cell: ({ connection }) => connection?.user ?? "–" },
    ensemble?.name !== null && numeric("Server", "server", ({ server }) => server),
    numeric("Ephemerals", "ephemerals", ({ ephemerals }) => ephemerals),
    numeric("Watches", "watches", ({ connection }) => connection?.watches),
    numeric("Requests", "requests", ({ connection }) => connection?.received),
    numeric("Outstanding", "outstanding", ({ connection }) => connection?.waiting),
    numeric(
      "Average load",
      "time",
      ({ connection }) => connection?.loadPpm,
      (ppm) => percent(ppm / 1e6),
    ),
    numeric("Idle", "idle", ({ connection }) => connection?.silentMs, seconds),
    numeric("Timeout", "timeout", ({ timeoutMs }) => timeoutMs, seconds),
    mayEnd && { name: "", class: "number", cell: closeButton },
  ];
}

/**
 * @param {string} id
 * @param {Paths | {error: string} | null} paths
 */
function describeDetail(id, paths) {
  const list = (/** @type {string} */ title, /** @type {string[]} */ all, isComplete = true) =>
    h(
      "div",
      {},
      h("h4", {}, all.length < MAX_PATHS ? title : `${title} (${MAX_PATHS} shown)`),
      all.length === 0 ? isComplete && note("None.") : pathList(all),
      !isComplete && note("Some servers did not respond, so this list may be incomplete."),
    );
  const close = h("a", { href: "#/sessions", "aria-label": "Close the details" }, icon("close"));
  const content =
    paths &&
    ("error" in paths
      ? callout("bad", paths.error)
      : h(
          "div",
          { class: "columns detail" },
          list("Ephemeral znodes", paths.ephemerals),
          list("Watches", paths.watches, paths.isComplete),
        ));
  const isFiltered = paths && "seesAll" in paths && !paths.seesAll;
  return card(
    `Session ${id}`,
    close,
    content ?? note("Loading…"),
    isFiltered && note("Paths that ACLs hide from you are left out."),
  );
}

/** @returns {import("./console.js").View} */
export function sessionsView() {
  let [selected, filter, order, descending, loads] = ["", "", "time", true, 0];
  /** @type {Listing | null} */
  let listing = null;
  /** @type {Parameters<typeof describeDetail>[1]} */
  let paths = null;

  const loadList = async () => {
    loads += 1;
    const own = loads;
    const answer = await read("sessions", { find: filter.trim(), order, direction: descending ? "desc" : "asc" });
    listing = own === loads ? answer : listing;
    draw();
  };
  const loadDetail = async () => {
    const id = selected;
    const answer = await read("session", { id }).catch((error) =>
      isTransient(error) ? Promise.reject(error) : { error: messageOf(error) },
    );
    paths = id === selected ? answer : paths;
  };
  const refresh = () => Promise.all([loadList(), selected && loadDetail()]);
  const close = async (/** @type {Session} */ { id, connection }) => {
    const from = connection ? ` from ${connection.address}` : "";
    if (window.confirm(`Close session ${id}${from}? Its ephemeral znodes will be deleted.`)) {
      await change("end-session", { id });
      notify(`Closed session ${id}.`);
      await refresh().then(draw, () => {});
    }
  };
  const onsort = (/** @type {string} */ wanted) => {
    descending = wanted === order ? !descending : !ASCENDING.includes(wanted);
    order = wanted;
    reported(loadList)();
  };
  const oninput = (/** @type {{target: HTMLInputElement}} */ { target: { value } }) => {
    filter = value;
    setTimeout(() => filter === value && reported(loadList)(), 150);
  };
  const describeList = (/** @type {Listing} */ shown) => {
    const { sessions, total, connected, found, isComplete } = shown;
    const cut = found > sessions.length && `; the first ${sessions.length} of ${count(found)} are shown`;
    return card(
      "Sessions",
      h("small", {}, `${plural(total, "session")}, ${count(connected)} connected`, cut),
      !isComplete && callout("warn", "Some servers did not report all of their connections."),
      sessions.length === 0
        ? note(filter ? "No session matches the filter." : "There are no sessions.")
        : table(sessions, columns(shown, close), { key: ({ id }) => id, order, descending, onsort }),
      !shown.showsUsers && note("Users are shown only to a super user."),
    );
  };
  const describe = () => {
    const placeholder = listing?.showsUsers
      ? "Filter by session ID, address or user"
      : "Filter by session ID or address";
    const field = h("input", { type: "search", placeholder, "aria-label": "Filter sessions", value: filter, oninput });
    return [
      pageHead("Sessions", h("div", { class: "tools" }, field)),
      selected && describeDetail(selected, paths),
      listing && describeList(listing),
    ];
  };
  const open = (/** @type {string[]} */ [first = "", address]) => {
    const id = address ? "" : first;
    if (address) {
      // The port follows, so that 10.0.0.1 does not match 10.0.0.12.
      [filter, order, descending, listing] = [
        address.includes(":") ? `[${address}]:` : `${address}:`,
        "time",
        true,
        null,
      ];
    } else if (id !== "" && !listing?.sessions.some((session) => session.id === id)) {
      // A link from another view may name a session that the list does not have among its first.
      filter = id;
    } else if (id === "" && filter === selected) {
      filter = "";
    }
    [selected, paths] = [id, null];
    return id ? `Session ${id}` : "Sessions";
  };
  return { open, refresh, describe, intervalMs: () => 5_000, isStale: () => listing?.stale ?? false };
}

// Requests to the server that the page came from.

/** A request that has failed, with the reason. */
export class RequestError extends Error {
  /**
   * @param {number} status HTTP status; 0 if there was no usable response.
   * @param {string} message
   */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/**
 * Returns true for an error that says nothing about the request: the server is down or overloaded.
 * @param {unknown} error
 */
export function isTransient(error) {
  return error instanceof RequestError && (error.status === 0 || error.status === 429 || error.status >= 500);
}

/** @param {unknown} error */
export function messageOf(error) {
  const message = error instanceof Error ? error.message : String(error);
  return message.charAt(0).toUpperCase() + message.slice(1);
}

/**
 * @typedef {object} User
 * @property {string} token
 * @property {{scheme: string, name: string}[]} identities
 * @property {boolean} super
 * @property {boolean} mayWrite
 * @property {boolean} hasSasl
 * @property {boolean} needsSasl The tree is closed to this user, and a SASL login would open it.
 * @property {boolean} hasDigest
 */

/** @type {User} */
export let user = {
  token: "none",
  identities: [],
  super: false,
  mayWrite: false,
  hasSasl: false,
  needsSasl: false,
  hasDigest: true,
};

export function isLoggedIn() {
  return user.super || user.identities.some(({ scheme }) => scheme !== "x509");
}

const READ_TIMEOUT_MS = 20_000;
const CHANGE_TIMEOUT_MS = 90_000;

/** Explanations of errors that come without JSON, as those of a proxy do. @type {Record<number, string>} */
const REASONS = {
  413: "the request is too large",
  429: "too many requests",
  502: "the proxy cannot reach the server",
  503: "the server is busy or unavailable",
  504: "the server did not respond in time",
};

/**
 * @param {string} address
 * @param {RequestInit} options
 * @param {string} [ifUnknown] Advice for a failure after which the outcome is unknown.
 */
async function request(address, options, ifUnknown = "") {
  const response = await fetch(`api/${address}`, options).catch(() => {
    throw new RequestError(0, `the server is not responding${ifUnknown}`);
  });
  const { ok, status } = response;
  const body = await response.json().catch(() => null);
  if (ok && body !== null) {
    return body;
  }
  if (typeof body?.error === "string") {
    throw new RequestError(status, body.error);
  }
  const reason = `${REASONS[status] ?? "unexpected response"} (HTTP ${status})`;
  throw new RequestError(ok ? 0 : status, ok || status >= 500 ? reason + ifUnknown : reason);
}

/**
 * @param {string} name
 * @param {Record<string, string | number>} [query]
 */
export function read(name, query = {}) {
  const texts = Object.entries(query).map(([key, value]) => [key, String(value)]);
  return request(`${name}?${new URLSearchParams(texts)}`, { signal: AbortSignal.timeout(READ_TIMEOUT_MS) });
}

/**
 * @param {string} name
 * @param {object} body
 * @param {string} [ifUnknown]
 */
function post(name, body, ifUnknown) {
  const headers = { "X-Console-Token": user.token };
  const signal = AbortSignal.timeout(CHANGE_TIMEOUT_MS);
  return request(name, { method: "POST", headers, body: JSON.stringify(body), signal }, ifUnknown);
}

/**
 * @param {string} name
 * @param {object} body
 */
export async function change(name, body) {
  const { token } = user;
  try {
    return await post(name, body, ": check whether the change was applied");
  } catch (error) {
    // Reloading the page would also start a new session, but discard unsaved edits.
    if (error instanceof RequestError && error.status === 403) {
      await resume().catch(() => {});
      if (user.token !== token) {
        throw new RequestError(403, "the login session has expired: log in again if necessary, and retry");
      }
    }
    throw error;
  }
}

/** Starts the login session, or resumes the one that the cookie names. */
export async function resume() {
  user = await post("visit", {});
}

/** @param {Record<string, unknown>} credentials Scheme, user and password. */
export async function logIn(credentials) {
  await resume();
  user = await post("login", credentials);
}

export async function logOut() {
  await resume();
  user = await post("logout", {});
}

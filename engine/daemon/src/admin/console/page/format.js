// Numbers, times and paths as text.

/** @param {number} number */
export function count(number) {
  return number.toLocaleString("en");
}

/** @param {number} number */
export function rate(number) {
  return number >= 10 || number === 0 ? count(Math.round(number)) : number.toFixed(1);
}

/** @param {number} load Share of one core. */
export function percent(load) {
  return load < 0.001 ? "< 0.1%" : `${(load * 100).toFixed(1)}%`;
}

/** @param {number} bytes */
export function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), units.length - 1);
  const value = bytes / 1024 ** power;
  return `${power === 0 || value >= 10 ? Math.round(value) : value.toFixed(1)} ${units[power]}`;
}

/** @param {number} ms */
export function millis(ms) {
  return ms >= 10 ? `${count(Math.round(ms))} ms` : `${ms.toFixed(ms >= 1 ? 1 : 2)} ms`;
}

/** @param {number} seconds */
export function duration(seconds) {
  const parts = [
    [86_400, "d"],
    [3_600, "h"],
    [60, "min"],
  ];
  for (const [length, unit] of parts) {
    if (seconds >= Number(length) * 2) {
      return `${Math.floor(seconds / Number(length))} ${unit}`;
    }
  }
  return `${Math.floor(seconds)} s`;
}

/** @param {number} ms Milliseconds since 1970. */
export function time(ms) {
  return new Date(ms).toLocaleString(undefined, { dateStyle: "medium", timeStyle: "medium" });
}

/**
 * Returns a number with its noun: "1 znode", "2 znodes".
 * @param {number} number
 * @param {string} one
 * @param {string} [many]
 */
export function plural(number, one, many = `${one}s`) {
  return `${count(number)} ${number === 1 ? one : many}`;
}

/**
 * @param {string} parent
 * @param {string} name
 */
export function childOf(parent, name) {
  return `${parent === "/" ? "" : parent}/${name}`;
}

/** @param {string} path */
export function parentOf(path) {
  return path.slice(0, path.lastIndexOf("/")) || "/";
}

/** @param {string} path */
export function nameOf(path) {
  return path.slice(path.lastIndexOf("/") + 1);
}

/**
 * Returns the page's address for a znode.
 * @param {string} path
 */
export function addressOf(path) {
  return `#/tree${path.split("/").map(encodeURIComponent).join("/")}`;
}

// Time series charts with axes. The labels lie outside the plot, so no series can cover them.

import { draw, h } from "./dom.js";

/**
 * @typedef {object} Series
 * @property {string} name
 * @property {(number | null)[]} values One for each time; null where there is none.
 * @property {boolean} [stacked] An area on top of the stacked series before it, instead of a line.
 */
/**
 * @typedef {object} Chart
 * @property {string} title
 * @property {string} unit
 * @property {number[]} times Milliseconds since 1970.
 * @property {Series[]} series
 * @property {(value: number) => string} format
 * @property {{at: number, text: string}[]} marks Events, by their index in `times`.
 */

/** Width and height of the plot's coordinates; CSS stretches it. */
const SIZE = 1_000;
const TIME_STEPS_S = [10, 30, 60, 120, 300, 600, 900, 1_800, 3_600];

/** The time under the pointer, which all charts show. @type {number | null} */
let pointedAt = null;

/**
 * Returns round values from 0 up to at least `max`.
 * @param {number} max
 */
export function valueTicks(max) {
  const least = (max > 0 ? max : 1) / 4;
  const power = 10 ** Math.floor(Math.log10(least));
  const step = power * ([1, 2, 5].find((factor) => factor * power >= least) ?? 10);
  const steps = Math.ceil((least * 4) / step);
  return Array.from({ length: steps + 1 }, (_, at) => Number((at * step).toPrecision(6)));
}

/**
 * Returns at most five round times of the range, with their labels.
 * @param {number} from
 * @param {number} to
 */
function timeTicks(from, to) {
  const step =
    1_000 *
    (TIME_STEPS_S.find((step) => to - from < (step < 60 ? 3_000 : 5_000) * step) ?? Math.ceil((to - from) / 4_000));
  const ticks = [];
  for (let at = Math.ceil(from / step) * step; at <= to; at += step) {
    ticks.push({ at, text: clock(at, step < 60_000) });
  }
  return ticks;
}

/**
 * @param {number} ms
 * @param {boolean} withSeconds
 */
function clock(ms, withSeconds) {
  return new Date(ms).toLocaleTimeString("en-GB", { timeStyle: withSeconds ? "medium" : "short" });
}

/**
 * Returns the lower and upper edge of each series at each time. A line has no lower edge of its own.
 * @param {Series[]} series
 */
export function edges(series) {
  /** @type {number[]} */
  const sums = [];
  return series.map(({ values, stacked }) =>
    values.map((value, at) => {
      if (value === null) {
        return null;
      }
      const low = stacked ? (sums[at] ?? 0) : 0;
      if (stacked) {
        sums[at] = low + value;
      }
      return { at, low, high: low + value };
    }),
  );
}

/**
 * Splits a list at its nulls.
 * @template T
 * @param {(T | null)[]} items
 */
function runs(items) {
  /** @type {T[][]} */
  const found = [[]];
  for (const item of items) {
    if (item === null) {
      found.push([]);
    } else {
      found.at(-1)?.push(item);
    }
  }
  return found.filter((run) => run.length > 0);
}

/** @param {Chart} chart */
function plot({ title, times, series, marks }) {
  const [from = 0, to = 0] = [times[0], times.at(-1)];
  const all = edges(series);
  const ticks = valueTicks(Math.max(0, ...all.flat().map((edge) => edge?.high ?? 0)));
  const x = (/** @type {number} */ time) => (time - from) / Math.max(to - from, 1);
  const y = (/** @type {number} */ value) => 1 - value / (ticks.at(-1) ?? 1);
  const percent = (/** @type {number} */ part) => `${(part * 100).toFixed(2)}%`;
  const point = (/** @type {number} */ at, /** @type {number} */ value) =>
    `${(x(times[at] ?? 0) * SIZE).toFixed(1)},${(y(value) * SIZE).toFixed(1)}`;
  const hasStack = series.some(({ stacked }) => stacked);
  const shapes = series.map(({ name, stacked }, number) =>
    runs(all[number] ?? []).map((run) => {
      const upper = run.map(({ at, high }) => point(at, high));
      const lower = run.map(({ at, low }) => point(at, low)).reverse();
      const area = { class: stacked ? "area" : "shade", points: [...upper, ...lower].join(" ") };
      return h(
        "g",
        { class: `series-${number + 1}`, "data-series": name },
        (stacked || !hasStack) && h("polygon", area),
        !stacked && h("polyline", { class: hasStack ? "line dashed" : "line", points: upper.join(" ") }),
      );
    }),
  );
  const vertical = (/** @type {string} */ kind, /** @type {number} */ time, text = "") =>
    h(
      "line",
      { class: kind, x1: percent(x(time)), x2: percent(x(time)), y1: 0, y2: "100%" },
      text && h("title", {}, text),
    );
  const onpointermove = (/** @type {PointerEvent} */ event) => {
    const box = /** @type {Element} */ (event.currentTarget).getBoundingClientRect();
    const time = from + ((event.clientX - box.left) / box.width) * (to - from);
    pointAt(times.reduce((best, at) => (Math.abs(at - time) < Math.abs(best - time) ? at : best)));
  };
  const label = (/** @type {number} */ value) =>
    value.toLocaleString("en", { notation: "compact", maximumSignificantDigits: 3 });
  return h(
    "svg",
    { role: "img", "aria-label": title, onpointermove, onpointerleave: () => pointAt(null) },
    ticks.map((value) => [
      h("line", { class: "grid", x1: 0, x2: "100%", y1: percent(y(value)), y2: percent(y(value)) }),
      h("text", { class: "y-label", x: -8, y: percent(y(value)) }, label(value)),
    ]),
    timeTicks(from, to).map(({ at, text }) => [
      vertical("grid", at),
      h("text", { class: "x-label", x: percent(x(at)), y: "100%", dy: "1.5em" }, text),
    ]),
    h("svg", { viewBox: `0 0 ${SIZE} ${SIZE}`, preserveAspectRatio: "none" }, shapes),
    marks.map(({ at, text }) => vertical("mark", times[at] ?? 0, text)),
    pointedAt !== null && times.includes(pointedAt) && vertical("cursor", pointedAt),
  );
}

/** @param {number | null} time */
function pointAt(time) {
  if (time !== pointedAt) {
    pointedAt = time;
    draw();
  }
}

/** @param {Chart} chart */
export function describeChart(chart) {
  const { title, unit, times, series, format } = chart;
  // Without a pointer the index is -1, which selects the newest values.
  const at = times.indexOf(pointedAt ?? 0);
  const legend = series.map(({ name, values }, number) => {
    const value = values.at(at) ?? null;
    return h("li", { class: `series-${number + 1}` }, `${name} `, h("b", {}, value === null ? "–" : format(value)));
  });
  return h(
    "figure",
    { class: "card chart" },
    h(
      "figcaption",
      {},
      h("h3", {}, title),
      h("small", {}, unit),
      at >= 0 && h("time", {}, clock(times[at] ?? 0, true)),
    ),
    times.length > 1
      ? h("div", { class: "plot" }, plot(chart))
      : h("div", { class: "plot empty" }, "Collecting data: the chart appears within 30 s."),
    h("ul", { class: "legend" }, legend),
  );
}

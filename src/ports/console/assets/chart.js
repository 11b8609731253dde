// Draws line charts and sparklines as SVG, from the JSON in an element's `data-chart`.

/**
 * @typedef {object} Chart
 * @property {"spark" | "bytes" | "ms" | "count"} kind
 * @property {number[]} times milliseconds since 1970, oldest first
 * @property {{label: string, values: (number | null)[]}[]} series
 * @property {number} [span] the milliseconds on the time axis; by default those of the samples
 * @property {number} [step] the milliseconds between samples; a line has a gap where some are missing
 */

/** @typedef {{x: (time: number) => number, y: (value: number) => number}} Scale */

const MARGIN = { left: 58, right: 8, top: 8, bottom: 20 };
/** The pointer's distance from the left edge of the chart that it is over. @type {WeakMap<Element, number>} */
const pointers = new WeakMap();

/** @param {ParentNode} within */
export function drawCharts(within) {
  for (const element of within.querySelectorAll("[data-chart]")) {
    if (!(element instanceof HTMLElement)) continue;
    element.onpointermove = (event) => {
      pointers.set(element, event.clientX - element.getBoundingClientRect().left);
      draw(element);
    };
    element.onpointerleave = () => {
      pointers.delete(element);
      draw(element);
    };
    draw(element);
  }
}

/** @param {HTMLElement} element */
function draw(element) {
  /** @type {Chart} */
  const chart = JSON.parse(element.dataset.chart ?? "");
  const [width, height, isSpark] = [element.clientWidth, element.clientHeight, chart.kind === "spark"];
  const margin = isSpark ? { left: 1, right: 1, top: 2, bottom: 2 } : MARGIN;
  const end = chart.times.at(-1) ?? Date.now();
  const span = chart.span || end - (chart.times[0] ?? end) || 1;
  const top = roundUp(Math.max(0, ...chart.series.flatMap((line) => line.values.map(Number))), chart.kind);
  /** @type {Scale} */
  const scale = {
    x: (time) => margin.left + Math.max(0, 1 - (end - time) / span) * (width - margin.left - margin.right),
    y: (value) => margin.top + (1 - value / top) * (height - margin.top - margin.bottom),
  };
  const picture = svg("svg", { width, height });
  for (const share of isSpark ? [] : [0, 0.5, 1]) {
    const [y, time] = [scale.y(top * share), end - span * (1 - share)];
    const anchor = ["start", "middle", "end"][share * 2] ?? "";
    picture.append(
      svg("line", { class: "grid", x1: margin.left, x2: width - margin.right, y1: y, y2: y }),
      svg("text", { x: margin.left - 8, y: y + 4, "text-anchor": "end" }, format(top * share, chart.kind)),
      svg("text", { x: scale.x(time), y: height - 3, "text-anchor": anchor }, clock(time)),
    );
  }
  chart.series.forEach((line, index) => {
    const group = svg("g", { class: `line-${index + 1}` });
    for (const run of runs(chart, line.values)) {
      const points = run.map(([time, value]) => `${scale.x(time).toFixed(1)},${scale.y(value).toFixed(1)}`);
      const [first, last] = [run[0], run.at(-1)].map((point) => `${scale.x(point?.[0] ?? end)},${scale.y(0)}`);
      // A single point is drawn twice, which makes it a dot.
      group.append(svg("polyline", { points: [points[0], ...points].join(" ") }));
      if (index === 0) group.append(svg("polygon", { points: [first, ...points, last].join(" ") }));
    }
    picture.append(group);
  });
  const pointer = pointers.get(element);
  if (pointer !== undefined && !isSpark && chart.times.length) picture.append(readout(chart, scale, pointer, width, top));
  element.replaceChildren(picture);
}

/**
 * Splits a line at its gaps.
 * @param {Chart} chart
 * @param {(number | null)[]} values
 * @returns {[number, number][][]} runs of times and values
 */
function runs(chart, values) {
  /** @type {[number, number][][]} */
  const found = [];
  chart.times.forEach((time, index) => {
    const value = values[index] ?? null;
    if (value === null) return;
    const isLate = chart.step && time - (chart.times[index - 1] ?? time) > 2.5 * chart.step;
    if (isLate || (values[index - 1] ?? null) === null) found.push([]);
    found.at(-1)?.push([time, value]);
  });
  return found;
}

/**
 * Returns the values of the sample that is nearest to the pointer.
 * @param {Chart} chart
 * @param {Scale} scale
 * @param {number} pointer
 * @param {number} width
 * @param {number} top
 */
function readout(chart, scale, pointer, width, top) {
  const distances = chart.times.map((time) => Math.abs(scale.x(time) - pointer));
  const index = distances.indexOf(Math.min(...distances));
  const time = chart.times[index] ?? 0;
  const x = scale.x(time);
  const [labelX, anchor] = x > width / 2 ? [x - 8, "end"] : [x + 8, "start"];
  const lines = chart.series.map(({ label, values }) => `${label} ${format(values[index] ?? null, chart.kind)}`);
  const group = svg("g", { class: "readout" });
  group.append(svg("line", { x1: x, x2: x, y1: scale.y(0), y2: scale.y(top) }));
  [clock(time), ...lines].forEach((text, row) => {
    group.append(svg("text", { x: labelX, y: scale.y(top) + 14 * (row + 1), "text-anchor": anchor }, text));
  });
  return group;
}

/**
 * Returns a round number above the value, for the top of the axis.
 * @param {number} value
 * @param {Chart["kind"]} kind
 */
function roundUp(value, kind) {
  if (kind === "spark") return value || 1;
  if (kind === "bytes") return 2 ** Math.ceil(Math.log2(Math.max(value, 1024)));
  const unit = kind === "ms" ? ([3.6e6, 6e4].find((size) => value >= size) ?? 1) : 1;
  const power = unit * 10 ** Math.floor(Math.log10(Math.max(value / unit, 2)));
  return ([2, 4, 6, 10].find((factor) => factor * power >= value) ?? 10) * power;
}

/**
 * @param {number | null} value
 * @param {Chart["kind"]} kind
 */
function format(value, kind) {
  if (value === null) return "–";
  /** @type {[number, string][]} */
  const units =
    kind === "bytes" ? [[2 ** 30, " GiB"], [2 ** 20, " MiB"], [2 ** 10, " KiB"], [1, " B"]]
    : kind === "ms" ? [[3.6e6, " h"], [6e4, " min"], [1e3, " s"], [1, " ms"]]
    : [[1e9, "G"], [1e6, "M"], [1e3, "k"], [1, ""]];
  const [size, unit] = units.find(([size]) => value >= size) ?? units.at(-1) ?? [1, ""];
  return `${Number((value / size).toPrecision(3))}${unit}`;
}

/** @param {number} time */
function clock(time) {
  return new Date(time).toISOString().slice(11, 19);
}

/**
 * @param {string} name
 * @param {Record<string, string | number>} attributes
 * @param {string} text
 */
function svg(name, attributes, text = "") {
  const element = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, String(value));
  element.textContent = text;
  return element;
}

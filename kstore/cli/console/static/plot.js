// A figure over the last minutes.

import { clock, rate, short } from "./format.js";
import { html, useLayoutEffect, useRef } from "./lib.js";

const HEIGHT = 170;
const MIN_SPAN_S = 60;

/** A canvas knows no variables of the style sheet, so the element's own colours carry them. */
function options(element, label) {
  const color = (property) => () => getComputedStyle(element)[property];
  const axis = { stroke: color("color"), grid: { stroke: color("borderTopColor"), width: 1 }, ticks: { show: false } };
  return {
    width: element.clientWidth,
    height: HEIGHT,
    padding: [10, 28, 0, 0],
    cursor: { y: false, drag: { x: false } },
    scales: {
      x: { range: (_, first, last) => [Math.min(first, last - MIN_SPAN_S), last] },
      y: { range: (_, __, most) => [0, Math.max(1, 1.15 * (most ?? 0))] },
    },
    axes: [
      { ...axis, size: 26, space: 90, grid: { show: false }, values: (_, times) => times.map(clock) },
      { ...axis, size: 52, values: (_, values) => values.map(short) },
    ],
    series: [
      { label: "Time, UTC", value: (_, seconds) => (seconds == null ? "–" : clock(seconds)) },
      {
        label,
        stroke: color("caretColor"),
        fill: color("outlineColor"),
        width: 2,
        points: { show: false },
        value: (_, value) => rate(value),
      },
    ],
  };
}

/** `history` has the times and the values. */
export function Plot({ label, history, tone = "" }) {
  const element = useRef();
  const plot = useRef();
  useLayoutEffect(() => {
    plot.current = new uPlot(options(element.current, label), history, element.current);
    const observer = new ResizeObserver(([{ contentRect }]) => plot.current.setSize({ width: contentRect.width, height: HEIGHT }));
    observer.observe(element.current);
    return () => {
      observer.disconnect();
      plot.current.destroy();
    };
  }, []);
  useLayoutEffect(() => plot.current.setData(history));
  return html`
    <section class="card">
      <h2>${label} <small>times in UTC</small></h2>
      <div class="plot ${tone}" ref=${element} role="img" aria-label="${label}, now ${rate(history[1].at(-1))}"></div>
    </section>`;
}

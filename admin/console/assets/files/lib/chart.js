// Time series, drawn by uPlot. Each chart has a summary in words and can appear as a table.
import { count, sum } from "./format.js";
import { html, useLayoutEffect, useRef, useState } from "./html.js";
import { Card, time } from "./parts.js";
import { route, setParams } from "./route.js";
import { number, Table, text } from "./table.js";
import { theme } from "./theme.js";

const height = 170;
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

// columnsOf adds up the nodes' series. It returns the times, and then the values of each line.
function columnsOf(parts, keys) {
  const { now, span: { seconds, step } } = parts[0];
  const last = now - (now % step) - (step < 10 ? step : 0); // some nodes lack the newest second
  const oldest = Math.min(last - 30 * step, ...parts.flatMap((part) => keys.map((key) => part.series[key][0]?.t ?? last)));
  const times = [];
  for (let t = Math.max(oldest, last - seconds); t <= last; t += step) times.push(t);
  return [times, ...keys.map((key) => {
    const nodes = parts.map((part) => new Map(part.series[key].map((point) => [point.t, point.v])));
    return times.map((t) => (nodes.some((node) => node.has(t)) ? sum(nodes, (node) => node.get(t)) : null));
  })];
}

function options(element, labels) {
  const colour = (name) => getComputedStyle(element).getPropertyValue(`--${name}`);
  const axis = { stroke: colour("muted"), ticks: { show: false }, grid: { stroke: colour("line"), width: 1 } };
  const clock = (t, step) => new Date(t * 1000).toLocaleTimeString([], { hourCycle: "h23", timeStyle: step < 60 ? "medium" : "short" });
  return {
    width: element.clientWidth,
    height,
    padding: [12, 30, 0, 0], // space for the last time label
    cursor: { y: false, drag: { x: false }, sync: { key: "all" } },
    scales: { y: { range: (_, __, max) => [0, Math.max(max * 1.1, 4)] } },
    axes: [
      { ...axis, size: 28, space: 90, grid: { show: false }, values: (_, ticks) => ticks.map((t) => clock(t, ticks[1] - ticks[0])) },
      { ...axis, size: 44, values: (_, ticks) => ticks.map(compact.format) },
    ],
    series: [{ value: (_, t) => (t ? clock(t, 1) : "–") }, ...labels.map((label, i) => ({
      label,
      stroke: colour(`series-${i}`),
      fill: i === 0 ? `${colour("series-0")}22` : undefined,
      dash: i === 0 ? undefined : [6, 4],
      width: 2,
      points: { show: false },
      value: (_, v) => count(v),
    }))],
  };
}

function Plot({ columns, labels }) {
  const element = useRef();
  const plot = useRef();
  useLayoutEffect(() => {
    plot.current = new uPlot(options(element.current, labels), columns, element.current);
    const resizes = new ResizeObserver(([{ contentRect }]) => plot.current.setSize({ width: contentRect.width, height }));
    resizes.observe(element.current);
    return () => {
      resizes.disconnect();
      plot.current.destroy();
    };
  }, [theme.use()]);
  useLayoutEffect(() => {
    plot.current.setData(columns);
  }, [columns]);
  return html`<div class="plot" ref=${element} aria-hidden="true" />`;
}

function Samples({ columns: [times, ...values], labels }) {
  const rows = [...times.keys()].filter((i) => values[0][i] != null).reverse();
  const columns = [text("Time", (i) => new Date(times[i] * 1000).toISOString(), time), ...labels.map((label, n) => number(label, (i) => values[n][i]))];
  return html`<${Table} name="samples" rows=${rows} columns=${columns} />`;
}

function summary(label, values) {
  const known = values.filter((v) => v != null);
  return known.length ? `${label}: ${count(known.at(-1))} now, ${count(Math.max(...known))} at the peak` : `${label}: no samples yet`;
}

// lines maps the names of series to their labels.
export function Chart({ title, from, lines }) {
  const [asTable, setAsTable] = useState(false);
  const labels = Object.values(lines);
  const tools = html`
    <select aria-label="Period" value=${route.use().params.span ?? "10m"} onChange=${(e) => setParams({ span: e.target.value })}>
      <option value="10m">10 minutes</option>
      <option value="1h">1 hour</option>
      <option value="24h">24 hours</option>
    </select>
    <button onClick=${() => setAsTable(!asTable)}>${asTable ? "Show as chart" : "Show as table"}</button>`;
  function content(data) {
    const columns = columnsOf(data.items ?? [data], Object.keys(lines));
    return html`
      <p class="muted">${labels.map((label, i) => summary(label, columns[i + 1])).join(" · ")}</p>
      <${asTable ? Samples : Plot} columns=${columns} labels=${labels} />`;
  }
  return html`<${Card} title=${title} tools=${tools} from=${from}>${content}<//>`;
}

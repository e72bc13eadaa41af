import { url } from "../lib/api.js";
import { Chart } from "../lib/chart.js";
import { bytes, count, counted, rate, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Card, Facts, Heading, streamLink } from "../lib/parts.js";
import { href } from "../lib/route.js";
import { Grid, number, text } from "../lib/table.js";
import { keyOf, paceColumn, readersOf, referenceColumn, streamColumn } from "./consumers.js";
import { EventList } from "./events.js";
import { Disk } from "./nodes.js";
import { folded } from "./streams.js";

const shown = 5;
const largest = (rows, pick) => rows.filter((row) => pick(row) > 0).sort((a, b) => pick(b) - pick(a)).slice(0, shown);
const lagColumns = [referenceColumn, streamColumn, paceColumn, number("Lag", (r) => r.lag_messages)];
const sizeColumns = [
  text("Stream", (s) => s.name, (name, s) => streamLink(s.vhost, name)),
  number("Messages", (s) => s.messages),
  number("Size", (s) => s.user_bytes, bytes),
];

/**
 * Keeps only the worst partition of each consumer of a super stream, so that one group leaves room for others.
 * @param {import("./streams.js").Row[]} streams
 * @returns {object[]}
 */
function worstReaders(streams) {
  const readers = streams.flatMap((s) => readersOf([s]).map((r) => ({ ...r, parent: s.super_streams?.[0] })));
  const byConsumer = Map.groupBy(readers, (r) => (r.parent ? `${keyOf({ ...r, stream: r.parent })}\0super` : keyOf(r)));
  return [...byConsumer.values()].map((list) => list.reduce((a, b) => (b.lag_messages > a.lag_messages ? b : a)));
}

/**
 * Counts a super stream once, as the list of streams does. The health bar counts partitions, so their total follows.
 * @param {import("./streams.js").Row[]} streams
 */
function streamCount(streams) {
  const listed = folded(streams).length;
  return html`${count(listed)}${listed !== streams.length && html`<small>${count(streams.length)} counting partitions</small>`}`;
}

export function Overview({ user, params }) {
  const streams = useLive("/console/streams");
  const history = useLive(user.monitor && url("/console/history", { span: params.span }));
  const nodes = useLive(user.monitor && "/console/nodes", 5000);
  const events = useLive(user.monitor && "/console/events", 5000);
  const uncounted = streams.data?.items.filter((s) => s.messages == null).length;
  function total(pick, format) {
    if (!streams.data) return "–";
    const known = format(sum(streams.data.items, pick));
    if (uncounted === 0) return known;
    return html`${uncounted < streams.data.items.length ? `≥ ${known}` : "unknown"}<br />${badge("warning", `${counted(uncounted, "stream")} not counted`)}`;
  }
  return html`
    <${Heading} title="Overview" />
    <${Facts} kind="tiles" list=${[
      ["Streams", streams.data ? streamCount(streams.data.items) : "–"],
      ["Messages", total((s) => s.messages, count)],
      ["Size of one copy", total((s) => s.user_bytes, bytes)],
      ["Publish rate", total((s) => s.rate, rate)],
    ]} />
    ${user.monitor && html`<${Chart} title="Messages per second" from=${history} lines=${{ published: "Published", delivered: "Delivered" }} />`}
    <div class="columns">
      <${Card} title="Worst lag" from=${streams} tools=${html`<a href=${href("consumers")}>All consumers</a>`}>
        ${({ items }) => html`
          <${Grid} name="late consumers" rows=${largest(worstReaders(items), (r) => r.lag_messages)} columns=${lagColumns}
            empty=${uncounted > 0 ? "The lag on some streams is unknown." : "No stored offset is behind."} />`}
      <//>
      <${Card} title="Largest streams" from=${streams} tools=${html`<a href=${href("streams", { "streams.sort": "-Size" })}>All streams</a>`}>
        ${({ items }) => html`<${Grid} name="streams" rows=${largest(items, (s) => s.user_bytes)} columns=${sizeColumns} />`}
      <//>
      ${user.monitor && html`
        <${Card} title="Disks" from=${nodes} tools=${html`<a href=${href("nodes")}>All nodes</a>`}>
          ${({ items }) => items.toSorted((a, b) => a.node.localeCompare(b.node)).map((n) => html`<${Disk} name=${n.node} disk=${n.disk} />`)}
        <//>
        <${Card} title="Recent events" from=${events} tools=${html`<a href=${href("events")}>Audit log</a>`}>
          ${({ items }) => html`<${EventList} events=${items.slice(0, shown)} />`}
        <//>`}
    </div>`;
}

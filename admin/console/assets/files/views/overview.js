import { url } from "../lib/api.js";
import { Chart } from "../lib/chart.js";
import { bytes, count, rate, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { Card, Facts, Heading, streamLink } from "../lib/parts.js";
import { href } from "../lib/route.js";
import { Grid, number, text } from "../lib/table.js";
import { readersOf, streamColumn } from "./consumers.js";
import { EventList } from "./events.js";
import { Disk } from "./nodes.js";

const shown = 5;
const largest = (rows, pick) => rows.filter((row) => pick(row) > 0).sort((a, b) => pick(b) - pick(a)).slice(0, shown);
const lagColumns = [text("Reference", (r) => r.reference), streamColumn, number("Lag", (r) => r.lag_messages)];
const sizeColumns = [
  text("Stream", (s) => s.name, (name, s) => streamLink(s.vhost, name)),
  number("Messages", (s) => s.messages),
  number("Size", (s) => s.bytes, bytes),
];

export function Overview({ user, params }) {
  const streams = useLive("/console/streams");
  const history = useLive(user.monitor && url("/console/history", { span: params.span }));
  const nodes = useLive(user.monitor && "/console/nodes", 5000);
  const events = useLive(user.monitor && "/console/events", 5000);
  const total = (pick) => streams.data && sum(streams.data.items, pick);
  return html`
    <${Heading} title="Overview" />
    <${Facts} kind="tiles" list=${[
      ["Streams", count(streams.data?.items.length)],
      ["Messages", count(total((s) => s.messages))],
      ["Size of one copy", bytes(total((s) => s.bytes))],
      ["Publish rate", rate(total((s) => s.rate))],
    ]} />
    ${user.monitor && html`<${Chart} title="Messages per second" from=${history} lines=${{ published: "Published", delivered: "Delivered" }} />`}
    <div class="columns">
      <${Card} title="Worst lag" from=${streams} tools=${html`<a href=${href("consumers")}>All consumers</a>`}>
        ${({ items }) => html`
          <${Grid} name="late consumers" rows=${largest(readersOf(items), (r) => r.lag_messages)} columns=${lagColumns} empty="No stored offset is behind." />`}
      <//>
      <${Card} title="Largest streams" from=${streams} tools=${html`<a href=${href("streams", { "streams.sort": "-Size" })}>All streams</a>`}>
        ${({ items }) => html`<${Grid} name="streams" rows=${largest(items, (s) => s.bytes)} columns=${sizeColumns} />`}
      <//>
      ${user.monitor && html`
        <${Card} title="Disks" from=${nodes} tools=${html`<a href=${href("nodes")}>All nodes</a>`}>
          ${({ items }) => items.toSorted((a, b) => a.node.localeCompare(b.node)).map((n) => html`<${Disk} name=${n.node} disk=${n.disk} />`)}
        <//>
        <${Card} title="Recent events" from=${events} tools=${html`<a href=${href("events")}>All events</a>`}>
          ${({ items }) => html`<${EventList} events=${items.slice(0, shown)} />`}
        <//>`}
    </div>`;
}

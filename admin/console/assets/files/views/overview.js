import { url } from "../lib/api.js";
import { Chart } from "../lib/chart.js";
import { atLeast, bytes, count, counted, rate, sum } from "../lib/format.js";
import { html, useMemo } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Card, Facts, Heading } from "../lib/parts.js";
import { href } from "../lib/route.js";
import { Grid } from "../lib/table.js";
import { EventList } from "./events.js";
import { briefColumns, groupsOf } from "./groups.js";
import { Disk } from "./nodes.js";
import { folded, nameColumn, sizeColumns } from "./streams.js";

const shown = 5;
const largest = (rows, pick) => rows.filter((row) => pick(row) > 0).sort((a, b) => pick(b) - pick(a)).slice(0, shown);

export function Overview({ user, params }) {
  const streams = useLive("/console/streams");
  const history = useLive(user.monitor && url("/console/history", { span: params.span }));
  const nodes = useLive(user.monitor && "/console/nodes", 5000);
  const events = useLive(user.monitor && "/console/events", 5000);
  const all = streams.data?.items ?? [];
  const [topics, groups] = useMemo(() => [folded(all), groupsOf(all)], [streams.data]);
  const uncounted = streams.data?.items.filter((s) => s.messages == null).length;
  function total(pick, format) {
    if (!streams.data) return "–";
    const known = format(sum(streams.data.items, pick));
    if (uncounted === 0) return known;
    return html`${uncounted < streams.data.items.length ? atLeast(known, true) : "unknown"}<br />${badge("warning", `${counted(uncounted, "stream")} not counted`)}`;
  }
  return html`
    <${Heading} title="Overview" />
    <${Facts} kind="tiles" list=${[
      ["Streams", streams.data ? html`${count(topics.length)}${topics.length !== all.length && html`<small>${count(all.length)} counting partitions</small>`}` : "–"],
      ["Messages", total((s) => s.messages, count)],
      ["Size of one copy", total((s) => s.user_bytes, bytes)],
      ["Publish rate", total((s) => s.rate, rate)],
    ]} />
    ${user.monitor && html`<${Chart} title="Messages per second" from=${history} lines=${{ published: "Published", delivered: "Delivered" }} />`}
    <div class="columns">
      <${Card} title="Worst lag" from=${streams} tools=${html`<a href=${href("consumers")}>All consumers</a>`}>
        ${() => html`
          <${Grid} name="late consumers" rows=${largest(groups, (g) => g.lag_messages)} columns=${briefColumns}
            empty=${uncounted > 0 ? "The lag on some streams is unknown." : "No stored offset is behind."} />`}
      <//>
      <${Card} title="Largest streams" from=${streams} tools=${html`<a href=${href("streams", { "streams.sort": "-Size" })}>All streams</a>`}>
        ${() => html`<${Grid} name="streams" rows=${largest(topics, (s) => s.user_bytes)} columns=${[nameColumn, ...sizeColumns]} />`}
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

import { addPartitions, changeLimits, deleteSuperStream } from "../actions/streams.js";
import { url } from "../lib/api.js";
import { Chart } from "../lib/chart.js";
import { actionButton } from "../lib/dialog.js";
import { bytes, count, counted, some } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Bar, Card, Facts, Heading, Loaded, streamLink, Tabs, time } from "../lib/parts.js";
import { number, picture, Table, text } from "../lib/table.js";
import { Groups, groupsOf, isUnsure } from "./groups.js";

const largestOf = (s) => Math.max(0, ...s.partitions.map((p) => p.stream.messages));
const skewOf = (s) => (s.messages > 0 ? (largestOf(s) * s.partitions.length) / s.messages : undefined);
const factor = (n) => (n ? `${n.toFixed(2)}×` : "–");

const partitionColumns = (largest) => [
  text("Partition", (p) => p.stream.name, (name, p) => streamLink(p.stream.vhost, name)),
  text("Key", (p) => p.key),
  text("Leader", (p) => p.stream.leader, (leader) => leader ?? badge("critical", "none")),
  number("Messages", (p) => p.stream.figures_of && p.stream.messages),
  number("Size", (p) => p.stream.figures_of && p.stream.bytes.user + (p.stream.history?.user_bytes ?? 0), bytes),
  number("Worst lag", (p) => p.worst_lag_messages),
  picture("Share", (p) => html`<${Bar} label=${counted(p.stream.messages, "message")} whole=${largest} parts=${[p.stream.messages]} />`),
];

/** Lists each partition's stream once, because it may have several keys. @param {{partitions: {stream: {name: string}}[]}} s */
export const partitionsOf = (s) => [...new Map(s.partitions.map((p) => [p.stream.name, p.stream])).values()];

const tabs = { "super-stream": "Summary", "super-messages": "Messages" };

/** @param {{at: {vhost: string, name?: string}, tab: string, children: any}} props */
export const SuperHeading = ({ at, tab, children }) => html`
  <${Heading} title=${at.name ?? "Super stream"} note="Super stream in virtual host ${at.vhost}">${children}<//>
  <${Tabs} label="This super stream" tabs=${tabs} at=${at} current=${tab} />`;

/**
 * Picks the partitions' rows, in their order. A partition may belong to other super streams too.
 * @param {{name: string, partitions: object[]}} s
 * @param {{name: string}[]} all the rows of /console/streams
 */
function rowsOf(s, all) {
  const byName = new Map(all.map((row) => [row.name, row]));
  return partitionsOf(s).map(({ vhost, name }) => ({ vhost, name, ...byName.get(name), super_streams: [s.name] }));
}

/** @param {{vhost: string, streams: object[]}} props */
function Totals({ vhost, streams }) {
  const groups = groupsOf(streams, useLive(url("/api/v1/groups", { vhost })).data, useLive("/api/v1/consumers").data?.items);
  const unsure = streams.filter(isUnsure).map((s) => s.name);
  return html`
    <${Groups} name="consumers" groups=${groups} ofOneSuper empty=${unsure.length > 0 ? "No stored offset is known." : "No consumer has stored an offset."} />
    ${unsure.length > 0 && html`<p class="footnote">The offsets of these partitions are not all known: ${some(unsure)}.</p>`}`;
}

/** @param {{name: string, max_bytes?: number, max_age?: string, oldest_ms?: number}[]} streams */
function retentionFacts(streams) {
  function limit(textOf) {
    const values = [...Map.groupBy(streams, (s) => textOf(s) ?? "none")];
    return values.length === 1 ? values[0][0] : some(values.map(([value, list]) => `${value} in ${list.length > 1 ? counted(list.length, "partition") : list[0].name}`));
  }
  return html`<${Facts} list=${[
    ["Size limit", limit((s) => s.max_bytes && bytes(s.max_bytes))],
    ["Age limit", limit((s) => s.max_age)],
    ["Oldest message", time(streams.map((s) => s.oldest_ms).sort((a, b) => a - b)[0])],
  ]} /><small>Retention applies to each partition.</small>`;
}

/** @param {{vhost: string, name: string, partitions: object[]}} s */
function changeAllLimits(s) {
  const partitions = partitionsOf(s);
  const shared = (key) => [key, new Set(partitions.map((p) => p.arguments[key])).size > 1 ? "mixed" : partitions[0]?.arguments[key]];
  return changeLimits({ vhost: s.vhost, stream: s.name, partitions: "all" }, Object.fromEntries(["max-length-bytes", "max-age"].map(shared)));
}

export function SuperStream({ at: { vhost }, params: { name, span } }) {
  const streams = useLive(url("/console/streams", { vhost }));
  const found = useLive(url("/api/v1/super-stream", { vhost, super: name }));
  const history = useLive(url("/console/super-stream/history", { vhost, super: name, span }));
  const isWhole = streams.data?.items.some((s) => s.partition_of?.includes(name));
  return html`
    <${SuperHeading} at=${{ vhost, name }} tab="super-stream">
      ${found.data && isWhole && [actionButton(addPartitions(found.data)), actionButton(changeAllLimits(found.data))]}
      ${found.data && actionButton(deleteSuperStream(found.data))}
    <//>
    <${Loaded} from=${found}>${(s) => html`
      <${Facts} kind="tiles" list=${[
        ["Partitions", count(s.partitions.length)],
        ["Messages", count(s.messages)],
        ["Size", bytes(s.user_bytes)],
        ["Largest to average", factor(skewOf(s))],
      ]} />
      <div class="columns">
        <${Chart} title="Messages per second" from=${history} lines=${{ published: "Published" }} />
        <${Card} title="Retention" from=${streams}>${({ items }) => retentionFacts(rowsOf(s, items))}<//>
      </div>
      <${Card} title="Consumers" from=${streams}>${({ items }) => html`<${Totals} vhost=${vhost} streams=${rowsOf(s, items)} />`}<//>
      <${Card} title="Partitions"><${Table} name="partitions" rows=${s.partitions} columns=${partitionColumns(largestOf(s))} /><//>`}
    <//>`;
}

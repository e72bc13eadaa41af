import { changeLimits, createSuperStream, deleteSuperStream } from "../actions/streams.js";
import { url } from "../lib/api.js";
import { Chart } from "../lib/chart.js";
import { actionButton } from "../lib/dialog.js";
import { bytes, count, counted, some } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Bar, Card, Facts, Heading, Loaded, streamLink, Tabs, time } from "../lib/parts.js";
import { href } from "../lib/route.js";
import { number, picture, Table, text } from "../lib/table.js";
import { Groups, groupsOf, isUnsure } from "./groups.js";

const largestOf = (s) => Math.max(0, ...s.partitions.map((p) => p.stream.messages));
const skewOf = (s) => (s.messages > 0 ? (largestOf(s) * s.partitions.length) / s.messages : undefined);
const factor = (n) => (n ? `${n.toFixed(2)}×` : "–");

const columns = [
  text("Name", (s) => s.name, (name, s) => html`<a href=${href("super-stream", { vhost: s.vhost, name })}>${name}</a>`),
  text("Virtual host", (s) => s.vhost),
  number("Partitions", (s) => s.partitions.length),
  number("Messages", (s) => s.messages),
  number("Size", (s) => s.user_bytes, bytes),
  number("Skew", skewOf, factor, "Messages in the largest partition, compared with the average"),
];

/** @param {{auto_delete: boolean, internal: boolean, alternate?: string}} x */
const featuresOf = (x) => [x.auto_delete && "auto-delete", x.internal && "internal", x.alternate && `alternate ${x.alternate}`].filter(Boolean).join(", ");

const exchangeColumns = [
  text("Name", (x) => x.name, (name, x) => html`<a href=${href("exchange", { vhost: x.vhost, name })}>${name}</a>`),
  text("Virtual host", (x) => x.vhost),
  text("Type", (x) => x.type),
  number("Bindings", (x) => x.bindings),
  text("Features", featuresOf),
];

const bindingColumns = [
  text("Key", (b) => b.key),
  text("To", (b) => (b.to_exchange ? "exchange" : "stream")),
  text("Destination", (b) => b.destination, (name, b) =>
    b.to_exchange ? html`<a href=${href("exchange", { vhost: b.vhost, name })}>${name}</a>` : streamLink(b.vhost, name)),
];

/**
 * Super streams have their own table, and a built-in exchange matters only once it is bound.
 * @param {{name: string, super_stream: boolean, bindings: number}} x
 */
const isShown = (x) => !x.super_stream && (x.bindings > 0 || !x.name.startsWith("amq."));

export function SuperStreams({ user }) {
  const vhosts = useLive(user.administrator && "/api/v1/vhosts", 10_000).data;
  const exchanges = useLive("/api/v1/exchanges").data?.filter(isShown) ?? [];
  return html`
    <${Heading} title="Super streams">${vhosts && actionButton(createSuperStream(vhosts), "primary")}<//>
    <${Card} from=${useLive("/api/v1/super-streams")}>${(rows) => html`<${Table} name="super streams" rows=${rows} columns=${columns} sort="Name" />`}<//>
    ${exchanges.length > 0 && html`<${Card} title="Other exchanges"><${Table} name="exchanges" rows=${exchanges} columns=${exchangeColumns} sort="Name" /><//>`}`;
}

/** @param {{at: {vhost: string}, params: {name?: string}}} props */
export function Exchange({ at: { vhost }, params: { name } }) {
  return html`
    <${Heading} title=${name ?? "Exchange"} note="Exchange in virtual host ${vhost}" />
    <${Card} title="Bindings" from=${useLive(url("/api/v1/bindings", { vhost, exchange: name }))}>
      ${(rows) => html`<${Table} name="bindings" rows=${rows} columns=${bindingColumns} />`}
    <//>`;
}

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
  return changeLimits({ vhost: s.vhost, stream: s.name }, Object.fromEntries(["max-length-bytes", "max-age"].map(shared)), partitions.map((p) => p.name));
}

export function SuperStream({ at: { vhost }, params: { name, span } }) {
  const streams = useLive(url("/console/streams", { vhost }));
  const found = useLive(url("/api/v1/super-stream", { vhost, super: name }));
  const history = useLive(url("/console/super-stream/history", { vhost, super: name, span }));
  return html`
    <${SuperHeading} at=${{ vhost, name }} tab="super-stream">
      ${found.data && [actionButton(changeAllLimits(found.data)), actionButton(deleteSuperStream(found.data))]}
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

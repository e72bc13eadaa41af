import { addPartitions, changeLimits, deleteSuperStream } from "../actions/streams.js";
import { url } from "../lib/api.js";
import { Chart } from "../lib/chart.js";
import { actionButton } from "../lib/dialog.js";
import { bytes, count, counted, some } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { Bar, Card, Facts, Heading, Loaded, streamLink, Tabs } from "../lib/parts.js";
import { useOwnVHosts, useRights } from "../lib/rights.js";
import { number, picture, Table, text } from "../lib/table.js";
import { StreamInBucket } from "./bucket.js";
import { GroupsOfTopic, isUnsure, useGroups } from "./groups.js";
import { KafkaCard, leaderOf, retentionFacts, sizeOf, sizeTiles } from "./topic.js";

const largestOf = (s) => Math.max(0, ...s.partitions.map((p) => p.stream.messages));
const isCounted = (s) => s.messages > 0 && s.partitions.every((p) => p.stream.figures_of);
const skewOf = (s) => (isCounted(s) ? `${((largestOf(s) * s.partitions.length) / s.messages).toFixed(2)}×` : "–");
const ifCounted = (name, value, show) => number(name, (p) => p.stream.figures_of && value(p.stream), show);

/** @type {(largest: number, lags: Map<string, number>) => object[]} */
const partitionColumns = (largest, lags) => [
  text("Partition", (p) => p.stream.name, (name, p) => streamLink(p.stream.vhost, name)),
  text("Key", (p) => p.key),
  text("Leader", (p) => p.stream.leader, (_, p) => leaderOf(p.stream)),
  ifCounted("First offset", (s) => s.first_offset),
  ifCounted("Next offset", (s) => s.continues_at ?? s.next_offset),
  ifCounted("Messages", (s) => s.messages),
  ifCounted("Size", sizeOf, bytes),
  number("Worst lag", (p) => lags.get(p.stream.name)),
  picture("Share", (p) => html`<${Bar} label=${counted(p.stream.messages, "message")} whole=${largest} parts=${[p.stream.messages]} />`),
];

/** Lists each partition's stream once, because it may have several keys. @param {{partitions: {stream: {name: string}}[]}} s */
export const partitionsOf = (s) => [...new Map(s.partitions.map((p) => [p.stream.name, p.stream])).values()];

/** The list costs one request to each node, and the call for one super stream one for each partition. */
export function useSuperStream(vhost, name = "") {
  const { data, error } = useLive(url("/api/v1/super-streams", { vhost, super: name }));
  const found = data?.find((s) => s.name === name);
  return { data: found, error: error ?? (data && !found && new Error(`There is no super stream "${name}" in virtual host ${vhost}.`)) };
}

/** @param {{at: {vhost: string, name?: string}, tab: string, children: any}} props */
export function SuperHeading({ at, tab, children }) {
  const tabs = { "super-stream": "Summary", ...(Object.values(useRights(at.vhost, at.name)).some(Boolean) && { "super-messages": "Messages" }) };
  return html`
    <${Heading} title=${at.name ?? "Super stream"} note="Super stream in virtual host ${at.vhost}">${children}<//>
    <${Tabs} label="This super stream" tabs=${tabs} at=${at} current=${tab} />`;
}

export function SuperStream({ user, at: { vhost }, params: { name, span } }) {
  const { from, streams, groups } = useGroups({ vhost, stream: name });
  const found = useSuperStream(vhost, name);
  const history = useLive(url("/console/super-stream/history", { vhost, super: name, span }));
  const isOwn = useOwnVHosts().includes(vhost);
  const rights = useRights(vhost, name);
  const partitions = found.data && partitionsOf(found.data);
  const isWhole = found.data && streams.some((s) => s.partition_of?.includes(name));
  const unsure = streams.filter(isUnsure).map((s) => s.name);
  return html`
    <${SuperHeading} at=${{ vhost, name }} tab="super-stream">
      ${isWhole && [actionButton(addPartitions(found.data)), isOwn && actionButton(changeLimits({ vhost, stream: name, partitions: "all" }, partitions))]}
      ${found.data && actionButton(deleteSuperStream(found.data))}
    <//>
    <${Loaded} from=${found}>${(s) => html`
      <${Facts} kind="tiles" list=${[["Partitions", count(s.partitions.length)], ...sizeTiles(partitions), ["Largest to average", skewOf(s)]]} />
      <div class="columns">
        <${Chart} title="Messages per second" from=${history} lines=${{ published: "Published" }} />
        <${Card} title="Retention"><${Facts} list=${retentionFacts(partitions, streams)} /><small>Retention applies to each partition.</small><//>
        <${KafkaCard} streams=${partitions} messages=${rights.read && ["super-messages", { vhost, name }]} />
        ${user.administrator && html`<${StreamInBucket} streams=${partitions} />`}
      </div>
      <${Card} title="Consumers" from=${from}>${() => html`
        <${GroupsOfTopic} groups=${groups} topic=${{ vhost, name, partitions }} mayRead=${rights.read}
          empty=${unsure.length > 0 ? "No stored offset is known." : "No consumer has stored an offset."} />
        ${unsure.length > 0 && html`<p class="footnote">The offsets of these partitions are not all known: ${some(unsure)}.</p>`}`}
      <//>
      <${Card} title="Partitions"><${Table} name="partitions" rows=${s.partitions} columns=${partitionColumns(largestOf(s), new Map(streams.map((p) => [p.name, p.readers?.[0].lag_messages])))} /><//>`}
    <//>`;
}

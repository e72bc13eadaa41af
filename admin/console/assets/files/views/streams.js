import { createStream, undelete } from "../actions/streams.js";
import { actionButton } from "../lib/dialog.js";
import { age, bytes, count, counted, period, rate, sum } from "../lib/format.js";
import { html, useMemo } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Card, Heading, time } from "../lib/parts.js";
import { buttons, number, text } from "../lib/table.js";
import { figure, foldPartitions, topicLink, TopicTable } from "../lib/topics.js";
import { Exchanges } from "./exchanges.js";

/** @typedef {import("../lib/topics.js").Row} Row of /console/streams, or the sum of a super stream's partitions */

/** @param {Row} s */
function retentionOf(s) {
  const texts = new Set((s.partitions ?? [s]).map((p) => [p.max_bytes && bytes(p.max_bytes), age(p.max_age)].filter(Boolean).join(", ")));
  return texts.size > 1 ? "mixed" : [...texts][0];
}

/** Adds up each consumer's lag over the partitions, and returns the highest. @param {Row} s */
function worstLagOf(s) {
  const byName = Map.groupBy((s.partitions ?? [s]).flatMap((p) => p.readers ?? []), (r) => r.reference_base64 ?? r.reference);
  return byName.size > 0 ? Math.max(...[...byName.values()].map((rows) => sum(rows, (r) => r.lag_messages))) : undefined;
}

/** Shows the worst partition's replicas and age. @param {Row[]} partitions */
function summaryOf(partitions) {
  const known = partitions.filter((p) => p.messages != null);
  const total = (key) => (known.length > 0 ? sum(known, (p) => p[key]) : undefined);
  const worst = (badness) => partitions.reduce((a, b) => (badness(b) > badness(a) ? b : a));
  const { following, replicas: wanted } = worst((p) => p.replicas - (p.following ?? -Infinity));
  const leaders = [...new Set(partitions.map((p) => p.leader))];
  const leader = leaders.length > 1 ? counted(leaders.length, "node") : leaders[0];
  return {
    following, replicas: wanted, lacking: known.length < partitions.length,
    leader: leaders.includes(undefined) ? undefined : leader,
    messages: total("messages"), user_bytes: total("user_bytes"), rate: total("rate"),
    oldest_ms: worst((p) => -(p.oldest_ms ?? Infinity)).oldest_ms,
  };
}

/** @type {(streams: Row[]) => Row[]} */
export const folded = (streams) => foldPartitions(streams, (s) => s.partition_of?.[0], summaryOf);

/** @param {Row} s */
const noLeader = (s) => badge("critical", s.partitions ? `none in ${count(s.partitions.filter((p) => !p.leader).length)}` : "none");

function replicas(following, stream) {
  const words = `${following ?? "?"} of ${stream.replicas}`;
  return following === stream.replicas ? words : badge("warning", words);
}

const fullName = (s) => (s.vhost === "/" ? s.name : `${s.name} in ${s.vhost}`);

export const nameColumn = text("Name", fullName, (_, s) => topicLink(s));
export const sizeColumns = [
  figure("Messages", (s) => s.messages, count),
  figure("Size", (s) => s.user_bytes, bytes, "Bytes of messages, on disk and in the bucket, as the size limit counts them"),
];
const columns = [
  nameColumn,
  text("Leader", (s) => s.leader ?? "none", (_, s) => s.leader ?? noLeader(s)),
  number("Replicas", (s) => s.following, replicas, "The leader and the replicas that follow it, of all replicas"),
  ...sizeColumns,
  figure("Rate", (s) => s.rate, rate, "Messages committed per second"),
  figure("Worst lag", worstLagOf, count, "Unread messages of the consumer that is furthest behind"),
  figure("Oldest", (s) => s.oldest_ms && Date.now() - s.oldest_ms, period, "Age of the oldest message"),
  text("Retention", retentionOf),
];

/** A partition that was deleted without its super stream keeps its own row. @param {Row[]} deleted */
const foldDeleted = (deleted) => foldPartitions(deleted, (s) => s.super_partitions && `${s.super_stream}\0${s.super_created}`, (list) => ({
  ...list[0], name: list[0].super_stream, disk_bytes: sum(list, (s) => s.disk_bytes), left_ms: Math.min(...list.map((s) => s.left_ms)),
}));

const deletedColumns = [
  text("Name", fullName),
  text("Super stream", (s) => s.super_stream, (name, s) => (s.partitions ? `had ${counted(s.super_partitions, "partition")}` : name ?? "–")),
  number("On disk", (s) => s.disk_bytes, bytes),
  number("Deleted", (s) => Date.parse(s.deleted), time),
  number("Kept for", (s) => s.left_ms, period, "It is purged earlier if its space is needed"),
  buttons((s) => actionButton(undelete(s))),
];

export function Streams({ user }) {
  const streams = useLive("/console/streams");
  const rows = useMemo(() => folded(streams.data?.items ?? []), [streams.data]);
  const deleted = useLive("/api/v1/deleted-streams", 10_000).data?.streams ?? [];
  const vhosts = useLive(user.administrator && "/api/v1/vhosts", 10_000).data;
  return html`
    <${Heading} title="Streams">${vhosts && actionButton(createStream(vhosts), "primary")}<//>
    <${Card} from=${streams}>${() => html`<${TopicTable} name="streams" rows=${rows} columns=${columns} sort="Name" empty="There are no streams yet." />`}<//>
    ${streams.data && html`<${Exchanges} supers=${rows.filter((s) => s.partitions)} />`}
    ${deleted.length > 0 && html`
      <${Card} title="Deleted streams">
        <${TopicTable} name="deleted streams" rows=${foldDeleted(deleted)} columns=${deletedColumns} sort="-Deleted" rowKey=${(s) => s.id} />
      <//>`}`;
}

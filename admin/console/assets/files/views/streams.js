import { createStream, undelete } from "../actions/streams.js";
import { actionButton } from "../lib/dialog.js";
import { bytes, count, counted, period, rate, sum } from "../lib/format.js";
import { html, useMemo, useState } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Card, Heading, streamLink, time } from "../lib/parts.js";
import { href } from "../lib/route.js";
import { buttons, number, Table, text } from "../lib/table.js";
import { Exchanges } from "./exchanges.js";

/**
 * A row of /console/streams, or the sum of a super stream's partitions.
 * @typedef {{vhost: string, name: string, partition_of?: string[], partitions?: Row[]} & Record<string, any>} Row
 */

/** @param {Row} s */
const keyOf = (s) => `${s.vhost}\0${s.name}`;

/** @param {Row} s */
function retentionOf(s) {
  const texts = new Set((s.partitions ?? [s]).map((p) => [p.max_bytes && bytes(p.max_bytes), p.max_age].filter(Boolean).join(", ")));
  return texts.size > 1 ? "mixed" : [...texts][0];
}

/**
 * Shows the worst partition's replicas, lag and age. A sum is unknown if one of its parts is.
 * @type {(name: string, partitions: Row[]) => Row}
 */
function superRow(name, partitions) {
  const total = (key) => (partitions.some((p) => p[key] == null) ? undefined : sum(partitions, (p) => p[key]));
  const worst = (badness) => partitions.reduce((a, b) => (badness(b) > badness(a) ? b : a));
  const { vhost, following, replicas: wanted } = worst((p) => p.replicas - (p.following ?? -Infinity));
  const leaders = [...new Set(partitions.map((p) => p.leader))];
  const leader = leaders.length > 1 ? counted(leaders.length, "node") : leaders[0];
  return {
    vhost, name, partitions, following, replicas: wanted,
    leader: leaders.includes(undefined) ? undefined : leader,
    messages: total("messages"), user_bytes: total("user_bytes"), rate: total("rate"),
    readers: worst((p) => p.readers?.[0].lag_messages ?? -1).readers,
    oldest_ms: worst((p) => -(p.oldest_ms ?? Infinity)).oldest_ms,
  };
}

/** Replaces the partitions of each super stream with one row. @type {(streams: Row[]) => Row[]} */
export function folded(streams) {
  const memberships = streams.flatMap((stream) => (stream.partition_of ?? []).map((name) => ({ vhost: stream.vhost, name, stream })));
  const supers = [...Map.groupBy(memberships, keyOf).values()].map((list) => superRow(list[0].name, list.map((m) => m.stream)));
  return [...supers, ...streams.filter((s) => !s.partition_of)];
}

/** @param {Row} s */
const noLeader = (s) => badge("critical", s.partitions ? `none in ${count(s.partitions.filter((p) => !p.leader).length)}` : "none");

function replicas(following, stream) {
  const words = `${following ?? "?"} of ${stream.replicas}`;
  return following === stream.replicas ? words : badge("warning", words);
}

const columns = [
  text("Name", (s) => (s.vhost === "/" ? s.name : `${s.name} in ${s.vhost}`), (_, s) => streamLink(s.vhost, s.name)),
  text("Leader", (s) => s.leader ?? "none", (_, s) => s.leader ?? noLeader(s)),
  number("Replicas", (s) => s.following, replicas, "The leader and the replicas that follow it, of all replicas"),
  number("Messages", (s) => s.messages),
  number("Size", (s) => s.user_bytes, bytes, "Bytes of messages, on disk and in the bucket, as the size limit counts them"),
  number("Rate", (s) => s.rate, rate, "Messages committed per second"),
  number("Worst lag", (s) => s.readers?.[0].lag_messages, count, "Unread messages of the consumer that is furthest behind"),
  number("Oldest", (s) => s.oldest_ms && Date.now() - s.oldest_ms, period, "Age of the oldest message"),
  { ...text("Retention", retentionOf), csv: "Limits" },
];

const deletedColumns = [
  text("Name", (s) => (s.vhost === "/" ? s.name : `${s.name} in ${s.vhost}`)),
  text("Super stream", (s) => s.super_stream),
  number("On disk", (s) => s.disk_bytes, bytes),
  number("Deleted", (s) => Date.parse(s.deleted), time),
  number("Kept for", (s) => s.left_ms, period, "It is purged earlier if its space is needed"),
  buttons((s) => actionButton(undelete(s))),
];

/** @param {{rows: Row[]}} props */
function StreamTable({ rows }) {
  const [opened, setOpened] = useState();
  /** @param {Row} s */
  const superName = (s) => html`
    <a href=${href("super-stream", { vhost: s.vhost, name: s.name })}>${s.name}</a>${s.vhost !== "/" && html`<small> in ${s.vhost}</small>`}${" "}
    <button class="opener minor" aria-expanded=${keyOf(s) === opened} onClick=${() => setOpened(keyOf(s) === opened ? undefined : keyOf(s))}>
      ${counted(s.partitions.length, "partition")}
    </button>`;
  /** @param {Row} s */
  const details = (s) => keyOf(s) === opened && s.partitions && html`
    <${Card}><${Table} name="partitions" rows=${s.partitions} columns=${columns} sort="Name" rowKey=${keyOf} /><//>`;
  const nameColumn = { ...columns[0], show: (_, s) => (s.partitions ? superName(s) : streamLink(s.vhost, s.name)) };
  return html`
    <${Table} name="streams" rows=${rows} columns=${columns.with(0, nameColumn)} sort="Name" rowKey=${keyOf}
      partsOf=${(s) => s.partitions} details=${details} empty="There are no streams yet." />`;
}

export function Streams({ user }) {
  const streams = useLive("/console/streams");
  const rows = useMemo(() => folded(streams.data?.items ?? []), [streams.data]);
  const deleted = useLive("/api/v1/deleted-streams", 10_000).data?.streams ?? [];
  const vhosts = useLive(user.administrator && "/api/v1/vhosts", 10_000).data;
  return html`
    <${Heading} title="Streams">${vhosts && actionButton(createStream(vhosts), "primary")}<//>
    <${Card} from=${streams}>${() => html`<${StreamTable} rows=${rows} />`}<//>
    ${streams.data && html`<${Exchanges} supers=${rows.filter((s) => s.partitions)} />`}
    ${deleted.length > 0 && html`
      <${Card} title="Deleted streams"><${Table} name="deleted streams" rows=${deleted} columns=${deletedColumns} sort="-Deleted" rowKey=${(s) => s.id} /><//>`}`;
}

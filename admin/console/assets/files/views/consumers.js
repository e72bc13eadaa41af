// The columns and tables of stored offsets and subscriptions, which several pages share.
import { deleteOffset, hasPosition, setOffset } from "../actions/consumers.js";
import { actionButton } from "../lib/dialog.js";
import { count, period, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { badge, consumerLink, protocolBadge } from "../lib/parts.js";
import { href } from "../lib/route.js";
import { buttons, number, Table, text } from "../lib/table.js";
import { foldPartitions, topicLink, TopicTable, useSuperOf } from "../lib/topics.js";
import { isRelayed } from "./cause.js";
import { ProblemMarks } from "./health.js";

export const readersOf = (streams) => streams.flatMap((s) => (s.readers ?? []).map((r) => ({ ...r, vhost: s.vhost, stream: s.name })));
/** @param {{state?: string, value: number}} r @returns {number | undefined} nothing for a consumer without a stored offset */
const storedOf = (r) => (r.state === "unstored" ? undefined : r.value);
/** @param {{state?: string, value: number, position?: number, remembered?: boolean}} r @returns {number} the offset that the consumer reads next */
export const nextOf = (r) => r.position ?? (r.remembered ? 0 : (storedOf(r) ?? -1) + 1);

/**
 * A member of a Kafka group has its id in place of a connection, and no counters, because its fetches name no group.
 * @param {{protocol?: string, activity?: string}} c a publisher or a subscription
 */
const isKafkaMember = (c) => c.protocol === "kafka" && Boolean(c.activity);

/** @param {{connection: string, protocol?: string, properties?: {client_id?: string}}} c */
function connectionLink(c) {
  const name = (isKafkaMember(c) && c.properties.client_id) || c.connection;
  return html`<a href=${href("connections", { "connections.filter": name })} title=${c.connection}>${name.split(" -> ")[0]}</a> ${protocolBadge(c)}`;
}
export const connectionColumn = text("Connection", (c) => c.connection, (_, c) => connectionLink(c));

export const keyOf = (r) => [r.vhost, r.stream, r.reference, r.reference_base64].join("\0");
const levels = { connected: "good", active: "good", deactivating: "warning", level: "good", late: "warning", "beyond the end": "warning", overtaken: "critical" };
export const stateBadge = (state) => badge(levels[state] ?? "plain", state === "level" ? "caught up" : state);
const lateMs = 60_000;
const lateMessages = 100_000;

/** @param {{lag_messages: number, lag_ms?: number, stale?: boolean, ahead?: boolean}} r */
export function paceOf(r) {
  if (r.stale) return "overtaken";
  if (r.ahead) return "beyond the end";
  if (r.lag_messages === 0) return "level";
  return r.lag_ms >= lateMs || r.lag_messages >= lateMessages ? "late" : "behind";
}

/** @param {{vhost: string, stream: string, reference: string}} r */
const consumerCell = (r) => html`${consumerLink(r)}<${ProblemMarks} vhost=${r.vhost} stream=${r.stream} consumer=${r.reference} />`;
const referenceColumn = text("Consumer", (r) => r.reference, (_, r) => consumerCell(r));
export const paceColumn = text("State", paceOf, stateBadge, "Late: by a minute or by 100,000 messages. Overtaken: retention has passed the offset.");
export const expiredColumn = number("Expired", (r) => r.expired_messages_total ?? 0, count,
  "Up to this many messages were deleted before the consumer had read them; its client may have read ahead. A new leader counts only those after the stored offset.");

/** @param {{elsewhere?: boolean, subscribed?: boolean}} r */
export const offsetButtons = (r) => [actionButton(setOffset(r)), hasPosition(r) && actionButton(deleteOffset(r))];

export const offsetColumns = [
  number("Last processed", storedOf, count, "The stored offset: that of the last message which the consumer has read"),
  number("Committed", (r) => r.committed_offset, count, "The offset that Kafka's tools show: that of the next message to read"),
];

// StoredOffsets lists readers. The caller supplies the second column.
export function StoredOffsets({ readers, consumers = [], column }) {
  const connected = new Set(consumers.map(keyOf));
  const columns = [
    { ...referenceColumn, show: (_, r) => html`${consumerCell(r)}${connected.has(keyOf(r)) && html` <small>subscribed</small>`}` },
    column,
    paceColumn,
    ...offsetColumns,
    number("Lag", (r) => r.lag_messages, count, "Unread messages that the stream still has. All messages, if the consumer has offsets only in other partitions."),
    number("Lag in time", (r) => r.lag_ms, period, "Age of the first unread message"),
    expiredColumn,
    buttons(offsetButtons),
  ];
  return html`<${Table} name="offsets" rows=${readers} columns=${columns} sort="-Lag" rowKey=${keyOf} empty="No consumer has stored an offset." />`;
}

export const subscriptionColumns = [
  referenceColumn,
  connectionColumn,
  text("Node", (c) => c.node),
  text("Reads from", (c) => (isRelayed(c) ? `${c.source} relayed` : c.source), (_, c) => html`${c.source ?? "–"} ${isRelayed(c) && badge("plain", "relayed")}`,
    "The node whose replica the consumer reads. Its own node relays the messages if it has no replica to read."),
  number("Delivered", (c) => (isKafkaMember(c) ? undefined : c.consumed)),
  number("Lag", (c) => c.lag_messages, count, "Messages that the node has not sent yet"),
  number("Credit", (c) => (c.protocol === "kafka" ? undefined : c.credit), count, "Chunks that the consumer is ready to receive; with AMQP, messages"),
];

/** Shows a connection's subscriptions to one super stream as one row. @param {{rows: object[]}} props */
export function Subscriptions({ rows }) {
  const superOf = useSuperOf();
  const totals = (list) => ({
    ...list[0], name: superOf(list[0]), source: undefined, credit: undefined, consumed: sum(list, (c) => c.consumed), lag_messages: sum(list, (c) => c.lag_messages),
  });
  const folded = foldPartitions(rows.map((c) => ({ ...c, name: c.stream })), (c) => superOf(c) && `${superOf(c)}\0${c.node} ${c.connection}`, totals);
  const columns = [text("Stream", (c) => c.name, (_, c) => topicLink(c)), ...subscriptionColumns.slice(1)];
  return html`<${TopicTable} name="subscriptions" rows=${folded} columns=${columns} rowKey=${(c) => [c.node, c.connection, c.name, c.id].join("\0")} empty="None." />`;
}

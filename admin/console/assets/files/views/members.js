// The inside of a consumer group: its members, and who reads each partition.
import { activateGroup } from "../actions/consumers.js";
import { actionButton } from "../lib/dialog.js";
import { period, some } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { Card, protocolBadge } from "../lib/parts.js";
import { href } from "../lib/route.js";
import { buttons, number, Table, text } from "../lib/table.js";
import { offsetButtons, offsetColumns, paceOf, stateBadge } from "./consumers.js";

/**
 * @typedef {object} Member A subscription to one partition.
 * @property {string} stream
 * @property {string} node
 * @property {string} connection for a Kafka consumer, its member id
 * @property {string} role
 * @property {string} [why]
 * @property {string} [protocol]
 * @property {string} [group_protocol] of a Kafka consumer: classic or consumer
 * @property {string} [connection_name] for a Kafka consumer, its client id
 * @property {string} [client_host] only for a Kafka consumer
 */

/** @param {Member} m @returns {boolean} whether the group waits for it to stop, which is all that "Unblock" ends */
export const isStopping = (m) => m.role === "deactivating";

/** @param {Member[]} members */
export const protocolsOf = (members) => [...new Set(members.map((m) => (m.group_protocol ? `Kafka ${m.group_protocol}` : m.protocol === "amqp" ? "AMQP" : "stream protocol")))].join(", ");

/** @param {Member} m */
const addressOf = (m) => m.client_host ?? m.connection.split(" -> ")[0];

/**
 * Names members as their clients have named their connections.
 * @param {Member[]} members
 * @returns {(Member & {label: string})[]}
 */
function useLabels(members) {
  const connections = useLive("/api/v1/connections", 5000).data?.items ?? [];
  const names = new Map(connections.map((c) => [`${c.node} ${c.name}`, c.client_properties?.connection_name]));
  return members.map((m) => ({ ...m, label: names.get(`${m.node} ${m.connection}`) || m.connection_name || addressOf(m) }));
}

/** @param {Member & {label: string}} m */
const memberLink = (m) => html`<a href=${href("connections", { "connections.filter": m.label })}>${m.label}</a> ${protocolBadge(m)}`;

/** Lists the members of a group on one stream. @param {{group: {vhost: string, stream: string, name: string, members: Member[]}}} props */
export function Roles({ group }) {
  const columns = [
    text("Member", (m) => m.label, (label, m) => html`${memberLink(m)} <small>${label !== addressOf(m) && addressOf(m)}</small>`),
    text("Protocol", (m) => protocolsOf([m])),
    text("Role", (m) => m.role, stateBadge),
    text("Reason", (m) => m.why),
    buttons((m) => isStopping(m) && actionButton(activateGroup(group))),
  ];
  return html`<${Table} name="members" rows=${useLabels(group.members)} columns=${columns} />`;
}

/**
 * Joins the subscriptions of each worker, which may have a connection for each partition. Workers
 * with the same name and host subscribe to a partition twice, and then stay apart by connection.
 * @param {(Member & {label: string})[]} members
 */
function workersOf(members) {
  const alike = Map.groupBy(members, (m) => `${m.label} ${addressOf(m).replace(/:\d+$/, "")}`);
  const isOneWorker = (list) => new Set(list.map((m) => m.stream)).size === list.length;
  return [...alike.values()].flatMap((list) => (isOneWorker(list) ? [list] : [...Map.groupBy(list, (m) => m.connection).values()]));
}

const workerColumns = [
  text("Member", ([first]) => first.label, (_, [first]) => memberLink(first)),
  text("Protocol", protocolsOf),
  text("From", (list) => some([...new Set(list.map(addressOf))])),
  text("Reads", (list) => some(list.filter((m) => m.role === "active").map((m) => m.stream)), (streams) => streams || stateBadge("waiting")),
];

/** @param {{group: import("./groups.js").Group}} props */
export function GroupDetails({ group: { vhost, reference: name, reference_base64: base64, partitions, rows, members } }) {
  const labelled = useLabels(members);
  const reading = Map.groupBy(labelled.filter((m) => m.role !== "waiting"), (m) => m.stream);
  const readers = new Map(rows.map((r) => [r.stream, r]));
  const assignments = partitions.map((stream) => ({ stream, reader: readers.get(stream), owners: reading.get(stream) ?? [] }));
  const trouble = (a) => a.owners.find((m) => isStopping(m) || (m.reach ?? "connected") !== "connected")?.why;
  const columns = [
    text("Partition", (a) => a.stream, (stream) => html`<a href=${href("consumer", { vhost, stream, name, base64 })}>${stream}</a>`),
    text("Read by", (a) => some(a.owners.map((m) => m.label)), (labels, a) => html`${labels || "nobody"} <small>${trouble(a)}</small>`),
    text("State", (a) => a.reader && paceOf(a.reader), (state) => (state ? stateBadge(state) : "–")),
    ...offsetColumns.map((column) => ({ ...column, value: (a) => a.reader && column.value(a.reader) })),
    number("Lag", (a) => a.reader?.lag_messages),
    number("Lag in time", (a) => a.reader?.lag_ms, period),
    buttons(({ stream, reader, owners }) => [owners.some(isStopping) && actionButton(activateGroup({ vhost, stream, name })), reader && offsetButtons(reader)]),
  ];
  return html`
    <${Card} title="Members"><${Table} name="members" rows=${workersOf(labelled)} columns=${workerColumns} empty="No member is connected." /><//>
    <${Card} title="Partitions"><${Table} name="assignments" rows=${assignments} columns=${columns} sort="Partition" rowKey=${(a) => a.stream} /><//>`;
}

import { activateGroup, deleteOffset, setOffset } from "../actions/consumers.js";
import { actionButton } from "../lib/dialog.js";
import { count, period, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Card, Heading, streamLink } from "../lib/parts.js";
import { href } from "../lib/route.js";
import { buttons, number, Table, text } from "../lib/table.js";

export const readersOf = (streams) => streams.flatMap((s) => (s.readers ?? []).map((r) => ({ ...r, vhost: s.vhost, stream: s.name })));
export const streamColumn = text("Stream", (r) => r.stream, (stream, r) => streamLink(r.vhost, stream));
export const connectionColumn = text("Connection", (c) => c.connection,
  (name) => html`<a href=${href("connections", { "connections.filter": name })} title=${name}>${name.split(" -> ")[0]}</a>`);

const keyOf = (r) => [r.vhost, r.stream, r.reference, r.reference_base64].join("\0");
const levels = { overtaken: "critical", "beyond the end": "warning", connected: "good", active: "good", deactivating: "warning" };
const stateBadge = (state) => badge(levels[state] ?? "plain", state);

// StoredOffsets lists readers. The caller supplies the second column.
export function StoredOffsets({ readers, consumers = [], column }) {
  const connected = new Set(consumers.map(keyOf));
  function stateOf(r) {
    if (r.stale) return "overtaken";
    if (r.ahead) return "beyond the end";
    return connected.has(keyOf(r)) ? "connected" : "stored";
  }
  const columns = [
    text("Reference", (r) => r.reference),
    column,
    text("State", stateOf, stateBadge, "Connected: a subscription has this name. Overtaken: retention has passed the offset."),
    number("Offset", (r) => r.value, count, "The last message that the consumer has read"),
    number("Lag", (r) => r.lag_messages, count, "Messages after the stored offset"),
    number("Lag in time", (r) => r.lag_ms, period, "Age of the first unread message"),
    buttons((r) => [actionButton(setOffset(r)), actionButton(deleteOffset(r))]),
  ];
  return html`<${Table} name="offsets" rows=${readers} columns=${columns} sort="-Lag" rowKey=${keyOf} empty="No consumer has stored an offset." />`;
}

const memberColumns = [
  text("Group", (m) => m.name),
  streamColumn,
  connectionColumn,
  text("Role", (m) => m.role, stateBadge),
  text("Reason", (m) => m.why),
  buttons((m) => m.first && actionButton(activateGroup(m))),
];

export function Groups({ groups }) {
  const members = groups.flatMap((group) => group.members.map((member, i) => ({ ...group, ...member, first: i === 0 })));
  return html`<${Table} name="members" rows=${members} columns=${memberColumns} empty="No single active consumers." />`;
}

const subscriptionColumns = [
  streamColumn,
  text("Reference", (c) => c.reference),
  connectionColumn,
  text("Node", (c) => c.node),
  number("Delivered", (c) => c.consumed),
  number("Lag", (c) => c.lag_messages, count, "Messages that the node has not sent yet"),
  number("Credit", (c) => c.credit, count, "Chunks that the consumer is ready to receive; with AMQP, messages"),
];

export function Consumers() {
  const consumers = useLive("/api/v1/consumers");
  function offsets({ items }) {
    const readers = readersOf(items);
    const omitted = sum(items, (s) => s.stored_offsets) - readers.length;
    return html`
      <${StoredOffsets} readers=${readers} consumers=${consumers.data?.items} column=${streamColumn} />
      ${omitted > 0 && html`<p class="footnote">${count(omitted)} more are not loaded. A stream's page lists all its offsets.</p>`}`;
  }
  return html`
    <${Heading} title="Consumers" />
    <${Card} title="Stored offsets" from=${useLive("/console/streams")}>${offsets}<//>
    <${Card} title="Groups" from=${useLive("/api/v1/groups")}>${(groups) => html`<${Groups} groups=${groups} />`}<//>
    <${Card} title="Subscriptions" from=${consumers}>
      ${({ items }) => html`<${Table} name="subscriptions" rows=${items} columns=${subscriptionColumns} />`}
    <//>`;
}

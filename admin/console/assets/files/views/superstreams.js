import { deleteOffsets, setOffsets } from "../actions/consumers.js";
import { createSuperStream, deleteSuperStream } from "../actions/streams.js";
import { url } from "../lib/api.js";
import { actionButton } from "../lib/dialog.js";
import { bytes, count, counted, period, some, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Bar, Card, Facts, Heading, Loaded, streamLink, Tabs } from "../lib/parts.js";
import { href } from "../lib/route.js";
import { buttons, number, picture, Table, text } from "../lib/table.js";
import { expiredColumn, Groups, keyOf, nextOf, paceColumn, readersOf } from "./consumers.js";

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
 * Adds up each consumer's lag. The node has added rows for the partitions in which it has no offset.
 * @param {{vhost: string, name: string}} at
 * @param {object[]} streams the partitions' rows of /console/streams
 */
function totalsOf({ vhost, name }, streams) {
  const byConsumer = Map.groupBy(readersOf(streams), (r) => keyOf({ ...r, stream: name }));
  return [...byConsumer.values()].filter((rows) => rows.some((r) => !r.elsewhere)).map((rows) => ({
    vhost, stream: name, reference: rows[0].reference, reference_base64: rows[0].reference_base64, rows,
    worst: rows.reduce((a, b) => (b.lag_messages > a.lag_messages ? b : a)),
    lag_messages: sum(rows, (r) => r.lag_messages),
    lag_ms: rows.some((r) => r.lag_ms == null) ? undefined : Math.max(...rows.map((r) => r.lag_ms)),
    expired_messages_total: sum(rows, (r) => r.expired_messages_total ?? 0),
    stale: rows.some((r) => r.stale),
    ahead: rows.some((r) => r.ahead),
  }));
}

/** @param {{at: {vhost: string, name: string}, partitions: string[], all: object[], subscriptions?: object[]}} props */
function Totals({ at, partitions, all, subscriptions = [] }) {
  const streams = all.filter((s) => partitions.includes(s.name));
  const unsure = streams.filter((s) => s.messages == null || s.stored_offsets > (s.readers?.length ?? 0)).map((s) => s.name);
  const lacking = (t) => unsure.some((name) => !t.rows.some((r) => r.stream === name));
  const connected = new Set(subscriptions.map(keyOf));
  const subscribed = (t) => partitions.filter((stream) => connected.has(keyOf({ ...t, stream }))).length;
  function unread(t) {
    const next = new Map(t.rows.map((r) => [r.stream, nextOf(r)]));
    return href("super-messages", { ...at, offset: partitions.map((name) => next.get(name) ?? 0).join() });
  }
  const consumerColumns = [
    text("Reference", (t) => t.reference),
    { ...paceColumn, show: (state, t) => (state === "level" && lacking(t) ? badge("plain", "unknown") : paceColumn.show(state)) },
    number("Subscribed", subscribed, (n) => `${count(n)} of ${count(partitions.length)}`, "The partitions in which a subscription has this name"),
    number("Total lag", (t) => t.lag_messages, (n, t) => {
      if (lacking(t)) return `≥ ${count(n)}`;
      return n > 0 ? html`<a href=${unread(t)} title="Its next messages">${count(n)}</a>` : "0";
    }, "Unread messages in all partitions"),
    number("Lag in time", (t) => t.lag_ms, period, "Age of the oldest unread message"),
    text("Most behind in", (t) => t.worst.stream, (stream, t) => html`
      <a href=${href("consumer", { vhost: at.vhost, stream, name: t.reference, base64: t.reference_base64 })}>${stream}</a>`),
    expiredColumn,
    buttons((t) => [actionButton(setOffsets({ ...t, partitions })), actionButton(deleteOffsets({ ...t, partitions }))]),
  ];
  return html`
    <${Table} name="consumers" rows=${totalsOf(at, streams)} columns=${consumerColumns} sort="-Total lag" rowKey=${keyOf}
      empty=${unsure.length > 0 ? "No stored offset is known." : "No consumer has stored an offset."} />
    ${unsure.length > 0 && html`<p class="footnote">The offsets of these partitions are not all known: ${some(unsure)}.</p>`}`;
}

export function SuperStream({ at: { vhost }, params: { name } }) {
  const streams = useLive(url("/console/streams", { vhost }));
  const subscriptions = useLive("/api/v1/consumers").data?.items;
  const found = useLive(url("/api/v1/super-stream", { vhost, super: name }));
  const groups = useLive(url("/api/v1/groups", { vhost }));
  return html`
    <${SuperHeading} at=${{ vhost, name }} tab="super-stream">${found.data && actionButton(deleteSuperStream(found.data))}<//>
    <${Loaded} from=${found}>${(s) => html`
      <${Facts} kind="tiles" list=${[
        ["Partitions", count(s.partitions.length)],
        ["Messages", count(s.messages)],
        ["Size", bytes(s.user_bytes)],
        ["Largest to average", factor(skewOf(s))],
      ]} />
      <${Card} title="Consumers" from=${streams}>
        ${({ items }) => html`<${Totals} at=${{ vhost, name }} partitions=${partitionsOf(s).map((p) => p.name)} all=${items} subscriptions=${subscriptions} />`}
      <//>
      <${Card} title="Partitions"><${Table} name="partitions" rows=${s.partitions} columns=${partitionColumns(largestOf(s))} /><//>
      <${Card} title="Assigned consumers" from=${groups}>
        ${(all) => html`<${Groups} groups=${all.filter((g) => s.partitions.some((p) => p.stream.name === g.stream))} />`}
      <//>`}
    <//>`;
}

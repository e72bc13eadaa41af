import { createSuperStream, deleteSuperStream } from "../actions/streams.js";
import { url } from "../lib/api.js";
import { actionButton } from "../lib/dialog.js";
import { bytes, count, counted } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Bar, Card, Facts, Heading, Loaded, streamLink } from "../lib/parts.js";
import { href } from "../lib/route.js";
import { number, picture, Table, text } from "../lib/table.js";
import { Groups } from "./consumers.js";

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

export function SuperStream({ at: { vhost }, params: { name } }) {
  const found = useLive(url("/api/v1/super-stream", { vhost, super: name }));
  const groups = useLive(url("/api/v1/groups", { vhost }));
  return html`
    <${Heading} title=${name ?? "Super stream"} note="Super stream in virtual host ${vhost}">${found.data && actionButton(deleteSuperStream(found.data))}<//>
    <${Loaded} from=${found}>${(s) => html`
      <${Facts} kind="tiles" list=${[
        ["Partitions", count(s.partitions.length)],
        ["Messages", count(s.messages)],
        ["Size", bytes(s.user_bytes)],
        ["Largest to average", factor(skewOf(s))],
      ]} />
      <${Card} title="Partitions"><${Table} name="partitions" rows=${s.partitions} columns=${partitionColumns(largestOf(s))} /><//>
      <${Card} title="Assigned consumers" from=${groups}>
        ${(all) => html`<${Groups} groups=${all.filter((g) => s.partitions.some((p) => p.stream.name === g.stream))} />`}
      <//>`}
    <//>`;
}

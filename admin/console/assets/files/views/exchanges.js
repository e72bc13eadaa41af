// Exchanges and their bindings.
import { url } from "../lib/api.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { Card, Heading, streamLink } from "../lib/parts.js";
import { href } from "../lib/route.js";
import { number, Table, text } from "../lib/table.js";

/** @param {{auto_delete: boolean, internal: boolean, alternate?: string}} x */
const featuresOf = (x) => [x.auto_delete && "auto-delete", x.internal && "internal", x.alternate && `alternate ${x.alternate}`].filter(Boolean).join(", ");

const exchangeColumns = [
  text("Name", (x) => x.name, (name, x) => html`<a href=${href(x.super_stream ? "super-stream" : "exchange", { vhost: x.vhost, name })}>${name}</a>`),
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
 * Lists the exchanges that have no row among the streams. A built-in one matters only once it is bound.
 * @param {{supers: {vhost: string, name: string}[]}} props
 */
export function Exchanges({ supers }) {
  const listed = new Set(supers.map((s) => `${s.vhost}\0${s.name}`));
  const all = useLive("/api/v1/exchanges", 10_000).data ?? [];
  const rows = all.filter((x) => !listed.has(`${x.vhost}\0${x.name}`)).filter((x) => x.bindings > 0 || !x.name.startsWith("amq."));
  return rows.length > 0 && html`<${Card} title="Exchanges"><${Table} name="exchanges" rows=${rows} columns=${exchangeColumns} sort="Name" /><//>`;
}

/** @param {{at: {vhost: string}, params: {name?: string}}} props */
export function Exchange({ at: { vhost }, params: { name } }) {
  return html`
    <${Heading} title=${name ?? "Exchange"} note="Exchange in virtual host ${vhost}" />
    <${Card} title="Bindings" from=${useLive(url("/api/v1/bindings", { vhost, exchange: name }))}>
      ${(rows) => html`<${Table} name="bindings" rows=${rows} columns=${bindingColumns} />`}
    <//>`;
}

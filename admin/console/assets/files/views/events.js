import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Card, Heading, time } from "../lib/parts.js";
import { number, Table, text } from "../lib/table.js";

const kindBadge = (kind) => badge({ alarm: "warning", resolved: "good" }[kind] ?? "plain", kind);

const columns = [
  text("Event", (e) => [e.text, e.details].filter(Boolean).join(": "), (_, e) => html`${e.text}${e.details && html`<br /><small>${e.details}</small>`}`),
  text("Kind", (e) => e.kind, kindBadge),
  text("Node", (e) => e.node, undefined, "The nodes that recorded the event"),
  number("Time", (e) => Date.parse(e.time), time),
];

export function EventList({ events }) {
  if (events.length === 0) return html`<p class="empty">No events.</p>`;
  return events.map((e) => html`<p class="event">${kindBadge(e.kind)}<span>${e.text}<br /><small>${time(e.time)} on ${e.node}</small></span></p>`);
}

export const Events = () => html`
  <${Heading} title="Events" note="Each node keeps its latest events until it stops. The nodes' logs go back further." />
  <${Card} from=${useLive("/console/events")}>${({ items }) => html`<${Table} name="events" rows=${items} columns=${columns} sort="-Time" />`}<//>`;

import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Card, Heading, time } from "../lib/parts.js";
import { number, Table, text } from "../lib/table.js";

const kindBadge = (kind) => badge({ alarm: "warning", resolved: "good" }[kind] ?? "plain", kind);

const columns = [
  text("Event", (e) => [e.text, e.details].filter(Boolean).join(": "), (_, e) => html`${e.text}${e.details && html`<br /><small>${e.details}</small>`}`),
  text("Kind", (e) => e.kind, kindBadge),
  text("User", (e) => e.user ?? ""),
  text("From", (e) => [e.address, e.port].filter(Boolean).join(" "), (_, e) => html`${e.address || (!e.port && "–")}${e.port && html`<br /><small>${e.port}</small>`}`, "The user's address, and the port that took the change"),
  text("Node", (e) => e.node, undefined, "The node that took the change, or the nodes that noticed the event"),
  number("Time", (e) => Date.parse(e.time), time),
];

export function EventList({ events }) {
  if (events.length === 0) return html`<p class="empty">No events.</p>`;
  return events.map((e) => html`<p class="event">${kindBadge(e.kind)}<span>${e.text}<br /><small>${time(e.time)} on ${e.node}</small></span></p>`);
}

/** @param {{items: object[]}} answer */
const eventTable = ({ items }) => html`
  <${Table} name="events" rows=${items} columns=${columns} sort="-Time" />`;

export const Events = () => html`
  <${Heading} title="Audit log" note="Who changed what, with elections and alarms. The audit log survives restarts, and millrace events shows more of it. A node forgets its elections and alarms when it stops." />
  <${Card} from=${useLive("/console/events")}>${eventTable}<//>`;

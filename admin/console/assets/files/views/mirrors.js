import { promoteFeed, resumeMirror } from "../actions/mirrors.js";
import { actionButton } from "../lib/dialog.js";
import { period } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Card, Heading, streamLink } from "../lib/parts.js";
import { buttons, number, Table, text } from "../lib/table.js";

/** @type {Record<string, string>} */
const levels = { level: "good", copying: "plain", detached: "plain", unreachable: "warning", unknown: "warning" };

/** @param {import("../actions/mirrors.js").Mirror} mirror */
const stateBadge = ({ state, stuck }) => (stuck ? badge("warning", `${state}, stuck`) : badge(levels[state] ?? "critical", state));

const feedColumns = [
  text("Feed", (f) => f.name),
  text("Virtual host", (f) => (f.all ? "all" : f.vhost)),
  text("Source", (f) => [...(f.from ?? []), ...f.from_http].join(", "), (words, f) => html`${words}${f.failure && html` <small>${f.failure}</small>`}`),
  text("Pattern", (f) => f.match, (pattern) => (pattern ? html`<code>${pattern}</code>` : "all")),
  buttons((f) => actionButton(promoteFeed(f.name))),
];

const mirrorColumns = [
  text("Stream", (m) => m.stream, (name, m) => (m.leader ? streamLink(m.vhost, name) : name)),
  text("Virtual host", (m) => m.vhost),
  text("Feed", (m) => m.feed),
  text("State", (m) => m.state, (_, m) => html`${stateBadge(m)}${m.reason && html` <small>${m.reason}</small>`}`),
  number("Next offset", (m) => m.next_offset),
  number("Behind", (m) => m.behind_offsets, undefined, "Offsets that the source had at the last comparison, and the mirror lacks."),
  number("Lag", (m) => (m.level_at ? m.lag_seconds * 1000 : undefined), period, "Time since the mirror was known to have everything."),
  buttons((m) => ["overtaken", "diverged"].includes(m.state) && actionButton(resumeMirror(m))),
];

const definitionColumns = [
  text("Definition", (d) => d.kind),
  text("Name", (d) => d.name),
  text("Virtual host", (d) => d.vhost),
  text("State", (d) => d.state, (state, d) => html`${badge("warning", state)} <small>${d.reason}</small>`),
];

export function Mirrors() {
  const report = useLive("/api/v1/mirrors");
  const definitions = (report.data?.feeds ?? []).flatMap((f) => [
    ...(f.deletions ?? []).map((d) => ({ ...d, state: "to delete" })),
    ...(f.left_out ?? []).map((d) => ({ ...d, state: "left out" })),
  ]);
  return html`
    <${Heading} title="Mirrors" note="A mirror is a read-only copy of a stream on RabbitMQ or on another cluster. A feed names the source." />
    <${Card} title="Feeds" from=${report}>
      ${({ feeds }) => html`
        <${Table} name="feeds" rows=${feeds} columns=${feedColumns} rowKey=${(f) => f.name} empty="There are no feeds. millrace mirror create adds one." />`}
    <//>
    ${report.data?.mirrors.length > 0 && html`
      <${Card} title="Streams">
        <${Table} name="mirrors" rows=${report.data.mirrors} columns=${mirrorColumns} rowKey=${(m) => `${m.feed}\0${m.vhost}\0${m.stream}`} />
      <//>`}
    ${definitions.length > 0 && html`
      <${Card} title="Definitions that differ from the source">
        <${Table} name="definitions" rows=${definitions} columns=${definitionColumns} rowKey=${(d) => `${d.state}\0${d.kind}\0${d.vhost}\0${d.name}`} />
      <//>`}`;
}

import { audit, flagsFor, promoteFeed, resumeMirror } from "../actions/mirrors.js";
import { actionButton, mayRun } from "../lib/dialog.js";
import { command, count, counted, period, sum } from "../lib/format.js";
import { html, useLayoutEffect, useState } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Card, Command, Heading, Loaded, time } from "../lib/parts.js";
import { href } from "../lib/route.js";
import { buttons, number, Table, text } from "../lib/table.js";
import { figure, foldPartitions, topicLink, TopicTable, useSuperOf } from "../lib/topics.js";

/** @type {Record<string, string>} */
const levels = { level: "good", copying: "plain", detached: "warning", unreachable: "warning", unknown: "warning" };

/** @param {import("../actions/mirrors.js").Mirror} mirror */
const stateBadge = ({ state, stuck }) => (stuck ? badge("warning", `${state}, stuck`) : badge(levels[state] ?? "critical", state === "level" ? "caught up" : state));

/**
 * Puts the mirrors first that have stopped, and then those that may recover by themselves.
 * @param {import("../actions/mirrors.js").Mirror} mirror
 */
const rankOf = ({ state, stuck }) => (!levels[state] ? 0 : stuck || levels[state] === "warning" ? 1 : 2);

/** @param {{behind_offsets: number, state: string}} m */
const behindOf = (m) => (m.behind_offsets > 0 || m.state === "level" ? m.behind_offsets : undefined);

/** A super stream shows its worst partition's state and lag. @param {object[]} partitions the worst first */
function summaryOf(partitions) {
  const worst = rankOf(partitions[0]) < 2 ? partitions[0] : partitions.find((m) => m.state !== "level") ?? partitions[0];
  return {
    ...worst, name: worst.parent, reason: worst.reason && `${worst.stream}: ${worst.reason}`, next_offset: undefined,
    behind_offsets: sum(partitions, behindOf), lag_seconds: Math.max(...partitions.map((m) => m.lag_seconds)), lacking: partitions.some((m) => behindOf(m) === undefined),
  };
}

const feedColumns = [
  text("Feed", (f) => f.name),
  text("Virtual host", (f) => (f.all ? "all" : f.vhost)),
  text("Source", (f) => [...(f.from ?? []), ...f.from_http].join(", "), (words, f) => html`${words}${f.failure && html` <small>${f.failure}</small>`}`),
  text("Pattern", (f) => f.match, (pattern) => (pattern ? html`<code>${pattern}</code>` : "all")),
  buttons((f) => mayRun(promoteFeed(f.name)) && html`
    <a href=${href("audit", { name: f.name })} title="Run the promotion check for ${f.name}">Check</a>${actionButton(promoteFeed(f.name))}`),
];

const mirrorColumns = [
  text("Stream", (m) => m.name, (name, m) => (m.leader || m.partitions ? topicLink(m) : name)),
  text("Virtual host", (m) => m.vhost),
  text("Feed", (m) => m.feed),
  text("State", (m) => m.state, (_, m) => html`${stateBadge(m)}${m.reason && html` <small>${m.reason}</small>`}`),
  number("Next offset", (m) => m.next_offset),
  figure("Behind", behindOf, count, "Offsets that the source had at the last comparison, and the mirror lacks."),
  number("Lag", (m) => (m.level_at || m.state === "detached" ? m.lag_seconds * 1000 : undefined), period, "Time since the mirror was known to have everything."),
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
  const superOf = useSuperOf();
  const mirrors = (report.data?.mirrors ?? []).map((m) => ({ ...m, name: m.stream, parent: superOf({ ...m, name: m.stream }) })).sort((a, b) => rankOf(a) - rankOf(b));
  const definitions = (report.data?.feeds ?? []).flatMap((f) => [
    ...(f.deletions ?? []).map((d) => ({ ...d, state: "to delete" })),
    ...(f.left_out ?? []).map((d) => ({ ...d, state: "left out" })),
    ...(f.not_copied ?? []).map((d) => ({ ...d, state: "not copied" })),
  ]);
  return html`
    <${Heading} title="Mirrors" note="A mirror is a read-only copy of a stream on RabbitMQ or on another cluster. A feed names the source." />
    <${Card} title="Feeds" from=${report}>
      ${({ feeds }) => html`
        <${Table} name="feeds" rows=${feeds} columns=${feedColumns} rowKey=${(f) => f.name} empty="There are no feeds. millrace mirror create adds one." />`}
    <//>
    ${mirrors.length > 0 && html`
      <${Card} title="Streams">
        <${TopicTable} name="mirrors" rows=${foldPartitions(mirrors, (m) => m.parent && `${m.parent}\0${m.feed}`, summaryOf)} columns=${mirrorColumns}
          rowKey=${(m) => `${m.feed}\0${m.vhost}\0${m.name}`} />
      <//>`}
    ${definitions.length > 0 && html`
      <${Card} title="Definitions that differ from the source">
        <${Table} name="definitions" rows=${definitions} columns=${definitionColumns} rowKey=${(d) => `${d.state}\0${d.kind}\0${d.vhost}\0${d.name}`} />
      <//>`}`;
}

/** @type {Record<string, string>} */
const verdicts = { refuses: "critical", accepted: "warning" };

const findingColumns = [
  text("Verdict", (f) => f.verdict, (verdict) => badge(verdicts[verdict] ?? "plain", verdict)),
  text("Kind", (f) => f.kind),
  text("Stream", (f) => [f.stream, f.vhost && f.vhost !== "/" && `in ${f.vhost}`].filter(Boolean).join(" ")),
  text("Finding", (f) => f.text),
  text("Accept with", (f) => flagsFor(f).join(" or "), (flags) => (flags ? html`<code>${flags}</code>` : "–")),
];

/** @param {{feed: string, report: import("../actions/mirrors.js").Report}} props */
function Findings({ feed, report: { findings, streams, compared_at: comparedAt } }) {
  const refusals = findings.filter((f) => f.verdict === "refuses").length;
  const verdict = refusals > 0
    ? `The promotion check fails with ${counted(refusals, "finding")}.`
    : `The promotion check passes for ${counted(streams.length, "stream")}.`;
  return html`
    <p class="notice ${refusals > 0 ? "critical" : "good"}">${verdict} ${comparedAt && html`It compared both sides on ${time(comparedAt)}.`}</p>
    <${Card} title="Findings">
      <${Table} name="findings" rows=${findings} columns=${findingColumns} />
      ${findings.some((f) => f.accept === "--force") && html`<p class="footnote">Only the command line has <code>--force</code>.</p>`}
      <${Command} text=${command("mirror promote", [feed], { "dry-run": true })} />
    <//>`;
}

/**
 * Shows the report of a promotion's dry run. It asks the source, so it does not update by itself.
 * @param {{params: {name?: string}}} props
 */
export function Audit({ params: { name: feed = "" } }) {
  const [report, setReport] = useState({});
  function run() {
    setReport({});
    audit({ feed }).then((data) => setReport({ data }), (error) => setReport({ error }));
  }
  useLayoutEffect(run, []);
  return html`
    <${Heading} title="Promotion check of ${feed}" note="What applications would notice if you promoted this feed's mirrors now. The check takes a few seconds.">
      <button onClick=${() => (report.data || report.error) && run()}>Check again</button>
      ${report.data && actionButton(promoteFeed(feed, report.data.findings), "primary")}
    <//>
    <${Loaded} from=${report}>${(data) => html`<${Findings} feed=${feed} report=${data} />`}<//>`;
}

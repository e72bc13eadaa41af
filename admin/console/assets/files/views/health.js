// The line at the top of every page. It shows the node's own list of problems and adds no
// judgement, so it agrees with millrace status and the metrics.
import { count, counted } from "../lib/format.js";
import { html, useState } from "../lib/html.js";
import { silences, useLive } from "../lib/live.js";
import { badge } from "../lib/parts.js";

/** @typedef {{kind: string, level: string, text: string, remedy?: string}} Problem */

/** @param {Problem} p */
const item = (p) => html`
  <li data-kind=${p.kind} data-level=${p.level}>
    ${p.level === "advice" && "Advice: "}<span>${p.text}</span>${p.remedy && html`<br /><small>What to do: ${p.remedy}</small>`}
  </li>`;

// Silence is the page's only notice of the nodes whose stats are missing.
function Silence() {
  const reasons = [...new Set(silences.use().map((entry) => entry.why))].sort();
  const nodes = [...new Set(reasons.map((why) => why.split(":")[0]))];
  return nodes.length > 0 && html`<p class="silence" title=${reasons.join("; ")}>No data from ${nodes.join(", ")}, so this page may be incomplete.</p>`;
}

/**
 * A phone lists the problems only on request, so that they leave space for the page.
 * @param {{problems: Problem[]}} props
 */
function Problems({ problems }) {
  const [open, setOpen] = useState(false);
  const advice = problems.filter((p) => p.level === "advice").length;
  const label = problems.length > advice ? counted(problems.length - advice, "problem") : "Advice";
  return html`
    <button class="fold" aria-expanded=${String(open)} onClick=${() => setOpen(!open)}>${label}</button>
    <ul>${problems.map(item)}</ul>`;
}

const banner = (level, verdict, text, problems = []) => html`
  <div id="health" class="notice ${level}" role="status">
    <p>${badge(level, verdict)} ${text}</p>
    ${problems.length > 0 && html`<${Problems} problems=${problems} />`}
    <${Silence} />
  </div>`;

const failed = (error) => banner("critical", error.status === 503 ? "Not ready" : "Unknown", error.message.replace(/^not ready: /, ""));

export function ClusterHealth() {
  const { data, error } = useLive("/api/v1/cluster");
  if (error) return failed(error);
  if (!data) return banner("plain", "Checking…");
  const problems = data.problem_details;
  const up = data.members.filter((m) => m.state === "up").length;
  const text = html`
    <span class="counts">${count(up)} of ${counted(data.members.length, "node")} up, ${counted(data.under_replicated, "stream")} under-replicated</span>`;
  const listed = [...problems, ...(data.advice ?? [])];
  if (problems.some((p) => p.level === "critical")) return banner("critical", "Critical", text, listed);
  return problems.length > 0 ? banner("warning", "Degraded", text, listed) : banner("good", "Healthy", text, listed);
}

// Readiness is for users who may not see the cluster. It is never green, because a ready
// node may belong to a degraded cluster.
export function Readiness() {
  const { data, error } = useLive("/readyz");
  if (error) return failed(error);
  return data ? banner("plain", "Ready", "This node serves clients.") : banner("plain", "Checking…");
}

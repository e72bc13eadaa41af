// The line at the top of every page. It shows the node's own list of problems and adds no
// judgement, so it agrees with millrace status and the metrics.
import { count, counted } from "../lib/format.js";
import { html, store, useLayoutEffect, useState } from "../lib/html.js";
import { silences, useLive } from "../lib/live.js";
import { badge } from "../lib/parts.js";

/** @typedef {{vhost: string, stream: string, consumer?: string, publisher?: string}} Subject */
/** @typedef {{kind: string, level: string, text: string, remedy?: string, subjects?: Subject[]}} Problem */

// applicationProblems has those of the last answer, for the rows of their consumers and publishers.
const applicationProblems = store(/** @type {Problem[]} */ ([]));

/** @param {Problem} p */
const item = (p) => html`
  <li data-kind=${p.kind} data-level=${p.level}><span>${p.text}</span>${p.remedy && html`<br /><small>What to do: ${p.remedy}</small>`}</li>`;

/**
 * @param {Subject & {streams?: string[]}} of a group has several streams
 * @returns {Problem[]} the problems of one consumer or publisher
 */
function useProblemsOf(of) {
  const isSubject = (s) => s.vhost === of.vhost && (of.streams ?? [of.stream]).includes(s.stream) && (of.consumer ? s.consumer === of.consumer : of.publisher && s.publisher === of.publisher);
  return applicationProblems.use().filter((p) => p.subjects?.some(isSubject));
}

/**
 * Marks the row of a consumer or publisher with its problems.
 * @param {Subject} props
 */
export function ProblemMarks(props) {
  const byKind = new Map(useProblemsOf(props).map((p) => [p.kind, p])); // several nodes may report one
  return [...byKind.values()].map((p) => html`
    <span class="problem" title="${p.text}. What to do: ${p.remedy}"> ${badge(p.level === "advice" ? "plain" : p.level, p.kind.replaceAll("_", " "))}</span>`);
}

/**
 * Explains the problems on a consumer's own page.
 * @param {Subject} props
 */
export function ProblemNotice(props) {
  const problems = useProblemsOf(props);
  return problems.length > 0 && html`<div class="notice warning"><ul>${problems.map(item)}</ul></div>`;
}

// Silence is the page's only notice of the nodes whose stats are missing.
function Silence() {
  const reasons = [...new Set(silences.use().map((entry) => entry.why))].sort();
  const nodes = [...new Set(reasons.map((why) => why.split(":")[0]))];
  return nodes.length > 0 && html`<p class="silence" title=${reasons.join("; ")}>No data from ${nodes.join(", ")}, so this page may be incomplete.</p>`;
}

/**
 * @param {string} label
 * @param {Problem[]} problems
 */
const folded = (label, problems) => problems.length > 0 && html`<details><summary>${label}</summary><ul>${problems.map(item)}</ul></details>`;

/**
 * Lists the cluster's problems. Advice and the problems of applications take one line each until they are opened.
 * A phone lists all of them only on request, so that they leave space for the page.
 * @param {{problems: Problem[], advice: Problem[], applications: Problem[]}} props
 */
function Problems({ problems, advice, applications }) {
  const [open, setOpen] = useState(false);
  const label = problems.length > 0 ? counted(problems.length, "problem") : applications.length > 0 ? "Applications" : "Advice";
  return problems.length + advice.length + applications.length > 0 && html`
    <button class="fold" aria-expanded=${String(open)} onClick=${() => setOpen(!open)}>${label}</button>
    <div class="listed">
      ${problems.length > 0 && html`<ul>${problems.map(item)}</ul>`}
      ${folded(`Applications: ${counted(applications.length, "problem")}`, applications)}
      ${folded(`Advice: ${counted(advice.length, "suggestion")}`, advice)}
    </div>`;
}

const banner = (level, verdict, text, listed = undefined) => html`
  <div id="health" class="notice ${level}" role="status">
    <p>${badge(level, verdict)} ${text}</p>
    ${listed}
    <${Silence} />
  </div>`;

/**
 * Says that some virtual hosts belong to another site.
 * @param {string} role of this cluster
 * @param {string} where
 * @param {string[]} [vhosts]
 */
const otherSite = (role, where, vhosts) => vhosts && html`
  <span class="site" title="Clients can't create or delete streams in ${vhosts.join(", ")}"> ${badge("plain", role)} ${counted(vhosts.length, "virtual host")} ${where}</span>`;

const failed = (error) => banner("critical", error.status === 503 ? "Not ready" : "Unknown", `${error.message.replace(/^not ready: /, "")}${!error.status && error.advice ? `. Try ${error.advice}.` : ""}`);

export function ClusterHealth() {
  const { data, error } = useLive("/api/v1/cluster");
  const applications = data?.application_problems ?? [];
  useLayoutEffect(() => {
    applicationProblems.set(applications);
    return () => applicationProblems.set([]);
  }, [JSON.stringify(applications)]);
  if (error) return failed(error);
  if (!data) return banner("plain", "Checking…");
  const problems = data.problem_details;
  const up = data.members.filter((m) => m.state === "up").length;
  const text = html`
    <span class="counts">${count(up)} of ${counted(data.members.length, "node")} up, ${counted(data.under_replicated, "stream")} under-replicated${" "}
      ${data.primary && html`<span class="site" title="This site mirrors no other, and takes all clients">${badge("plain", "Primary")}</span>`}</span>
    ${otherSite("Standby", "copied from the primary", data.standby_vhosts)}${otherSite("Moved", "switched or taken over by another site", data.moved_vhosts)}`;
  const listed = html`<${Problems} problems=${problems} advice=${data.advice ?? []} applications=${applications} />`;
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

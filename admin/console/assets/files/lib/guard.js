// What the node finds about a change, and which of that the user accepts.
import { call } from "./api.js";
import { html } from "./html.js";

/** @typedef {{kind: string, verdict: "refuses" | "accepted" | "note", text: string, remedy?: string}} Finding */
/** @typedef {(method: string, path: string, body?: object) => Promise<any>} Send */
/** @typedef {{accept: string[], findings: Finding[], call: Send, check: Send}} Guard */

/**
 * Returns what an action sends its requests through. It collects their findings.
 * check makes a dry run only for the findings.
 * @param {string[]} accept the kinds of findings that must not stop the change
 * @returns {Guard}
 */
export function newGuard(accept) {
  /** @type {Guard} */
  const guard = {
    accept,
    findings: [],
    call: (method, path, body) => call(method, path, body, {}, guard),
    check: (method, path, body) => guard.call(method, path, { ...body, dry_run: true }),
  };
  return guard;
}

/** @param {Finding} f */
const levelOf = (f) => (f.verdict === "refuses" ? "critical" : f.kind === "result" ? "plain" : "warning");

/**
 * Shows each finding once, and a checkbox for each kind that blocks.
 * @param {{findings: Finding[], accepted: string[], onAccept: (kinds: string[]) => void}} props
 */
export function Findings({ findings, accepted, onAccept }) {
  const distinct = findings.filter((f, i) => findings.findIndex((other) => other.text === f.text) === i);
  const kinds = new Set([...distinct.filter((f) => f.verdict !== "note").map((f) => f.kind), ...accepted]);
  const toggle = (kind) => onAccept([...kinds].filter((k) => accepted.includes(k) !== (k === kind)));
  return html`
    ${distinct.map((f) => html`
      <p class="notice finding ${levelOf(f)}" role=${f.kind === "result" ? "status" : "alert"} data-kind=${f.kind}>
        <span>${f.text}</span>${f.verdict === "refuses" && f.remedy && html`<br />Try: ${f.remedy}`}
      </p>`)}
    ${kinds.size > 0 && html`
      <fieldset>
        <legend>Go on anyway</legend>
        ${[...kinds].map((kind) => html`<label><input type="checkbox" checked=${accepted.includes(kind)} onChange=${() => toggle(kind)} /> Accept ${kind}</label>`)}
      </fieldset>`}`;
}

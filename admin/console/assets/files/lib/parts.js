// Small components that many views share.
import { html, store, useLayoutEffect, useRef, useState } from "./html.js";
import { href } from "./route.js";

const marks = { good: "✓", warning: "!", critical: "✕" };
const dateAndTime = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium" });

// A badge has a mark beside its colour. level is good, warning, critical or plain.
export const badge = (level, text) => html`
  <span class="badge ${level}">${marks[level] && html`<b aria-hidden="true">${marks[level]} </b>`}${text}</span>`;

export function time(value) {
  if (!value) return "–";
  const date = new Date(value);
  return html`<time title=${date.toISOString()}>${dateAndTime.format(date)}</time>`;
}

export const inVHost = (vhost) => vhost !== "/" && html`<small> in ${vhost}</small>`;
export const streamLink = (vhost, stream) => html`<a href=${href("stream", { vhost, stream })}>${stream}</a>${inVHost(vhost)}`;

/** @param {{vhost: string, stream: string, reference?: string, reference_base64?: string}} consumer */
export const consumerLink = ({ vhost, stream, reference, reference_base64: base64 }) =>
  (reference ? html`<a href=${href("consumer", { vhost, stream, name: reference, base64 })}>${reference}</a>` : "–");

export const Heading = ({ title, note, children }) => html`
  <div class="heading">
    <div><h1>${title}</h1>${note && html`<p class="muted">${note}</p>`}</div>
    <div class="buttons">${children}</div>
  </div>`;

/** @param {{label: string, tabs: Record<string, string>, at: object, current: string}} props tabs maps views to titles */
export const Tabs = ({ label, tabs, at, current }) => html`
  <nav class="tabs" aria-label=${label}>
    ${Object.entries(tabs).map(([view, title]) => html`<a href=${href(view, at)} aria-current=${view === current ? "page" : undefined}>${title}</a>`)}
  </nav>`;

export const Failure = ({ error }) => error && html`
  <p class="notice critical" role="alert">${error.message}${error.advice && html`<br />Try: ${error.advice}`}</p>`;

// failures lists { owner, message } for the errors on the page.
const failures = store([]);

/**
 * Shows an error, unless another part of the page shows the same one.
 * @param {{error: Error}} props
 */
function FailureOnce({ error }) {
  const owner = useRef();
  const first = failures.use().find((f) => f.message === error.message);
  useLayoutEffect(() => {
    failures.set([...failures.get(), { owner, message: error.message }]);
    return () => failures.set(failures.get().filter((f) => f.owner !== owner));
  }, [error.message]);
  return first?.owner === owner ? html`<${Failure} error=${error} />` : html`<p class="muted">Not available now.</p>`;
}

// Loaded shows a result of useLive. Its child is a function of the data.
export const Loaded = ({ from: { data, error }, children }) => html`
  ${error && html`<${FailureOnce} error=${error} />`}
  ${error && data && html`<p class="muted">The figures below are out of date.</p>`}
  ${!error && !data && html`<p class="empty" aria-busy="true">Loading…</p>`}
  ${data && children(data)}`;

// A Card with "from" treats its child as Loaded does.
export const Card = ({ title, tools, from, children }) => html`
  <section class="card">
    ${title && html`<div class="heading"><h2>${title}</h2><div class="buttons">${tools}</div></div>`}
    ${from ? html`<${Loaded} from=${from}>${children}<//>` : children}
  </section>`;

// Facts lists [name, value] pairs. kind is "facts" for rows, or "tiles" for large numbers.
export const Facts = ({ list, kind = "facts" }) => html`
  <dl class=${kind}>${list.filter(Boolean).map(([name, value]) => html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>`;

// A Bar stacks parts of a whole. Each of its lines is { at, title }.
export function Bar({ label, whole, parts, lines = [] }) {
  const percent = (n) => `${Math.min(Math.max((100 * n) / (whole || 1), 0), 100)}%`;
  return html`
    <div class="bar" role="img" aria-label=${label} title=${label}>
      ${parts.map((part, i) => html`<span class="series-${i}" style=${{ width: percent(part) }} />`)}
      ${lines.map((line) => html`<i title=${line.title} style=${{ left: percent(line.at) }} />`)}
    </div>`;
}

export const Legend = ({ names }) => html`
  <p class="legend">${names.map((name, i) => html`<span><i class="series-${i}" />${name}</span>`)}</p>`;

export function Copy({ text, label = "Copy" }) {
  const [copied, setCopied] = useState();
  // navigator.clipboard is missing on plain HTTP, which many nodes use.
  function copy() {
    const fill = (event) => {
      event.clipboardData.setData("text/plain", text);
      event.preventDefault();
    };
    document.addEventListener("copy", fill);
    if (document.execCommand("copy")) setCopied(text);
    document.removeEventListener("copy", fill);
  }
  return html`<button type="button" onClick=${copy} onBlur=${() => setCopied()}>${copied === text ? "Copied" : label}</button>`;
}

export const Command = ({ text }) => html`<div class="command"><code>${text}</code><${Copy} text=${text} /></div>`;

const otherProtocols = { amqp: "AMQP", kafka: "Kafka" };
/** @param {{protocol?: string}} client gets no badge on the stream port */
export const protocolBadge = ({ protocol }) => protocol in otherProtocols && badge("plain", otherProtocols[protocol]);

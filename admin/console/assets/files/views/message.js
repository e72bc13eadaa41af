// One message: a line of the list that opens to the body and the properties.
import { saveBody } from "../actions/messages.js";
import { bytes, count, fromBase64, hex } from "../lib/format.js";
import { html, useMemo, useState } from "../lib/html.js";
import { badge, Copy, Failure } from "../lib/parts.js";
import { href } from "../lib/route.js";
import { parseTree, Tree } from "../lib/tree.js";

/** @typedef {import("../actions/messages.js").Message} Message */
/** @typedef {(kind: "field" | "property", path: string[], source: string) => void} Pick */

const previewLength = 240;
const groups = ["application_properties", "annotations"];
const [clock, clockWithYear] = [undefined, "numeric"].map((year) => new Intl.DateTimeFormat(undefined, {
  year, month: "short", day: "numeric", hour: "2-digit", minute: "2-digit", second: "2-digit", fractionalSecondDigits: 3, hourCycle: "h23",
}));

/** @param {Uint8Array} body */
const hexOf = (body) => Array.from(body, (byte) => hex(byte)).join(" ");

/** @param {Uint8Array} body */
function hexDump(body) {
  const rowBytes = matchMedia("(max-width: 860px)").matches ? 8 : 16;
  const rows = [];
  for (let at = 0; at < body.length; at += rowBytes) {
    const row = body.subarray(at, at + rowBytes);
    rows.push(`${hex(at, 4)}  ${hexOf(row).padEnd(rowBytes * 3)} ${String.fromCharCode(...row).replace(/[^ -~]/g, ".")}`);
  }
  return rows.join("\n");
}

/**
 * Keeps line breaks and tabs, which html would spell out.
 * @param {string} content
 * @param {boolean} [isDump] its lines must not wrap
 */
const block = (content, isDump) => html`
  <pre tabindex="0" class=${isDump ? "dump" : ""}>${content.replaceAll("\t", "    ").split(/\r?\n/).map((line) => [line, html`<br />`])}</pre>`;

/** @param {{at: object, message: Message, body: Uint8Array, pick: Pick}} props */
function Content({ at, message: m, body, pick }) {
  const [raw, setRaw] = useState(false);
  const [error, setError] = useState();
  const text = m.binary ? hexDump(body) : new TextDecoder().decode(body);
  const [tree, properties] = useMemo(() => [parseTree(text), parseTree(m.properties ?? "")], [text, m.properties]);
  const pickProperty = (path, source) => pick("property", path.slice(groups.includes(path[0]) ? 1 : 0), source);
  if (m.problem) return html`<p class="notice warning">${m.problem}</p>`;
  return html`
    <div class="content">
      <div class="buttons">
        ${tree && html`<button onClick=${() => setRaw(!raw)}>${raw ? "Show as tree" : "Show as text"}</button>`}
        <${Copy} text=${m.binary ? m.body ?? "" : text} label=${m.binary ? "Copy as base64" : "Copy"} />
        <button onClick=${() => saveBody(at, m).then(setError, setError)}>Download body</button>
        <a href=${href("messages", { ...at, before: m.offset + 1 })}>Link to this place</a>
        ${m.truncated && badge("warning", "first 16 KiB only")}
      </div>
      <${Failure} error=${error} />
      <div class="parts">
        <div><small>${m.null ? "Body: null, which deletes its key from a compact topic" : "Body"}</small>${tree && !raw ? html`<${Tree} node=${tree} pick=${(...value) => pick("field", ...value)} />` : block(text, m.binary)}</div>
        ${m.properties && html`
          <div><small>Properties</small>${properties ? html`<${Tree} node=${properties} pick=${pickProperty} />` : block(m.properties)}</div>`}
      </div>
    </div>`;
}

/** A publisher may give a record any number as its time. @param {number} [ms] */
export function timeOf(ms) {
  const year = new Date(ms).getFullYear();
  return Number.isNaN(year) ? String(ms ?? "") : (year === new Date().getFullYear() ? clock : clockWithYear).format(ms);
}

/** @type {(kind: string, label: string, ms?: number) => any} */
const timeCell = (kind, label, ms) => html`<time class="message-time ${kind}" title=${ms != null && `${label} ${new Date(ms).toJSON()}`}>${timeOf(ms)}</time>`;

/**
 * Has the cells of a MessageRow, so that the same rules size both. A screen reader reads each row as one line.
 * @param {{named: boolean, keyed: boolean, timed: boolean}} props as for MessageRow
 */
export const MessageHeadings = ({ named, keyed, timed }) => html`
  <div class="message-headings" aria-hidden="true">
    ${named && html`<span class="partition"><span>Partition</span></span>`}
    <b><span>Offset</span></b><span class="message-time"><span>Stored</span></span>
    ${timed && html`<span class="message-time record"><span>Record time</span></span>`}
    ${keyed && html`<span class="message-key"><span>Key</span></span>`}
    <code><span>Body</span></code>
    <small><span>Size</span></small>
  </div>`;

/** @param {{at: object, message: Message, pick: Pick, named: boolean, keyed: boolean, timed: boolean}} props the flags add columns for the stream, the key and the record's time */
export function MessageRow({ at, message: m, pick, named, keyed, timed }) {
  const [open, setOpen] = useState(false);
  const body = useMemo(() => fromBase64(m.body ?? ""), [m.body]);
  const start = body.subarray(0, previewLength);
  const preview = m.binary ? hexOf(start) : new TextDecoder().decode(start, { stream: true }).replace(/[ \t\r\n]+/g, " ");
  return html`
    <details class="message" onToggle=${(e) => setOpen(e.target.open)}>
      <summary>
        ${named && html`<span class="partition" title="Partition ${m.stream}"><bdi dir="ltr">${m.stream}</bdi></span>`}
        <b>${count(m.offset)}</b>${timeCell("", "Stored", m.timestamp_ms)}${timed && timeCell("record", "Record time", m.record_ms)}
        ${keyed && html`<span class="message-key" title=${m.key && `Key ${m.key}`}>${m.key === "" ? html`<small>empty</small>` : m.key}</span>`}
        <code>${m.problem ? badge("warning", "can't be shown") : preview || html`<small>${m.null ? "null" : "empty"}</small>`}</code>
        <small>${bytes(m.bytes)}</small>
      </summary>
      ${open && html`<${Content} at=${at} message=${m} body=${body} pick=${pick} />`}
    </details>`;
}

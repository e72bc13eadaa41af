import { url } from "../lib/api.js";
import { bytes, command, count, fromBase64, hex } from "../lib/format.js";
import { html, useState } from "../lib/html.js";
import { refresh, useLive } from "../lib/live.js";
import { badge, Command, Copy, Loaded, time } from "../lib/parts.js";
import { go, href } from "../lib/route.js";
import { StreamHeading } from "./stream.js";

const rowBytes = 16;

function hexDump(body) {
  const rows = [];
  for (let at = 0; at < body.length; at += rowBytes) {
    const row = [...body.subarray(at, at + rowBytes)];
    const letters = String.fromCharCode(...row).replace(/[^ -~]/g, ".");
    rows.push(`${hex(at, 4)}  ${row.map((byte) => hex(byte)).join(" ").padEnd(rowBytes * 3)} ${letters}`);
  }
  return rows.join("\n");
}

// block keeps line breaks and tabs, which html would spell out.
const block = (content) => html`
  <pre tabindex="0">${content.replaceAll("\t", "    ").split(/\r?\n/).map((line) => [line, html`<br />`])}</pre>`;

function Message({ message: m }) {
  const body = fromBase64(m.body ?? "");
  const content = m.binary ? hexDump(body) : new TextDecoder().decode(body);
  return html`
    <article class="card">
      <div class="heading">
        <h2>Offset ${count(m.offset)} <small>${time(m.timestamp_ms)} · ${bytes(m.bytes)}</small></h2>
        <div class="buttons">
          ${m.truncated && badge("warning", "first 16 KiB only")}
          ${m.body && html`<${Copy} text=${m.binary ? m.body : content} label=${m.binary ? "Copy as base64" : "Copy"} />`}
        </div>
      </div>
      ${m.problem ? html`<p class="notice warning">${m.problem}</p>` : block(content)}
      ${m.properties && html`<details><summary>Properties</summary>${block(m.properties)}</details>`}
    </article>`;
}

// localTime converts Unix milliseconds for an input of the type datetime-local.
function localTime(ms) {
  const date = new Date(Number(ms));
  return new Date(date - date.getTimezoneOffset() * 60e3).toJSON()?.slice(0, 19) ?? "";
}

function Search({ at, query }) {
  const [form, setForm] = useState({ ...query, time: localTime(query.time) });
  const bind = (key, cleared) => ({ value: form[key] ?? "", onInput: (e) => setForm({ ...form, ...cleared, [key]: e.target.value }) });
  function submit(event) {
    event.preventDefault();
    const params = { ...at, ...form, time: form.time && Date.parse(form.time) };
    if (href("messages", params) === location.hash) refresh();
    else go("messages", params);
  }
  return html`
    <form class="search" onSubmit=${submit}>
      <label class="field">Containing<input type="search" ...${bind("match")} /></label>
      <label class="field">From offset<input type="number" min="0" ...${bind("offset", { time: "" })} /></label>
      <label class="field">From time<input type="datetime-local" step="1" ...${bind("time", { offset: "" })} /></label>
      <label class="field">Count<input type="number" min="1" max="100" ...${bind("count")} /></label>
      <button class="primary">Show</button>
    </form>`;
}

function Pager({ at, query, page, following }) {
  const from = (offset) => href("messages", { ...at, ...query, time: null, offset });
  const first = page.messages[0]?.offset ?? page.end;
  const more = page.next < page.end;
  const progress = more ? `Read up to offset ${count(page.next)} of ${count(page.end)}.` : "Read to the end of the stream.";
  return html`
    <div class="toolbar">
      <span class="muted">${following ? "The latest messages, newest first." : progress}</span>
      ${!query.match && first > 0 && html`<a href=${from(Math.max(first - query.count, 0))}>Older</a>`}
      ${more && !following && html`<a href=${from(page.next)}>${query.match ? "Search further" : "Newer"}</a>`}
      ${!following && html`<a href=${href("messages", at)}>Latest</a>`}
    </div>`;
}

export function Messages({ at, params }) {
  const query = { match: params.match, offset: params.offset, time: params.time, count: params.count ?? "10" };
  const following = !query.match && !query.offset && !query.time;
  const path = url("/console/stream/messages", { ...at, ...query });
  const flags = following ? { last: query.count } : { offset: query.offset ?? (query.time && `@${query.time}`), match: query.match, count: query.count };
  return html`
    <${StreamHeading} at=${at} tab="messages" />
    <div class="card">
      <${Search} key=${path} at=${at} query=${query} />
      <${Command} text=${command("consume", [at.stream ?? ""], { ...flags, vhost: at.vhost })} />
    </div>
    <${Loaded} from=${useLive(path, following ? 2000 : 0)}>${(page) => html`
      <${Pager} at=${at} query=${query} page=${page} following=${following} />
      ${page.messages.length === 0 && html`<p class="card empty">No messages.</p>`}
      ${(following ? page.messages.toReversed() : page.messages).map((m) => html`<${Message} key=${m.offset} message=${m} />`)}`}
    <//>`;
}

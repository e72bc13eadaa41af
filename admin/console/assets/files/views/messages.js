// A page of messages, newest first. The list changes only when the user asks for it.
import { messagesPath, publish, saveMessages } from "../actions/messages.js";
import { actionButton } from "../lib/dialog.js";
import { command, count, counted } from "../lib/format.js";
import { html, useLayoutEffect, useRef, useState } from "../lib/html.js";
import { refresh, useLive } from "../lib/live.js";
import { Command, Failure, Loaded } from "../lib/parts.js";
import { go, href } from "../lib/route.js";
import { MessageRow } from "./message.js";
import { StreamHeading } from "./stream.js";

/** @typedef {import("../actions/messages.js").Place} Place */
/** @typedef {Partial<Record<"match" | "field" | "property" | "offset" | "time" | "before" | "count", string>>} Query */
/** @typedef {{messages: import("../actions/messages.js").Message[], from: number, next: number, end: number, older: number, newer: number}} Page */

const pageCount = "25";
const nowhere = { offset: undefined, time: undefined, before: undefined };

/** @param {Query} q */
const isFiltered = (q) => Boolean(q.match || q.field || q.property);
/** @param {Query} q */
const isLatest = (q) => !q.offset && !q.time && !q.before;

/**
 * Converts Unix milliseconds for an input of the type datetime-local.
 * @param {string} [ms]
 */
function localTime(ms) {
  const date = new Date(Number(ms));
  return new Date(date - date.getTimezoneOffset() * 60e3).toJSON()?.slice(0, 19) ?? "";
}

/**
 * Shows the messages of a query, and loads them again if they are shown already.
 * @param {Place & Query} params
 */
function show(params) {
  if (href("messages", params) === location.hash) refresh();
  else go("messages", params);
}

/** @param {{at: Place, query: Query}} props */
function Search({ at, query }) {
  const [form, setForm] = useState({ ...query, before: undefined, time: localTime(query.time) });
  const bind = (key, cleared) => ({ value: form[key] ?? "", onInput: (e) => setForm({ ...form, ...cleared, [key]: e.target.value }) });
  function submit(event) {
    event.preventDefault();
    show({ ...at, ...form, time: form.time && Date.parse(form.time) });
  }
  return html`
    <form class="search" onSubmit=${submit}>
      <label class="field">Containing<input type="search" ...${bind("match")} /></label>
      <label class="field conditions">JSON field<input type="search" placeholder="status=paid total>9" ...${bind("field")} /></label>
      <label class="field">Property<input type="search" placeholder="region=eu" ...${bind("property")} /></label>
      <label class="field">From offset<input type="number" min="0" ...${bind("offset", { time: "" })} /></label>
      <label class="field">From time<input type="datetime-local" step="1" ...${bind("time", { offset: "" })} /></label>
      <label class="field">Count<input type="number" min="1" max="100" placeholder=${pageCount} ...${bind("count")} /></label>
      <button class="primary">Show</button>
    </form>`;
}

/**
 * Says what a page covers. A search may stop early, so it says how far it has come.
 * @param {Query} query
 * @param {Page} page
 */
function coverage(query, { messages, from, next, older, newer }) {
  if (!isFiltered(query)) return `${counted(messages.length, "message")}, newest first`;
  const range = older + newer === 0 || next <= from ? "" : ` in offsets ${count(from)} to ${count(next - 1)}`;
  return `${count(messages.length)} found${range || (older + newer === 0 ? " in the whole stream" : "")}, newest first`;
}

/** @param {{at: Place, query: Query, page: Page}} props */
function List({ at, query, page }) {
  const [follow, setFollow] = useState(false);
  const [error, setError] = useState();
  const list = useRef();
  const after = useLive(messagesPath({ ...at, offset: page.next, count: 1 })).data;
  const newer = after ? after.messages.length + (after.newer ?? 0) : page.newer;
  const latest = isLatest(query);
  useLayoutEffect(() => {
    if (follow && latest && newer > 0 && !list.current.querySelector("details[open]")) refresh();
  }, [after, follow]);

  const link = (position) => href("messages", { ...at, ...query, ...nowhere, ...position });
  /** @type {import("./message.js").Pick} */
  function pick(kind, path, source) {
    const condition = `${path.map((name) => (/^[\w-]+$/.test(name) ? name : JSON.stringify(name))).join(".")}=${source}`;
    show({ ...at, ...query, ...nowhere, [kind]: [query[kind], condition].filter(Boolean).join(" ") });
  }
  return html`
    <div class="toolbar">
      <span class="muted">${coverage(query, page)}</span>
      <div class="buttons">
        ${latest && newer > 0 && html`<button class="news" onClick=${refresh}>${count(newer)} new in the stream</button>`}
        ${latest && html`<label><input type="checkbox" checked=${follow} onChange=${() => setFollow(!follow)} /> Follow</label>`}
        ${!latest && html`<a href=${link({})}>Latest</a>`}
        ${!latest && newer > 0 && html`<a href=${link({ offset: page.next })}>${isFiltered(query) ? "Search newer" : "Newer"}</a>`}
        ${page.older > 0 && html`<a href=${link({ before: page.from })}>${isFiltered(query) ? "Search older" : "Older"}</a>`}
        <button disabled=${page.messages.length === 0} onClick=${() => saveMessages(at, page.messages).then(setError, setError)}>Download</button>
      </div>
    </div>
    <${Failure} error=${error} />
    ${page.older === undefined && html`<p class="notice warning">The leader runs an older release. It ignores fields and properties, and can't page backwards.</p>`}
    <div class="messages" ref=${list} style=${{ "--digits": count(page.next).length }}>
      ${page.messages.length === 0 && html`<p class="empty">No messages.</p>`}
      ${page.messages.toReversed().map((m) => html`<${MessageRow} key=${m.offset} at=${at} message=${m} pick=${pick} />`)}
    </div>
    ${!query.field && !query.property && page.messages.length > 0 && html`<${Command} text=${command("consume", [at.stream], {
      offset: String(page.messages[0].offset), match: query.match, count: page.messages.length, vhost: at.vhost,
    })} />`}`;
}

/** @param {{at: Place, params: Query}} props */
export function Messages({ at, params: { match, field, property, offset, time, before, count: wanted } }) {
  const query = { match, field, property, offset, time, before, count: wanted };
  const path = messagesPath({ ...at, ...query, count: wanted ?? pageCount });
  return html`
    <${StreamHeading} at=${at} tab="messages">${actionButton(publish(at), "primary")}<//>
    <div class="card">
      <${Search} key=${path} at=${at} query=${query} />
      <${Loaded} from=${useLive(path, 0)}>${(page) => html`<${List} at=${at} query=${query} page=${page} />`}<//>
    </div>`;
}

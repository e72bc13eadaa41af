// A page of messages of a stream or a super stream, newest first. The list changes only when the user asks for it.
import { messagesPath, publish, publishByKey, saveMessages } from "../actions/messages.js";
import { get } from "../lib/api.js";
import { actionButton } from "../lib/dialog.js";
import { command, count, counted, some, sum } from "../lib/format.js";
import { html, useLayoutEffect, useRef, useState } from "../lib/html.js";
import { generation, paused, refresh, useLive } from "../lib/live.js";
import { Command, Failure, Loaded } from "../lib/parts.js";
import { useRights } from "../lib/rights.js";
import { go, href } from "../lib/route.js";
import { defaultCount, filterOf, isFiltered, isLatest, startSearch } from "../lib/search.js";
import { MessageHeadings, MessageRow, timeOf } from "./message.js";
import { StreamHeading } from "./stream.js";
import { partitionsOf, SuperHeading, useSuperStream } from "./superstreams.js";

/** @typedef {import("../lib/search.js").Query} Query */
/** @typedef {import("../lib/search.js").Result} Result */
/**
 * @typedef {object} Topic A stream or a super stream.
 * @property {string} view
 * @property {{vhost: string, stream?: string, name?: string}} at its address in that view
 * @property {{name: string, next_offset: number}[]} [partitions]
 */

const followMs = 2000;
const nowhere = { offset: undefined, time: undefined, before: undefined };

/** @param {Record<string, string>} params @returns {Query} */
const queryOf = ({ offset, time, before, count: wanted, ...rest }) => ({ ...filterOf(rest), offset, time, before, count: wanted });

/** @type {(query: Query, convert: (time?: string) => unknown) => Query} */
const withTimes = (query, convert) => ({ ...query, time: convert(query.time), record_from: convert(query.record_from), record_until: convert(query.record_until) });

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
 * @param {Topic} topic
 * @param {Query} query
 */
function show({ view, at }, query) {
  if (href(view, { ...at, ...query }) === location.hash) refresh();
  else go(view, { ...at, ...query });
}

/**
 * A phone shows the form only on request, and else its conditions.
 * @param {{topic: Topic, query: Query}} props
 */
function Form({ topic, query }) {
  const [form, setForm] = useState({ ...withTimes(query, localTime), offset: topic.partitions ? undefined : query.offset, before: undefined });
  const [open, setOpen] = useState(false);
  const bind = (key, cleared) => ({ value: form[key] ?? "", onInput: (e) => setForm({ ...form, ...cleared, [key]: e.target.value }) });
  function submit(event) {
    event.preventDefault();
    setOpen(false);
    show(topic, withTimes(form, (time) => time && Date.parse(time)));
  }
  return html`
    <button class="fold" aria-expanded=${String(open)} onClick=${() => setOpen(!open)}>
      Search <code>${[query.key, query.match, query.field, query.property, query.where].filter(Boolean).join(" ")}</code>
    </button>
    <form class="search" onSubmit=${submit}>
      <label class="field">Key<input type="search" ...${bind("key")} /></label>
      <label class="field">Body contains<input type="search" ...${bind("match")} /></label>
      <label class="field conditions">JSON field<input type="search" placeholder="e.g. status=paid total>9" ...${bind("field")} /></label>
      <label class="field">Header or property<input type="search" placeholder="e.g. region=eu" ...${bind("property")} /></label>
      ${!topic.partitions && html`<label class="field">From offset<input type="number" min="0" ...${bind("offset", { time: "" })} /></label>`}
      <label class="field">Stored from<input type="datetime-local" step="1" ...${bind("time", { offset: "" })} /></label>
      <label class="field">Record time from<input type="datetime-local" step="1" ...${bind("record_from")} /></label>
      <label class="field">Record time before<input type="datetime-local" step="1" ...${bind("record_until")} /></label>
      <label class="field">Count<input type="number" min="1" max="100" placeholder=${defaultCount} ...${bind("count")} /></label>
      <label class="field expression">SQL expression<input type="search" placeholder="e.g. region IN ('eu', 'uk') AND p.subject LIKE 'order.%'" ...${bind("where")} /></label>
      <button class="primary">Show</button>
    </form>`;
}

/** @param {Result} result */
const isWhole = ({ state, older, newer }) => state === "done" && !older.more && !newer.more;

/**
 * Counts the messages that a search has read. The total is known once every stream has answered.
 * @param {Result} result
 */
function progressOf({ lanes }) {
  const read = sum(lanes, (lane) => lane.searched);
  return { read, total: lanes.some((lane) => lane.began === undefined) ? undefined : read + sum(lanes, (lane) => lane.left) };
}

/**
 * Says what a page covers.
 * @param {Topic} topic
 * @param {Query} query
 * @param {Result} result
 */
function coverage({ partitions }, query, result) {
  const { messages, state, older, newer } = result;
  if (!isFiltered(query)) return `${counted(messages.length, "message")}, newest first`;
  const found = `${count(messages.length)} found`;
  const { read, total } = progressOf(result);
  const part = total === undefined ? counted(read, "message") : `${count(read)} of ${counted(total, "message")}`;
  if (state !== "done") return `${state === "running" ? "Searching" : "Stopped"}: ${found} in ${part}`;
  if (isWhole(result)) return `${found} in the whole ${partitions ? "super stream" : "stream"}, newest first`;
  const [from, next] = [older.before[0], newer.offset[0]];
  return `${found}${partitions || next <= from ? "" : ` in offsets ${count(from)} to ${count(next - 1)}`}, newest first`;
}

/**
 * Explains an empty list, and says nothing about messages that the search has not read.
 * @param {Query} query
 * @param {Result} result
 */
function emptiness(query, result) {
  if (result.state !== "done") return "Nothing found so far.";
  const range = isWhole(result) ? "" : query.before ? " before this place" : " from this place on";
  const meaning = [result.lanes.find((lane) => lane.meaning)?.meaning, query.where && "its properties meet the SQL expression"].filter(Boolean).join(", and ");
  const hint = query.key ? "" : " To find a key, use the field Key.";
  return isFiltered(query) ? html`No message${range} matches.<br /><small>${meaning && `A message matches if ${meaning}.`}${hint}</small>` : `No messages${range}.`;
}

/** @param {{topic: Topic, query: Query, lanes: import("../lib/search.js").Lane[]}} props */
function Faults({ topic, query, lanes }) {
  const failed = lanes.filter((lane) => lane.error);
  const isLiteral = (query.match || query.field || query.property) && lanes.some((lane) => lane.began !== undefined && !lane.meaning);
  const lacking = () => new Error(`The list may lack messages of ${counted(failed.length, "partition")}. ${some(failed.map((l) => `${l.stream}: ${l.error.message}`))}`);
  return html`
    <${Failure} error=${failed.length > 0 && (topic.partitions ? lacking() : failed[0].error)} />
    ${isLiteral && html`<p class="notice warning">A leader runs release 0.10, which misses single quotes, dotted names and escaped text. millrace consume finds them.</p>`}`;
}

/**
 * Tells of the messages after a page. Offsets can have holes, so only a stream's leader can count them.
 * @param {Topic} topic
 * @param {Result} result
 * @returns {string | false}
 */
function useNews({ at, partitions }, { lanes, newer }) {
  const after = useLive(!partitions && lanes[0].began !== undefined && messagesPath({ ...at, offset: newer.offset[0], count: 1 })).data;
  if (partitions) return partitions.some((p, i) => p.next_offset > lanes[i].end) && "New messages";
  return after?.messages.length > 0 && `${count(1 + (after.newer ?? 0))} new in the stream`;
}

/**
 * Returns the command that prints the same messages.
 * @param {Topic} topic
 * @param {Query} query
 * @param {Result} result
 */
function consumeCommand({ at, partitions }, { key, match, field, property, where, record_from: from, record_until: until }, { messages }) {
  const range = partitions
    ? { offset: `@${messages[0].timestamp_ms}`, until: `@${messages.at(-1).timestamp_ms + 1}` }
    : { offset: String(messages[0].offset), count: messages.length };
  const times = { "record-since": from && `@${from}`, "record-until": until && `@${until}` };
  return command("consume", [at.stream ?? at.name], { ...range, "routing-key": key, match, field, property, where, ...times, vhost: at.vhost });
}

/** @param {{topic: Topic, query: Query, result: Result, search: ReturnType<typeof startSearch>}} props */
function List({ topic, query, result, search }) {
  const { at, partitions } = topic;
  const { messages, lanes, state, older, newer } = result;
  const [follow, setFollow] = useState(false);
  const [error, setError] = useState();
  const list = useRef();
  const news = useNews(topic, result);
  const latest = isLatest(query);
  const isFollowing = follow && latest && (state === "done" || (state === "stopped" && lanes.some((lane) => lane.error)));
  useLayoutEffect(() => {
    if (!isFollowing || !news) return undefined;
    const timer = setInterval(() => {
      if (document.hidden || paused.get() || list.current.querySelector("details[open]")) return;
      clearInterval(timer);
      search.renew();
    }, followMs);
    return () => clearInterval(timer);
  }, [isFollowing, Boolean(news), result]);

  const link = (position, label) => html`<a href=${href(topic.view, { ...at, ...query, ...nowhere, ...position })}>${label}</a>`;
  /** @type {import("./message.js").Pick} */
  function pick(kind, path, source) {
    const condition = `${path.map((name) => (/^[\w-]+$/.test(name) ? name : JSON.stringify(name))).join(".")}=${source}`;
    show(topic, { ...query, ...nowhere, [kind]: [query[kind], condition].filter(Boolean).join(" ") });
  }
  const { read, total } = progressOf(result);
  const columns = { named: Boolean(partitions), keyed: messages.some((m) => m.key != null), timed: messages.some((m) => m.record_ms != null) };
  // A heading gets a spare letter, because it is bold and the widths count the letters of the rows.
  /** @type {(heading: string, textOf: (m: import("./message.js").Message) => string) => number} */
  const longest = (heading, textOf) => Math.max(heading.length + 1, ...messages.map((m) => textOf(m).length));
  const widths = {
    "--letters": longest("Partition", (m) => m.stream),
    "--digits": longest("Offset", (m) => count(m.offset)),
    "--time-letters": longest("Stored", (m) => timeOf(m.timestamp_ms)),
    "--record-letters": longest("Record time", (m) => timeOf(m.record_ms)),
    "--key-letters": longest("Key", (m) => m.key || "empty"),
  };
  return html`
    <div class="toolbar ${isFiltered(query) ? "" : "brief"}">
      <span class="muted">${coverage(topic, query, result)}</span>
      <div class="buttons">
        ${state !== "done" && html`<button onClick=${state === "running" ? search.stop : search.resume}>${state === "running" ? "Stop" : "Continue"}</button>`}
        ${state !== "running" && html`
          ${latest && news && html`<button class="news" onClick=${search.renew}>${news}</button>`}
          ${latest ? html`<label><input type="checkbox" checked=${follow} onChange=${() => setFollow(!follow)} /> Follow</label>` : link({}, "Latest")}
          ${!latest && (newer.more || news) && link({ offset: newer.offset.join() }, isFiltered(query) ? "Search newer" : "Newer")}
          ${older.more && link({ before: older.before.join() }, isFiltered(query) ? "Search older" : "Older")}`}
        <button disabled=${messages.length === 0} onClick=${() => saveMessages(at, messages).then(setError, setError)}>Download</button>
      </div>
    </div>
    ${state === "running" && html`<progress aria-label="Messages searched" ...${total && { value: read, max: total }} />`}
    <${Failure} error=${error} />
    <${Faults} topic=${topic} query=${query} lanes=${lanes} />
    <div class="messages" ref=${list} style=${widths}>
      ${messages.length === 0 ? html`<p class="empty">${emptiness(query, result)}</p>` : html`<${MessageHeadings} ...${columns} />`}
      ${messages.toReversed().map((m) => html`
        <${MessageRow} key=${`${m.offset} ${m.stream}`} at=${{ vhost: at.vhost, stream: m.stream }} message=${m} pick=${pick} ...${columns} />`)}
    </div>
    ${messages.length > 0 && html`<${Command} text=${consumeCommand(topic, query, result)} />`}`;
}

/** @param {{topic: Topic, streams: string[], query: Query}} props */
function Results({ topic, streams, query }) {
  const [result, setResult] = useState();
  const search = useRef();
  useLayoutEffect(() => {
    if (search.current) search.current.renew();
    else search.current = startSearch(streams, query, (params) => get(messagesPath({ vhost: topic.at.vhost, ...params })), setResult);
  }, [generation.use()]);
  useLayoutEffect(() => () => search.current.stop(), []);
  if (!result) return html`<p class="empty" aria-busy="true">Loading…</p>`;
  const { lanes } = result;
  if (lanes.length > 0 && lanes.every((lane) => lane.error && lane.began === undefined)) return html`<${Failure} error=${lanes[0].error} />`;
  return html`<${List} topic=${topic} query=${query} result=${result} search=${search.current} />`;
}

/** @param {{topic: Topic, query: Query}} props */
function Browser({ topic, query }) {
  const streams = topic.partitions?.map((p) => p.name) ?? [topic.at.stream];
  return html`
    <div class="card" key=${JSON.stringify([streams, query])}>
      <${Form} topic=${topic} query=${query} />
      <${Results} topic=${topic} streams=${streams} query=${query} />
    </div>`;
}

/** @param {{at: {vhost: string, stream: string}, params: Record<string, string>}} props */
export const Messages = ({ at, params }) => html`
  <${StreamHeading} at=${at} tab="messages">${useRights(at.vhost, at.stream).publish && actionButton(publish(at), "primary")}<//>
  <${Browser} topic=${{ view: "messages", at }} query=${queryOf(params)} />`;

/** @param {{at: {vhost: string}, params: Record<string, string>}} props */
export function SuperMessages({ at: { vhost }, params }) {
  const at = { vhost, name: params.name };
  const found = useSuperStream(vhost, at.name);
  return html`
    <${SuperHeading} at=${at} tab="super-messages">${useRights(vhost, at.name).publish && found.data && actionButton(publishByKey(found.data), "primary")}<//>
    <${Loaded} from=${found}>${(s) => html`<${Browser} topic=${{ view: "super-messages", at, partitions: partitionsOf(s) }} query=${queryOf(params)} />`}<//>`;
}

// What the pages of a stream and of a super stream share. Each part takes the topic's partitions, or its one stream.
import { age, atLeast, bytes, count, counted, some, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { badge, Card, Facts, time } from "../lib/parts.js";
import { go, href } from "../lib/route.js";

/** @typedef {{kind: string, policy?: string, kafka?: boolean}} Source */
/** @typedef {{name: string, arguments: Record<string, string>, limit_sources?: Record<string, Source>} & Record<string, any>} Stream of /api/v1/streams */

/** @param {Stream} s */
export const sizeOf = (s) => s.bytes.user + (s.history?.user_bytes ?? 0);

/** @param {Stream} s */
export const leaderOf = (s) => (s.leader && !s.leader_down ? s.leader : badge("critical", s.leader ? `${s.leader} is down` : "none"));

/** @param {Stream[]} streams */
export function sizeTiles(streams) {
  const known = streams.filter((s) => s.figures_of);
  const lacking = streams.length - known.length;
  const warning = lacking > 0 && html`<br />${badge("warning", `${counted(lacking, "partition")} not counted`)}`;
  /** @param {string} text */
  const total = (text) => (known.length === 0 && lacking > 0 ? "unknown" : html`${atLeast(text, lacking)}${warning}`);
  const tiered = sum(known, (/** @type {Stream} */ s) => s.history?.user_bytes);
  return [
    ["Messages", total(count(sum(known, (/** @type {Stream} */ s) => s.messages)))],
    ["Size", html`${total(bytes(sum(known, sizeOf)))}${tiered > 0 && html`<small>${bytes(tiered)} of it only in the bucket</small>`}`],
  ];
}

/** @type {Record<string, string>} */
const sourceTexts = { default: "by default", copy: "as on the stream that it was copied from", set: "set on the stream" };

/** @param {Source} [source] */
function sourceTextOf(source) {
  if (source?.policy) return html` by ${source.kind} <a href=${href("policies")}>${source.policy}</a>`;
  return ` ${source?.kafka ? "by its Kafka configs" : sourceTexts[source?.kind ?? ""] ?? ""}`;
}

/**
 * Shows a setting with its source, once for each value that the partitions have.
 * @param {Stream[]} streams
 * @param {(s: Stream) => [value: string, source?: Source]} settingOf
 */
function setting(streams, settingOf) {
  const alike = [...Map.groupBy(streams, (s) => JSON.stringify(settingOf(s))).values()];
  return alike.map((list) => {
    const [value, source] = settingOf(list[0]);
    return html`<p>${value}<small>${sourceTextOf(source)}${alike.length > 1 && ` in ${some(list.map((s) => s.name))}`}</small></p>`;
  });
}

/**
 * @param {Stream[]} streams
 * @param {{oldest_ms?: number, messages?: number}[]} [rows] the same in /console/streams, which knows where a trim has made them begin
 */
export function retentionFacts(streams, rows = []) {
  const oldest = Math.min(...rows.map((s) => s.oldest_ms ?? Infinity));
  /** @param {Stream} s */
  const sizeLimit = (s) => (s.arguments["max-length-bytes"] ? `${s.keeps_at_least ? "at least " : ""}${bytes(Number(s.arguments["max-length-bytes"]))}` : "none");
  return [
    ["Size limit", setting(streams, (s) => [sizeLimit(s), s.limit_sources?.["max-length-bytes"]])],
    ["Age limit", setting(streams, (s) => [age(s.arguments["max-age"]) || "none", s.limit_sources?.["max-age"]])],
    ["Oldest message", oldest === Infinity ? "–" : html`${time(oldest)}${rows.some((s) => s.messages == null) && " or earlier"}`],
  ];
}

/** @param {Stream[]} streams of a compact topic */
function cleaningOf(streams) {
  if (streams.some((s) => s.keeps_all_records)) return html`keeps all records<br /><small>No space is reclaimed until you run millrace stream compact.</small>`;
  const known = streams.filter((s) => s.cleaning);
  /** @param {string} key */
  const total = (key) => sum(known, (/** @type {Stream} */ s) => s.cleaning[key]);
  const notes = [
    `${atLeast(bytes(total("dirty_bytes")), known.length < streams.length)} not compacted yet`,
    ...new Set(known.map((s) => s.cleaning.cause)),
    total("keyless_messages") > 0 && `${counted(total("keyless_messages"), "message")} without a usable key`,
  ];
  return html`keeps each key's last record<br /><small>${notes.filter(Boolean).join("; ")}</small>`;
}

/** @param {{streams: Stream[], messages: false | [view: string, at: object]}} props messages is where the user may search */
export function KafkaCard({ streams, messages }) {
  const isCompact = streams.some((s) => s.compact);
  const configs = [...new Set(streams.flatMap((s) => Object.keys(s.kafka_configs ?? {})))];
  const facts = [
    isCompact && ["Compact topic", cleaningOf(streams)],
    streams.some((s) => s.packs_batches || s.compression_source) && ["Kafka batches", setting(streams, (s) => [s.packs_batches ? "packed" : "converted", s.compression_source])],
    ...configs.map((key) => [key, setting(streams, (s) => [s.kafka_configs?.[key] ?? "not set"])]),
  ];
  /** @param {SubmitEvent & {target: HTMLFormElement}} event */
  function lookUp(event) {
    event.preventDefault();
    if (messages) go(messages[0], { ...messages[1], key: event.target.key.value, count: 1 });
  }
  return facts.some(Boolean) && html`
    <${Card} title="Kafka configs">
      <${Facts} list=${facts} />
      ${isCompact && messages && html`
        <form class="search" onSubmit=${lookUp}><label class="field">Key<input name="key" required autocapitalize="off" /></label><button>Show last value</button></form>`}
    <//>`;
}

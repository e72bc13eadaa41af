import { atLeast, bytes, count, counted, period, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Card, Facts, Heading, Loaded, time } from "../lib/parts.js";
import { text } from "../lib/table.js";
import { figure, foldPartitions, streamKey, topicLink, TopicTable } from "../lib/topics.js";

/** @type {Record<string, string>} */
const levels = { saved: "good", saving: "plain", excluded: "plain", damaged: "critical" };

/** @typedef {{vhost: string, stream: string, state: string, reason?: string, messages: number, history_messages: number, bytes: number, unsaved_ms: number, saved_at?: string}} Saved */

/** @param {Saved} s */
const isTroubled = (s) => !["saved", "saving", "excluded"].includes(s.state);
/** @param {Saved} s */
const stateOf = ({ state, reason }) => html`${badge(levels[state] ?? "warning", state)}${reason && html` <small>${reason}</small>`}`;
/** A leader that is silent or has stopped saving reports no age. @param {Saved} s */
const unsavedOf = (s) => (s.unsaved_ms > 0 || ["saved", "saving"].includes(s.state) ? s.unsaved_ms : undefined);

/** Adds up a topic's partitions, and shows the state of the worst. @param {Saved[]} list */
function summaryOf(list) {
  const worst = list.find(isTroubled) ?? list.find((s) => s.state === "saving") ?? list[0];
  const totals = ["messages", "history_messages", "bytes", "disk_bytes"].map((key) => [key, sum(list, (s) => s[key])]);
  return {
    ...Object.fromEntries(totals), state: worst.state, reason: worst.reason && `${list.length > 1 ? `${worst.stream}: ` : ""}${worst.reason}`,
    unsaved_ms: Math.max(...list.map((s) => s.unsaved_ms)), saved_at: list.map((s) => s.saved_at).filter(Boolean).sort().at(-1),
    lacking: list.length > 1 && list.some((s) => s.disk_bytes == null),
  };
}

const columns = [
  text("Stream", (s) => s.name, (_, s) => topicLink(s)),
  text("Virtual host", (s) => s.vhost),
  text("State", (s) => s.state, (_, s) => stateOf(s)),
  figure("Messages", (s) => s.messages, count),
  figure("Tiered", (s) => s.history_messages, count, "The messages that are only in tiered storage."),
  figure("Saved", (s) => s.bytes, bytes),
  figure("On disk", (s) => s.disk_bytes, bytes, "Bytes on the leader's disk."),
  figure("Unsaved", unsavedOf, period, "The age of the oldest change that the bucket lacks."),
];

/** @param {{status: {url: string, folder: string, halt?: string, replaced_at?: string, streams: Saved[]}}} props */
function Saving({ status: { url, folder, halt, replaced_at: replacedAt, streams } }) {
  const known = new Map(useLive("/console/streams", 10_000).data?.items.map((s) => [streamKey(s.vhost, s.name), s]));
  const live = (s) => known.get(streamKey(s.vhost, s.stream));
  const all = streams.map((s) => ({ ...s, name: s.stream, disk_bytes: live(s)?.bytes })).sort((a, b) => isTroubled(b) - isTroubled(a));
  const rows = foldPartitions(all, (s) => live(s)?.partition_of?.[0], summaryOf);
  const troubled = streams.filter(isTroubled);
  const oldest = streams.reduce((most, s) => Math.max(most, s.unsaved_ms), 0);
  const isUnsure = troubled.some((s) => unsavedOf(s) === undefined);
  const needsResume = troubled.some((s) => ["halted", "damaged"].includes(s.state));
  return html`
    ${(halt || needsResume) && html`
      <p class="notice warning">
        ${halt ? `Uploads are halted: ${halt}.` : "Some streams are halted or damaged."} ${replacedAt
          ? html`<code>millrace status</code> says how to make it the standby.`
          : html`<code>millrace bucket resume</code> shows its plan before it changes anything.`}
      </p>`}
    <${Facts} kind="tiles" list=${[
      ["State", halt ? "halted" : troubled.length > 0 ? "incomplete" : "saving"],
      ["Streams in trouble", `${count(rows.filter(isTroubled).length)} of ${count(rows.length)}`],
      ["Saved", bytes(sum(streams, (s) => s.bytes))],
      ["Unsaved for", isUnsure ? (oldest > 0 ? `≥ ${period(oldest)}` : "unknown") : period(oldest)],
    ]} />
    <${Card} title="Streams">
      <p>The cluster's folder is <code>${url}/${folder}</code></p>
      <${TopicTable} name="streams" rows=${rows} columns=${columns} empty="There are no streams." />
    <//>`;
}

export const Bucket = () => html`
  <${Heading} title="Tiered storage" note="Continuous backup and tiered storage: the nodes upload streams, stored offsets and definitions to S3 or to a folder." />
  <${Loaded} from=${useLive("/api/v1/bucket")}>
    ${(status) => (status.url ? html`<${Saving} status=${status} />` : html`
      <p class="card empty">The cluster has no bucket. Set bucket.url to start uploading.</p>`)}
  <//>`;

/**
 * A card for a topic's page. It is absent without a bucket.
 * @param {{streams: {vhost: string, name: string, figures_of?: string, bytes: {disk: number}}[]}} props
 */
export function StreamInBucket({ streams }) {
  const status = useLive("/api/v1/bucket", 5000); // it lists all streams
  const sizes = new Map(streams.map((p) => [streamKey(p.vhost, p.name), p.figures_of && p.bytes.disk]));
  const own = status.data?.streams.filter((p) => sizes.has(streamKey(p.vhost, p.stream))).map((p) => ({ ...p, disk_bytes: sizes.get(streamKey(p.vhost, p.stream)) }));
  const s = own?.length > 0 && summaryOf(own);
  return s && html`
    <${Card} title="Backup and tiered storage" from=${status}>${() => html`<${Facts} kind="facts spread" list=${[
      ["State", stateOf(s)],
      ["Last upload", time(s.saved_at)],
      ["Saved", atLeast(`${bytes(s.bytes)} in ${counted(s.messages, "message")}`, s.lacking)],
      ["On the leader's disk", atLeast(bytes(s.disk_bytes), own.some((p) => p.disk_bytes == null))],
      ["Oldest unsaved change", s.state === "saved" ? "none" : period(unsavedOf(s))],
      ["Only in the bucket", counted(s.history_messages, "message")],
    ]} />`}<//>`;
}

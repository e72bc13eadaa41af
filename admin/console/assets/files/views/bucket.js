import { bytes, count, counted, period, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Card, Facts, Heading, Loaded, streamLink, time } from "../lib/parts.js";
import { number, Table, text } from "../lib/table.js";

/** @type {Record<string, string>} */
const levels = { saved: "good", saving: "plain", excluded: "plain", damaged: "critical" };

/** @typedef {{vhost: string, stream: string, state: string, reason?: string, messages: number, history_messages: number, bytes: number, unsaved_ms: number, saved_at?: string}} Saved */

/** @param {Saved} s */
const isTroubled = (s) => !["saved", "saving", "excluded"].includes(s.state);
/** @param {Saved} s */
const stateOf = ({ state, reason }) => html`${badge(levels[state] ?? "warning", state)}${reason && html` <small>${reason}</small>`}`;
/** A leader that is silent or has stopped saving reports no age. @param {Saved} s */
const unsavedOf = (s) => (s.unsaved_ms > 0 || ["saved", "saving"].includes(s.state) ? s.unsaved_ms : undefined);

const columns = [
  text("Stream", (s) => s.stream, (name, s) => streamLink(s.vhost, name)),
  text("Virtual host", (s) => s.vhost),
  text("State", (s) => s.state, (_, s) => stateOf(s)),
  number("Messages", (s) => s.messages),
  { ...number("Tiered", (s) => s.history_messages, undefined, "The messages that are only in tiered storage."), csv: "History" },
  number("Saved", (s) => s.bytes, bytes),
  number("On disk", (s) => s.disk_bytes, bytes, "Bytes on the leader's disk."),
  number("Unsaved", unsavedOf, period, "The age of the oldest change that the bucket lacks."),
];

/** @param {{status: {url: string, folder: string, halt?: string, replaced_at?: string, streams: Saved[]}}} props */
function Saving({ status: { url, folder, halt, replaced_at: replacedAt, streams } }) {
  const sizes = new Map(useLive("/console/streams", 10_000).data?.items.map((s) => [`${s.vhost}\0${s.name}`, s.bytes]));
  const keyOf = (s) => `${s.vhost}\0${s.stream}`;
  const rows = streams.map((s) => ({ ...s, disk_bytes: sizes.get(keyOf(s)) })).sort((a, b) => isTroubled(b) - isTroubled(a));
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
      ["Streams in trouble", `${count(troubled.length)} of ${count(streams.length)}`],
      ["Saved", bytes(sum(streams, (s) => s.bytes))],
      ["Unsaved for", isUnsure ? (oldest > 0 ? `≥ ${period(oldest)}` : "unknown") : period(oldest)],
    ]} />
    <${Card} title="Streams">
      <p>The cluster's folder is <code>${url}/${folder}</code></p>
      <${Table} name="streams" rows=${rows} columns=${columns} rowKey=${keyOf} empty="There are no streams." />
    <//>`;
}

export const Bucket = () => html`
  <${Heading} title="Tiered storage" note="Continuous backup and tiered storage: the nodes upload streams, stored offsets and definitions to S3 or to a folder." />
  <${Loaded} from=${useLive("/api/v1/bucket")}>
    ${(status) => (status.url ? html`<${Saving} status=${status} />` : html`
      <p class="card empty">The cluster has no bucket. Set bucket.url to start uploading.</p>`)}
  <//>`;

/**
 * A card for a stream's page. It is absent without a bucket.
 * @param {{stream: {vhost: string, name: string, figures_of?: string, bytes: {disk: number}}}} props
 */
export function StreamInBucket({ stream }) {
  const status = useLive("/api/v1/bucket", 5000); // it lists all streams
  const s = status.data?.streams.find((saved) => saved.vhost === stream.vhost && saved.stream === stream.name);
  return s && html`
    <${Card} title="Backup and tiered storage" from=${status}>${() => html`<${Facts} kind="facts spread" list=${[
      ["State", stateOf(s)],
      ["Last upload", time(s.saved_at)],
      ["Saved", `${bytes(s.bytes)} in ${counted(s.messages, "message")}`],
      ["On the leader's disk", bytes(stream.figures_of && stream.bytes.disk)],
      ["Oldest unsaved change", s.state === "saved" ? "none" : period(unsavedOf(s))],
      ["Only in the bucket", counted(s.history_messages, "message")],
    ]} />`}<//>`;
}

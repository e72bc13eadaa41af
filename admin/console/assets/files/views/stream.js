import { changeLimits, deleteStream, moveLeader } from "../actions/streams.js";
import { url } from "../lib/api.js";
import { Chart } from "../lib/chart.js";
import { actionButton } from "../lib/dialog.js";
import { bytes, count, counted, period, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Bar, Card, Facts, Heading, Loaded, Tabs, time } from "../lib/parts.js";
import { href } from "../lib/route.js";
import { Grid, number, Table, text } from "../lib/table.js";
import { StreamInBucket } from "./bucket.js";
import { connectionColumn, nextOf, StoredOffsets, subscriptionColumns } from "./consumers.js";
import { ProblemMarks } from "./health.js";

const tabs = { stream: "Summary", messages: "Messages", segments: "Segments" };
const positionsMax = 200;

// StreamHeading is the top of all pages about one stream.
export const StreamHeading = ({ at, tab, children }) => html`
  <${Heading} title=${at.stream ?? "Stream"} note="Stream in virtual host ${at.vhost}">${children}<//>
  <${Tabs} label="This stream" tabs=${tabs} at=${at} current=${tab} />`;

const replicaColumns = [
  text("Node", (r) => r.node),
  text("State", (r) => r.state, (state, r) => (r.in_sync ? badge("good", `${state}, in sync`) : html`${badge("warning", state)} <small>${r.why}</small>`)),
  number("On disk", (r) => r.disk_bytes, bytes),
];
/** @param {{vhost: string, stream: string, reference?: string}} p */
const publisherCell = (p) => html`${p.reference || "–"}<${ProblemMarks} vhost=${p.vhost} stream=${p.stream} publisher=${p.reference} />`;
const publisherColumn = { ...text("Publisher", (p) => p.reference, (_, p) => publisherCell(p)), csv: "Reference" };
const publisherColumns = [
  connectionColumn,
  publisherColumn,
  number("Published", (p) => p.published),
  number("Confirmed", (p) => p.confirmed),
  number("Refused", (p) => p.refused),
];
const sequenceColumns = [publisherColumn, number("Last publishing ID", (r) => r.value), number("Publishers", (r) => r.sessions ?? 0)];

// deletion says when retention will delete the unit that holds an offset.
function deletion({ units, max_age_ms: maxAge, max_bytes: maxBytes, now }, offset) {
  const index = units.findIndex((u) => offset < u.next_offset);
  if (index < 0) return undefined;
  const unit = units[index];
  if (offset < unit.first_offset) return "already";
  if (unit.goes) return "at the next check";
  if (unit.in_bucket) return maxAge || maxBytes ? "when retention reaches it in the bucket" : "never";
  const byAge = maxAge && unit.last_time && `in about ${period(Date.parse(unit.last_time) + maxAge - Date.parse(now))}`;
  const bySize = maxBytes && `after about ${bytes(Math.max(maxBytes - sum(units.slice(index), (u) => u.user_bytes), 0))} more`;
  return [byAge, bySize].filter(Boolean).join(" or ") || "never";
}

/**
 * Adds to a limit where it comes from, unless it is as declared.
 * @param {string} limit
 * @param {{kind: string, policy?: string, kafka?: boolean}} [source]
 */
function withSource(limit, source) {
  if (source?.policy) return html`${limit} <small>by ${source.kind} <a href=${href("policies")}>${source.policy}</a></small>`;
  if (source?.kafka) return html`${limit} <small>by its Kafka configs</small>`;
  if (source?.kind === "default") return html`${limit} <small>by default</small>`;
  if (source?.kind === "copy") return html`${limit} <small>as on the stream that it was copied from</small>`;
  return source?.kind === "set" ? html`${limit} <small>set on the stream</small>` : limit;
}

function retentionFacts(retention) {
  const oldest = retention.units.find((u) => u.messages > 0);
  const limited = retention.max_bytes > 0 || retention.max_age_ms > 0;
  return html`<${Facts} list=${[
    ["Size limit", withSource(retention.max_bytes ? `${retention.at_least ? "at least " : ""}${bytes(retention.max_bytes)}` : "none", retention.limit_sources?.["max-length-bytes"])],
    ["Age limit", withSource(retention.max_age_ms ? period(retention.max_age_ms) : "none", retention.limit_sources?.["max-age"])],
    ["Oldest message", oldest?.in_bucket ? html`before ${time(oldest.last_time)}` : time(oldest?.first_time)],
    ["Deletes next", limited && oldest?.in_bucket && !oldest.goes ? "the oldest part in the bucket" : limited && oldest ? `${counted(oldest.messages, "message")}, ${deletion(retention, oldest.first_offset)}` : "nothing"],
    oldest?.held_by && ["Delayed by", oldest.held_by],
  ]} />`;
}

// Positions draws the stream from the retention edge to its end, with a line for each reader.
// It counts in messages, because offsets can have holes.
function Positions({ stream, readers }) {
  const lines = readers.toSorted((a, b) => nextOf(a) - nextOf(b)).slice(0, positionsMax)
    .map((r) => ({ at: stream.messages - r.lag_messages, title: `${r.reference} at ${nextOf(r) > 0 ? count(nextOf(r) - 1) : "the start"}` }));
  return html`
    <div class="gauge">
      <${Bar} label="Positions of the consumers. All have read the filled part." whole=${stream.messages} parts=${[lines[0].at]} lines=${lines} />
      <p><small>Retention edge: ${count(stream.first_offset)}</small><small>End: ${count(stream.next_offset)}</small></p>
    </div>`;
}

function Summary({ stream }) {
  const known = (value) => (stream.figures_of ? value : undefined);
  const problems = [
    stream.unknown,
    stream.stopped,
    stream.publishers_stopped && "Publishers are stopped because disks are nearly full.",
    stream.damaged_segments > 0 && `The stream has ${counted(stream.damaged_segments, "damaged segment")}.`,
  ];
  return html`
    ${problems.filter(Boolean).map((problem) => html`<p class="notice critical">${problem}</p>`)}
    <${Facts} kind="tiles" list=${[
      ["Messages", count(known(stream.messages))],
      ["Size", html`${bytes(known(stream.bytes.user + (stream.history?.user_bytes ?? 0)))}${stream.history && html`<small>${bytes(stream.history.user_bytes)} of it only in the bucket</small>`}`],
      ["Next offset", count(known(stream.continues_at ?? stream.next_offset))],
      ["Leader", stream.leader ?? "none"],
      stream.compact && ["Compact topic", compactFact(stream)],
      (stream.packs_batches || stream.compression_source) && ["Kafka batches", withSource(stream.packs_batches ? "packed" : "converted", stream.compression_source)],
    ]} />`;
}

/**
 * Describes a compact topic's partition.
 * @param {{keeps_all_records?: boolean, cleaning?: {dirty_bytes: number, cause?: string, keyless_messages: number}}} stream
 */
function compactFact({ keeps_all_records, cleaning }) {
  if (keeps_all_records) return html`keeps all records<small>No space is reclaimed until you run millrace stream compact.</small>`;
  const notes = [
    cleaning && `${bytes(cleaning.dirty_bytes)} not compacted yet`,
    cleaning?.cause,
    cleaning?.keyless_messages && `${counted(cleaning.keyless_messages, "message")} without a usable key`,
  ];
  return html`keeps each key's last record<small>${notes.filter(Boolean).join("; ")}</small>`;
}

export function Stream({ user, at, params }) {
  const [stream, replicas, retention] = ["", "/replicas", "/retention"].map((part) => useLive(url(`/api/v1/stream${part}`, at)));
  const tracking = useLive(url("/api/v1/stream/tracking", { ...at, subscribed: true, starts: true }));
  const history = useLive(url("/console/stream/history", { ...at, span: params.span }));
  const publishers = useLive("/api/v1/publishers");
  const consumers = useLive("/api/v1/consumers");
  const readers = (tracking.data ?? []).filter((r) => r.kind === "offset").map((r) => ({ ...r, ...at }));
  const sequences = (tracking.data ?? []).filter((r) => r.kind === "writer").map((r) => ({ ...r, ...at }));
  const deleted = text("Next message is deleted", (r) => retention.data && deletion(retention.data, nextOf(r)));
  const actions = (s) => [
    actionButton(changeLimits(at, s.arguments)),
    s.replicas.length > 1 && actionButton(moveLeader(at, s.replicas.filter((node) => node !== s.leader))),
    actionButton(deleteStream(at)),
  ];
  return html`
    <${StreamHeading} at=${at} tab="stream">${stream.data && actions(stream.data)}<//>
    <${Loaded} from=${stream}>${(s) => html`
      <${Summary} stream=${s} />
      <div class="columns">
        <${Chart} title="Messages per second" from=${history} lines=${{ published: "Published" }} />
        <${Chart} title="Worst lag" from=${history} lines=${{ lag: "Messages" }} />
        <${Card} title="Replicas" from=${replicas}>${(rows) => html`<${Grid} name="replicas" rows=${rows} columns=${replicaColumns} />`}<//>
        <${Card} title="Retention" from=${retention}>${retentionFacts}<//>
        ${Object.keys(s.kafka_configs ?? {}).length > 0 && html`<${Card} title="Kafka configs"><${Facts} list=${Object.entries(s.kafka_configs)} /><//>`}
      </div>
      ${user.administrator && html`<${StreamInBucket} stream=${s} />`}
      <${Card} title="Stored offsets" from=${tracking}>${() => html`
        ${readers.length > 0 && html`<${Positions} stream=${s} readers=${readers} />`}
        <${StoredOffsets} readers=${readers} consumers=${consumers.data?.items} column=${deleted} />`}
      <//>
      <${Card} title="Subscriptions" from=${consumers}>${({ items }) => html`
        <${Table} name="subscriptions" rows=${items.filter((c) => c.vhost === at.vhost && c.stream === at.stream)} columns=${subscriptionColumns.slice(1)} />`}
      <//>
      <${Card} title="Publishers" from=${publishers}>${({ items }) => html`
        <${Table} name="publishers" rows=${items.filter((p) => p.vhost === at.vhost && p.stream === at.stream)} columns=${publisherColumns} />`}
      <//>
      ${sequences.length > 0 && html`<${Card} title="De-duplication"><${Table} name="sequences" rows=${sequences} columns=${sequenceColumns} /><//>`}`}
    <//>`;
}

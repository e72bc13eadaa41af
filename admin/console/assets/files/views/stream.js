import { changeLimits, deleteStream, moveLeader, undelete } from "../actions/streams.js";
import { url } from "../lib/api.js";
import { Chart } from "../lib/chart.js";
import { actionButton } from "../lib/dialog.js";
import { bytes, count, counted, period, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Bar, Card, Facts, Heading, Loaded, Tabs } from "../lib/parts.js";
import { useOwnVHosts, useRights } from "../lib/rights.js";
import { Grid, number, Table, text } from "../lib/table.js";
import { topicLink } from "../lib/topics.js";
import { StreamInBucket } from "./bucket.js";
import { connectionColumn, nextOf, StoredOffsets, subscriptionColumns } from "./consumers.js";
import { ProblemMarks } from "./health.js";
import { KafkaCard, leaderOf, retentionFacts, sizeTiles } from "./topic.js";

const positionsMax = 200;

// StreamHeading is the top of all pages about one stream.
export function StreamHeading({ at, tab, children }) {
  const tabs = { stream: "Summary", ...(Object.values(useRights(at.vhost, at.stream)).some(Boolean) && { messages: "Messages" }), segments: "Segments" };
  const name = useLive(url("/console/streams", { ...at, stats: false }), 10_000).data?.items.find((s) => s.name === at.stream)?.partition_of?.[0];
  return html`
    <${Heading} title=${at.stream ?? "Stream"} note=${name ? html`Partition of ${topicLink({ vhost: at.vhost, name, partitions: [] })}` : `Stream in virtual host ${at.vhost}`}>${children}<//>
    <${Tabs} label="This stream" tabs=${tabs} at=${at} current=${tab} />`;
}

const replicaColumns = [
  text("Node", (r) => r.node),
  text("State", (r) => r.state, (state, r) => (r.in_sync ? badge("good", `${state}, in sync`) : html`${badge("warning", state)} <small>${r.why}</small>`)),
  number("On disk", (r) => r.disk_bytes, bytes),
];
/** @param {{vhost: string, stream: string, reference?: string}} p */
const publisherCell = (p) => html`${p.reference || "–"}<${ProblemMarks} vhost=${p.vhost} stream=${p.stream} publisher=${p.reference} />`;
const publisherColumn = text("Publisher", (p) => p.reference, (_, p) => publisherCell(p));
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

function nextDeletionFacts(retention) {
  const oldest = retention.units.find((u) => u.messages > 0);
  const limited = retention.max_bytes > 0 || retention.max_age_ms > 0;
  return [
    ["Deletes next", limited && oldest?.in_bucket && !oldest.goes ? "the oldest part in the bucket" : limited && oldest ? `${counted(oldest.messages, "message")}, ${deletion(retention, oldest.first_offset)}` : "nothing"],
    oldest?.held_by && ["Delayed by", oldest.held_by],
  ];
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
    ${stream.deleted_super_stream && html`
      <p class="notice warning toolbar">
        <span>This was a partition of the deleted super stream ${stream.deleted_super_stream}.</span>
        ${actionButton({ ...undelete({ vhost: stream.vhost, name: stream.deleted_super_stream, id: stream.incarnation, partitions: [] }), label: "Undelete the whole" })}
      </p>`}
    <${Facts} kind="tiles" list=${[
      ...sizeTiles([stream]),
      ["First offset", count(known(stream.first_offset))],
      ["Next offset", count(known(stream.continues_at ?? stream.next_offset))],
      ["Leader", leaderOf(stream)],
    ]} />`;
}

export function Stream({ user, at, params }) {
  const [stream, replicas, retention] = ["", "/replicas", "/retention"].map((part) => useLive(url(`/api/v1/stream${part}`, at)));
  const tracking = useLive(url("/api/v1/stream/tracking", { ...at, subscribed: true, starts: true }));
  const history = useLive(url("/console/stream/history", { ...at, span: params.span }));
  const rows = useLive(url("/console/streams", at), 10_000).data?.items;
  const isOwn = useOwnVHosts().includes(at.vhost);
  const rights = useRights(at.vhost, at.stream);
  const publishers = useLive("/api/v1/publishers");
  const consumers = useLive("/api/v1/consumers");
  const readers = (tracking.data ?? []).filter((r) => r.kind === "offset").map((r) => ({ ...r, ...at }));
  const sequences = (tracking.data ?? []).filter((r) => r.kind === "writer").map((r) => ({ ...r, ...at }));
  const deleted = text("Next message is deleted", (r) => retention.data && deletion(retention.data, nextOf(r)));
  const actions = (s) => [
    isOwn && actionButton(changeLimits(at, [s])),
    s.replicas.length > 1 && actionButton(moveLeader(at, s)),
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
        <${Card} title="Retention"><${Facts} list=${[...retentionFacts([s], rows), ...(retention.data ? nextDeletionFacts(retention.data) : [])]} /><//>
        <${KafkaCard} streams=${[s]} messages=${rights.read && ["messages", at]} />
      </div>
      ${user.administrator && html`<${StreamInBucket} streams=${[s]} />`}
      <${Card} title="Stored offsets" from=${tracking}>${() => html`
        ${readers.length > 0 && html`<${Positions} stream=${s} readers=${readers} />`}
        <${StoredOffsets} readers=${readers} consumers=${consumers.data?.items} column=${deleted} />`}
      <//>
      <${Card} title="Subscriptions" from=${consumers}>${({ items }) => html`
        <${Table} name="subscriptions" rows=${items.filter((c) => c.vhost === at.vhost && c.stream === at.stream)} columns=${subscriptionColumns} />`}
      <//>
      <${Card} title="Publishers" from=${publishers}>${({ items }) => html`
        <${Table} name="publishers" rows=${items.filter((p) => p.vhost === at.vhost && p.stream === at.stream)} columns=${publisherColumns} />`}
      <//>
      ${sequences.length > 0 && html`<${Card} title="De-duplication"><${Table} name="sequences" rows=${sequences} columns=${sequenceColumns} /><//>`}`}
    <//>`;
}

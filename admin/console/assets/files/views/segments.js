import { verify } from "../actions/streams.js";
import { url } from "../lib/api.js";
import { actionButton } from "../lib/dialog.js";
import { bytes, count, period } from "../lib/format.js";
import { html } from "../lib/html.js";
import { refresh, useLive } from "../lib/live.js";
import { badge, Bar, Card, Facts, Legend, time } from "../lib/parts.js";
import { href } from "../lib/route.js";
import { number, picture, Table, text } from "../lib/table.js";
import { StreamHeading } from "./stream.js";

const kinds = ["Messages", "Stored offsets and sequences", "Filters and index"];
const partsOf = ({ bytes: b }) => [b.user, b.trailer + b.delta + b.snapshot, b.filter + b.index];

function segmentTable(at, segments) {
  const largest = segments.reduce((most, s) => Math.max(most, s.bytes.disk + s.bytes.index), 0);
  const describe = (s) => partsOf(s).map((n, i) => `${kinds[i]}: ${bytes(n)}`).join(", ");
  const columns = [
    text("File", (s) => s.file, (file) => html`<a href=${href("chunks", { ...at, file })}>${file}</a>`),
    text("State", (s) => s.state, (state) => badge(state === "damaged" ? "critical" : "plain", state)),
    number("First offset", (s) => s.first_offset),
    number("Messages", (s) => s.records),
    number("On disk", (s) => s.bytes.disk, bytes),
    picture("Content", (s) => html`<${Bar} label=${describe(s)} whole=${largest} parts=${partsOf(s)} />`),
  ];
  return html`<${Legend} names=${kinds} /><${Table} name="segments" rows=${segments} columns=${columns} sort="-File" rowKey=${(s) => s.file} />`;
}

const trackingFacts = (s) => html`<${Facts} list=${[
  ["Stored offsets", `${count(s.stored_offsets)} of at most ${count(s.stored_offsets_max)}, ${count(s.stored_offsets_evicted)} evicted`],
  ["Their disk space", `${bytes(s.tracking_bytes)} of at most ${bytes(s.tracking_bound_bytes)}`],
  ["If all nodes lose power", `stored offsets fall back by up to ${s.window_ms < 2000 ? `${s.window_ms}ms` : period(s.window_ms)}`],
  ["Publisher sequences", `${count(s.publisher_sequences)} of at most ${count(s.publisher_sequences_max)}, ${bytes(s.sequence_bytes)}`],
  ["Compaction", `has freed ${bytes(s.compaction.dropped_bytes)} and could free ${bytes(s.compaction.droppable_bytes)} more`],
]} />`;

export const Segments = ({ at }) => html`
  <${StreamHeading} at=${at} tab="segments">${actionButton(verify(at))}<//>
  <${Card} title="Files on the leader" from=${useLive(url("/api/v1/stream/segments", at))}>${(segments) => segmentTable(at, segments)}<//>
  <${Card} title="Stored offsets and sequences" from=${useLive(url("/api/v1/stream", at))}>${trackingFacts}<//>`;

const chunkColumns = [
  text("Type", (c) => c.type),
  number("LSN", (c) => c.lsn, count, "The number of the chunk in the log"),
  number("Epoch", (c) => c.epoch, count, "Grows with each election"),
  number("First offset", (c) => c.first_offset),
  number("Entries", (c) => c.entries, count, "A sub-batch is one entry"),
  number("Messages", (c) => c.records),
  number("Bytes", (c) => c.data_bytes + c.trailer_bytes + c.filter_bytes, bytes),
  number("Written", (c) => c.timestamp_ms, time),
];

// Chunks loads once, because the node reads the whole file for it.
export const Chunks = ({ at, params: { file } }) => html`
  <${StreamHeading} at=${at} tab="segments">${actionButton(verify(at))}<//>
  <${Card} title="Chunks of ${file}" tools=${html`<button onClick=${refresh}>Reload</button>`}
    from=${useLive(url("/api/v1/stream/segment/chunks", { ...at, file }), 0)}>
    ${(chunks) => html`<${Table} name="chunks" rows=${chunks} columns=${chunkColumns} sort="LSN" />`}
  <//>`;

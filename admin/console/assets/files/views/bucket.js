import { bytes, period } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Card, Heading, streamLink } from "../lib/parts.js";
import { number, Table, text } from "../lib/table.js";

/** @type {Record<string, string>} */
const levels = { saved: "good", saving: "plain", excluded: "plain", damaged: "critical" };

const columns = [
  text("Stream", (s) => s.stream, (name, s) => streamLink(s.vhost, name)),
  text("Virtual host", (s) => s.vhost),
  text("State", (s) => s.state, (state, s) => html`${badge(levels[state] ?? "warning", state)}${s.reason && html` <small>${s.reason}</small>`}`),
  number("Messages", (s) => s.messages),
  number("Saved", (s) => s.bytes, bytes),
  number("History", (s) => s.history_messages, undefined, "The messages that have left the disks."),
  number("Unsaved", (s) => s.unsaved_ms, period, "The age of the oldest change that the bucket lacks."),
];

export function Bucket() {
  const status = useLive("/api/v1/bucket");
  return html`
    <${Heading} title="Bucket" note="The nodes save streams, stored offsets and definitions continuously to S3 or to a folder." />
    <${Card} title="Streams" from=${status}>
      ${({ url, folder, halt, streams }) => html`
        ${url && html`<p>Saving to <code>${url}/${folder}</code></p>`}
        ${halt && html`<p>${badge("warning", "halted")} ${halt}. <code>millrace bucket resume</code> continues.</p>`}
        <${Table} name="bucket" rows=${streams} columns=${columns} rowKey=${(s) => `${s.vhost}\0${s.stream}`}
          empty=${url ? "There are no streams." : "The cluster saves to no bucket. The setting bucket.url turns that on."} />`}
    <//>`;
}

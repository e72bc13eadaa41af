import { createStream, undelete } from "../actions/streams.js";
import { actionButton } from "../lib/dialog.js";
import { bytes, count, period, rate } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Card, Heading, streamLink, time } from "../lib/parts.js";
import { buttons, number, Table, text } from "../lib/table.js";

function replicas(following, stream) {
  const words = `${following ?? "?"} of ${stream.replicas}`;
  return following === stream.replicas ? words : badge("warning", words);
}

const columns = [
  text("Name", (s) => (s.vhost === "/" ? s.name : `${s.name} in ${s.vhost}`), (_, s) => streamLink(s.vhost, s.name)),
  text("Leader", (s) => s.leader ?? "none", (_, s) => s.leader ?? badge("critical", "none")),
  number("Replicas", (s) => s.following, replicas, "The leader and the replicas that follow it, of all replicas"),
  number("Messages", (s) => s.messages),
  number("Size", (s) => s.user_bytes, bytes, "Bytes of messages, on disk and in the bucket, as the size limit counts them"),
  number("Rate", (s) => s.rate, rate, "Messages committed per second"),
  number("Worst lag", (s) => s.readers?.[0].lag_messages, count, "Unread messages of the consumer that is furthest behind"),
  number("Oldest", (s) => s.oldest_ms && Date.now() - s.oldest_ms, period, "Age of the oldest message"),
  { ...text("Retention", (s) => [s.max_bytes && bytes(s.max_bytes), s.max_age].filter(Boolean).join(", ")), csv: "Limits" },
];

const deletedColumns = [
  text("Name", (s) => (s.vhost === "/" ? s.name : `${s.name} in ${s.vhost}`)),
  text("Super stream", (s) => s.super_stream),
  number("On disk", (s) => s.disk_bytes, bytes),
  number("Deleted", (s) => Date.parse(s.deleted), time),
  number("Kept for", (s) => s.left_ms, period, "It is purged earlier if its space is needed"),
  buttons((s) => actionButton(undelete(s))),
];

export function Streams({ user }) {
  const deleted = useLive("/api/v1/deleted-streams", 10_000).data?.streams ?? [];
  const vhosts = useLive(user.administrator && "/api/v1/vhosts", 10_000).data;
  return html`
    <${Heading} title="Streams">${vhosts && actionButton(createStream(vhosts), "primary")}<//>
    <${Card} from=${useLive("/console/streams")}>
      ${({ items }) => html`
        <${Table} name="streams" rows=${items} columns=${columns} sort="Name" rowKey=${(s) => `${s.vhost}\0${s.name}`} empty="There are no streams yet." />`}
    <//>
    ${deleted.length > 0 && html`
      <${Card} title="Deleted streams"><${Table} name="deleted streams" rows=${deleted} columns=${deletedColumns} sort="-Deleted" rowKey=${(s) => s.id} /><//>`}`;
}

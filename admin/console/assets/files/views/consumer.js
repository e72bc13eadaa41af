// One consumer: a stored offset on a stream, and the subscriptions that use its name.
import { hasPosition, referenceOf } from "../actions/consumers.js";
import { url } from "../lib/api.js";
import { Chart } from "../lib/chart.js";
import { count, period, rate } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Card, Facts, Heading, Loaded, streamLink } from "../lib/parts.js";
import { useRights } from "../lib/rights.js";
import { href } from "../lib/route.js";
import { Table } from "../lib/table.js";
import { causeOf } from "./cause.js";
import { keyOf, nextOf, offsetButtons, paceOf, stateBadge, subscriptionColumns } from "./consumers.js";
import { ProblemNotice } from "./health.js";
import { Roles } from "./members.js";

const trendSeconds = 60;

/**
 * Says where the lag has gone in the last minute.
 * @param {number} lag
 * @param {{t: number, v: number}[]} [points]
 */
function trend(lag, points = []) {
  const recent = points.filter((p) => p.t >= points.at(-1).t - trendSeconds);
  if (lag === 0) return "It has read everything.";
  if (recent.length < 3) return "";
  const slope = (recent.at(-1).v - recent[0].v) / (recent.at(-1).t - recent[0].t);
  if (Math.abs(slope) < 0.5) return "Its lag is steady.";
  return slope > 0 ? `It falls behind by ${rate(slope)}.` : `It catches up by ${rate(-slope)}, and will be caught up in about ${period((1000 * lag) / -slope)}.`;
}

/** @param {{user: {monitor: boolean}, reader: object, consumers: {items: object[], unknown?: string[]}}} props */
function Cause({ user, reader, consumers }) {
  const ofStream = consumers.items.filter((c) => c.vhost === reader.vhost && c.stream === reader.stream);
  const { own = [], others = [] } = Object.groupBy(ofStream, (c) => (keyOf(c) === keyOf(reader) ? "own" : "others"));
  const silent = (consumers.unknown ?? []).map((why) => why.split(":")[0]);
  const history = useLive(url("/api/v1/stream", { vhost: reader.vhost, stream: reader.stream }), 10_000).data?.history;
  const cause = causeOf(reader, { own, others, seesAll: user.monitor, silent, onDiskFrom: history?.next_offset });
  return cause && html`<p class="card cause"><b>${cause[0]}</b> <span class="muted">${cause[1]}</span></p>`;
}

/** @param {{user: {monitor: boolean}, at: {vhost: string, stream: string}, params: Record<string, string>}} props */
export function Consumer({ user, at, params }) {
  const who = { ...at, reference: params.name ?? "", reference_base64: params.base64 };
  const query = { ...at, reference: referenceOf(who) };
  const stored = useLive(url("/api/v1/stream/reference", { ...query, unstored: true, subscribed: true }));
  const history = useLive(url("/console/stream/history", { ...query, span: params.span }));
  const recent = useLive(params.span && url("/console/stream/history", query)).data ?? history.data;
  const consumers = useLive("/api/v1/consumers");
  const group = useLive("/api/v1/groups").data?.find((g) => g.vhost === at.vhost && g.stream === at.stream && g.name === who.reference);
  const subscriptions = consumers.data?.items.filter((c) => keyOf(c) === keyOf(who));
  const hasOffset = stored.data && hasPosition(stored.data);
  const rights = useRights(at.vhost, at.stream);
  const reader = { ...stored.data, ...at };
  const summary = (r) => html`
    <div class="toolbar">
      <span>
        ${hasOffset ? stateBadge(paceOf(r)) : badge("plain", "no stored offset")} ${hasOffset && !r.stale && !r.ahead && trend(r.lag_messages, recent?.series.lag)}
        ${r.stale && " Retention has deleted messages that it has not read."}
        ${r.ahead && " It will skip new messages. Stop it, and set its offset here or with millrace tracking set."}
      </span>
      ${r.lag_messages > 0 && rights.read && html`<a href=${href("messages", { ...at, offset: nextOf(r), count: 10 })}>Its next messages</a>`}
    </div>
    ${consumers.data && !consumers.error && html`<${Cause} user=${user} reader=${reader} consumers=${consumers.data} />`}
    <${Facts} kind="tiles" list=${[
      ["Lag", count(r.lag_messages)],
      ["Lag in time", period(r.lag_ms)],
      ["Expired unread", count(r.expired_messages_total ?? 0)],
      ["Last processed", r.state === "unstored" ? "nothing yet" : count(r.value)],
      ["Committed", html`${count(r.committed_offset)}<small>as Kafka's tools show it</small>`],
      ["Last stored", r.age_ms !== undefined ? `${period(r.age_ms)} ago` : hasOffset && !r.remembered ? "unknown on a mirror" : "never"],
    ]} />
    <div class="columns">
      <${Chart} title="Lag" from=${history} lines=${{ lag: "Messages" }} />
      <${Chart} title="Messages per second" from=${history} lines=${{ published: "Published" }} />
    </div>
    <${Card} title="Subscriptions" from=${consumers}>${() => html`
      <${Table} name="subscriptions" rows=${subscriptions} columns=${subscriptionColumns.slice(1)} empty="No subscription with this name is known." />`}
    <//>
    ${group && html`<${Card} title="Group"><${Roles} group=${group} /><//>`}`;
  return html`
    <${Heading} title=${who.reference || "Consumer"} note=${html`Consumer of ${streamLink(at.vhost, at.stream)}`}>
      <a href=${href("group", { vhost: at.vhost, name: who.reference, base64: who.reference_base64 })}>The whole group</a>
      ${stored.data && offsetButtons(reader)}
    <//>
    <${ProblemNotice} vhost=${at.vhost} stream=${at.stream} consumer=${who.reference} />
    <${Loaded} from=${stored}>${summary}<//>`;
}

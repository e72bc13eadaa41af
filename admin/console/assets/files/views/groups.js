// Consumer groups: the list, and the page of one. As in Kafka's tools, a group is a consumer name in a virtual host, with
// all the topics that it reads.
import { deleteOffset, hasPosition, referenceOf, setOffset } from "../actions/consumers.js";
import { url } from "../lib/api.js";
import { actionButton } from "../lib/dialog.js";
import { atLeast, count, counted, period, sum } from "../lib/format.js";
import { html, useMemo } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Card, consumerLink, Facts, Heading, inVHost, Loaded } from "../lib/parts.js";
import { href } from "../lib/route.js";
import { buttons, number, Table, text } from "../lib/table.js";
import { streamKey, topicLink } from "../lib/topics.js";
import { expiredColumn, keyOf, nextOf, offsetButtons, paceColumn, readersOf, Subscriptions } from "./consumers.js";
import { ProblemMarks } from "./health.js";
import { GroupDetails, isStopping, protocolsOf } from "./members.js";
import { folded } from "./streams.js";

/**
 * @typedef {object} Group
 * @property {string} vhost
 * @property {string} reference
 * @property {string} [reference_base64]
 * @property {import("./streams.js").Row[]} topics
 * @property {string[]} partitions of all topics
 * @property {object[]} rows its lag in each partition; the node adds those in which it has no offset
 * @property {import("./members.js").Member[]} members
 * @property {boolean} lacking some partition's lag is unknown
 */

const topicsShown = 3;

/** @param {{messages?: number, stored_offsets?: number, readers?: object[]}} s a row of /console/streams */
export const isUnsure = (s) => s.messages == null || s.stored_offsets > (s.readers?.length ?? 0);

/** @param {object[]} entries rows and members, each with its topic @returns {Group} */
function groupOf(entries) {
  const { rows = [], members = [] } = Object.groupBy(entries, (entry) => (entry.role ? "members" : "rows"));
  const { vhost, reference, reference_base64 } = entries[0];
  const topics = [...new Set(entries.map((entry) => entry.topic))];
  const partitions = topics.flatMap((topic) => topic.partitions ?? [topic]);
  const known = new Set(rows.map((r) => r.stream));
  return {
    vhost, reference, reference_base64, topics, rows, members,
    partitions: partitions.map((s) => s.name),
    lacking: partitions.some((s) => s.messages !== 0 && !known.has(s.name)),
    lag_messages: sum(rows, (r) => r.lag_messages),
    lag_ms: rows.some((r) => r.lag_ms == null) ? undefined : rows.reduce((most, r) => Math.max(most, r.lag_ms), 0),
    expired_messages_total: sum(rows, (r) => r.expired_messages_total),
    stale: rows.some((r) => r.stale),
    ahead: rows.some((r) => r.ahead),
  };
}

const groupKey = (entry) => keyOf({ ...entry, stream: "" });

/**
 * @param {object[]} streams rows of /console/streams
 * @param {object[]} [singleActive] of /api/v1/groups
 * @param {object[]} [subscriptions] of /api/v1/consumers
 * @returns {Group[]}
 */
export function groupsOf(streams, singleActive = [], subscriptions = []) {
  const topics = new Map(folded(streams).flatMap((topic) => (topic.partitions ?? [topic]).map((s) => [streamKey(s.vhost, s.name), topic])));
  const entries = [
    ...readersOf(streams),
    ...singleActive.flatMap((g) => g.members.map((m) => ({ ...m, vhost: g.vhost, stream: g.stream, reference: g.name }))),
    ...subscriptions.filter((c) => c.reference && !c.activity).map((c) => ({ ...c, role: "active" })),
  ].map((entry) => Object.assign(entry, { topic: topics.get(streamKey(entry.vhost, entry.stream)) }));
  const silent = new Set(streams.filter((s) => s.messages == null).map((s) => s.vhost)); // any group may read such a stream
  return [...Map.groupBy(entries.filter((entry) => entry.topic), groupKey).values()].map(groupOf).map((g) => ({ ...g, lacking: g.lacking || silent.has(g.vhost) }));
}

/** @param {{vhost?: string, stream?: string, reference?: string | Uint8Array}} only */
export function useGroups(only) {
  const from = useLive(url("/console/streams", only));
  const singleActive = useLive(url("/api/v1/groups", { vhost: only.vhost, name: only.reference }));
  const consumers = useLive((from.data || from.error) && "/api/v1/consumers"); // this long list must not delay the lags
  const streams = from.data?.items ?? [];
  const groups = useMemo(() => groupsOf(streams, singleActive.data, consumers.data?.items), [from.data, singleActive.data, consumers.data]);
  return { from: { data: singleActive.data && from.data, error: from.error ?? singleActive.error }, streams, consumers, groups };
}

/** Each of Kafka's members has its own partitions, whereas the stream clients of a group all subscribe to each. @param {Group} group */
function memberCount({ members }) {
  const { kafka = [], others = [] } = Object.groupBy(members, (m) => (m.protocol === "kafka" ? "kafka" : "others"));
  return new Set(kafka.map((m) => m.connection)).size + Math.max(0, ...[...Map.groupBy(others, (m) => m.stream).values()].map((list) => list.length));
}

/** @type {(state: string, group: Group) => any} */
function showState(state, group) {
  if (group.members.some(isStopping)) return badge("warning", "handing over");
  return state === "level" && group.lacking ? badge("plain", "unknown") : paceColumn.show(state);
}

/** @param {Group} group */
function groupButtons(group) {
  const names = (topics) => [...new Set(topics)].map((topic) => topic.name);
  const stored = names(group.rows.filter(hasPosition).map((r) => r.topic));
  if (group.partitions.length === 1 && group.rows.length === 1) return offsetButtons(group.rows[0]);
  return [actionButton(setOffset(group, names(group.topics))), stored.length > 0 && actionButton(deleteOffset(group, stored))];
}

/** A group of one stream has that stream's page of the consumer. @type {(group: Group, isWhole?: boolean) => any} */
function groupLink({ vhost, reference, reference_base64, partitions }, isWhole) {
  const link = isWhole && partitions.length === 1
    ? consumerLink({ vhost, reference, reference_base64, stream: partitions[0] })
    : html`<a href=${href("group", { vhost, name: reference, base64: reference_base64 })}>${reference}</a>`;
  return html`${link}${inVHost(vhost)}<${ProblemMarks} vhost=${vhost} streams=${partitions} consumer=${reference} />`;
}

const totalLag = (g) => atLeast(count(g.lag_messages), g.lacking);

const topicsColumn = text("Topics", (g) => g.topics.map((topic) => topic.name).join(", "), (_, { topics }) => html`
  ${topics.slice(0, topicsShown).map((topic) => html`<div>${topicLink(topic)}</div>`)}
  ${topics.length > topicsShown && html`<small>and ${count(topics.length - topicsShown)} more</small>`}`);
const nameColumn = text("Group", (g) => g.reference, (_, g) => groupLink(g, true));
const stateColumn = { ...paceColumn, show: showState };
const lagColumn = number("Total lag", (g) => g.lag_messages, (_, g) => totalLag(g), "Unread messages in all partitions");
export const briefColumns = [nameColumn, topicsColumn, stateColumn, lagColumn];
const membersColumn = number("Members", memberCount, (n, g) => html`${count(n)}${n > 0 && html`<br /><small>${protocolsOf(g.members)}</small>`}`);
const subscribedColumn = number("Subscribed", (g) => new Set(g.members.map((m) => m.stream)).size, (n, g) => `${count(n)} of ${count(g.partitions.length)}`,
  "The partitions in which a subscription has this name");
const lastColumns = [
  number("Lag in time", (g) => g.lag_ms, (ms, g) => atLeast(period(ms), ms != null && g.lacking), "Age of the oldest unread message"),
  expiredColumn,
  buttons(groupButtons),
];

/** @param {{groups: Group[], topic: {vhost: string, name: string, partitions: {name: string}[]}, mayRead?: boolean, empty: string}} props */
export function GroupsOfTopic({ groups, topic: { vhost, name, partitions }, mayRead, empty }) {
  function unreadLink(lag, group) {
    if (!mayRead || group.lacking || lag === 0) return totalLag(group);
    const next = new Map(group.rows.map((r) => [r.stream, nextOf(r)]));
    return html`<a href=${href("super-messages", { vhost, name, offset: partitions.map((s) => next.get(s.name) ?? 0).join() })} title="Its next messages">${count(lag)}</a>`;
  }
  const columns = [{ ...nameColumn, show: (_, g) => groupLink(g) }, stateColumn, membersColumn, subscribedColumn, { ...lagColumn, show: unreadLink }, ...lastColumns];
  return html`<${Table} name="consumers" rows=${groups} columns=${columns} sort="-Total lag" rowKey=${groupKey} empty=${empty} />`;
}

/** @param {{at: {vhost: string}, params: Record<string, string>}} props */
export function Group({ at: { vhost }, params }) {
  const who = { vhost, reference: params.name ?? "", reference_base64: params.base64 };
  const { from, streams, groups } = useGroups({ vhost, reference: referenceOf(who) });
  const group = groups.find((g) => groupKey(g) === groupKey(who));
  const silent = streams.filter((s) => s.messages == null).length;
  return html`
    <${Heading} title=${who.reference || "Group"} note="Consumer group in virtual host ${vhost}">${group && groupButtons(group)}<//>
    ${silent > 0 && html`<p class="notice warning">${counted(silent, "stream")} can't report now, and the group may read those too.</p>`}
    <${Loaded} from=${from}>${() => (group ? html`
      <${Facts} kind="tiles" list=${[
        ["State", showState(paceColumn.value(group), group)],
        ["Total lag", totalLag(group)],
        ["Members", count(memberCount(group))],
        ["Protocol", protocolsOf(group.members) || "–"],
      ]} />
      <${Card} title="Topics">
        <${Table} name="topics" rows=${[...Map.groupBy([...group.rows, ...group.members], (entry) => entry.topic).values()].map(groupOf)} sort="Topics"
          columns=${[topicsColumn, stateColumn, subscribedColumn, lagColumn, ...lastColumns]} rowKey=${(g) => g.topics[0].name} />
      <//>
      <${GroupDetails} group=${group} />` : html`<p class="card empty">No stored offset and no subscription has this name.</p>`)}
    <//>`;
}

export function Consumers() {
  const { from, streams, consumers, groups } = useGroups({});
  const omitted = sum(streams, (s) => (s.stored_offsets ?? 0) - (s.readers?.length ?? 0));
  const columns = [nameColumn, topicsColumn, stateColumn, membersColumn, lagColumn, ...lastColumns];
  return html`
    <${Heading} title="Consumers" />
    <${Card} title="Groups" from=${from}>${() => html`
      <${Table} name="groups" rows=${groups} columns=${columns} sort="-Total lag" rowKey=${groupKey} empty="No consumer has a name or a stored offset." />
      ${omitted > 0 && html`<p class="footnote">${counted(omitted, "stored offset")} with less lag are left out. The page of a group or a stream has all of its own.</p>`}`}
    <//>
    <${Card} title="Subscriptions without a name" from=${consumers}>${({ items }) => html`<${Subscriptions} rows=${items.filter((c) => !c.reference)} />`}<//>`;
}

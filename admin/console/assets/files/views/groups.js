// Consumer groups, one row each, and the Consumers page. A group is a name that reads a super stream,
// or that single active consumers share on a stream.
import { deleteOffsets, setOffsets } from "../actions/consumers.js";
import { actionButton } from "../lib/dialog.js";
import { count, period, sum } from "../lib/format.js";
import { html, useState } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Card, Heading, streamLink } from "../lib/parts.js";
import { href } from "../lib/route.js";
import { buttons, number, Table, text } from "../lib/table.js";
import { expiredColumn, keyOf, nextOf, offsetButtons, paceColumn, readersOf, StoredOffsets, streamColumn, subscriptionColumns } from "./consumers.js";
import { GroupDetails, isStopping } from "./members.js";

/**
 * @typedef {object} Group
 * @property {string} vhost
 * @property {string} stream the super stream, if isSuper
 * @property {boolean} isSuper
 * @property {boolean} isWhole the API takes the super stream's name for all partitions
 * @property {string} reference
 * @property {string} [reference_base64]
 * @property {string[]} partitions
 * @property {object[]} rows its lag in each partition; the node adds those in which it has no offset
 * @property {import("./members.js").Member[]} members
 * @property {boolean} lacking some partition's lag is unknown
 */

/** @param {{messages?: number, stored_offsets?: number, readers?: object[]}} s a row of /console/streams */
export const isUnsure = (s) => s.messages == null || s.stored_offsets > (s.readers?.length ?? 0);

/** @type {(vhost: string, name: string) => string} */
const streamKey = (vhost, name) => `${vhost}\0${name}`;

/** @param {object[]} rows */
const totalsOf = (rows) => ({
  lag_messages: sum(rows, (r) => r.lag_messages),
  lag_ms: rows.some((r) => r.lag_ms == null) ? undefined : Math.max(0, ...rows.map((r) => r.lag_ms)),
  expired_messages_total: sum(rows, (r) => r.expired_messages_total),
  stale: rows.some((r) => r.stale),
  ahead: rows.some((r) => r.ahead),
});

/**
 * @param {object[]} streams rows of /console/streams
 * @param {object[]} [singleActive] of /api/v1/groups
 * @param {object[]} [subscriptions] of /api/v1/consumers
 * @returns {Group[]}
 */
export function groupsOf(streams, singleActive = [], subscriptions = []) {
  const byName = new Map(streams.map((s) => [streamKey(s.vhost, s.name), s]));
  const bySuper = Map.groupBy(streams.flatMap((s) => (s.super_streams ?? []).map((parent) => ({ ...s, parent }))), (s) => streamKey(s.vhost, s.parent));
  const streamOf = (entry) => byName.get(streamKey(entry.vhost, entry.stream));
  const withParents = (entry) => streamOf(entry).super_streams?.map((parent) => ({ ...entry, parent })) ?? [entry];
  const groupKey = (entry) => (entry.parent ? `${keyOf({ ...entry, stream: entry.parent })}\0super` : keyOf(entry));
  const entries = [
    ...readersOf(streams),
    ...singleActive.flatMap((g) => g.members.map((m) => ({ ...m, vhost: g.vhost, stream: g.stream, reference: g.name }))),
    ...subscriptions.filter((c) => c.reference && !c.activity && streamOf(c)?.super_streams).map((c) => ({ ...c, role: "active" })),
  ];
  return [...Map.groupBy(entries.filter(streamOf).flatMap(withParents), groupKey)].flatMap(([key, list]) => {
    const { rows = [], members = [] } = Object.groupBy(list, (entry) => (entry.role ? "members" : "rows"));
    const { vhost, stream, parent, reference, reference_base64 } = list[0];
    const readsSuper = parent && rows.some((r) => !r.elsewhere);
    if (!readsSuper && members.length === 0) return [];
    const partitions = parent ? bySuper.get(streamKey(vhost, parent)) : [streamOf(list[0])];
    const known = new Set(rows.map((r) => r.stream));
    return {
      key, vhost, stream: parent ?? stream, isSuper: Boolean(parent), reference, reference_base64, rows, members, ...totalsOf(rows),
      isWhole: Boolean(partitions[0].partition_of?.includes(parent)),
      partitions: partitions.map((s) => s.name),
      lacking: partitions.some((s) => s.messages !== 0 && !known.has(s.name)),
    };
  });
}

/** @type {(state: string, group: Group) => any} */
function showState(state, group) {
  if (group.members.some(isStopping)) return badge("warning", "handing over");
  return state === "level" && group.lacking ? badge("plain", "unknown") : paceColumn.show(state);
}

/** @param {Group} group @returns {number[]} the number of members in each partition that has one */
const memberCounts = (group) => [...Map.groupBy(group.members, (m) => m.stream).values()].map((list) => list.length);

const groupStreamColumn = text("Stream", (g) => g.stream, (name, { vhost, isSuper }) => (isSuper
  ? html`<a href=${href("super-stream", { vhost, name })}>${name}</a>${vhost !== "/" && html`<small> in ${vhost}</small>`}`
  : streamLink(vhost, name)));

const worstColumn = text("Most behind in", (g) => g.rows.toSorted((a, b) => b.lag_messages - a.lag_messages)[0]?.stream, (stream, g) =>
  (g.lag_messages > 0 ? html`<a href=${href("consumer", { vhost: g.vhost, stream, name: g.reference, base64: g.reference_base64 })}>${stream}</a>` : "–"));

/** @param {Group} group whose partitions are in the super stream's order */
function unreadLink({ vhost, stream, partitions, rows, lag_messages: lag }) {
  const next = new Map(rows.map((r) => [r.stream, nextOf(r)]));
  const offset = partitions.map((name) => next.get(name) ?? 0).join();
  return html`<a href=${href("super-messages", { vhost, name: stream, offset })} title="Its next messages">${count(lag)}</a>`;
}

/** @param {{name: string, groups: Group[], empty: string, ofOneSuper?: boolean}} props */
export function Groups({ name, groups, empty, ofOneSuper }) {
  const [opened, setOpened] = useState();
  const columns = [
    text("Group", (g) => g.reference, (reference, { key }) => html`
      <button class="opener" aria-expanded=${key === opened} onClick=${() => setOpened(key === opened ? undefined : key)}>${reference}</button>`),
    !ofOneSuper && groupStreamColumn,
    { ...paceColumn, show: showState },
    number("Members", (g) => Math.max(0, ...memberCounts(g)), count, "The most subscriptions that one partition has"),
    number("Subscribed", (g) => memberCounts(g).length, (n, g) => `${count(n)} of ${count(g.partitions.length)}`, "The partitions in which a subscription has this name"),
    number("Total lag", (g) => g.lag_messages, (n, g) => {
      if (g.lacking) return `≥ ${count(n)}`;
      return n > 0 && ofOneSuper ? unreadLink(g) : count(n);
    }, "Unread messages in all partitions"),
    number("Lag in time", (g) => g.lag_ms, period, "Age of the oldest unread message"),
    ofOneSuper && worstColumn,
    expiredColumn,
    buttons((g) => (g.isSuper ? g.isWhole && [actionButton(setOffsets(g)), actionButton(deleteOffsets(g))] : g.rows.map(offsetButtons))),
  ];
  return html`
    <${Table} name=${name} rows=${groups} columns=${columns.filter(Boolean)} sort="-Total lag" rowKey=${(g) => g.key} empty=${empty}
      details=${(g) => g.key === opened && html`<${GroupDetails} group=${g} />`} />`;
}

export function Consumers() {
  const [streams, singleActive, consumers] = ["/console/streams", "/api/v1/groups", "/api/v1/consumers"].map((path) => useLive(path));
  const groups = groupsOf(streams.data?.items ?? [], singleActive.data, consumers.data?.items);
  const grouped = new Set(groups.flatMap((g) => [...g.rows, ...g.members]).map(keyOf));
  const others = (list) => list.filter((entry) => !grouped.has(keyOf(entry)));
  function offsets({ items }) {
    const readers = readersOf(items);
    const omitted = sum(items, (s) => s.stored_offsets) - readers.length;
    return html`
      <${StoredOffsets} readers=${others(readers)} consumers=${consumers.data?.items} column=${streamColumn} empty="No stored offsets outside groups." />
      ${omitted > 0 && html`<p class="footnote">${count(omitted)} more are not loaded. A stream's page lists all its offsets.</p>`}`;
  }
  return html`
    <${Heading} title="Consumers" />
    <${Card} title="Groups" from=${{ data: streams.data && singleActive.data, error: streams.error ?? singleActive.error }}>
      ${() => html`<${Groups} name="groups" groups=${groups} empty="No single active consumers, and no consumers of super streams." />`}
    <//>
    <${Card} title="Other stored offsets" from=${streams}>${offsets}<//>
    <${Card} title="Other subscriptions" from=${consumers}>
      ${({ items }) => html`<${Table} name="subscriptions" rows=${others(items)} columns=${subscriptionColumns} empty="No subscriptions outside groups." />`}
    <//>`;
}

// A super stream is one row in every list, and its partitions open below it.
import { atLeast, counted } from "./format.js";
import { html, useMemo, useState } from "./html.js";
import { useLive } from "./live.js";
import { Card, inVHost, streamLink } from "./parts.js";
import { href } from "./route.js";
import { number, Table } from "./table.js";

/** @typedef {{vhost: string, name: string, partitions?: Row[]} & Record<string, any>} Row */

/** @type {(vhost: string, name: string) => string} */
export const streamKey = (vhost, name) => `${vhost}\0${name}`;

/** The broker can continue such keys, so the topic grows by a count. @type {(partitions: {key: string}[]) => boolean} */
export const keysAreNumbers = (partitions) => partitions.every((p) => /^\d+$/.test(p.key));

/** Keys that only count from 0 have no meaning, so producers choose by a hash. @type {(partitions: {key: string}[]) => boolean} */
export const keysArePositions = (partitions) => partitions.every((p, i) => p.key === String(i));

/** @param {Row} row */
export const topicLink = ({ vhost, name, partitions }) =>
  (partitions ? html`<a href=${href("super-stream", { vhost, name })}>${name}</a>${inVHost(vhost)}` : streamLink(vhost, name));

/** A column of figures, which says so if a row lacks a partition. @type {(name: string, value: (row: Row) => any, format: (n: any) => string, hint?: any) => object} */
export const figure = (name, value, format, hint) => ({
  ...number(name, value, format, hint), show: (/** @type {number} */ n, /** @type {Row} */ row) => atLeast(format(n), n != null && row.lacking),
});

/**
 * Replaces the partitions of each super stream with one row.
 * @param {Row[]} rows
 * @param {(row: Row) => string | undefined} superOf tells the super streams of a virtual host apart; by default it is also the name
 * @param {(partitions: Row[]) => object} summaryOf
 * @returns {Row[]}
 */
export function foldPartitions(rows, superOf, summaryOf) {
  const groups = Map.groupBy(rows, (row) => (superOf(row) === undefined ? row : streamKey(row.vhost, superOf(row) ?? "")));
  return [...groups].map(([key, partitions]) => (
    typeof key === "string" ? { vhost: partitions[0].vhost, name: superOf(partitions[0]) ?? "", ...summaryOf(partitions), partitions } : key));
}

/**
 * Returns a regular expression for each topic. A pattern must match the partitions, and the topic's name alone matches none.
 * @type {(streams: Row[], vhost: string) => [pattern: string, topic: string][]}
 */
export function patternsIn(streams, vhost) {
  /** @param {string} name */
  const literal = (name) => name.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
  const own = streams.filter((s) => s.vhost === vhost);
  const topics = foldPartitions(own, (s) => s.partition_of?.[0], () => ({}));
  const byStem = Map.groupBy([...own, ...topics.filter((t) => t.partitions)].filter((s) => /-\d+$/.test(s.name)), (s) => s.name.replace(/-\d+$/, ""));
  return topics.map(({ name, partitions }) => {
    if (!partitions) return [`^${literal(name)}$`, name];
    // The short form also covers later partitions, but must not cover a stranger such as orders-2024.
    const matched = new Set(byStem.get(name));
    const isExact = matched.size === partitions.length && partitions.every((p) => matched.has(p));
    return [isExact ? `^${literal(name)}(-\\d+)?$` : `^(${[name, ...partitions.map((p) => p.name)].map(literal).join("|")})$`, name];
  });
}

/** Lists all streams without their figures. @returns {Row[] | undefined} */
export const useStreamNames = () => useLive("/console/streams?stats=false", 10_000).data?.items;

/** @returns {(row: {vhost: string, name: string}) => string | undefined} the super stream that a stream belongs to */
export function useSuperOf() {
  const streams = useStreamNames();
  return useMemo(() => {
    const supers = new Map(streams?.map((s) => [streamKey(s.vhost, s.name), s.partition_of?.[0]]));
    return (/** @type {Row} */ row) => supers.get(streamKey(row.vhost, row.name));
  }, [streams]);
}

/**
 * A Table for the result of foldPartitions. The first column gets the button that opens a row.
 * @param {{columns: any[], rowKey?: (row: Row) => string}} props and those of Table
 */
export function TopicTable({ columns, rowKey = (row) => streamKey(row.vhost, row.name), ...props }) {
  const [opened, setOpened] = useState();
  /** @param {Row} row */
  const keyOf = (row) => `${rowKey(row)}\0${Boolean(row.partitions)}`;
  /** @type {(value: unknown, row: Row) => unknown} */
  const show = (value, row) => html`
    ${columns[0].show(value, row)}${" "}${row.partitions && html`
      <button class="opener" aria-expanded=${keyOf(row) === opened} onClick=${() => setOpened(keyOf(row) === opened ? undefined : keyOf(row))}>
        ${counted(row.partitions.length, "partition")}
      </button>`}`;
  /** @param {Row} row */
  const details = (row) => keyOf(row) === opened && html`
    <${Card}><${Table} name="partitions" rows=${row.partitions} columns=${columns} sort=${columns[0].name} rowKey=${keyOf} /><//>`;
  /** @param {Row} row */
  const partsOf = (row) => row.partitions;
  return html`<${Table} ...${{ ...props, details, partsOf }} columns=${columns.with(0, { ...columns[0], show })} rowKey=${keyOf} />`;
}

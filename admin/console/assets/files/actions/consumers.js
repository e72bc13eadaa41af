// Actions on stored offsets and groups.
import { call, get, url } from "../lib/api.js";
import { command, count, counted, fromBase64, some, sum } from "../lib/format.js";

/**
 * Returns a reference for an address, as bytes if it is not UTF-8.
 * @param {{reference: string, reference_base64?: string}} reader
 */
export const referenceOf = ({ reference, reference_base64: raw }) => (raw ? fromBase64(raw) : reference);

/** A consumer that is set to the start has a position, although it has no offset yet. @param {{elsewhere?: boolean, subscribed?: boolean}} r */
export const hasPosition = (r) => !r.elsewhere && !r.subscribed;

/** @typedef {{vhost: string, stream?: string, reference: string, reference_base64?: string}} Reader */

/** @type {(reader: Reader, stream: string) => string} */
const pathOf = (reader, stream) => url("/api/v1/stream/reference", { vhost: reader.vhost, stream, reference: referenceOf(reader) });

const commandsFor = (verb, { vhost, reference, reference_base64: raw }, topics, ...more) =>
  topics.map((topic) => command(verb, [topic, raw ?? reference, ...more], { base64: Boolean(raw), vhost }));

/** Asks about streams and super streams, and lists each partition's answer. */
async function inPartitions(topics, ask) {
  const answers = await Promise.all(topics.map(ask));
  return answers.flatMap((answer, i) => answer.partitions?.map((p) => ({ ...p.result, stream: p.stream })) ?? { ...answer, stream: topics[i] });
}

/** Changes one topic after the other, and says how far it has come if one fails. */
async function inTurn(topics, change) {
  for (const [i, topic] of topics.entries()) {
    await change(topic).catch((error) => {
      throw i === 0 ? error : Object.assign(error, { partly: true, message: `${topic}: ${error.message}; the change is made in ${some(topics.slice(0, i))}` });
    });
  }
}

function positionOf(text) {
  if (["first", "last", "next"].includes(text)) return { at: text };
  if (/^\d{1,15}$/.test(text)) return { offset: Number(text) }; // longer numbers would be rounded
  const ms = /^@\d{4}-.*T.*(Z|[+-]\d\d:\d\d)$/.test(text) ? Date.parse(text.slice(1)) : NaN;
  if (Number.isNaN(ms)) throw new Error("Enter an offset, first, last, next, or a time such as @2026-01-31T08:00:00Z.");
  return { at: "time", timestamp_ms: ms };
}

/** @param {{state?: string, value: number, position?: number, remembered?: boolean}} reader @returns {string} the text that keeps it where it is */
function currentPositionOf({ state, value, position, remembered }) {
  if (state !== "unstored") return String(value);
  return remembered && position ? String(position - 1) : "first";
}

/** @param {{stream: string, before?: number, value: number, removed?: boolean, from_start?: boolean}} move of a dry run */
function effectOf({ stream, before, value, removed, from_start: fromStart }) {
  const from = before == null ? (fromStart ? "the start" : "no offset") : count(before);
  const to = removed ? "the start" : count(value);
  return from === to ? `${stream} stays at ${to}` : `${stream} from ${from} to ${to}`;
}

const atTheStart = "A Kafka group then reads from the first message. A stream client gets no stored offset, so it must subscribe at first, or send its consumer name when it subscribes at next.";

/**
 * @param {Reader} reader a row of one stream, or a group
 * @param {string[]} [topics] the group's
 */
export const setOffset = (reader, topics = [reader.stream]) => ({
  label: reader.stream ? "Set offset" : "Set offsets",
  title: `Set the offset of ${reader.reference} on ${some(topics)}`,
  fields: [{
    key: "to", label: "New position", value: reader.stream && currentPositionOf(reader), required: true,
    hint: "first, last, next or @TIME. In one stream, also the offset of the last message read. Stop the consumer first, or it overwrites the offset.",
  }],
  command: (v) => commandsFor("tracking set", reader, topics, v.to || "POSITION"),
  async preview(v, guard) {
    if (!v.to) return {};
    const position = positionOf(v.to);
    if ("offset" in position && topics.length > 1) throw new Error("Each stream has its own offsets. Enter first, last, next or a time.");
    const moves = await inPartitions(topics, (topic) => guard.check("PUT", pathOf(reader, topic), position));
    const skips = moves.filter((m) => v.to !== "first" && !m.removed && m.value > (m.before ?? -1));
    const passed = skips.some((m) => m.skipped_messages == null) ? "messages" : counted(sum(skips, (m) => m.skipped_messages), "message");
    const repeats = moves.filter((m) => m.before != null && (m.removed || m.value < m.before));
    const where = (list) => (moves.length > 1 ? ` in ${counted(list.length, "partition")}` : "");
    const sentences = [
      `${some(moves.map(effectOf))}.`,
      skips.length > 0 && `The consumer will skip ${passed}${where(skips)}.`,
      repeats.length > 0 && `It will read messages again${where(repeats)}.`,
      moves.length === 1 && !moves[0].removed && `It reads offset ${count(moves[0].value + 1)} next, which Kafka's tools show as committed.`,
      position.offset === 0 && "To read offset 0 too, enter first.",
      moves.some((m) => m.removed) && atTheStart,
    ];
    return { text: sentences.filter(Boolean).join(" "), confirm: reader.reference };
  },
  run: (v, guard) => inTurn(topics, (topic) => guard.call("PUT", pathOf(reader, topic), positionOf(v.to))),
});

/** @type {typeof setOffset} */
export const deleteOffset = (reader, topics = [reader.stream]) => ({
  label: reader.stream ? "Delete" : "Delete offsets",
  title: `Delete the offset of ${reader.reference} on ${some(topics)}`,
  danger: true,
  command: () => commandsFor("tracking delete", reader, topics),
  async preview(_, guard) {
    await inPartitions(topics, (topic) => guard.check("DELETE", pathOf(reader, topic)));
    const rows = await inPartitions(topics, (topic) => get(`${pathOf(reader, topic)}&unstored=true&starts=true`));
    const positions = rows.filter(hasPosition).map((r) => `${r.stream} at ${r.state === "unstored" ? "its start" : count(r.value)}`);
    const effect = "The consumer then chooses where to begin. A Kafka group skips to the end by default, so to read everything again, set the offset to first instead.";
    return { text: `This deletes the position in ${counted(positions.length, "stream")}: ${some(positions)}. ${effect}`, confirm: reader.reference };
  },
  run: (_, guard) => inTurn(topics, (topic) => guard.call("DELETE", pathOf(reader, topic))),
});

export const activateGroup = ({ vhost, stream, name }) => ({
  label: "Unblock",
  title: `Choose the active consumer of ${name} on ${stream}`,
  command: () => command("consumer activate", [stream, name], { vhost }),
  preview: async () => ({ text: "The group stops waiting for a consumer that was told to stop. That consumer may still be processing messages." }),
  run: () => call("POST", url("/api/v1/stream/groups/activate", { vhost, stream }), { group: name }),
});

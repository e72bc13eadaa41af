// Actions on stored offsets and groups.
import { call, get, url } from "../lib/api.js";
import { command, count, counted, fromBase64, some, sum } from "../lib/format.js";

/**
 * Returns a reference for an address, as bytes if it is not UTF-8.
 * @param {{reference: string, reference_base64?: string}} reader
 */
export const referenceOf = ({ reference, reference_base64: raw }) => (raw ? fromBase64(raw) : reference);

const pathOf = (reader) => url("/api/v1/stream/reference", { vhost: reader.vhost, stream: reader.stream, reference: referenceOf(reader) });

const commandFor = (verb, { vhost, stream, reference, reference_base64: raw }, ...more) =>
  command(verb, [stream, raw ?? reference, ...more], { base64: Boolean(raw), vhost });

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

export const setOffset = (reader) => ({
  label: "Set offset",
  title: `Set the offset of ${reader.reference} on ${reader.stream}`,
  fields: [{
    key: "to", label: "New position", value: currentPositionOf(reader), required: true,
    hint: "The offset of the last message read, or first, last, next or @TIME. Stop the consumer first, or it overwrites the offset.",
  }],
  command: (v) => commandFor("tracking set", reader, v.to),
  async preview(v, guard) {
    const { before, value, removed, from_start: fromStart, skipped_messages: skipped } = await guard.call("PUT", pathOf(reader), { ...positionOf(v.to), dry_run: true });
    if (removed) {
      const text = "This moves the consumer to the start. It then gets no stored offset when it asks for one. To miss nothing, it must subscribe at first, or send its consumer name when it subscribes at next.";
      return { text, confirm: reader.reference };
    }
    const passed = skipped == null ? "the messages in between" : counted(skipped, "message");
    if (fromStart) return { text: `This moves the consumer from the start to offset ${count(value)}. It will skip ${passed}.`, confirm: reader.reference };
    if (before === value) return { text: `The stored offset is ${count(value)} now.` };
    if (before == null) return { text: `This stores the offset ${count(value)}.${skipped > 0 ? ` The consumer will skip ${passed}.` : ""}` };
    const effect = value > before ? `skip ${passed}` : "read the messages in between again";
    const text = `This moves the offset from ${count(before)} to ${count(value)}. The consumer will ${effect}.`;
    const edge = value === 0 ? " It continues at offset 1. To read offset 0 too, delete the stored offset instead." : "";
    return { text: text + edge, confirm: reader.reference };
  },
  run: (v, guard) => guard.call("PUT", pathOf(reader), positionOf(v.to)),
});

export const deleteOffset = (reader) => ({
  label: "Delete",
  title: `Delete the offset of ${reader.reference} on ${reader.stream}`,
  danger: true,
  command: () => commandFor("tracking delete", reader),
  async preview(_, guard) {
    await guard.check("DELETE", pathOf(reader));
    const { value, state, remembered } = await get(`${pathOf(reader)}&unstored=true&starts=true`);
    const start = remembered ? "the remembered start" : "the start at offset 0";
    const what = state === "unstored" ? start : `the stored offset ${count(value)}`;
    return { text: `This deletes ${what}. The consumer loses its position.`, confirm: reader.reference };
  },
  run: (_, guard) => guard.call("DELETE", pathOf(reader)),
});

/** @typedef {{vhost: string, stream: string, reference: string, reference_base64?: string}} SuperReader stream names the super stream */

/** @param {string} text */
function sharedPositionOf(text) {
  if (/^(first|last|next|@.*)$/.test(text)) return positionOf(text);
  throw new Error("Enter first, last, next, or a time such as @2026-01-31T08:00:00Z. Each partition has its own offsets.");
}

/** @param {{before?: number, value: number, removed?: boolean, from_start?: boolean}} move of a dry run */
function effectOf({ before, value, removed, from_start: fromStart }) {
  if (removed) return before == null ? "stays at the start" : `from ${count(before)} to the start`;
  if (before === value) return `stays at ${count(value)}`;
  const from = before == null ? (fromStart ? "the start" : "no offset") : count(before);
  return `from ${from} to ${count(value)}`;
}

/** @param {SuperReader} reader */
export const setOffsets = (reader) => ({
  label: "Set offsets",
  title: `Set the offsets of ${reader.reference} on all partitions of ${reader.stream}`,
  fields: [{ key: "to", label: "New position", required: true, hint: "first, last, next or @TIME. Stop the consumer first, or it overwrites the offsets." }],
  command: (v) => commandFor("tracking set", reader, v.to || "POSITION"),
  async preview(v, guard) {
    if (!v.to) return {};
    const position = sharedPositionOf(v.to);
    const { partitions } = await guard.call("PUT", pathOf(reader), { ...position, dry_run: true });
    const moves = partitions.map((p) => p.result);
    const skips = moves.filter((m) => v.to !== "first" && !m.removed && m.value > (m.before ?? -1));
    const passed = skips.some((m) => m.skipped_messages == null) ? "messages" : counted(sum(skips, (m) => m.skipped_messages), "message");
    const repeats = moves.filter((m) => m.before != null && (m.removed || m.value < m.before)).length;
    const sentences = [
      `${some(partitions.map((p) => `${p.stream} ${effectOf(p.result)}`))}.`,
      skips.length > 0 && `The consumer will skip ${passed} in ${counted(skips.length, "partition")}.`,
      repeats > 0 && `It will read messages again in ${counted(repeats, "partition")}.`,
      moves.some((m) => m.removed) && "At the start it gets no stored offset when it asks for one. To miss nothing, it must subscribe at first, or send its consumer name when it subscribes at next.",
    ];
    return { text: sentences.filter(Boolean).join(" "), confirm: reader.reference };
  },
  run: (v, guard) => guard.call("PUT", pathOf(reader), sharedPositionOf(v.to)),
});

/** @param {SuperReader} reader */
export const deleteOffsets = (reader) => ({
  label: "Delete",
  title: `Delete the offsets of ${reader.reference} on all partitions of ${reader.stream}`,
  danger: true,
  command: () => commandFor("tracking delete", reader),
  async preview(_, guard) {
    const { partitions: stored } = await guard.call("DELETE", pathOf(reader), { dry_run: true });
    const text = `This deletes the offsets in ${counted(stored.length, "partition")}. The consumer loses its position.`;
    return { text, confirm: reader.reference };
  },
  run: (_, guard) => guard.call("DELETE", pathOf(reader)),
});

export const activateGroup = ({ vhost, stream, name }) => ({
  label: "Unblock",
  title: `Choose the active consumer of ${name} on ${stream}`,
  command: () => command("consumer activate", [stream, name], { vhost }),
  preview: async () => ({ text: "The group stops waiting for a consumer that was told to stop. That consumer may still be processing messages." }),
  run: () => call("POST", url("/api/v1/stream/groups/activate", { vhost, stream }), { group: name }),
});

// Actions on stored offsets and groups.
import { call, get, url } from "../lib/api.js";
import { command, count, fromBase64 } from "../lib/format.js";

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

// edgeNote warns of a position at either end of the stream.
async function edgeNote({ vhost, stream }, offset) {
  if (offset === 0) return " It continues at offset 1. To read offset 0 too, delete the stored offset instead.";
  const figures = await get(url("/api/v1/stream", { vhost, stream }));
  const next = figures.continues_at ?? figures.next_offset;
  return offset >= next ? ` The next message gets offset ${count(next)}, so the consumer will skip new messages.` : "";
}

export const setOffset = (reader) => ({
  label: "Set offset",
  title: `Set the offset of ${reader.reference} on ${reader.stream}`,
  fields: [{
    key: "to", label: "New position", value: reader.state === "unstored" ? "first" : String(reader.value), required: true,
    hint: "The offset of the last message read, or first, last, next or @TIME. Stop the consumer first, or it overwrites the offset.",
  }],
  command: (v) => commandFor("tracking set", reader, v.to),
  async preview(v) {
    const { before, value, removed, from_start: fromStart } = await call("PUT", pathOf(reader), { ...positionOf(v.to), dry_run: true });
    if (removed) {
      const text = "This removes the stored offset, because no offset comes before 0. The consumer reads offset 0 if it starts at first when it finds no offset.";
      return { text, confirm: reader.reference };
    }
    if (fromStart) return { text: `This moves the consumer from the start to offset ${count(value)}. It will skip the messages up to there.`, confirm: reader.reference };
    if (before === value) return { text: `The stored offset is ${count(value)} now.` };
    if (before == null) return { text: `This stores the offset ${count(value)}.` };
    const effect = value > before ? "skip the messages in between" : "read the messages in between again";
    const text = `This moves the offset from ${count(before)} to ${count(value)}. The consumer will ${effect}.`;
    return { text: text + await edgeNote(reader, value), confirm: reader.reference };
  },
  run: (v) => call("PUT", pathOf(reader), positionOf(v.to)),
});

export const deleteOffset = (reader) => ({
  label: "Delete",
  title: `Delete the offset of ${reader.reference} on ${reader.stream}`,
  danger: true,
  command: () => commandFor("tracking delete", reader),
  async preview() {
    const { value, state } = await get(pathOf(reader));
    const what = state === "unstored" ? "the start at offset 0" : `the stored offset ${count(value)}`;
    return { text: `This deletes ${what}. The consumer loses its position.`, confirm: reader.reference };
  },
  run: () => call("DELETE", pathOf(reader)),
});

export const activateGroup = ({ vhost, stream, name }) => ({
  label: "Unblock group",
  title: `Choose the active consumer of ${name} on ${stream}`,
  command: () => command("consumer activate", [stream, name], { vhost }),
  preview: async () => ({ text: "The group stops waiting for a consumer that was told to stop. That consumer may still be processing messages." }),
  run: () => call("POST", url("/api/v1/stream/groups/activate", { vhost, stream }), { group: name }),
});

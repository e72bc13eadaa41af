// Publishing and saving messages.
import { call, get, url } from "../lib/api.js";
import { save } from "../lib/download.js";
import { command, fromBase64, some, visible } from "../lib/format.js";
import { go } from "../lib/route.js";
import { keysArePositions } from "../lib/topics.js";

/** @typedef {{vhost: string, stream: string}} Place */
/**
 * @typedef {object} Message
 * @property {string} stream
 * @property {number} offset
 * @property {number} timestamp_ms
 * @property {number} bytes
 * @property {string} [key] shortened, and in hexadecimal unless it is text
 * @property {number} [record_ms] the time that its publisher has given it
 * @property {boolean} [null] it has no body
 * @property {string} [body] as base64
 * @property {string} [properties] as JSON
 * @property {boolean} [binary]
 * @property {boolean} [value] the body is the JSON of a number, list or map
 * @property {boolean} [truncated]
 * @property {string} [problem]
 */

/** @param {object} query */
export const messagesPath = (query) => url("/console/stream/messages", query);

/** @param {string} text */
const linesOf = (text) => text.split("\n").filter((line) => line.trim());

/** @param {string} line */
function pairOf(line) {
  const [, key, value] = /^([^=]+)=(.*)$/s.exec(line) ?? [];
  if (!key) throw new Error(`"${line}" is not a property. Write it like region=eu.`);
  return [key, value];
}

const messageFields = [
  { key: "body", label: "Body", rows: 7, hint: "Every consumer of the stream gets it, and you can't take it back." },
  { key: "properties", label: "Properties", rows: 2, hint: "One KEY=VALUE on each line, such as content_type=application/json or region=eu." },
  { key: "filter", label: "Filter value", hint: "For consumers that subscribe with a filter." },
];

const keyFormatField = {
  key: "format", label: "Key format", options: [["", "Text, unless it looks like 0x00ff"], ["text", "Text"], ["hex", "Bytes, written as 0x00ff"]],
};

/**
 * The list shows a binary key as 0x00ff, but a text may look the same. So the user must say which is meant.
 * @type {(v: {key: string, format: string}) => string | Uint8Array}
 */
function keyOf({ key, format }) {
  const isHex = /^0x([0-9a-f]{2})+$/i.test(key);
  if (isHex && !format) throw new Error(`Choose the key format, because ${key} may be bytes or text.`);
  if (format !== "hex") return key;
  if (!isHex) throw new Error("Write the key as 0x and two hexadecimal digits for each byte.");
  return Uint8Array.from(key.slice(2).match(/../g), (pair) => parseInt(pair, 16));
}

/**
 * @param {Place} at
 * @param {Record<string, string>} values of messageFields, and the key
 */
async function send(at, { body, properties, filter, ...v }) {
  const key = keyOf(v);
  const keyField = typeof key === "string" ? { key } : { key_base64: btoa(String.fromCharCode(...key)) };
  const id = crypto.getRandomValues(new Uint32Array(4)).join();
  await call("POST", messagesPath(at), { id, body, ...keyField, filter, properties: linesOf(properties).map(pairOf) }).catch((error) => {
    const unsure = { message: `It may be stored: ${error.message}`, advice: "look at the latest messages before you publish it again" };
    throw Object.assign(error, error.unsure && unsure);
  });
}

/** An argument can't hold every byte, so a binary key has no command. */
const commandFor = (vhost, name, v) => (v.format === "hex" ? [] : command("publish", [name], {
  "routing-key": v.key, "store-key": Boolean(v.key), routing: v.routing, properties: linesOf(v.properties), filter: v.filter, vhost,
}));

/** @param {Place} at */
export const publish = (at) => ({
  label: "Publish",
  title: `Publish a message to ${at.stream}`,
  right: "user",
  once: true,
  fields: [...messageFields, { key: "key", label: "Key", hint: "Kafka's clients read it as the record's key, and AMQP's as the routing key." }, keyFormatField],
  command: (v) => commandFor(at.vhost, at.stream, v),
  async run(v) {
    await send(at, v);
    go("messages", at);
  },
});

const partitioners = {
  java: "Kafka's Java client (murmur2)",
  librdkafka: "librdkafka (CRC-32)",
  hash: "RabbitMQ's stream clients (murmur3)",
  key: "the binding key",
};

/**
 * Nothing shows which clients write a super stream, so the user must choose, unless all would agree.
 * @param {{vhost: string, name: string, partitions: {key: string}[]}} superStream
 */
export function publishByKey({ vhost, name, partitions: all }) {
  async function route({ key, format, routing }) {
    const { partitions } = await get(url("/api/v1/super-stream/route", { vhost, super: name, key: keyOf({ key, format }), routing }));
    if (partitions.length === 0) throw new Error(`No partition has the binding key "${key}". Choose the partitioner of its publishers.`);
    if (partitions.length > 1) throw new Error(`The key "${key}" is bound to several partitions: ${some(partitions)}. Publish to each on its own page.`);
    return partitions[0];
  }
  return {
    label: "Publish",
    title: `Publish a message to ${name}`,
    right: "user",
    once: true,
    fields: [
      { key: "key", label: "Key", required: true, hint: "It chooses the partition, and is stored with the message." },
      keyFormatField,
      {
        key: "routing", label: "Partitioner", required: true, options: Object.entries(partitioners), value: keysArePositions(all) ? all.length === 1 ? "hash" : "" : "key",
        hint: "Choose the one that the topic's producers use, or this key's messages lose their order. Confluent's Python, Go and .NET clients use librdkafka.",
      },
      ...messageFields.map((field) => (field.key === "body" ? { ...field, rows: 3 } : field)),
    ],
    command: (v) => commandFor(vhost, name, v),
    preview: async (v) => (v.key && v.routing ? { text: `The key leads to ${await route(v)}, as with ${partitioners[v.routing]}.` } : {}),
    async run(v) {
      const stream = await route(v);
      await send({ vhost, stream }, v);
      go("super-messages", { vhost, name });
      return { note: `The partition ${stream} has confirmed the message.` };
    },
  };
}

/**
 * Returns a message with all that the list has left out.
 * @param {{vhost: string}} at
 * @param {Message} m
 * @returns {Promise<Message>}
 */
async function whole({ vhost }, m) {
  const [found] = m.truncated ? (await get(messagesPath({ vhost, stream: m.stream, offset: m.offset, whole: true }))).messages : [m];
  if (found?.offset !== m.offset) throw new Error(`The message at offset ${m.offset} can't be read in full. Retention may have deleted it.`);
  if (found.truncated) throw new Error(`The message at offset ${m.offset} is too large for the console. Read it with millrace consume.`);
  return found;
}

/**
 * Saves a body byte for byte. The file never gets a type that a browser would run.
 * @param {Place} at
 * @param {Message} m
 */
export async function saveBody(at, m) {
  save(`${at.stream}-${m.offset}.${m.binary ? "bin" : "txt"}`, [fromBase64((await whole(at, m)).body ?? "")]);
}

/**
 * Removes the white space from JSON. Parsing it would round integers above 2^53.
 * @param {string} json
 */
const compact = (json) => json.replace(/("[^"\\]*(?:\\.[^"\\]*)*")|\s+/g, "$1");

/**
 * Returns a message as one line of JSON.
 * @param {Message} m
 * @param {string} [stream]
 */
function lineOf({ offset, timestamp_ms, problem, binary, value, body = "", properties = "{}" }, stream) {
  const text = binary ? "" : new TextDecoder("utf-8", { ignoreBOM: true }).decode(fromBase64(body));
  const content = value ? `{"body_value":${compact(text)}}` : JSON.stringify(binary ? { body_base64: body } : { body: text });
  const objects = [JSON.stringify({ stream, offset, timestamp_ms }), compact(properties), problem ? JSON.stringify({ problem }) : content];
  const members = objects.map((object) => object.slice(1, -1)).filter(Boolean);
  return `${visible(`{${members.join(",")}}`)}\n`;
}

/**
 * Saves one line of JSON for each message. The lines of a super stream name their partitions.
 * @param {{vhost: string, stream?: string, name?: string}} at a stream, or the name of a super stream
 * @param {Message[]} messages
 */
export async function saveMessages(at, messages) {
  const lines = [];
  for (const listed of messages) lines.push(lineOf(await whole(at, listed), at.name && listed.stream));
  const by = at.name ? "timestamp_ms" : "offset";
  save(`${at.name ?? at.stream}-${messages[0][by]}-${messages.at(-1)[by]}.ndjson`, lines);
}

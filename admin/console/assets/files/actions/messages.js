// Publishing and saving messages.
import { call, get, url } from "../lib/api.js";
import { save } from "../lib/download.js";
import { command, fromBase64, visible } from "../lib/format.js";
import { go } from "../lib/route.js";

/** @typedef {{vhost: string, stream: string}} Place */
/**
 * @typedef {object} Message
 * @property {number} offset
 * @property {number} timestamp_ms
 * @property {number} bytes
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

/** @param {Place} at */
export const publish = (at) => ({
  label: "Publish",
  title: `Publish a message to ${at.stream}`,
  right: "user", // the node checks the permission
  fields: [
    { key: "body", label: "Body", rows: 7, hint: "Every consumer of the stream gets it, and you can't take it back." },
    { key: "properties", label: "Properties", rows: 2, hint: "One KEY=VALUE on each line, such as content_type=application/json or region=eu." },
    { key: "filter", label: "Filter value", hint: "For consumers that subscribe with a filter." },
  ],
  command: (v) => command("publish", [at.stream], { properties: linesOf(v.properties), filter: v.filter, vhost: at.vhost }),
  async run(v) {
    await call("POST", messagesPath(at), { ...v, properties: linesOf(v.properties).map(pairOf) });
    go("messages", at);
  },
});

/**
 * Returns a message with all that the list has left out.
 * @param {Place} at
 * @param {Message} m
 * @returns {Promise<Message>}
 */
async function whole(at, m) {
  const [found] = m.truncated ? (await get(messagesPath({ ...at, offset: m.offset, whole: true }))).messages : [m];
  if (found?.offset !== m.offset || found.truncated) throw new Error(`The message at offset ${m.offset} can't be read in full. Retention may have deleted it.`);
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
 */
function lineOf({ offset, timestamp_ms, problem, binary, value, body = "", properties = "{}" }) {
  const text = binary ? "" : new TextDecoder("utf-8", { ignoreBOM: true }).decode(fromBase64(body));
  const content = value ? `{"body_value":${compact(text)}}` : JSON.stringify(binary ? { body_base64: body } : { body: text });
  const objects = [JSON.stringify({ offset, timestamp_ms }), compact(properties), problem ? JSON.stringify({ problem }) : content];
  const members = objects.map((object) => object.slice(1, -1)).filter(Boolean);
  return `${visible(`{${members.join(",")}}`)}\n`;
}

/**
 * Saves one line of JSON for each message.
 * @param {Place} at
 * @param {Message[]} messages
 */
export async function saveMessages(at, messages) {
  const lines = [];
  for (const listed of messages) lines.push(lineOf(await whole(at, listed)));
  save(`${at.stream}-${messages[0].offset}-${messages.at(-1).offset}.ndjson`, lines);
}

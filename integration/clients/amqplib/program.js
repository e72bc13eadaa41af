// Plays a role of doc.go with amqplib.
import { createInterface } from "node:readline";
import amqp from "amqplib";

const { ROLE, BROKER_HOST = "localhost", PORT, STREAM, OFFSET } = process.env;
const round = 100;

const connection = await amqp.connect(`amqp://${BROKER_HOST}:${PORT}`);
const channel = await connection.createConfirmChannel();
await channel.assertQueue(STREAM, { durable: true, arguments: { "x-queue-type": "stream", "x-max-age": "7D" } });
await channel.assertExchange("events", "topic");
await channel.bindQueue(STREAM, "events", "number.*");
await channel.prefetch(30);

/** @param {string} body @param {import("amqplib").Options.Publish} [options] */
const send = (body, options) =>
  channel.publish("events", "number.new", Buffer.from(body), options, (error) => console.log(error ?? "confirmed"));

async function publish() {
  console.log("ready");
  for await (const line of createInterface({ input: process.stdin })) {
    for (let n = 0; n < round; n++) send(String(Number(line) + n));
  }
}

function publishProperties() {
  console.log("ready");
  send("body", {
    contentType: "text/plain", contentEncoding: "identity", deliveryMode: 2, priority: 5, correlationId: "c-1", replyTo: "my answers",
    expiration: "60000", messageId: "m-1", timestamp: 1700000000, type: "order", userId: "guest", appId: "shop",
    headers: {
      text: "é", int: -7, long: 2 ** 40, flag: true, none: null, bytes: Buffer.from("raw"), time: { "!": "timestamp", value: 1700000001 },
      "x-list": [1, "two"], "x-table": { key: "value" },
    },
  });
}

/** @param {import("amqplib").ConsumeMessage} message */
function describe({ fields: { exchange, routingKey }, properties, content }) {
  const named = Object.entries({ ...properties, exchange, routingKey, body: content.toString() })
    .map(([name, value]) => [name.replace(/[A-Z]/, (c) => `_${c.toLowerCase()}`), value]);
  return JSON.stringify(Object.fromEntries(named), (_, value) => (value?.["!"] ? value.value : value));
}

async function consume() {
  const stored = ROLE === "consume-stored";
  const args = { "x-stream-offset": OFFSET ? Number(OFFSET) : "first", ...(stored && { "x-stream-automatic-offset-tracking": true }) };
  let seen = 0;
  await channel.consume(STREAM, (message) => {
    if (stored && seen === round) return;
    const offset = message.properties.headers["x-stream-offset"];
    console.log(ROLE === "consume-properties" ? describe(message) : `message ${STREAM} ${offset} ${message.content}`);
    channel.ack(message);
    if (++seen === round && stored) channel.close().then(() => connection.close());
  }, { consumerTag: "reader", arguments: args });
}

await ({ publish, "publish-properties": publishProperties }[ROLE] ?? consume)();

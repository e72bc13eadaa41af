// Runs applications with the official JavaScript client. ../doc.go describes its input and output.

import { createInterface } from "node:readline"
import rabbit from "rabbitmq-stream-js-client"

const { Offset } = rabbit
const NO_OFFSET = "code 19"
const [hostname, port] = process.argv.slice(2)
const client = await rabbit.connect({ hostname, port: Number(port), username: "guest", password: "guest", vhost: "/" })

/** @type {Record<string, (value: string) => import("rabbitmq-stream-js-client").Offset>} */
const starts = {
  first: () => Offset.first(),
  last: () => Offset.last(),
  next: () => Offset.next(),
  offset: (value) => Offset.offset(BigInt(value)),
  time: (value) => Offset.timestamp(new Date(Number(value))),
}

/**
 * @param {string} stream
 * @param {string[]} words a line of the input
 */
async function consume(stream, [name, kind, tracking, start, value]) {
  const own = starts[start](value)
  async function resume() {
    if (tracking !== "manual") return own
    try {
      return Offset.offset((await client.queryOffset({ stream, reference: name })) + 1n)
    } catch (error) {
      if (!error.message.endsWith(NO_OFFSET)) throw error
      return own
    }
  }
  const options = kind === "group" ? { offset: own, singleActive: true, consumerUpdateListener: resume } : { offset: await resume() }
  const consumerRef = kind === "unnamed" ? undefined : name
  const superStream = kind === "group" && stream !== name ? { superStream: name } : undefined
  const declared = client.declareConsumer({ stream, consumerRef, ...options }, async (message) => {
    if (tracking === "manual") await (await declared).storeOffset(message.offset)
    console.log(`${name} ${message.offset} ${message.content}`)
  }, superStream)
  await declared
}

for await (const line of createInterface({ input: process.stdin })) {
  const words = line.split(" ")
  for (const stream of words.slice(5)) await consume(stream, words)
  if (line === "") console.log("ready")
}
await client.close()
process.exit(0) // The client's timers would keep the process alive.

// A counting application on @platformatic/kafka. ../kafka_applications_test.go describes it.
//
// It has the library's defaults, but for its mode: the default, `latest`, ignores the group's commits.
// With the setting stream=each, the consumer opens a stream for each topic instead of one for all.
// It also takes group.protocol=consumer, and auto.offset.reset=earliest.

import { createInterface } from "node:readline"
import { Consumer, Producer, stringDeserializers, stringSerializers } from "@platformatic/kafka"

const { BROKERS, GROUP, TOPICS, LOGIN, PASSWORD, ROLE, SETTINGS } = /** @type {Record<string, string>} */ (process.env)
const settings = SETTINGS.split(",")

/** @type {import("@platformatic/kafka").BaseOptions} */
const options = { clientId: "counter", bootstrapBrokers: BROKERS.split(","), sasl: { mechanism: "PLAIN", username: LOGIN, password: PASSWORD } }

/** @returns {Promise<void>} */
async function produce() {
  const producer = new Producer({ ...options, serializers: stringSerializers })
  for await (const line of createInterface({ input: process.stdin })) {
    const [topic, value] = line.split(" ")
    try {
      const { offsets = [] } = await producer.send({ messages: [{ topic, key: value, value }] })
      console.log(`record ${offsets[0].topic} ${offsets[0].partition} ${offsets[0].offset} ${value}`)
    } catch (error) {
      console.log(`failed ${value} ${error}`)
    }
  }
  await producer.close()
}

/** @returns {Promise<void>} */
async function consume() {
  const groupProtocol = settings.includes("group.protocol=consumer") ? "consumer" : "classic"
  const fallbackMode = settings.includes("auto.offset.reset=earliest") ? "earliest" : "latest"
  const consumer = new Consumer({ ...options, groupId: GROUP, groupProtocol, deserializers: stringDeserializers })
  process.once("SIGTERM", async () => {
    await consumer.close(true)
    process.exit()
  })
  const all = TOPICS.split(",")
  for (const topics of settings.includes("stream=each") ? all.map((topic) => [topic]) : [all]) {
    const stream = await consumer.consume({ topics, mode: "committed", fallbackMode })
    stream.on("data", ({ topic, partition, offset, value }) => {
      if (!topics.includes(topic)) throw new Error(`the stream of ${topics} has a record of ${topic}`)
      console.log(`record ${topic} ${partition} ${offset} ${value}`)
    })
  }
}

await (ROLE === "produce" ? produce() : consume())

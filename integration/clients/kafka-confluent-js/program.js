// A counting application on Confluent's JavaScript client. ../kafka_applications_test.go describes it.

import { createInterface } from "node:readline"
import confluent from "@confluentinc/kafka-javascript"

const { BROKERS, GROUP, TOPICS, LOGIN, PASSWORD, ROLE } = /** @type {Record<string, string>} */ (process.env)

const kafka = new confluent.KafkaJS.Kafka({
  "bootstrap.servers": BROKERS,
  "security.protocol": "sasl_plaintext",
  "sasl.mechanisms": "PLAIN",
  "sasl.username": LOGIN,
  "sasl.password": PASSWORD,
})

/** @returns {Promise<void>} */
async function produce() {
  const producer = kafka.producer()
  await producer.connect()
  for await (const line of createInterface({ input: process.stdin })) {
    const [topic, value] = line.split(" ")
    producer.send({ topic, messages: [{ key: value, value }] }).then(
      ([stored]) => console.log(`record ${stored.topicName} ${stored.partition} ${stored.baseOffset} ${value}`),
      (error) => console.log(`failed ${value} ${error}`),
    )
  }
  await producer.disconnect()
}

/**
 * @param {import("@confluentinc/kafka-javascript").KafkaJS.EachMessagePayload} payload
 * @returns {Promise<void>}
 */
async function eachMessage({ topic, partition, message }) {
  console.log(`record ${topic} ${partition} ${message.offset} ${message.value}`)
}

/** @returns {Promise<void>} */
async function consume() {
  const consumer = kafka.consumer({ "group.id": GROUP })
  process.once("SIGTERM", async () => {
    await consumer.disconnect()
    process.exit()
  })
  await consumer.connect()
  await consumer.subscribe({ topics: TOPICS.split(",") })
  await consumer.run({ eachMessage })
}

await (ROLE === "produce" ? produce() : consume())

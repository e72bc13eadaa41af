// A counting application on KafkaJS. ../kafka_applications_test.go describes it.

import { createInterface } from "node:readline"
import { Kafka } from "kafkajs"

const { BROKERS, GROUP, TOPICS, LOGIN, PASSWORD, ROLE, SETTINGS } = /** @type {Record<string, string>} */ (process.env)

const kafka = new Kafka({ brokers: BROKERS.split(","), sasl: { mechanism: "plain", username: LOGIN, password: PASSWORD } })

/** @returns {Promise<void>} */
async function produce() {
  const idempotent = SETTINGS === "enable.idempotence=true"
  const producer = kafka.producer({ idempotent })
  await producer.connect()
  for await (const line of createInterface({ input: process.stdin })) {
    const [topic, value] = line.split(" ")
    const sent = producer.send({ topic, messages: [{ key: value, value }] }).then(
      ([stored]) => console.log(`record ${stored.topicName} ${stored.partition} ${stored.baseOffset} ${value}`),
      (error) => console.log(`failed ${value} ${error}`),
    )
    // KafkaJS numbers a batch anew at each attempt, so concurrent sends could swap their sequences.
    if (idempotent) await sent
  }
  await producer.disconnect()
}

/**
 * @param {import("kafkajs").EachMessagePayload} payload
 * @returns {Promise<void>}
 */
async function eachMessage({ topic, partition, message }) {
  console.log(`record ${topic} ${partition} ${message.offset} ${message.value}`)
}

/** @returns {Promise<void>} */
async function consume() {
  const consumer = kafka.consumer({ groupId: GROUP })
  // KafkaJS passes a final error on only as this event. It may leave a socket open, which would keep the process alive.
  consumer.on(consumer.events.CRASH, ({ payload }) => {
    if (!payload.restart) process.exit(1)
  })
  process.once("SIGTERM", async () => {
    await consumer.disconnect()
    process.exit()
  })
  await consumer.connect()
  await consumer.subscribe({ topics: TOPICS.split(","), fromBeginning: SETTINGS === "fromBeginning=true" })
  await consumer.run({ eachMessage })
}

await (ROLE === "produce" ? produce() : consume())

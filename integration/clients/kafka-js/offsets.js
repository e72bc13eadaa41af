// An operator's script on KafkaJS's admin client. It is told BROKERS, LOGIN and PASSWORD.
//
//   node offsets.js TOPIC GROUP copy OTHER   gives the group the offsets of another one
//   node offsets.js TOPIC GROUP earliest     resets the group's offsets; so does latest

import { Kafka } from "kafkajs"

const { BROKERS, LOGIN, PASSWORD } = /** @type {Record<string, string>} */ (process.env)
const [topic, groupId, verb, other] = process.argv.slice(2)

const admin = new Kafka({ brokers: BROKERS.split(","), sasl: { mechanism: "plain", username: LOGIN, password: PASSWORD } }).admin()
await admin.connect()
if (verb === "copy") {
  const [{ partitions }] = await admin.fetchOffsets({ groupId: other, topics: [topic] })
  await admin.setOffsets({ groupId, topic, partitions })
} else {
  await admin.resetOffsets({ groupId, topic, earliest: verb === "earliest" })
}
await admin.disconnect()

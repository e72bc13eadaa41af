// A NestJS service and its client. ../kafka_frameworks_test.go describes them.

import "reflect-metadata"
import { createInterface } from "node:readline"
import { Controller, Logger, Module } from "@nestjs/common"
import { NestFactory } from "@nestjs/core"
import { ClientKafka, MessagePattern, Transport } from "@nestjs/microservices"

const { BROKERS, GROUP, LOGIN, PASSWORD, ROLE } = /** @type {Record<string, string>} */ (process.env)

/** @type {Required<import("@nestjs/microservices").KafkaOptions>["options"]} */
const options = {
  client: { brokers: BROKERS.split(","), sasl: { mechanism: "plain", username: LOGIN, password: PASSWORD } },
  consumer: { groupId: GROUP },
  // KafkaJS looks the end up only after the join has returned, so a new group could skip the first records.
  subscribe: { fromBeginning: true },
}

// NestJS would log to standard output, where the test expects only answers.
Logger.overrideLogger({ log: console.error, warn: console.error, error: console.error })

class Prices {
  /**
   * @param {{ amount: number }} order
   * @returns {{ price: number }}
   */
  quote({ amount }) {
    return { price: 3 * amount }
  }
}

class Shop {}

/** @returns {Promise<void>} */
async function serve() {
  // JavaScript has no decorators, so these three calls stand for them.
  MessagePattern("quotes")(Prices.prototype, "quote", Object.getOwnPropertyDescriptor(Prices.prototype, "quote"))
  Controller()(Prices)
  Module({ controllers: [Prices] })(Shop)
  const service = await NestFactory.createMicroservice(Shop, { transport: Transport.KAFKA, options })
  await service.listen()
}

/** @returns {Promise<void>} */
async function ask() {
  const client = new ClientKafka(options)
  client.subscribeToResponseOf("quotes")
  await client.connect()
  for await (const line of createInterface({ input: process.stdin })) {
    client.send("quotes", { amount: Number(line) }).subscribe({
      next: ({ price }) => console.log(`answer ${line} ${price}`),
      error: (error) => console.log(`failed ${line} ${error}`),
    })
  }
}

await (ROLE === "serve" ? serve() : ask())

// Plays one role with the official JavaScript client. ../doc.go describes the roles.

import { readFileSync } from "node:fs"
import { createInterface } from "node:readline"
import { setTimeout as sleep } from "node:timers/promises"
import rabbit from "rabbitmq-stream-js-client"

const { ROLE, BROKER_HOST = "localhost", PORT, CA_FILE, FILTER, OFFSET, STREAM: stream } = process.env
const { Offset } = rabbit
const GZIP = 1
const NO_OFFSET = "code 19"

function connect(listeners) {
  const ssl = CA_FILE && { ca: readFileSync(CA_FILE, "utf8"), rejectUnauthorized: true }
  const login = { username: "guest", password: "guest", vhost: "/" }
  return rabbit.connect({ hostname: BROKER_HOST, port: Number(PORT), ...login, ssl, listeners })
}

async function* rounds() {
  console.log("ready")
  for await (const first of createInterface({ input: process.stdin })) {
    yield Array.from({ length: 100 }, (_, i) => Number(first) + i)
  }
}

const body = (n) => Buffer.from(String(n))
const withId = (n) => ({ publishingId: BigInt(n + 1) })
const colour = (message) => ["red", "blue"][Math.floor(Number(message.content) / 100) % 2]
const printMessage = (message, from = stream) => console.log(`message ${from} ${message.offset} ${message.content}`)
const printConfirms = (count) => process.stdout.write("confirmed\n".repeat(count))

/**
 * The client drops the rest of a chunk if a handler throws.
 * @param {(message: {offset: bigint}, consumer?: object) => unknown} handler
 */
const guarded = (handler) => async (message, consumer) => {
  try {
    await handler(message, consumer)
  } catch (error) {
    // An application would retry, set the message aside, or exit.
    console.error(`offset ${message.offset} failed:`, error)
  }
}

function connectPublisher(messagesPerId = 1) {
  return connect({
    publish_confirm: (confirm) => printConfirms(confirm.publishingIds.length * messagesPerId),
    publish_error: (error) => console.log(`refused ${error.publishingError.code}`),
  })
}

async function publish(publisher, options = () => ({})) {
  for await (const numbers of rounds()) {
    for (const n of numbers) await publisher.send(body(n), options(n))
  }
}

// The client's restart() returns to the same nodes, which may be dead. So this
// runs a session on a new client whenever the previous one loses its connection.
async function reconnecting(session) {
  for (;;) {
    const reason = await new Promise((lost) => {
      connect({ connection_closed: lost, metadata_update: lost })
        .then((client) => session(client, lost))
        .catch(lost)
    })
    console.error("reconnecting:", reason)
    await sleep(200)
  }
}

const roles = {
  async publish() {
    const client = await connectPublisher()
    await client.createStream({ stream })
    await publish(await client.declarePublisher({ stream }))
  },

  async "publish-named"() {
    const client = await connectPublisher()
    await publish(await client.declarePublisher({ stream, publisherRef: "writer" }), withId)
  },

  async "publish-batches"() {
    const client = await connectPublisher(100)
    const publisher = await client.declarePublisher({ stream })
    for await (const numbers of rounds()) {
      await publisher.sendSubEntries(numbers.map((n) => ({ content: body(n) })), GZIP)
    }
  },

  async "publish-filtered"() {
    const client = await connectPublisher()
    await publish(await client.declarePublisher({ stream }, colour))
  },

  async "publish-partitioned"() {
    const client = await connectPublisher()
    await client.createSuperStream({ streamName: stream }, undefined, 3)
    await publish(await client.declareSuperStreamPublisher({ superStream: stream }, (content) => content))
  },

  async "publish-reconnecting"() {
    const unconfirmed = new Set()
    let send = () => {}
    reconnecting(async (client, lost) => {
      const publisher = await client.declarePublisher({ stream, publisherRef: "writer", connectionClosedListener: lost })
      publisher.on("publish_confirm", (code, ids) => {
        if (code) lost(code)
        else printConfirms(ids.filter((id) => unconfirmed.delete(Number(id) - 1)).length)
      })
      send = (n) => publisher.send(body(n), withId(n)).catch(lost)
      unconfirmed.forEach(send)
    })
    for await (const numbers of rounds()) {
      for (const n of numbers) {
        unconfirmed.add(n)
        send(n)
      }
    }
  },

  async consume(filter, handler = printMessage) {
    const client = await connect()
    const offset = OFFSET ? Offset.offset(BigInt(OFFSET)) : Offset.first()
    await client.declareConsumer({ stream, offset, consumerTag: "program", filter }, guarded(handler))
  },

  async "consume-failing"() {
    await roles.consume(undefined, (message) => {
      if (message.offset % 10_000n === 5_050n) throw new Error("a bad message")
      printMessage(message)
    })
  },

  async "consume-filtered"() {
    await roles.consume({ values: [FILTER], matchUnfiltered: false, postFilterFunc: () => true })
  },

  async "consume-group"() {
    const client = await connect()
    const group = { superStream: stream, consumerRef: "reader", offset: Offset.first() }
    await client.declareSuperStreamConsumer(group, guarded((message, consumer) => printMessage(message, consumer.streamName)))
  },

  async "consume-stored"() {
    const client = await connect()
    const stored = await client.queryOffset({ stream, reference: "reader" }).catch((error) => {
      if (!error.message.endsWith(NO_OFFSET)) throw error
      return -1n
    })
    const options = { stream, consumerRef: "reader", offset: Offset.offset(stored + 1n) }
    const declared = client.declareConsumer(options, guarded(async (message) => {
      if (message.offset <= stored + 100n) printMessage(message)
      if (message.offset === stored + 100n) await (await declared).storeOffset(message.offset)
    }))
  },

  async "consume-briefly"() {
    const client = await connect()
    for await (const numbers of rounds()) {
      for (const _ of numbers) {
        let consumer
        let handled
        const first = new Promise((resolve) => (handled = resolve))
        consumer = await client.declareConsumer({ stream, offset: Offset.first() }, () => handled(consumer ? "in order" : "early"))
        console.log(await first)
        await client.closeConsumer(consumer.extendedId)
      }
    }
  },

  async "consume-reconnecting"() {
    let next = 0n
    let current
    await reconnecting((client, lost) => {
      current = client
      return client.declareConsumer({ stream, offset: Offset.offset(next), connectionClosedListener: lost }, guarded((message) => {
        if (client !== current) return
        printMessage(message)
        next = message.offset + 1n
      }))
    })
  },
}

await roles[ROLE]()

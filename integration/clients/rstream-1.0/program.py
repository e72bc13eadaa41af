"""Sends 300 messages of 10 kB, which rstream 1.0.1 packs into one frame, and reads them."""

import asyncio
import os

import rstream

BROKER = dict(host="localhost", port=int(os.environ["PORT"]), username="guest", password="guest")


async def main():
    confirms = asyncio.Queue()
    async with rstream.Producer(**BROKER) as producer:
        await producer.create_stream("large")
        for n in range(300):
            await producer.send("large", rstream.AMQPMessage(body=(b"%d" % n).ljust(10_000)), on_publish_confirm=confirms.put_nowait)
        for _ in range(300):
            status = await asyncio.wait_for(confirms.get(), 30)
            print("confirmed" if status.is_confirmed else f"refused {status.response_code}")

    def show(message, context):
        print("message", context.offset, int(message.body), len(message.body))

    async with rstream.Consumer(**BROKER) as consumer:
        await consumer.subscribe("large", show, decoder=rstream.amqp_decoder)
        await consumer.run()


asyncio.run(main())

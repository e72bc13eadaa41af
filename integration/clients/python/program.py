"""Plays one role with the official Python client. ../doc.go describes the roles."""

import asyncio
import inspect
import os
import ssl
import sys

import rstream
from rstream.recovery import BackOffRecoveryStrategy

STREAM = os.environ["STREAM"]
BROKER = dict(host=os.environ.get("BROKER_HOST", "localhost"), port=int(os.environ["PORT"]), username="guest", password="guest")
if "CA_FILE" in os.environ:
    BROKER["ssl_context"] = ssl.create_default_context(cafile=os.environ["CA_FILE"])
START = None  # the first message
if "OFFSET" in os.environ:
    START = rstream.ConsumerOffsetSpecification(rstream.OffsetType.OFFSET, int(os.environ["OFFSET"]))


async def rounds(with_ids=False):
    print("ready")
    while line := await asyncio.to_thread(sys.stdin.readline):
        batch = [rstream.AMQPMessage(body=b"%d" % n) for n in range(int(line), int(line) + 100)]
        if with_ids:
            for message in batch:
                message.publishing_id = int(message.body) + 1
        yield batch


def print_confirm(status, messages=1):
    for _ in range(messages):
        print("confirmed" if status.is_confirmed else f"refused {status.response_code}")


def print_message(data, context):
    print("message", context.stream, context.offset, bytes(rstream.amqp_decoder(data).body).decode())


def print_or_fail(data, context):
    if context.offset % 10_000 == 5_050:
        raise ValueError("a bad message")
    print_message(data, context)


def guarded(handler):
    """The client drops the rest of a chunk if a handler or a decoder raises an exception."""

    async def handle(data, context):
        try:
            if inspect.isawaitable(result := handler(data, context)):
                await result
        except Exception as error:
            # An application would retry, set the message aside, or exit.
            print("offset", context.offset, "failed:", repr(error), file=sys.stderr)

    return handle


async def publish():
    async with rstream.Producer(**BROKER) as producer:
        await producer.create_stream(STREAM)
        async for batch in rounds():
            await producer.send_batch(STREAM, batch, on_publish_confirm=print_confirm)


async def publish_named():
    async with rstream.Producer(**BROKER) as producer:
        async for batch in rounds(with_ids=True):
            await producer.send_batch(STREAM, batch, "writer", print_confirm)


async def publish_batches():
    async with rstream.Producer(**BROKER) as producer:
        async for batch in rounds():
            await producer.send_sub_entry(
                STREAM, batch, rstream.CompressionType.Gzip, on_publish_confirm=lambda s: print_confirm(s, 100)
            )


async def publish_filtered():
    async def colour(message):
        return ("red", "blue")[int(message.body) // 100 % 2]

    async with rstream.Producer(**BROKER, filter_value_extractor=colour) as producer:
        async for batch in rounds():
            await producer.send_batch(STREAM, batch, on_publish_confirm=print_confirm)


async def publish_partitioned():
    async def key(message):
        return message.body.decode()

    create = rstream.SuperStreamCreationOption(n_partitions=3)
    async with rstream.SuperStreamProducer(
        **BROKER, super_stream=STREAM, super_stream_creation_option=create, routing_extractor=key
    ) as producer:
        async for batch in rounds():
            for message in batch:
                await producer.send(message, print_confirm)


async def publish_reconnecting():
    """The client reconnects, but the application must repeat unconfirmed messages."""
    async with rstream.Producer(**BROKER) as producer:
        async for batch in rounds(with_ids=True):
            while batch:
                try:
                    await producer.send_wait(STREAM, batch[0], "writer")
                except Exception as error:
                    print(repr(error), file=sys.stderr)
                    await asyncio.sleep(0.2)
                else:
                    print("confirmed")
                    del batch[0]


async def consume(filter_input=None, handler=guarded(print_message), **options):
    async with rstream.Consumer(**BROKER, **options) as consumer:
        await consumer.subscribe(STREAM, handler, filter_input=filter_input, offset_specification=START)
        await consumer.run()


async def consume_failing():
    await consume(handler=guarded(print_or_fail))


async def consume_unguarded():
    await consume(handler=print_or_fail)


async def consume_filtered():
    await consume(rstream.FilterConfiguration([os.environ["FILTER"]]))


async def consume_reconnecting():
    await consume(recovery_strategy=BackOffRecoveryStrategy(jitter=1))


async def consume_group():
    async def from_first(active, context):
        return rstream.OffsetSpecification(rstream.OffsetType.FIRST, 0)

    properties = {"single-active-consumer": "true", "name": "reader", "super-stream": STREAM}
    async with rstream.SuperStreamConsumer(**BROKER, super_stream=STREAM) as consumer:
        await consumer.subscribe(guarded(print_message), properties=properties, consumer_update_listener=from_first)
        await consumer.run()


async def consume_stored():
    async with rstream.Consumer(**BROKER) as consumer:
        try:
            first = await consumer.query_offset(STREAM, "reader") + 1
        except rstream.OffsetNotFound:
            first = 0

        async def handle(data, context):
            if context.offset <= first + 99:
                print_message(data, context)
            if context.offset == first + 99:
                await consumer.store_offset(STREAM, "reader", context.offset)

        start = rstream.ConsumerOffsetSpecification(rstream.OffsetType.OFFSET, first)
        await consumer.subscribe(STREAM, guarded(handle), offset_specification=start)
        await consumer.run()


asyncio.run(globals()[os.environ["ROLE"].replace("-", "_")]())

"""Runs applications with the official Python client. ../doc.go describes its input and output."""

import asyncio
import sys

import rstream

TYPES = {"first": rstream.OffsetType.FIRST, "next": rstream.OffsetType.NEXT, "offset": rstream.OffsetType.OFFSET, "time": rstream.OffsetType.TIMESTAMP}


def connect():
    return rstream.Consumer(host=sys.argv[1], port=int(sys.argv[2]), username="guest", password="guest")


async def consume(name, kind, tracking, start, value):
    # Offsets go through a second connection, because a callback can't wait for an answer on its own.
    consumer, offsets = connect(), connect()
    own = TYPES[start], None if start in ("first", "next") else int(value)

    async def resume():
        if tracking != "manual":
            return own
        try:
            return rstream.OffsetType.OFFSET, await offsets.query_offset(name, name) + 1
        except rstream.OffsetNotFound:
            return own

    async def handle(data, context):
        if tracking == "manual":
            await offsets.store_offset(name, name, context.offset)
        print(name, context.offset, bytes(rstream.amqp_decoder(data).body).decode())

    async def on_update(active, context):
        offset_type, offset = await resume()
        return rstream.OffsetSpecification(offset_type, offset or 0)

    options = {}
    if kind == "named":
        options = dict(properties={"name": name})
    elif kind == "group":
        options = dict(properties={"name": name, "single-active-consumer": "true"}, consumer_update_listener=on_update)
    await consumer.start()
    if tracking == "manual":
        await offsets.start()
    at = own if kind == "group" else await resume()
    await consumer.subscribe(name, handle, offset_specification=rstream.ConsumerOffsetSpecification(*at), **options)
    return [consumer, offsets] if tracking == "manual" else [consumer]


async def main():
    clients = []
    while words := sys.stdin.readline().split():
        clients += await consume(*words)
    print("ready")
    await asyncio.to_thread(sys.stdin.readline)
    await asyncio.gather(*(client.close() for client in clients))


asyncio.run(main())

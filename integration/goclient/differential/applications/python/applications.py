"""Runs applications with the official Python client. ../doc.go describes its input and output."""

import asyncio
import sys

import rstream

TYPES = {"first": rstream.OffsetType.FIRST, "last": rstream.OffsetType.LAST, "next": rstream.OffsetType.NEXT, "offset": rstream.OffsetType.OFFSET, "time": rstream.OffsetType.TIMESTAMP}


def connect():
    return rstream.Consumer(host=sys.argv[1], port=int(sys.argv[2]), username="guest", password="guest")


async def consume(stream, name, kind, tracking, start, value):
    # Offsets go through a second connection, because a callback can't wait for an answer on its own.
    consumer, offsets = connect(), connect()
    own = TYPES[start], None if start in ("first", "last", "next") else int(value)
    stores = tracking in ("manual", "blind")

    async def resume():
        if tracking != "manual":
            return own
        try:
            return rstream.OffsetType.OFFSET, await offsets.query_offset(stream, name) + 1
        except rstream.OffsetNotFound:
            return own

    async def handle(data, context):
        if stores:
            await offsets.store_offset(stream, name, context.offset)
        print(name, context.offset, bytes(rstream.amqp_decoder(data).body).decode())

    async def on_update(active, context):
        offset_type, offset = await resume()
        return rstream.OffsetSpecification(offset_type, offset or 0)

    options = {}
    if kind == "named":
        options = dict(properties={"name": name})
    elif kind == "group":
        options = dict(properties={"name": name, "single-active-consumer": "true"}, consumer_update_listener=None if tracking == "blind" else on_update)
        if stream != name:
            options["properties"]["super-stream"] = name
    await consumer.start()
    if stores:
        await offsets.start()
    at = own if kind == "group" else await resume()
    await consumer.subscribe(stream, handle, offset_specification=rstream.ConsumerOffsetSpecification(*at), **options)
    return [consumer, offsets] if stores else [consumer]


async def main():
    clients = []
    while words := sys.stdin.readline().split():
        for stream in words[5:]:
            clients += await consume(stream, *words[:5])
    print("ready")
    await asyncio.to_thread(sys.stdin.readline)
    await asyncio.gather(*(client.close() for client in clients))


asyncio.run(main())

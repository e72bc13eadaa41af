"""A FastStream application that publishes to a stream, and prints what it reads there after its stored offset."""

import asyncio
import os

from faststream import FastStream
from faststream.rabbit import Channel, QueueType, RabbitBroker, RabbitQueue

broker = RabbitBroker(f"amqp://guest:guest@localhost:{os.environ['PORT']}/", logger=None)
app = FastStream(broker, logger=None)
orders = RabbitQueue("orders", durable=True, queue_type=QueueType.STREAM)
arguments = {"x-stream-offset": "first", "x-stream-offset-reference": "billing"}


@broker.subscriber(orders, channel=Channel(prefetch_count=10), consume_args=arguments)
async def read(order: dict):
    print(order["run"], order["number"])


@app.after_startup
async def publish():
    for number in range(30):
        await broker.publish({"run": os.environ["RUN"], "number": number}, orders)


asyncio.run(app.run())

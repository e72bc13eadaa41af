"""Sends the lines of a file once for each codec. ../kafka_sizes_test.go describes it."""

import asyncio
import os
import sys
from pathlib import Path

from aiokafka import AIOKafkaProducer
from confluent_kafka import Producer

brokers = os.environ["BROKERS"]
records = [line.split(b"\t") for line in Path(os.environ["RECORDS"]).read_bytes().splitlines()]


async def librdkafka(topic, codec):
    errors = []
    producer = Producer({"bootstrap.servers": brokers, "compression.type": codec, "linger.ms": 10_000})
    producer.list_topics(topic)
    for millis, key, value in records:
        producer.produce(topic, value, key, partition=0, timestamp=int(millis), on_delivery=lambda error, _: error and errors.append(error))
    if producer.flush(120) or errors:
        sys.exit(f"records are not delivered: {errors[:1]}")


async def aiokafka(topic, codec):
    async with AIOKafkaProducer(bootstrap_servers=brokers, compression_type=None if codec == "none" else codec) as producer:
        sent = [await producer.send(topic, value, key, partition=0, timestamp_ms=int(millis)) for millis, key, value in records]
        await asyncio.gather(*sent)


send = {"librdkafka": librdkafka, "aiokafka": aiokafka}[sys.argv[1]]
for codec in os.environ["CODECS"].split(","):
    asyncio.run(send(os.environ["PREFIX"] + codec, codec))

"""Sends the lines of a file once for each codec, or reads them back. ../kafka_sizes_test.go describes it."""

import asyncio
import os
import sys
from pathlib import Path

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

brokers = os.environ["BROKERS"]
records = [line.split(b"\t") for line in Path(os.environ["RECORDS"]).read_bytes().splitlines()]


async def send_librdkafka(topic, codec):
    errors = []
    producer = Producer({"bootstrap.servers": brokers, "compression.type": codec, "linger.ms": 10_000})
    producer.list_topics(topic)
    for millis, key, value in records:
        producer.produce(topic, value, key, partition=0, timestamp=int(millis), on_delivery=lambda error, _: error and errors.append(error))
    if producer.flush(120) or errors:
        sys.exit(f"records are not delivered: {errors[:1]}")


async def send_aiokafka(topic, codec):
    async with AIOKafkaProducer(bootstrap_servers=brokers, compression_type=None if codec == "none" else codec) as producer:
        sent = [await producer.send(topic, value, key, partition=0, timestamp_ms=int(millis)) for millis, key, value in records]
        await asyncio.gather(*sent)


def is_last(offset, millis, key, value):
    assert [b"%d" % millis, key, value] == records[offset], f"V1: offset {offset} has {value}"
    return offset == len(records) - 1


async def read_librdkafka(topic, _):
    with Consumer({"bootstrap.servers": brokers, "group.id": "sizes", "enable.auto.commit": False, "check.crcs": True}) as consumer:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        while True:
            r = consumer.poll(60)
            assert r is not None and not r.error(), r and r.error()
            if is_last(r.offset(), r.timestamp()[1], r.key(), r.value()):
                return


async def read_aiokafka(topic, _):
    async with AIOKafkaConsumer(topic, bootstrap_servers=brokers, auto_offset_reset="earliest") as consumer:
        async for r in consumer:
            if is_last(r.offset, r.timestamp, r.key, r.value):
                return


send, read = {"librdkafka": (send_librdkafka, read_librdkafka), "aiokafka": (send_aiokafka, read_aiokafka)}[sys.argv[1]]
for codec in os.environ["CODECS"].split(","):
    asyncio.run((read if "READ" in os.environ else send)(os.environ["PREFIX"] + codec, codec))

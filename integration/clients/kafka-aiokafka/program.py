"""A counting application on aiokafka. ../kafka_applications_test.go describes it."""

import asyncio
import logging
import os
import signal
import sys
from contextlib import suppress
from functools import partial

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.errors import KafkaError

logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s %(message)s")
settings = {
    "bootstrap_servers": os.environ["BROKERS"].split(","),
    "security_protocol": "SASL_PLAINTEXT",
    "sasl_mechanism": "PLAIN",
    "sasl_plain_username": os.environ["LOGIN"],
    "sasl_plain_password": os.environ["PASSWORD"],
}


def report(value, delivery):
    if error := delivery.exception():
        print("failed", value, repr(error))
    else:
        stored = delivery.result()
        print("record", stored.topic, stored.partition, stored.offset, value)


async def produce():
    async with AIOKafkaProducer(**settings) as producer:
        while line := await asyncio.to_thread(sys.stdin.readline):
            topic, value = line.split()
            try:
                delivery = await producer.send(topic, value.encode(), key=value.encode())
                delivery.add_done_callback(partial(report, value))
            except KafkaError as error:
                print("failed", value, repr(error))


async def consume():
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, asyncio.current_task().cancel)
    async with AIOKafkaConsumer(*os.environ["TOPICS"].split(","), group_id=os.environ["GROUP"], **settings) as consumer:
        with suppress(asyncio.CancelledError):
            async for record in consumer:
                print("record", record.topic, record.partition, record.offset, record.value.decode())


asyncio.run(produce() if os.environ["ROLE"] == "produce" else consume())

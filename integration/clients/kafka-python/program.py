"""A counting application on kafka-python. ../kafka_applications_test.go describes it."""

import logging
import os
import signal
import sys
import threading

from kafka import KafkaConsumer, KafkaProducer
from kafka.errors import KafkaError

logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s %(message)s")
settings = {
    "bootstrap_servers": os.environ["BROKERS"].split(","),
    "security_protocol": "SASL_PLAINTEXT",
    "sasl_mechanism": "PLAIN",
    "sasl_plain_username": os.environ["LOGIN"],
    "sasl_plain_password": os.environ["PASSWORD"],
}


def say(*words):
    sys.stdout.write(" ".join(map(str, words)) + "\n")


def report_stored(value, stored):
    say("record", stored.topic, stored.partition, stored.offset, value)


def report_failed(value, error):
    say("failed", value, repr(error))


def produce():
    producer = KafkaProducer(**settings)
    for line in sys.stdin:
        topic, value = line.split()
        try:
            delivery = producer.send(topic, value.encode(), key=value.encode())
            delivery.add_callback(report_stored, value).add_errback(report_failed, value)
        except KafkaError as error:
            report_failed(value, error)
    producer.close()


def consume():
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    consumer = KafkaConsumer(*os.environ["TOPICS"].split(","), group_id=os.environ["GROUP"], **settings)
    try:
        while not stopping.is_set():
            for records in consumer.poll(timeout_ms=1000).values():
                for record in records:
                    say("record", record.topic, record.partition, record.offset, record.value.decode())
    finally:
        consumer.close()


if os.environ["ROLE"] == "produce":
    produce()
else:
    consume()

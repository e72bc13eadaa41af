"""A counting application on librdkafka. ../kafka_applications_test.go describes it."""

import os
import signal
import sys
import threading
from functools import partial

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer

settings = {
    "bootstrap.servers": os.environ["BROKERS"],
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "PLAIN",
    "sasl.username": os.environ["LOGIN"],
    "sasl.password": os.environ["PASSWORD"],
    **dict(setting.split("=") for setting in os.environ["SETTINGS"].split(",") if setting),
}


def say(*words):
    sys.stdout.write(" ".join(map(str, words)) + "\n")


def report(value, error, record):
    if error:
        say("failed", value, error)
    else:
        say("record", record.topic(), record.partition(), -1 if record.offset() is None else record.offset(), value)


def send_input(producer):
    for line in sys.stdin:
        topic, value = line.split()
        try:
            producer.produce(topic, value, key=value, on_delivery=partial(report, value))
        except KafkaException as error:
            say("failed", value, error)


def produce():
    producer = Producer(settings)
    sending = threading.Thread(target=send_input, args=[producer], daemon=True)
    sending.start()
    while sending.is_alive():
        producer.poll(0.1)  # raises a fatal error
    producer.flush()


def consume():
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    consumer = Consumer({**settings, "group.id": os.environ["GROUP"]})
    try:
        consumer.subscribe(os.environ["TOPICS"].split(","))
        while not stopping.is_set():
            record = consumer.poll(1)
            if record is None:
                continue
            if record.error() and record.error().code() == KafkaError.UNKNOWN_TOPIC_OR_PART:
                print(record.error(), file=sys.stderr)  # the library waits for the topic
                continue
            if record.error():
                raise KafkaException(record.error())
            say("record", record.topic(), record.partition(), record.offset(), record.value().decode())
    finally:
        consumer.close()


if os.environ["ROLE"] == "produce":
    produce()
else:
    consume()

"""A counting application on librdkafka. ../kafka_applications_test.go describes it."""

import os
import signal
import threading

from confluent_kafka import Consumer, KafkaException

stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())

consumer = Consumer({
    "bootstrap.servers": os.environ["BROKERS"],
    "group.id": os.environ["GROUP"],
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "PLAIN",
    "sasl.username": os.environ["LOGIN"],
    "sasl.password": os.environ["PASSWORD"],
})
try:
    consumer.subscribe([os.environ["TOPIC"]])
    while not stopping.is_set():
        record = consumer.poll(1)
        if record is None:
            continue
        if record.error():
            raise KafkaException(record.error())
        print(f"record {record.partition()} {record.offset()} {record.value().decode()}")
finally:
    consumer.close()

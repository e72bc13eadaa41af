"""A counting application on kafka-python. ../kafka_applications_test.go describes it."""

import logging
import os
import signal
import threading

from kafka import KafkaConsumer

logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s %(message)s")
stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())

consumer = KafkaConsumer(
    *os.environ["TOPICS"].split(","),
    bootstrap_servers=os.environ["BROKERS"].split(","),
    group_id=os.environ["GROUP"],
    security_protocol="SASL_PLAINTEXT",
    sasl_mechanism="PLAIN",
    sasl_plain_username=os.environ["LOGIN"],
    sasl_plain_password=os.environ["PASSWORD"],
)
try:
    while not stopping.is_set():
        for records in consumer.poll(timeout_ms=1000).values():
            for record in records:
                print(f"record {record.topic} {record.partition} {record.offset} {record.value.decode()}")
finally:
    consumer.close()

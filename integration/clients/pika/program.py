"""Plays a role of doc.go with pika."""

import datetime
import json
import os
import sys

import pika

ROLE, STREAM = os.environ["ROLE"], os.environ["STREAM"]
ROUND = 100

connection = pika.BlockingConnection(pika.ConnectionParameters(os.environ.get("BROKER_HOST", "localhost"), int(os.environ["PORT"])))
channel = connection.channel()
channel.queue_declare(STREAM, passive="PASSIVE" in os.environ, durable=True, arguments={"x-queue-type": "stream", "x-max-age": "7D"})
channel.exchange_declare("events", "topic", durable=True)
channel.queue_bind(STREAM, "events", "number.*")
channel.confirm_delivery()


def send(body, properties=None):
    channel.basic_publish("events", "number.new", body, properties, mandatory=True)
    print("confirmed")


def publish():
    print("ready")
    for line in sys.stdin:
        for n in range(int(line), int(line) + ROUND):
            send(str(n))


def publish_properties():
    print("ready")
    headers = {
        "text": "é", "int": -7, "long": 1 << 40, "flag": True, "none": None, "bytes": b"raw",
        "time": datetime.datetime.fromtimestamp(1700000001, datetime.timezone.utc),
        "x-list": [1, "two"], "x-table": {"key": "value"},
    }
    send("body", pika.BasicProperties(
        content_type="text/plain", content_encoding="identity", headers=headers, delivery_mode=2, priority=5,
        correlation_id="c-1", reply_to="my answers", expiration="60000", message_id="m-1", timestamp=1700000000,
        type="order", user_id="guest", app_id="shop"))


def plain(value):
    return value.decode() if isinstance(value, bytes) else int(value.timestamp())


def consume():
    stored, seen = ROLE == "consume-stored", 0

    def on_message(_, delivery, properties, body):
        nonlocal seen
        if ROLE == "consume-properties":
            fields = {name: value for name, value in vars(properties).items() if value is not None}
            print(json.dumps(dict(fields, exchange=delivery.exchange, routing_key=delivery.routing_key, body=body), default=plain))
        else:
            print("message", STREAM, int(properties.headers["x-stream-offset"]), body.decode())
        channel.basic_ack(delivery.delivery_tag)
        seen += 1
        if stored and seen == ROUND:
            connection.close()

    channel.basic_qos(prefetch_count=30)
    arguments = {"x-stream-offset": int(os.environ["OFFSET"]) if "OFFSET" in os.environ else "first"}
    if stored:
        arguments["x-stream-automatic-offset-tracking"] = True
    if ROLE == "consume-filtered":
        arguments["x-stream-filter"] = os.environ["FILTER"]
    channel.basic_consume(STREAM, on_message, consumer_tag="reader", arguments=arguments)
    channel.start_consuming()


def consume_plain():
    try:
        for delivery, properties, body in channel.consume(STREAM):
            if body.decode() == os.environ.get("REQUEUE"):
                channel.basic_nack(delivery.delivery_tag)
            else:
                channel.basic_ack(delivery.delivery_tag)
            print("message", STREAM, int(properties.headers["x-stream-offset"]), body.decode())
    except pika.exceptions.ConnectionClosedByBroker as closed:
        print("closed", closed.reply_code)


{"consume-plain": consume_plain, "publish": publish, "publish-properties": publish_properties}.get(ROLE, consume)()

"""Publishes three bodies of 200 kB, for which AMQPStorm sends frames of 8 bytes too many, and reads them."""

import os

import amqpstorm

channel = amqpstorm.Connection("localhost", "guest", "guest", port=int(os.environ["PORT"])).channel()
channel.queue.declare("large", durable=True, arguments={"x-queue-type": "stream"})
channel.confirm_deliveries()
for n in range(3):
    print("confirmed" if channel.basic.publish(str(n).ljust(200_000), "large") else "refused")


def show(message):
    print("message", message.properties["headers"]["x-stream-offset"], int(message.body), len(message.body))
    message.ack()


channel.basic.qos(2)
channel.basic.consume(show, "large", arguments={"x-stream-offset": "first"})
channel.start_consuming()

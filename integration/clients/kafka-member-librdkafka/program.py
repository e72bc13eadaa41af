"""A group member that follows commands. kafka_rules_member_test.go describes its input and output."""

import os
import queue
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaException, TopicPartition


def say(*words):
    sys.stdout.write(" ".join(map(str, (time.time_ns() // 1000, *words))) + "\n")


def report(event):
    return lambda _, partitions: say(event, *(f"{p.topic}/{p.partition}" for p in partitions))


def read_commands():
    for line in sys.stdin:
        commands.put(line.split())
    os._exit(0)


def poll():
    message = consumer.poll(0.1)
    if message is None:
        return
    if message.error():
        raise KafkaException(message.error())
    say("record", f"{message.topic()}/{message.partition()}", message.offset())


def obey(verb, *args):
    if verb == "subscribe":
        consumer.subscribe(list(args), on_assign=report("assigned"), on_revoke=report("revoked"), on_lost=report("lost"))
    elif verb == "commit":
        consumer.commit(offsets=[TopicPartition(args[0], int(args[1]), int(args[2]))], asynchronous=False)
    elif verb == "close":
        consumer.close()


consumer = Consumer(dict(setting.split("=", 1) for setting in os.environ["SETTINGS"].split()))
commands = queue.Queue()
threading.Thread(target=read_commands, daemon=True).start()
say("started", os.getpid())

polls = False
while True:
    command = None if polls and commands.empty() else commands.get()
    try:
        if command is None:
            poll()
            continue
        polls = command[0] not in ("stall", "close")
        obey(*command)
    except KafkaException as e:
        say("error", e.args[0].name(), e.args[0].str())
        polls = polls and not e.args[0].fatal()
    if command is not None:
        say("done")

"""A Faust worker that counts each partition's records in a table. ../kafka_frameworks_test.go describes it."""

import os
import sys

import faust

app = faust.App(
    os.environ["GROUP"],
    broker=["kafka://" + address for address in os.environ["BROKERS"].split(",")],
    broker_credentials=faust.SASLCredentials(username=os.environ["LOGIN"], password=os.environ["PASSWORD"]),
    broker_session_timeout=15,  # a killed worker's successor waits that long
    datadir=os.environ["STATE"],
    topic_partitions=int(os.environ["PARTITIONS"]),
    topic_replication_factor=3,
    web_enabled=False,
)
orders = app.topic("orders", value_serializer="raw")
counts = app.Table("counts", default=int)


@app.agent(orders)
async def count(stream):
    async for event in stream.events():
        key = str(event.message.partition)
        # After a recovery, Faust may read before it seeks to the committed offsets, and then repeats a record. On Kafka too.
        if event.message.offset < counts[key]:
            continue
        counts[key] += 1
        print("count", key, counts[key], file=sys.__stdout__)  # Faust sends sys.stdout to its log


sys.argv[1:] = ["--quiet", "worker", "--loglevel", "info", "--logfile", "/dev/stderr"]
app.main()

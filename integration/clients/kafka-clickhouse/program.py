# ClickHouse with its data in STATE. ../kafka_data_test.go describes it.
# It answers each line of its input, which is a query, with one line.

import os
import sys

from chdb import session

clickhouse = session.Session(os.environ["STATE"] + "?config-file=config.xml&log-level=warning")


def answer(query):
    return clickhouse.query(query, "TSV").data().strip()


if not answer("SHOW TABLES"):
    clickhouse.query(os.environ["STATEMENTS"])
print(answer("SELECT version()"))
for query in sys.stdin:
    print(answer(query))

"""A producer that logs in by SCRAM or OAUTHBEARER, on the library that its argument names.

../kafka_logins_test.go describes it.
"""

import sys
from os import environ


def librdkafka():
    from confluent_kafka import Producer

    login = {"sasl.username": environ["LOGIN"], "sasl.password": environ["PASSWORD"]}
    if "TOKEN_URL" in environ:
        login = {
            "sasl.oauthbearer.method": "oidc",
            "sasl.oauthbearer.token.endpoint.url": environ["TOKEN_URL"],
            "sasl.oauthbearer.client.id": environ["LOGIN"],
            "sasl.oauthbearer.client.secret": environ["PASSWORD"],
            "sasl.oauthbearer.extensions": "vhost=shop",
        }
    producer = Producer(
        {"bootstrap.servers": environ["BROKERS"], "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": environ["MECHANISM"]} | login
    )

    def store(value):
        errors = []
        producer.produce("logins", value, on_delivery=lambda error, _: errors.append(error))
        producer.flush()
        if errors != [None]:
            sys.exit(f"the record has failed: {errors}")

    return store


def kafka_python():
    from kafka import KafkaProducer

    producer = KafkaProducer(
        bootstrap_servers=environ["BROKERS"].split(","),
        security_protocol="SASL_PLAINTEXT",
        sasl_mechanism=environ["MECHANISM"],
        sasl_plain_username=environ["LOGIN"],
        sasl_plain_password=environ["PASSWORD"],
    )
    return lambda value: producer.send("logins", value).get()


store = {"librdkafka": librdkafka, "kafka-python": kafka_python}[sys.argv[1]]()
for line in sys.stdin:
    store(line.strip().encode())
    print("stored")

# Adds the Kafka port to the nodes of compose.yaml. To use it:
#   echo "COMPOSE_FILE=compose.yaml:compose.kafka.yaml" >> .env
# For AMQP too, append :compose.amqp.yaml to that line.
#
# Each node listens on the port that it publishes. So the port that it advertises is right both
# on the host and, with ADVERTISED_HOST, in other containers.
services:
  n1:
    environment:
      MILLRACE_KAFKA__ADDR: ":9092"
    ports: ["127.0.0.1:9092:9092"]
  n2:
    environment:
      MILLRACE_KAFKA__ADDR: ":9093"
    ports: ["127.0.0.1:9093:9093"]
  n3:
    environment:
      MILLRACE_KAFKA__ADDR: ":9094"
    ports: ["127.0.0.1:9094:9094"]

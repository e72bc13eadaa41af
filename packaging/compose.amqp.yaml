# Adds AMQP 0-9-1 to the nodes of compose.yaml. To use it:
#   echo "COMPOSE_FILE=compose.yaml:compose.amqp.yaml" >> .env
services:
  n1:
    environment: &amqp
      MILLRACE_AMQP__ADDR: ":5672"
    ports: ["127.0.0.1:5672:5672"]
  n2:
    environment: *amqp
    ports: ["127.0.0.1:5673:5672"]
  n3:
    environment: *amqp
    ports: ["127.0.0.1:5674:5672"]

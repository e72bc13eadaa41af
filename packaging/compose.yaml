# Three Millrace nodes on one machine. `make release` copies this file to dist/ and fills in
# the image's version. Load the image, and then run:
#   [ -e .env ] || cat > .env <<END
#   CLUSTER_SECRET=$(openssl rand -hex 32)
#   ADMIN_PASSWORD=$(openssl rand -hex 16)
#   COMPOSE_PROJECT_NAME=millrace-$(openssl rand -hex 3)
#   END
#   docker compose up --wait
# Folders with the same project name share their containers and volumes. Without the variable, it is this one.
name: millrace

x-node: &node
  image: ${IMAGE:-localhost/millrace:0.0.0-source}
  restart: unless-stopped
  stop_grace_period: 90s
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # The secrets belong to root's group, because some engines fail to copy one that has a uid.
  group_add: ["0"]
  secrets:
    - {source: cluster, target: /run/secrets/cluster, mode: 0440}
    # A secret needs its variable. Without ADMIN_PASSWORD this repeats the one above, and nothing reads it.
    - {source: "cluster${ADMIN_PASSWORD:+-admin}", target: /run/secrets/admin, mode: 0440}

x-settings: &settings
  MILLRACE_BOOTSTRAP__EXPECT: "3"
  MILLRACE_JOIN: n1:7081,n2:7081,n3:7081
  MILLRACE_CLUSTER__SECRET_FILE: /run/secrets/cluster
  # With ADMIN_PASSWORD, a new cluster gets the user admin in place of guest.
  MILLRACE_BOOTSTRAP__ADMIN_PASSWORD_FILE: ${ADMIN_PASSWORD:+/run/secrets/admin}
  MILLRACE_NODE__ADVERTISED: "{{.NodeName}}:7081"
  # For clients in other containers, put ADVERTISED_HOST={{.NodeName}} into .env.
  MILLRACE_ADVERTISED__HOST: ${ADVERTISED_HOST:-localhost}
  MILLRACE_STOP__DRAIN_TIMEOUT: 45s

services:
  n1:
    <<: *node
    hostname: n1
    environment:
      <<: *settings
      MILLRACE_STREAM__ADDR: ":5552"
    ports: ["127.0.0.1:5552:5552", "127.0.0.1:7080:7080"]
    volumes: ["n1:/var/lib/millrace"]
  n2:
    <<: *node
    hostname: n2
    environment:
      <<: *settings
      MILLRACE_STREAM__ADDR: ":5553"
      MILLRACE_STREAM: localhost:5553 # for commands in this container
    ports: ["127.0.0.1:5553:5553", "127.0.0.1:7090:7080"]
    volumes: ["n2:/var/lib/millrace"]
  n3:
    <<: *node
    hostname: n3
    environment:
      <<: *settings
      MILLRACE_STREAM__ADDR: ":5554"
      MILLRACE_STREAM: localhost:5554 # for commands in this container
    ports: ["127.0.0.1:5554:5554", "127.0.0.1:7100:7080"]
    volumes: ["n3:/var/lib/millrace"]

volumes:
  n1:
  n2:
  n3:

secrets:
  cluster:
    environment: CLUSTER_SECRET
  cluster-admin:
    environment: ADMIN_PASSWORD

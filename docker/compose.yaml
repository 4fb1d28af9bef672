# Three nodes on one machine, to try things out:
#
#   docker compose -f docker/compose.yaml up --build --detach
#   docker run --rm --network host flotilla flotilla cluster status
#
# Programs on this machine connect to localhost:9192,localhost:9193,localhost:9194 (Kafka's: localhost:9092, 9093, 9094).
# Programs in containers need other advertised addresses: see docker/README.md.
name: flotilla

x-node: &node
  image: flotilla
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 60s
  ulimits: {nofile: {soft: 1048576, hard: 1048576}}

x-settings: &settings
  FLOTILLA_PEERS: 1@node-1:9292,2@node-2:9292,3@node-3:9292
  # What clients are told to connect to; empty: node-1, node-2 and node-3, for clients in containers.
  FLOTILLA_ADVERTISE_HOST: ${FLOTILLA_ADVERTISE_HOST-localhost}

services:
  node-1:
    <<: *node
    # For all three: builds of one name, side by side, get in each other's way.
    build: {context: .., dockerfile: docker/Dockerfile}
    environment: {<<: *settings, FLOTILLA_NODE_ID: 1, FLOTILLA_CLIENT_PORT: 9192, FLOTILLA_KAFKA_PORT: 9092}
    ports: ["127.0.0.1:9192:9192", "127.0.0.1:9092:9092", "127.0.0.1:9392:9392"]
    volumes: ["data-1:/var/lib/flotilla"]
  node-2:
    <<: *node
    environment: {<<: *settings, FLOTILLA_NODE_ID: 2, FLOTILLA_CLIENT_PORT: 9193, FLOTILLA_KAFKA_PORT: 9093}
    ports: ["127.0.0.1:9193:9193", "127.0.0.1:9093:9093", "127.0.0.1:9393:9392"]
    volumes: ["data-2:/var/lib/flotilla"]
  node-3:
    <<: *node
    environment: {<<: *settings, FLOTILLA_NODE_ID: 3, FLOTILLA_CLIENT_PORT: 9194, FLOTILLA_KAFKA_PORT: 9094}
    ports: ["127.0.0.1:9194:9194", "127.0.0.1:9094:9094", "127.0.0.1:9394:9392"]
    volumes: ["data-3:/var/lib/flotilla"]

volumes: {data-1: , data-2: , data-3: }

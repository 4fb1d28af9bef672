# Three nodes on one machine, for trying Flotilla:
#
#   docker compose -f docker/compose.yaml up --build --detach
#   docker compose -f docker/compose.yaml exec node-1 flotilla cluster status
#
#                               native protocol                Kafka protocol
#   clients in this network     node-1:9192 (also -2, -3)      node-1:9092 (also -2, -3)
#   clients on this machine     localhost:9192, 9193, 9194     localhost:9092, 9093, 9094
#
# The listeners named "outside" serve this machine: they advertise the ports that `ports` maps to them.
name: flotilla

x-node: &node
  image: flotilla
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 60s
  # A container does not start if this exceeds the host's hard limit. For production, see docker/README.md.
  ulimits: {nofile: {soft: 16384, hard: 16384}}

x-settings: &settings
  FLOTILLA_PEERS: 1@node-1:9292,2@node-2:9292,3@node-3:9292

services:
  node-1:
    <<: *node
    # Only this service builds the shared image, because concurrent builds of one image conflict.
    build: {context: .., dockerfile: docker/Dockerfile}
    environment:
      <<: *settings
      FLOTILLA_NODE_ID: 1
      FLOTILLA_LISTENERS: >-
        native://:9192 kafka://:9092 http://:9392
        outside=native://:19192?advertise=localhost:9192
        outside=kafka://:19092?advertise=localhost:9092
    ports: ["127.0.0.1:9192:19192", "127.0.0.1:9092:19092", "127.0.0.1:9392:9392"]
    volumes: ["data-1:/var/lib/flotilla"]
  node-2:
    <<: *node
    environment:
      <<: *settings
      FLOTILLA_NODE_ID: 2
      FLOTILLA_LISTENERS: >-
        native://:9192 kafka://:9092 http://:9392
        outside=native://:19192?advertise=localhost:9193
        outside=kafka://:19092?advertise=localhost:9093
    ports: ["127.0.0.1:9193:19192", "127.0.0.1:9093:19092", "127.0.0.1:9393:9392"]
    volumes: ["data-2:/var/lib/flotilla"]
  node-3:
    <<: *node
    environment:
      <<: *settings
      FLOTILLA_NODE_ID: 3
      FLOTILLA_LISTENERS: >-
        native://:9192 kafka://:9092 http://:9392
        outside=native://:19192?advertise=localhost:9194
        outside=kafka://:19092?advertise=localhost:9094
    ports: ["127.0.0.1:9194:19192", "127.0.0.1:9094:19092", "127.0.0.1:9394:9392"]
    volumes: ["data-3:/var/lib/flotilla"]

volumes: {data-1: , data-2: , data-3: }

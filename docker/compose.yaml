# Three nodes on one machine, for trying Flotilla:
#
#   docker compose -f docker/compose.yaml up --build --detach
#   docker compose -f docker/compose.yaml run --rm admin cluster status
#
#                               native protocol                Kafka protocol               AMQP
#   clients in this network     node-1:9192 (also -2, -3)      node-1:9092 (also -2, -3)    node-1:5672 (also -2, -3)
#   clients on this machine     localhost:9192, 9202, 9212     localhost:9092, 9102, 9112   localhost:5672, 5673, 5674
#
# The listeners named "outside" serve this machine: they advertise the ports that `ports` maps to them.
# All ports use TLS, and clients must log in. The service "init" creates the keys and the administrator's password once.
name: flotilla

# The event loops of each node. `ports` maps consecutive native and Kafka ports for up to four.
x-cores: &cores 1

x-node: &node
  image: flotilla
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 330s
  depends_on: {init: {condition: service_completed_successfully}}
  # A container does not start if this exceeds the host's hard limit. For production, see docs/reference/sizing.md.
  ulimits: {nofile: {soft: 20000, hard: 20000}}

services:
  # The volume "operator" keeps the CA's key and the password. The nodes receive only their own files, in "node-keys".
  init:
    image: flotilla
    pull_policy: never
    # Only this service builds the shared image, because concurrent builds of one image conflict.
    build: {context: .., dockerfile: docker/Dockerfile}
    command:
      - sh
      - -ec
      - |
        [ -d flotilla-cluster ] || flotilla init --peer-secret --peers 1@node-1:9292,2@node-2:9292,3@node-3:9292
        cp flotilla-cluster/node/* /etc/flotilla/
    volumes: ["operator:/var/lib/flotilla", "node-keys:/etc/flotilla"]
  # The flotilla command, logged in as the administrator. `up` does not start it.
  admin:
    image: flotilla
    pull_policy: never
    profiles: [tools]
    entrypoint: flotilla
    environment:
      FLOTILLA_BOOTSTRAP: node-1:9192,node-2:9192,node-3:9192
      FLOTILLA_CA_FILE: flotilla-cluster/admin/ca.crt
      FLOTILLA_USER: admin
      FLOTILLA_PASSWORD_FILE: flotilla-cluster/admin/password
    volumes: ["operator:/var/lib/flotilla"]
  node-1:
    <<: *node
    environment:
      FLOTILLA_NODE_ID: 1
      FLOTILLA_CORES: *cores
      FLOTILLA_LISTENERS: >-
        native://:9192 kafka://:9092 amqp://:5672 http://:9392
        outside=native://:19192?advertise=localhost:9192
        outside=kafka://:19092?advertise=localhost:9092
    ports: ["127.0.0.1:9192-9195:19192-19195", "127.0.0.1:9092-9095:19092-19095", "127.0.0.1:9392:9392", "127.0.0.1:5672:5672"]
    volumes: ["data-1:/var/lib/flotilla", "node-keys:/etc/flotilla:ro"]
  node-2:
    <<: *node
    environment:
      FLOTILLA_NODE_ID: 2
      FLOTILLA_CORES: *cores
      FLOTILLA_LISTENERS: >-
        native://:9192 kafka://:9092 amqp://:5672 http://:9392
        outside=native://:19192?advertise=localhost:9202
        outside=kafka://:19092?advertise=localhost:9102
    ports: ["127.0.0.1:9202-9205:19192-19195", "127.0.0.1:9102-9105:19092-19095", "127.0.0.1:9393:9392", "127.0.0.1:5673:5672"]
    volumes: ["data-2:/var/lib/flotilla", "node-keys:/etc/flotilla:ro"]
  node-3:
    <<: *node
    environment:
      FLOTILLA_NODE_ID: 3
      FLOTILLA_CORES: *cores
      FLOTILLA_LISTENERS: >-
        native://:9192 kafka://:9092 amqp://:5672 http://:9392
        outside=native://:19192?advertise=localhost:9212
        outside=kafka://:19092?advertise=localhost:9112
    ports: ["127.0.0.1:9212-9215:19192-19195", "127.0.0.1:9112-9115:19092-19095", "127.0.0.1:9394:9392", "127.0.0.1:5674:5672"]
    volumes: ["data-3:/var/lib/flotilla", "node-keys:/etc/flotilla:ro"]

volumes: {operator: , node-keys: , data-1: , data-2: , data-3: }

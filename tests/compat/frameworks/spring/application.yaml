# The binders create all topics, exchanges and queues. Settings that are not named here have their defaults.
spring.main: {web-application-type: none, banner-mode: "off"}
logging.level.root: warn
logging.pattern.console: "%d{HH:mm:ss.SSS} %p %c{0}: %.-400m %ex{1}%n"
handlers: billing1;billing2;shipping;anonymous;accounts;payments;batches;transfers;ledger;manual;dead
outputs: toOrders;toAccounts;toPayments;toBatches;toTransfers;toLedger;toManual
spring.cloud.stream.bindings:
  toOrders-out-0.destination: orders
  billing1-in-0: {destination: orders, group: billing}
  billing2-in-0: {destination: orders, group: billing}
  shipping-in-0: {destination: orders, group: shipping}
  anonymous-in-0: {destination: orders}
  toAccounts-out-0: {destination: accounts, producer: {partition-key-expression: headers.key, partition-count: 3}}
  accounts-in-0: {destination: accounts, group: shop}
  toPayments-out-0.destination: payments
  payments-in-0: {destination: payments, group: shop}
  toBatches-out-0.destination: batches
  batches-in-0: {destination: batches, group: shop, consumer: {batch-mode: true, max-attempts: 1}}
  toTransfers-out-0.destination: transfers
  transfers-in-0: {destination: transfers, group: shop, consumer.max-attempts: 1}
  toLedger-out-0.destination: ledger
  ledger-in-0: {destination: ledger, group: shop}
  toManual-out-0.destination: manual
  manual-in-0: {destination: manual, group: shop}
---
spring.config.activate.on-profile: kafka
spring.kafka.bootstrap-servers: ${addresses}
spring.cloud.function.definition: ${handlers}
spring.cloud.stream:
  output-bindings: ${outputs}
  default-binder: plain
  binders:
    plain.type: kafka
    transactional:
      type: kafka
      environment.spring.cloud.stream.kafka.binder: {required-acks: all, transaction.transaction-id-prefix: shop-}
  bindings:
    toOrders-out-0.producer: {partition-key-expression: headers.key, partition-count: 4}
    billing1-in-0.consumer.instance-count: 4  # The binding that starts first creates the topic, with a partition for each instance.
    billing2-in-0.consumer.instance-count: 4
    shipping-in-0.consumer.instance-count: 4
    anonymous-in-0.consumer.instance-count: 4
    accounts-in-0.consumer.concurrency: 3
    transfers-in-0.binder: transactional
    toLedger-out-0.binder: transactional
    dead-in-0: {destination: "error.payments.shop,error.batches.shop,error.transfers.shop", group: dead, consumer.multiplex: true}
  kafka:
    default.producer.sync: true
    binder.consumer-properties.isolation.level: read_committed
    bindings:
      payments-in-0.consumer.enable-dlq: true
      batches-in-0.consumer.enable-dlq: true
      transfers-in-0.consumer.enable-dlq: true
      manual-in-0.consumer.ack-mode: manual
---
spring.config.activate.on-profile: amqp
spring.rabbitmq.addresses: ${addresses}
spring.cloud.function.definition: ${handlers};cycle;republished;limited
spring.cloud.stream:
  output-bindings: ${outputs};toCycle;toRepublished;toLimited
  default-binder: plain
  binders:  # A channel cannot have both confirms and transactions.
    plain: {type: rabbit, environment.spring.rabbitmq.publisher-confirm-type: correlated}
    transactional.type: rabbit
  bindings:
    accounts-in-0.consumer: {partitioned: true, instance-count: 3, instance-index-list: "0,1,2"}
    transfers-in-0.binder: transactional
    toLedger-out-0.binder: transactional
    toCycle-out-0.destination: cycle
    cycle-in-0: {destination: cycle, group: shop, consumer.max-attempts: 1}
    toRepublished-out-0.destination: republished
    republished-in-0: {destination: republished, group: shop, consumer.max-attempts: 1}
    toLimited-out-0.destination: limited
    limited-in-0: {destination: limited, group: shop, consumer.max-attempts: 1}
    dead-in-0: {destination: shop, group: dead}
  rabbit:
    default.producer.use-confirm-header: true
    bindings:
      payments-in-0.consumer: {auto-bind-dlq: true, dead-letter-queue-name: shop.dead}
      batches-in-0.consumer: {auto-bind-dlq: true, dead-letter-queue-name: shop.dead, enable-batching: true, batch-size: 10, republish-to-dlq: false}
      transfers-in-0.consumer: {auto-bind-dlq: true, dead-letter-queue-name: shop.dead, transacted: true, republish-to-dlq: false}
      toLedger-out-0.producer: {transacted: true, use-confirm-header: false}
      manual-in-0.consumer.acknowledge-mode: manual
      cycle-in-0.consumer: {auto-bind-dlq: true, dlq-ttl: 200, dlq-dead-letter-exchange: "", republish-to-dlq: false}
      republished-in-0.consumer: {auto-bind-dlq: true, dlq-ttl: 200, dlq-dead-letter-exchange: ""}
      limited-in-0.consumer: {auto-bind-dlq: true, dead-letter-queue-name: shop.dead, republish-to-dlq: false, requeue-rejected: true, quorum: {enabled: true, delivery-limit: 2}}

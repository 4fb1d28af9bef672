/* The types of exchanges, and their names in every protocol and in definitions. */
#ifndef PROTO_QUEUE_EXCHANGE_TYPE_H
#define PROTO_QUEUE_EXCHANGE_TYPE_H

/* The values are stored in the metadata log and must not change. */
enum exchange_type {
    EXCHANGE_DIRECT = 1,
    EXCHANGE_FANOUT = 2,
    EXCHANGE_TOPIC = 3,
    EXCHANGE_HEADERS = 4,
    EXCHANGE_SELECTOR = 5,        /* Each binding has a selector, in the form of RabbitMQ's JMS client. */
    EXCHANGE_CONSISTENT_HASH = 6, /* Selects one binding. The routing key of a binding is its weight. */
    EXCHANGE_NOTIFICATION = 7 /* Its bindings are subscriptions, each with its own copy, as in Amazon SNS. */
};
#define EXCHANGE_SELECTOR_NAME     "x-jms-topic"
#define EXCHANGE_NOTIFICATION_NAME "x-sns"
#define EXCHANGE_TYPE_NAMES                                                                                  \
    "direct, fanout, topic, headers, " EXCHANGE_SELECTOR_NAME                                                \
    ", x-consistent-hash or " EXCHANGE_NOTIFICATION_NAME
/* Returns one of EXCHANGE_TYPE_NAMES; NULL for an invalid value. */
const char *exchange_type_name(enum exchange_type type);
enum exchange_type exchange_type_parse(const char *name); /* Returns 0 for an unknown name. */

#endif

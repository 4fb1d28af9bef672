/* The reasons for which a queue's messages wait until a user acts. Alerts and descriptions of a queue take
 * their texts from this table. */
#ifndef PROTO_QUEUE_OBSTACLE_H
#define PROTO_QUEUE_OBSTACLE_H

#include <stdint.h>

/* X(NAME, number, cause, remedy). Nodes exchange the numbers, which both tables share without gaps. */
#define MOVE_OBSTACLE_TABLE(X)                                                                               \
    X(TARGET_FULL, 1, "the target is full",                                                                  \
      "consume or purge its messages, raise its length or retention limits, or unbind or delete it")         \
    X(TARGET_OVERLOADED, 2, "the target is overloaded", "consume its messages, or publish less to it")       \
    X(TARGET_DISK_FULL, 3, "the target's disks are full", "free space as flotilla cluster status advises")   \
    X(TARGET_OVER_QUOTA, 4, "the target's owner has reached the storage quota",                              \
      "consume that user's messages, or raise the limit with flotilla quota set")                            \
    X(TARGET_UNAVAILABLE, 5, "the target has no leader or accepts no writes",                                \
      "run flotilla cluster status, and follow its advice")                                                  \
    X(TARGET_MISSING, 6, "the cluster cannot create the dead-letter queue or the target's inbox",            \
      "check the limits on queues and replicas, or choose another target")                                   \
    X(TARGET_NEEDS_KEY, 7, "the target is a compacted stream, and a message has no key",                     \
      "choose another target")                                                                               \
    X(TARGET_NEEDS_SUBJECT, 8, "the target limits each subject, and a move may not name one",                \
      "remove its retention.subject.messages, or choose another target")                                     \
    X(TARGET_TOO_SMALL, 9, "a message exceeds a size limit of the target",                                   \
      "raise its max-message-bytes, max.message.bytes or retention.bytes")                                   \
    X(TARGET_DENIES, 10, "the target does not allow this source", "change its Policy or RedriveAllowPolicy") \
    X(SOURCE_DENIES, 11, "this queue's Policy denies reading, or its dead letters' author may not read it",  \
      "change that Policy, or set dead-letter again as an administrator")                                    \
    X(ROUTE_MISSING, 12,                                                                                     \
      "a dead letter has no route, or only a cycle; it has lost its target, or its settings keep it",        \
      "declare the dead-letter exchange, and bind another queue with the dead letter's routing key")         \
    X(ROUTE_TOO_COSTLY, 13, "routing a message takes too long",                                              \
      "simplify the bindings of the dead-letter exchange")                                                   \
    X(ROUTE_TO_SUBSCRIPTION, 14,                                                                             \
      "the dead-letter exchange leads to an SNS subscription that cannot take a message",                    \
      "remove that binding, or choose another exchange")                                                     \
    X(NOT_ROUTED, 15, "the leader cannot read or route them yet",                                            \
      "run flotilla cluster status, and resolve the other alerts")                                           \
    X(TARGET_ORDERS_KEYS, 20, "the target is attached to a topic and keeps the order of keys",               \
      "choose a target with its own storage")                                                                \
    X(TARGET_TAKES_NO_DELAY, 21,                                                                             \
      "the target is a stream or ordered by key, and an exchange delays a message",                          \
      "bind another queue to the delayed exchange")

#define TRANSACTION_OBSTACLE_TABLE(X)                                                                        \
    X(PREFETCH, 16, "its consumer's prefetch limit", "commit more often, or raise the prefetch")             \
    X(MAX_IN_FLIGHT, 17, "the queue's max-in-flight", "commit more often, or raise max-in-flight")           \
    X(OPEN_MESSAGES, 18, "the limit on open messages", "commit more often")                                  \
    X(KEY_ORDER, 19, "the limit of one message for each key",                                                \
      "commit before waiting for the key's next message")

#define X(name, number, cause, remedy) OBSTACLE_##name = number,
enum queue_obstacle { OBSTACLE_NONE = 0, MOVE_OBSTACLE_TABLE(X) TRANSACTION_OBSTACLE_TABLE(X) };
#undef X
#define X(...) +1
enum { QUEUE_OBSTACLES = 1 MOVE_OBSTACLE_TABLE(X) TRANSACTION_OBSTACLE_TABLE(X) };
#undef X

struct queue_obstacles {
    enum queue_obstacle move;
    uint64_t target_queue_id; /* Of that move, or 0 if it is not known. */
    enum queue_obstacle transaction;
};

enum { OBSTACLE_TEXT_SIZE = 400 };

/* Writes the cause and the remedy, and returns `text`. The obstacle must be a row of a table. `target` is the
 * name of a move's target, or NULL. */
const char *queue_obstacle_text(enum queue_obstacle obstacle, const char *target,
                                char text[OBSTACLE_TEXT_SIZE]);

#endif

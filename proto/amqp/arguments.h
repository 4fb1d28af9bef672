/* Translates the flags and arguments with which AMQP clients declare queues and exchanges
 * (docs/reference/amqp.md).
 *
 * A declaration is the canonical form of the flags and the known arguments. It is a table of strings in a
 * fixed order. The metadata log stores it, so the order and the text of its fields must not change. The other
 * arguments are *hints*: they have no effect and are not compared, but read back as they were declared. */
#ifndef PROTO_AMQP_ARGUMENTS_H
#define PROTO_AMQP_ARGUMENTS_H

#include "proto/amqp/method.h"
#include "proto/queue/settings.h"

enum { AMQP_QUEUE_SETTINGS_MAX = 32, AMQP_UPGRADES_MAX = 2 };

struct amqp_argument_error {
    const char *name;
    const char *reason;
};

/* Start with a zeroed struct, and close it whatever the result. */
struct amqp_queue_plan {
    /* The first `given_count` settings come from the client's arguments. The others give the queue RabbitMQ's
     * defaults, unless it has x-topic. */
    struct queue_setting settings[AMQP_QUEUE_SETTINGS_MAX];
    size_t setting_count, given_count;
    bool is_transient;
    bool has_arguments; /* The client has given any other argument than the type quorum. */
    struct bytes declaration;

    struct bytes values; /* Private: the text of the settings' values. */
};

/* Translates a queue.declare. Returns false if an argument is invalid. A stream gets the setting stream=true,
 * and x-max-age, x-max-length-bytes and x-stream-max-segment-size-bytes become max-age, max-bytes and
 * segment-bytes. */
bool amqp_plan_queue(struct amqp_queue_plan *plan, const struct amqp_method *declare,
                     struct amqp_argument_error *error);
/* Parses an interval as in x-max-age: a number and one of the units Y, M, D, h, m and s. Returns false if it
 * is invalid. */
bool amqp_parse_interval(struct amqp_text text, int64_t *interval_ms);
void amqp_queue_plan_close(struct amqp_queue_plan *plan);
/* Writes the settings that 1.0.0-rc.1 stored only in a queue's declaration, and returns their number. */
size_t amqp_declaration_upgrade(struct amqp_text declaration, struct queue_setting set[AMQP_UPGRADES_MAX]);
/* Returns the name of the known argument with this position, or NULL after the last one. */
const char *amqp_queue_argument(size_t index);
/* Returns false if a queue's argument with this name must be a number or a boolean. */
bool amqp_queue_argument_is_string(const char *name);

/* Start with a zeroed struct, and close `declaration` whatever the result. */
struct amqp_exchange_plan {
    char type[QUEUE_NAME_MAX +
              1]; /* The type that routes: x-delayed-type for a delayed exchange. Not validated. */
    char alternate[QUEUE_NAME_MAX + 1];
    bool has_alternate; /* False for the empty name too, which only the declaration keeps. */
    bool is_delayed;
    /* The arguments of an x-consistent-hash exchange, for struct exchange_meta. Empty if they are absent. */
    char hash_header[QUEUE_NAME_MAX + 1], hash_property[QUEUE_NAME_MAX + 1];
    struct bytes declaration;
};

/* Translates an exchange.declare. Returns false if an argument is invalid. */
bool amqp_plan_exchange(struct amqp_exchange_plan *plan, const struct amqp_method *declare,
                        struct amqp_argument_error *error);
/* Returns true if the exchange was declared with the type x-delayed-message. */
bool amqp_declaration_is_delayed(struct amqp_text declaration);

/* A declaration ends with this flag if its type of queue was the default of a RabbitMQ virtual host. It is
 * then also equivalent to one without a type, which counts as classic. */
#define AMQP_DEFAULT_TYPE_FLAG "default_type"
bool amqp_declaration_has_default_type(struct amqp_text declaration);

/* If a declaration has hints, this field is their table. */
#define AMQP_HINTS_FIELD "hints"
/* Returns that table, which may be empty. */
struct amqp_text amqp_declaration_hints(struct amqp_text declaration);

struct amqp_difference {
    struct amqp_text name;
    struct amqp_text received, current; /* `data` is NULL if that declaration lacks the argument. */
};
/* Finds a flag or an argument in which two declarations differ. Returns false if there is none. */
bool amqp_declarations_differ(struct amqp_text received, struct amqp_text current,
                              struct amqp_difference *difference);

#endif

/* An instruction is a header, property, annotation or special address on which ActiveMQ Classic, Artemis or
 * RabbitMQ acts. One table has them all for AMQP 1.0 and STOMP, and each is obeyed or rejected (decision
 * 43).
 *
 * All functions are pure and may be called on any thread. */
#ifndef FRONTEND_COMMON_DESTINATIONS_INSTRUCTIONS_H
#define FRONTEND_COMMON_DESTINATIONS_INSTRUCTIONS_H

#include "node/service/queues/publish/publisher.h"
#include "proto/error.h"

enum instruction_place {
    IN_SEND = 1, /* A header of STOMP, like the next one. */
    IN_SUBSCRIBE = 2,
    IN_TRANSFER = 4,    /* A message annotation or an application property of AMQP 1.0. */
    IN_ATTACH = 8,      /* A property of a link on which the client receives. */
    IN_ADDRESS = 16,    /* The name of a queue or a topic. */
    IN_NEW_SOURCE = 32, /* The name of a queue that a consumer would create. */
    IN_MESSAGE = IN_SEND | IN_TRANSFER,
};

enum instruction_effect {
    EFFECT_REJECTED,
    EFFECT_REJECTED_IF_SET, /* An empty value, 0 and false ask for nothing. */
    EFFECT_HINT,            /* It changes neither which messages arrive, nor their order or safety. */

    /* Of a message. */
    EFFECT_RENAMED,
    EFFECT_NUMBER,
    EFFECT_TIME, /* A number, of which 0 means none. */
    EFFECT_DUE,  /* A time that may also be empty or negative, like the next one. */
    EFFECT_DELAY,
    EFFECT_DUPLICATE_ID,
    EFFECT_GROUP,
    EFFECT_GROUP_SEQUENCE,

    /* Of a consumer. */
    EFFECT_SELECTOR,
    EFFECT_BROWSER,
    EFFECT_PREFETCH,
    EFFECT_WINDOW,
    EFFECT_PRIORITY,
    EFFECT_EXCLUSIVE,
    EFFECT_NO_LOCAL,
    EFFECT_SUBSCRIPTION_NAME,
    EFFECT_DURABLE,
};

struct instruction {
    const char *name; /* X* matches the names that begin with X, and *X those that contain the character X. */
    unsigned places;  /* Bits of enum instruction_place. */
    enum instruction_effect effect;
    const char *text; /* The reason for a rejection, the header that stores the value, or NULL. */
};
extern const struct instruction instructions[]; /* A row without a name ends it. */

/* Returns the first matching row, or NULL. */
const struct instruction *instruction_find(enum instruction_place place, const char *name, size_t size);

/* Returns 0, or ERR_UNSUPPORTED if the row rejects the value. */
int instruction_check(const struct instruction *row, const struct record_header *given, struct error *error);
/* Applies an instruction of a message to `p`, except that it returns the header to add in `added`, whose key
 * is NULL if there is none. Both may then point into `given`. Returns the result of instruction_check, or
 * ERR_PROTOCOL for an invalid value. */
int instruction_apply(const struct instruction *row, const struct record_header *given, struct publication *p,
                      struct record_header *added, struct error *error);

#endif

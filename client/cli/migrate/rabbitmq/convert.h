/* Converts a delivery from RabbitMQ into the imported message (proto/queue/import.h) that Flotilla would have
 * stored for the original publish. It removes what RabbitMQ has added for this delivery. */
#ifndef CLI_MIGRATE_RABBITMQ_CONVERT_H
#define CLI_MIGRATE_RABBITMQ_CONVERT_H

#include "client/cli/migrate/rabbitmq/connection.h"
#include "flotilla_queues.h"
#include "proto/amqp/message.h"
#include "proto/amqp/x_death.h"

enum delivery_origin {
    FROM_CLASSIC,
    FROM_QUORUM,
    FROM_STREAM,
    FROM_RESCUE, /* A dead letter in a rescue queue (guard.h). The conversion undoes its death. */
};

enum conversion_result {
    CONVERTED,
    CONVERSION_REJECTED,  /* Flotilla would reject or drop the message. */
    CONVERSION_DISCARDED, /* A dead letter that RabbitMQ would have dropped without the rescue queue. */
};

/* The result points into this struct and into the delivery. */
struct converter {
    struct flotilla_outgoing message;
    int64_t stream_offset; /* -1 if the delivery has none. Set for every result. */
    const char *reason;    /* For CONVERSION_REJECTED. */
    bool is_from_amqp1;    /* RabbitMQ has put encoded sections of AMQP 1.0 into the body or the headers. */
    bool has_ttl, has_reserved_header;

    struct amqp_import import; /* These fields are private. */
    struct error import_error;
    struct bytes table, headers, amqp1_form;
    struct death death;
    char ttl[AMQP_NUMBER_TEXT_SIZE];
};

void converter_init(struct converter *c);
void converter_close(struct converter *c);
/* `now_ms` is the time since the epoch. */
enum conversion_result converter_run(struct converter *c, const struct rabbit_delivery *d,
                                     enum delivery_origin origin, int64_t now_ms);

#endif

/* Connects to the source's brokers with librdkafka, and runs administrative requests. */
#ifndef CLI_MIGRATE_KAFKA_CONNECTION_H
#define CLI_MIGRATE_KAFKA_CONNECTION_H

#include "client/cli/migrate/source.h"
#include <librdkafka/rdkafka.h>
#include <pthread.h>

enum { KAFKA_ERROR_SIZE = 1024 };

/* Why a function of this directory has returned false. */
struct kafka_error {
    bool is_permanent; /* Another attempt would fail too. */
    char text[KAFKA_ERROR_SIZE];
};
/* These two fill in `e`, and return false. */
bool kafka_fail(struct kafka_error *e, const char *format, ...) __attribute__((format(printf, 2, 3)));
bool kafka_give_up(struct kafka_error *e, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* It must stay in place while it is open. */
struct kafka_connection {
    rd_kafka_t *handle;
    rd_kafka_queue_t *queue;
    int timeout_ms;
    struct client_security *scram; /* The credentials of scram_login.c, or NULL if librdkafka logs in. */
    _Atomic unsigned unknown_resource_types; /* A bit for each type of ACL resource that librdkafka has logged
                                                as unknown. */
    pthread_mutex_t lock;
    char last_failure[512]; /* What librdkafka's threads have logged about a connection. */
};

/* A connection that `reads_records` sees only committed ones. Any other reports the high watermarks. Call
 * kafka_disconnect after a failure too. */
bool kafka_connect(struct kafka_connection *c, const struct migration *m, bool reads_records,
                   struct kafka_error *e);
void kafka_disconnect(struct kafka_connection *c);
/* Records why a connection to a broker has failed, for kafka_request_failed. Any thread may call it. */
void kafka_note_failure(struct kafka_connection *c, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Reports that `action`, such as "list the topics", has failed with `code`. Returns false. */
bool kafka_request_failed(struct kafka_connection *c, const char *action, rd_kafka_resp_err_t code,
                          struct kafka_error *e);

/* An administrative request takes these options and `c->queue`. kafka_await destroys the options, and returns
 * the result, which the caller destroys, or NULL. The result may hold an error only if `may_fail`. */
rd_kafka_AdminOptions_t *kafka_options(const struct kafka_connection *c);
rd_kafka_event_t *kafka_await(struct kafka_connection *c, rd_kafka_AdminOptions_t *options,
                              const char *action, bool may_fail, struct kafka_error *e);

#endif

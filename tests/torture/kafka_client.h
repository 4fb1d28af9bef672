/* A real Kafka client under load: a driver process (kafka_ledger.h) with a topic and a consumer group of its
 * own, one thread that feeds it records, and one thread that enters its events into the ledger. */
#ifndef TESTS_TORTURE_KAFKA_CLIENT_H
#define TESTS_TORTURE_KAFKA_CLIENT_H

#include "tests/cluster/support/harness.h"
#include "tests/torture/kafka_ledger.h"

enum { KAFKA_PARTITIONS = 24, KAFKA_RATE = 1000 /* records per second */, KAFKA_COMMAND_MAX = 8 };

struct kafka_client {
    /* Set before kafka_client_start. */
    const char *name; /* also of its topic and its consumer group */
    const char
        *command[KAFKA_COMMAND_MAX]; /* the driver, without the arguments of kafka_ledger.h; ends in NULL */
    /* Read-only. */
    struct kafka_ledger ledger;
    _Atomic uint64_t sent;
    _Atomic bool is_feeding;
    /* Private. */
    char log_path[4200];
    pid_t pid;
    int socket;
    pthread_t feeder, listener;
    _Atomic bool load_ends, is_stopping;
};

/* Creates the topic with the topic settings in `options`, sizes the ledger by its `count`, and starts
 * the driver. Its standard error goes to NAME.log in the cluster's directory. */
void kafka_client_start(struct kafka_client *client, struct scene *scene,
                        const struct scene_options *options);
/* Stops feeding records, without waiting: `sent` is final once `is_feeding` is false. */
void kafka_client_end_load(struct kafka_client *client);
/* Kills the driver and joins the threads. Afterwards the whole ledger may be read. */
void kafka_client_stop(struct kafka_client *client);
/* Frees the ledger and deletes the driver's log. */
void kafka_client_close(struct kafka_client *client);

#endif

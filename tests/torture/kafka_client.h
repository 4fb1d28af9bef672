/* A real Kafka client under load: a driver process (kafka_verifier.h) with a dedicated topic and consumer
 * group, one thread that feeds it records, and one thread that passes its events to the verifier. */
#ifndef TESTS_TORTURE_KAFKA_CLIENT_H
#define TESTS_TORTURE_KAFKA_CLIENT_H

#include "tests/cluster/support/harness.h"
#include "tests/torture/driver.h"
#include "tests/torture/kafka_verifier.h"

enum { KAFKA_PARTITIONS = 24, KAFKA_RATE_MAX = 1000 /* Records per second. */ };

struct kafka_client {
    /* Set before kafka_client_start. */
    const char *name; /* Name of the client, its topic, its consumer group and its user. */
    const char *command[DRIVER_COMMAND_MAX]; /* NULL-terminated driver command, without its arguments. */
    /* Read-only. */
    struct kafka_verifier verifier;
    _Atomic uint64_t sent;
    _Atomic bool is_feeding;
    /* Private. */
    uint64_t rate; /* Records per second. */
    char log_path[4200];
    struct driver driver;
    pthread_t feeder, listener;
    _Atomic bool load_ends, is_stopping;
};

/* Creates the topic with the settings in `options`, sizes the verifier for `options->count` records, and
 * starts the driver. The driver's standard error goes to NAME.log in the cluster's directory. */
void kafka_client_start(struct kafka_client *client, struct scenario *scenario,
                        const struct scenario_options *options);
/* Stops feeding records, without waiting: `sent` is final once `is_feeding` is false. */
void kafka_client_end_load(struct kafka_client *client);
/* Kills the driver and joins the threads. Afterwards every field of the verifier may be read. */
void kafka_client_stop(struct kafka_client *client);
/* Frees the verifier and deletes the driver's log. */
void kafka_client_close(struct kafka_client *client);

#endif

/* A producer application on a simulated client. It sends random records to one of the history's topics and
 * reports each record and its outcome to the history. */
#ifndef SIM_CLIENTS_PRODUCER_H
#define SIM_CLIENTS_PRODUCER_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/clients/client.h"

struct sim_producer;

struct sim_producer_options {
    int acks; /* -1 (all), 0 or 1. */
    bool idempotent;
    unsigned topic;
    unsigned partitions; /* Number of partitions that the producer writes to. */
    uint64_t pause_ns;   /* Average interval between bursts. */
    unsigned burst;      /* Maximum number of records per burst. */
    size_t value_bytes;  /* Maximum padding of a value. A rare record is larger. */
    const char *topic_name; /* NULL selects the history's name of `topic`. */
    /* If not 0, the producer sends this many records without padding at once, and then pauses. */
    unsigned backlog;
};

struct sim_producer *producer_create(struct sim_client *client, struct history *history,
                                     const struct sim_producer_options *options);
const struct sim_producer_options *producer_options(const struct sim_producer *p);
/* Stops creating records. Records that the library has accepted are still delivered. */
void producer_pause(struct sim_producer *p);
bool producer_is_paused(const struct sim_producer *p);
uint64_t producer_pending(const struct sim_producer *p);
/* Returns true if the library has reported a fatal error, such as fencing or a lost sequence. The caller must
 * then create a new producer. */
bool producer_is_broken(const struct sim_producer *p);

#endif

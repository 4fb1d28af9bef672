/* What survivors.c shares with the readers of the protocol workload's stream. */
#ifndef SIM_BACKUP_SURVIVOR_H
#define SIM_BACKUP_SURVIVOR_H

#include "tests/sim/run_internal.h"

/* Each reads partition 0 of its topic. */
enum survivor_kind {
    SURVIVOR_NATIVE,
    SURVIVOR_KAFKA,
    SURVIVOR_KAFKA_EPOCHS,
    SURVIVOR_JETSTREAM,
    SURVIVOR_AMQP,
    SURVIVOR_AMQP1,
    SURVIVOR_PULSAR,
    SURVIVOR_EVENTS,
    SURVIVOR_KINDS
};

struct survivor {
    /* This is all that the application keeps. */
    struct survivor_position {
        int64_t next_offset;
        int32_t leader_epoch; /* Kafka's. */
        uint64_t ledger;      /* Pulsar's, or 0. */
        unsigned consumer;    /* The number of JetStream's ordered consumer. */
        uint64_t consumer_sequence;
        char event_id[64];
    } position;
    bool is_done; /* Read-only. It has a record from after the restore, and may stop. */

    struct history *history; /* This and the following fields are private. */
    const char *name, *topic;
    int64_t next_rank, first_new_rank;
};

/* Checks a record that has arrived, and advances `next_offset`. */
void survivor_receive(struct survivor *s, int64_t offset);

/* `survivors` is indexed by kind. */
struct stream_survivors *stream_survivors_create(struct run *r, struct survivor *survivors);
void stream_survivors_step(struct stream_survivors *all);
/* Drops the connections, together with the input that they have. */
void stream_survivors_disconnect(struct stream_survivors *all);

#endif

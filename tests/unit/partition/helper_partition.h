/* A broker with one partition on a fake group, and requests to it that remember their answers. */
#ifndef UNIT_PARTITION_HELPER_PARTITION_H
#define UNIT_PARTITION_HELPER_PARTITION_H

#include "tests/unit/partition/helper_fake_group.h"

/* What the broker asked of the cluster and the disk. */
struct fake_cluster {
    int open_status;   /* raft_group_open fails at once with it */
    int opened_status; /* or later */
    unsigned started;
    int started_status;
    unsigned stopped;
    unsigned failed;
    uint64_t forgotten; /* group id */
    bool clock_untrusted;
};

/* One node with one partition, "orders/3", which it leads unless told otherwise. */
struct fixture {
    struct fake_env env;
    struct metrics metrics;
    struct throttle throttle;
    struct fake_cluster cluster;
    struct broker_options options; /* change before fixture_start */
    struct broker *broker;
    struct partition_meta meta;
    struct topic_meta topic;
    struct partition *partition;
    struct fake_group *group;
    unsigned produce_callbacks;
};
void fixture_init(struct fixture *f);
void fixture_start(struct fixture *f); /* creates the broker, starts the replica, leads in term 1 */
void fixture_stop(struct fixture *f);  /* stops what runs, destroys the broker */
/* init and start, stop: for cmocka. */
int fixture_setup(void **state);
int fixture_teardown(void **state);
/* The replica is closed and started again: the fake keeps nothing; the state is the snapshot's, `next_offset`
 * its end. */
void fixture_turn(struct fixture *f);
/* Ends the read round that is due, and a turn. */
void fixture_confirm(struct fixture *f, int status);

/* ---- batches ---- */

struct batch_spec {
    int64_t producer_id;
    int16_t epoch;
    int32_t sequence;
    int32_t count;        /* of records; 0 means 1 */
    int64_t timestamp_ms; /* of each; 0: the fake wall clock's start */
    size_t value_size;
    enum batch_codec codec;
};
struct slice make_batch(const struct batch_spec *spec);
static inline struct slice plain_batch(int32_t count)
{
    return make_batch(&(struct batch_spec){.producer_id = -1, .epoch = -1, .sequence = -1, .count = count});
}
/* Of producer 9, in its first epoch. */
static inline struct batch_spec idempotent_batch(int32_t sequence, int32_t count)
{
    return (struct batch_spec){.producer_id = 9, .epoch = 0, .sequence = sequence, .count = count};
}

/* ---- a produce request that remembers its answer ---- */

struct produce {
    struct produce_req req;
    unsigned answers;
    unsigned position; /* of its callback among all callbacks */
    int status;
};
/* It has been answered, once. */
void assert_answer(const struct produce *p, int status, int64_t base_offset);
void produce(struct fixture *f, struct produce *p, const struct batch_spec *spec, int acks);
void produce_plain(struct fixture *f, struct produce *p, int32_t count, int acks);
/* Produced and committed, with turns. */
void append_committed(struct fixture *f, int32_t count);
/* Commits all that is in flight and gives the answers: for a test whose requests are about to go out of
 * scope. */
void settle(struct fixture *f);

#endif

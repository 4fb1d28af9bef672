/* A test fixture with a broker and one partition on a fake Raft group, and request helpers that record their
 * responses. */
#ifndef UNIT_PARTITION_HELPER_PARTITION_H
#define UNIT_PARTITION_HELPER_PARTITION_H

#include "tests/unit/partition/helper_fake_group.h"

/* Configures the fake cluster and disk, and records the broker's calls to them. */
struct fake_cluster {
    int open_status;   /* If nonzero, raft_group_open returns this error. */
    int opened_status; /* The status that raft_group_open passes to its callback. */
    unsigned started;
    int started_status;
    unsigned stopped;
    unsigned failed;
    struct journal_scrub scrub;
    uint64_t erased_group_id; /* The Raft group id that was last removed from the journal. */
    uint64_t wiped_group_id;
    bool is_journal_full; /* No put becomes durable. */
    bool clock_untrusted;
    bool is_behind; /* On the metadata. */
};

/* One node with one partition, "orders/3". The node is the leader unless the test changes that. */
struct fixture {
    struct fake_env env;
    struct metrics metrics;
    struct throttle throttle;
    struct fake_cluster cluster;
    struct broker_options options;             /* A test may change these before fixture_start. */
    void (*broker_created)(struct fixture *f); /* Called before the replica starts. May be NULL. */
    struct broker *broker;
    struct partition_meta meta;
    struct topic_meta topic;
    struct partition *partition;
    struct fake_group *group;
    unsigned produce_callbacks;
};
void fixture_init(struct fixture *f);
/* Creates the broker and starts the replica as leader in term 1. */
void fixture_start(struct fixture *f);
void fixture_stop(struct fixture *f); /* Stops the replica and destroys the broker. */
/* The cmocka setup and teardown functions, which wrap the three functions above. */
int fixture_setup(void **state);
int fixture_teardown(void **state);
/* Runs worker jobs and deferred tasks until none remain. */
void fixture_run(struct fixture *f);
/* Completes the pending ReadIndex request with `status`, and runs the event loop. */
void fixture_confirm(struct fixture *f, int status);
/* Replaces the partition's state with its own snapshot. */
void fixture_snapshot_and_restore(struct fixture *f);

/* ---- batches ---- */

struct batch_spec {
    int64_t producer_id;
    int16_t epoch;
    int32_t sequence;
    int32_t count;        /* Number of records; 0 means 1. */
    int64_t timestamp_ms; /* Timestamp of every record; 0 means the fake wall clock's initial time. */
    size_t value_size;
    enum batch_codec codec;
    const char *transactional_id; /* If set, the batch is transactional. */
    bool adds_partition;
    bool is_joined;
    /* For a chained producer. */
    struct chain_owner owner;
    int64_t previous_offset;
};
struct slice make_batch(const struct batch_spec *spec);
static inline struct slice plain_batch(int32_t count)
{
    return make_batch(&(struct batch_spec){.producer_id = -1, .epoch = -1, .sequence = -1, .count = count});
}
/* Returns the specification of a batch from producer 9 in epoch 0. */
static inline struct batch_spec idempotent_batch(int32_t sequence, int32_t count)
{
    return (struct batch_spec){.producer_id = 9, .epoch = 0, .sequence = sequence, .count = count};
}

/* ---- a produce request that records its response ---- */

struct produce {
    struct produce_req req;
    unsigned responses;
    unsigned position; /* Position of this request's callback among all produce callbacks. */
    int status;
};
/* Asserts that the request completed exactly once, with this status and base offset. */
void assert_response(const struct produce *p, int status, int64_t base_offset);
void produce(struct fixture *f, struct produce *p, const struct batch_spec *spec, int acks);
void produce_plain(struct fixture *f, struct produce *p, int32_t count, int acks);
/* Produces a batch of `count` records, commits it, and asserts that the request succeeded. */
void append_committed(struct fixture *f, int32_t count);
/* Commits all proposed batches and runs their callbacks. Call it before pending requests go out of scope. */
void commit_all(struct fixture *f);

#endif

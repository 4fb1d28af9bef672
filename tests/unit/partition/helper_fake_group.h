/* Stand-ins for the rooms below the broker: a Raft group with its log in memory, moved by the test step by
 * step, and the few functions of the cluster, the data directory and the journal that the broker calls. */
#ifndef UNIT_PARTITION_HELPER_FAKE_GROUP_H
#define UNIT_PARTITION_HELPER_FAKE_GROUP_H

#include "node/partition/partition.h"
#include "tests/unit/partition/helper_fake_env.h"

enum { FAKE_BATCHES_MAX = 4096, FAKE_SELF = 1 };

struct fake_batch {
    struct slice bytes;
    struct batch_header header;
    struct proposal *proposal; /* NULL once it has been answered */
    bool stored;
};

struct fake_group {
    struct fake_env *env;
    const struct raft_group_callbacks *callbacks;
    void *data;
    uint64_t raft_group_id;
    bool open;
    bool ready;
    uint64_t term;
    uint32_t leader;
    unsigned replicas;
    unsigned in_sync;
    int refuse; /* what raft_group_propose answers when not 0 */

    struct fake_batch batches[FAKE_BATCHES_MAX];
    unsigned count;     /* in the log */
    unsigned committed; /* of them, applied */
    unsigned deleted;   /* of them, by retention */
    bool deletes_range; /* ... while they are read, the first of each range */
    int64_t start_offset;

    bool async_reads; /* log_read answers in the next turn, instead of at once */
    bool is_cold;     /* the page cache holds nothing */
    bool hold_reads;  /* or when the test says so */
    int read_status;  /* what async reads and finds answer */
    struct log_read_req *reads[16];
    unsigned read_count;
    struct env_task read_task;
    struct log_find_req *finds[16];
    unsigned find_count;
    struct env_task find_task;
    struct log_range_req *range; /* at most one at a time */
    struct env_task range_task;
    int range_status;
    unsigned ranges; /* that were read */
    struct read_index_req *read_index;

    bool disk_is_full;
    int64_t retention_offset; /* what log_retention_offset says */
    int64_t retention_oldest_ms;
    uint64_t configured_segment_bytes;

    void (*opened)(void *data, struct raft_group *group, int status, const char *message);
    int open_status;
    struct env_task open_task;
    void (*closed)(void *data);
    void *closed_data;
    bool closed_clean;
    struct env_task close_task;
};

/* The leader's disk has the next `n` batches; the quorum has them. Without a turn of the loop. */
void fake_group_store(struct fake_group *g, unsigned n);
void fake_group_commit(struct fake_group *g, unsigned n);
/* Another node leads: outstanding proposals end as unknown; `keep` of the uncommitted batches stay in the
 * log. */
void fake_group_lose(struct fake_group *g, uint32_t leader, unsigned keep);
/* This node leads in a newer term: what the log has is committed first. */
void fake_group_lead(struct fake_group *g);
void fake_group_release_reads(struct fake_group *g);

#endif

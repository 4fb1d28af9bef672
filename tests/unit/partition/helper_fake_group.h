/* Fakes for the modules below the broker: a Raft group with an in-memory log, which the test advances step by
 * step, and the few cluster, data directory and journal functions that the broker calls. */
#ifndef UNIT_PARTITION_HELPER_FAKE_GROUP_H
#define UNIT_PARTITION_HELPER_FAKE_GROUP_H

#include "node/partition/partition.h"
#include "tests/unit/partition/helper_fake_env.h"

enum { FAKE_BATCHES_MAX = 4096, FAKE_SELF = 1 };

struct fake_batch {
    struct slice bytes;
    struct batch_header header;
    struct proposal *proposal; /* NULL after the proposal's callback has run. */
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
    int propose_error; /* If nonzero, raft_group_propose fails with this error. */
    int failed_status; /* The status that was passed to raft_group_fail. */

    struct fake_batch batches[FAKE_BATCHES_MAX];
    unsigned count;     /* Number of batches in the log. */
    unsigned committed; /* Number of batches that are committed and applied. */
    unsigned deleted;   /* Number of batches that retention has deleted. */
    bool deletes_range; /* Simulates retention deleting the first batch of each range during its read. */
    int64_t start_offset;

    bool async_reads;        /* Reads complete in the next loop iteration instead of immediately. */
    bool is_cold;            /* Every read misses the page cache. */
    bool hold_reads;         /* Asynchronous reads complete only in fake_group_release_reads. */
    unsigned abort_searches; /* Number of calls of log_each_abort. */
    int read_status;         /* The status of asynchronous reads and timestamp searches. */
    struct log_read_req *reads[16];
    unsigned read_count;
    struct env_task read_task;
    struct log_find_req *finds[16];
    unsigned find_count;
    struct env_task find_task;
    struct log_range_req *range; /* The pending range read; there is at most one. */
    struct env_task range_task;
    int range_status;
    unsigned ranges; /* Number of completed range reads. */
    struct read_index_req *read_index;

    bool disk_is_full;
    enum disk_space disk_space;
    uint64_t sealed_bytes, active_bytes; /* The sizes from which log_bytes_below computes its result. */
    int64_t retention_offset;            /* The offset that log_retention_offset returns. */
    int64_t retention_oldest_ms;
    uint64_t configured_segment_bytes;

    void (*opened)(void *data, struct raft_group *group, const struct error *error);
    int open_status;
    struct env_task open_task;
    void (*closed)(void *data);
    void *closed_data;
    bool closed_clean;
    struct env_task close_task;
};

/* fake_group_store makes the next `n` batches durable on the leader's disk, and fake_group_commit commits
 * them. Neither runs the event loop. */
void fake_group_store(struct fake_group *g, unsigned n);
void fake_group_commit(struct fake_group *g, unsigned n);
/* Makes another node the leader. Outstanding proposals fail with ERR_OUTCOME_UNKNOWN, and only the first
 * `keep` uncommitted batches stay in the log. */
void fake_group_lose(struct fake_group *g, uint32_t leader, unsigned keep);
/* Makes this node the leader in a new term. All batches in the log are committed before the node reports
 * ready. */
void fake_group_lead(struct fake_group *g);
void fake_group_release_reads(struct fake_group *g);

#endif

/* A test fixture: Raft groups in memory, whose cuts the test writes to a simulated bucket step by step. All
 * functions fail the test on an unexpected error. */
#ifndef UNIT_ARCHIVE_HELPER_MODEL_H
#define UNIT_ARCHIVE_HELPER_MODEL_H

#include "node/archive/restore/filler.h"
#include "tests/sim/env/sim_bucket.h"

struct model_entry {
    uint64_t term;
    int64_t offset, end_offset;
    struct slice batch;
    bool is_removed; /* By compaction, so an upload has a gap in its place. */
};

struct model_group {
    struct model_entry *entries; /* By index. Element 0 has the term and the offsets 0. */
    uint64_t first_index, last_index, snapshot_index;
    struct log_cleaning cleaning;
    int64_t zero_offset;             /* The offset of the record with the value "r-0". */
    struct bytes state;              /* For the next snapshot. */
    Flotilla__Archive__Group change; /* private from here */
    uint64_t archived_index;
};

struct model {
    struct sim *sim;
    struct logger *logger;
    struct sim_bucket *store;
    struct archive_config config;
    struct env *env;            /* Of the host that writes the archive. */
    struct bucket *bucket;      /* On that host. */
    struct catalog catalog;     /* As of the last cut. */
    struct model_group *groups; /* By id. Each begins with a configuration of the nodes 7, 8 and 9. */
    unsigned group_count;
    size_t record_bytes;                      /* The size of a header with which each record is padded. */
    char object_names[200][BUCKET_NAME_SIZE]; /* By cut; empty for a cut without a data object. */
    struct bytes object;                      /* private */
};

/* The simulation must be destroyed between model_stop and model_free. */
void model_open(struct model *m, struct sim *sim, unsigned group_count);
void model_stop(struct model *m);
void model_free(struct model *m);
struct bucket *model_open_bucket(struct model *m, struct sim_host *host);
/* Runs the simulation until `*flag` is true. */
void model_await(struct model *m, bool *flag);

/* Appends batches of one record, whose values count up: "r-0", "r-1" and so on. */
void model_append(struct model *m, uint64_t id, unsigned count);
void model_append_value(struct model *m, uint64_t id, const void *value, size_t size);
/* Appends a barrier. */
void model_elect(struct model *m, uint64_t id, uint64_t term);
/* Drops the entries from `index` on, and makes the archive's copy start over. */
void model_diverge(struct model *m, uint64_t id, uint64_t index);
/* Removes the data batches from `first` to `last`. */
void model_compact(struct model *m, uint64_t id, uint64_t first, uint64_t last);
/* These two add to the next cut: entries that are uploaded again, and a snapshot at the last entry. */
void model_rewrite(struct model *m, uint64_t id, uint64_t first, uint64_t last);
void model_snapshot(struct model *m, uint64_t id);
/* Uploads the new entries in one object, and writes a restore point. */
void model_cut(struct model *m, bool is_full);

/* A node's journal and filler in `directory`. */
struct model_node {
    struct model *model;
    struct bucket *bucket;
    struct flusher *flusher;
    struct journal *journal;
    struct filler *filler;
    bool is_done;
    struct fill_result result;
};
void model_node_open(struct model_node *n, struct model *m, struct sim_host *host, const char *directory,
                     uint32_t node_id, uint64_t journal_owner);
void model_node_close(struct model_node *n);
/* The callback for the filler's operations, whose data is the node. */
void model_node_done(void *data, const struct fill_result *result);
/* Waits for the operation and returns its status. */
int model_node_await(struct model_node *n);

#endif

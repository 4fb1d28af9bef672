/* Finds the intact batches in a replica's segment files. It reads the simulated disk directly, so the node
 * may be down, and the result does not depend on what the node has noticed. The result may omit intact
 * batches, but has no others. */
#ifndef SIM_CORRUPTION_STORED_LOG_H
#define SIM_CORRUPTION_STORED_LOG_H

#include "node/storage/format.h"
#include "tests/sim/cluster.h"

/* One or more consecutive batches of a segment. */
struct stored_run {
    uint64_t segment_index;
    struct log_position first, end;
};

/* Batches that the simulator has damaged. A scan continues after them. */
struct damage {
    struct sim_node *node;
    uint64_t raft_group_id;
    struct stored_run run;
    bool is_tail; /* No intact batch that the journal records as durable follows. */
    bool is_misdirected;
};

#define EACH_DAMAGE(d, array)                                                                                \
    for (const struct damage *d = (const struct damage *)(array)->data;                                      \
         (array)->size > 0 && (const unsigned char *)d < (array)->data + (array)->size; d++)

enum stored_state { STORED_LIVE, STORED_DURABLE }; /* The second is what a power loss would leave. */

struct stored_log {
    const struct sim_node *node;
    char directory[CLUSTER_PATH_SIZE];
    struct stored_run *batches; /* One for each batch, in the order of the files. */
    size_t count;
};

/* `damages` is an array of struct damage. */
void stored_log_init(struct stored_log *l, const struct sim_node *n, uint64_t raft_group_id,
                     enum stored_state state, const struct bytes *damages);
void stored_log_close(struct stored_log *l);
/* Returns the intact batch or gap with this entry, or NULL. */
const struct stored_run *stored_log_find(const struct stored_log *l, uint64_t index);
/* Returns true if a batch of the scan is still intact. */
bool stored_log_is_intact(const struct stored_log *l, const struct stored_run *batch);
void stored_log_path(const struct stored_log *l, uint64_t segment_index, char path[FORMAT_PATH_MAX]);

/* Returns the present entries of a directory, or NULL if it does not exist. */
const struct sim_entries *stored_directory(const struct sim_node *n, const char *path);
uint64_t stored_file_size(const struct sim_node *n, const char *path); /* Returns 0 if it does not exist. */
/* Returns true if the file has only zeros from `position` on. */
bool stored_file_ends_at(const struct sim_node *n, const char *path, uint64_t position);
/* Returns the present content, which the caller frees, or NULL if the file is missing or has a bad page. */
unsigned char *stored_file_read(const struct sim_node *n, const char *path, size_t *size);
/* Draws one of the directory's files whose name ends with `suffix`. Returns false if there is none. */
bool stored_file_draw(const struct sim_node *n, const char *directory, const char *suffix,
                      char path[FORMAT_PATH_MAX]);

#endif

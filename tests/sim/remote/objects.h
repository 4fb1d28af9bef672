/* Reads remote logs directly from a simulated bucket, without a node's reader, and without changing the run.
 * Memory is never freed. */
#ifndef SIM_REMOTE_OBJECTS_H
#define SIM_REMOTE_OBJECTS_H

#include "node/bucket/envelope.h"
#include "node/remote/remote_log.h"
#include "tests/sim/checkers/history.h"
#include "tests/sim/env/sim_bucket.h"

struct remote_objects {
    struct history *history;
    struct envelope_keys keys;
    struct known_object *known; /* By name. */
};

void remote_objects_init(struct remote_objects *o, struct history *history);
/* Fails the run if an earlier write of this name had a different content. */
void remote_objects_note_write(struct remote_objects *o, const char *name, struct slice stored);
/* Reports that the simulator has removed an object. Until it returns, a visit uses its last known children.
 */
void remote_objects_note_loss(struct remote_objects *o, const char *name);
/* Flips a bit in a batch of a chunk that a visit has seen, and makes the envelope valid again. */
void remote_objects_garble(struct remote_objects *o, const char *name, struct slice stored);

struct remote_visit {
    const struct sim_bucket *bucket;
    bool may_inherit; /* If true, an object may be in the bucket's origin instead. */
    uint64_t raft_group_id;
    const char *owner;       /* Names the log in a violation. */
    uint64_t known_sequence; /* The objects up to this sequence number are skipped. */
    void (*each)(void *data, const struct remote_part *part); /* May be NULL. Blocks are included. */
    void *data;
};
/* Visits the parts that have not been trimmed, in offset order, with a parent before its children. Fails the
 * run if an object is missing or corrupt, or if the parts have a hole or an overlap. */
void remote_objects_visit(struct remote_objects *o, const struct remote_log *log,
                          const struct remote_visit *v);

#endif

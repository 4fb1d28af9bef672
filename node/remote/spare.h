/* A *spare* is a verified second copy of a remote object, which exists while the object is overwritten. Its
 * writer deletes it (copier.h). The keeper handles the spares of writers that have crashed: it restores their
 * objects if those are damaged, and then deletes them. All functions run on the event loop. */
#ifndef REMOTE_SPARE_H
#define REMOTE_SPARE_H

#include "node/remote/remote_log.h"

#define SPARE_FOLDER "spare/"

/* Writes the text with which the names of all spares of the object begin, and returns `prefix`. */
const char *spare_prefix(uint64_t raft_group_id, struct remote_object object, char prefix[BUCKET_NAME_SIZE]);
/* Writes a new name for a spare of the object. Two writers must not share a spare, so it has a random part.
 */
void spare_name(struct env *env, uint64_t raft_group_id, struct remote_object object,
                char name[BUCKET_NAME_SIZE]);

struct spare_keeper;

/* The arguments must outlive the keeper. */
struct spare_keeper *spare_keeper_create(struct env *env, struct logger *logger, struct bucket *bucket);
void spare_keeper_destroy(struct spare_keeper *k); /* Accepts NULL. */
/* Starts a check of the spares if one is due. It deletes none if `is_writing`, which means that one of them
 * may be this node's. The caller must be allowed to write to the bucket. */
void spare_keeper_poll(struct spare_keeper *k, bool is_writing);

#endif

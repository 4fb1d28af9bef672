/* Lets the owner of a store exempt records from the reports of damage (store.h). */
#ifndef REMOTE_PROBLEMS_H
#define REMOTE_PROBLEMS_H

#include "node/remote/store.h"

typedef bool (*remote_exempt_cb)(void *data, uint64_t raft_group_id, const struct remote_part *part);
/* The store neither logs nor shows damage in a part for which `cb` returns true. NULL ends that. */
void remote_store_exempt(struct remote_store *s, remote_exempt_cb cb, void *data);

#endif

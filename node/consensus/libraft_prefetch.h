/* Loads the state of Raft groups into the CPU's cache before they are run.
 *
 * With thousands of partitions, a group has left the cache by the time its next message arrives. Its state is
 * a dozen linked objects, and the CPU would wait for each of them in turn. */
#ifndef CONSENSUS_LIBRAFT_PREFETCH_H
#define CONSENSUS_LIBRAFT_PREFETCH_H

#include <stddef.h>

struct raft_group;

/* Follows the pointers of all groups level by level, so that the loads of each level overlap. An element may
 * be NULL. */
void prefetch_groups(struct raft_group *const groups[], size_t count);

#endif

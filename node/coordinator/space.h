/* Measures a coordinator's limited spaces, so that the service can divide them among users. */
#ifndef COORDINATOR_SPACE_H
#define COORDINATOR_SPACE_H

#include <stddef.h>
#include <stdint.h>

struct group_coordinator;
struct offset_commit;

/* The last one is the memory of the classic members of all coordinators on the node. */
enum group_space { SPACE_OFFSETS, SPACE_NATIVE_MEMBERS, SPACE_CLASSIC_MEMBERS, SPACE_CLASSIC_MEMORY };

struct space_usage {
    size_t used_bytes, capacity_bytes;
};

struct space_usage coordinator_space(const struct group_coordinator *c, enum group_space space);
/* Returns the group's part of a space. That may visit all of its members. */
size_t coordinator_group_bytes(const struct group_coordinator *c, enum group_space space, const char *group);
/* Returns the user_tag of the group's creator in a space, or 0. */
uint64_t coordinator_group_creator(const struct group_coordinator *c, enum group_space space,
                                   const char *group);
/* These two visit all groups, and return those of a creator: their number, and their part of a space. */
size_t coordinator_created_groups(const struct group_coordinator *c, uint64_t creator);
size_t coordinator_created_bytes(const struct group_coordinator *c, enum group_space space, uint64_t creator);
/* Returns the size of the offsets in the open transaction of a producer, or in all for -1. */
size_t coordinator_pending_bytes(const struct group_coordinator *c, int64_t producer_id);
/* Returns about what a commit adds to SPACE_OFFSETS, with the records in flight; 0 if it adds nothing. */
size_t coordinator_commit_growth(const struct group_coordinator *c, const char *group,
                                 const struct offset_commit *commits, size_t count);
/* Returns about what a join with these topics adds to SPACE_NATIVE_MEMBERS; 0 if the member has no fewer. */
size_t coordinator_member_growth(const struct group_coordinator *c, const char *group, const char *member_id,
                                 char *const *topics, size_t topic_count);

#endif

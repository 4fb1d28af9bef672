/* The replicated state of the native consumer groups of one __consumer_offsets partition. It is kept in
 * memory and changed only by committed records, so it is identical on every replica.
 *
 *    table -- group "email": epoch, assignor -- member: description, assigned, revoking, target, epochs
 *         \-- group "audit": ...
 *
 * A member owns the partitions in its `assigned` and `revoking` sets. A partition has at most one owner in a
 * group. */
#ifndef COORDINATOR_NATIVE_GROUP_TABLE_H
#define COORDINATOR_NATIVE_GROUP_TABLE_H

#include "node/base/hash.h"
#include "node/coordinator/group/classic_messages.h"
#include "node/coordinator/group/partition_set.h"
#include "proto/bytes.h"
#include "proto/group_limits.h"
#include "proto/schema/group.pb-c.h"

/* A member's partitions: those it may read, those it must release, and its target. */
struct member_assignment {
    int64_t epoch;         /* Group epoch of the last change to `assigned` or `revoking`. */
    int64_t revoked_epoch; /* Group epoch of the last addition to `revoking`. */
    struct partition_set assigned;
    struct partition_set revoking;
    struct partition_set target;
    /* For each partition of `assigned` and then `revoking`, the group epoch since which the member has owned
     * it. NULL in a draft, and if the stored share lacks it. Owned. */
    int64_t *owned_since;
};
void member_assignment_close(struct member_assignment *s);
/* Returns the group epoch since which the member has owned the partition, 0 if that is unknown, or -1 if the
 * member does not own it. */
int64_t member_assignment_owned_since(const struct member_assignment *s, const struct topic_partition *p);
/* Sets `owned_since` from `previous`, which may be NULL, and to the assignment's epoch for other partitions.
 */
void member_assignment_set_owned_since(struct member_assignment *s, const struct member_assignment *previous);
/* Returns true if the member owns exactly its target assignment. */
bool member_assignment_is_settled(const struct member_assignment *s);

/* Returns a heap copy. Returns NULL if the encoded value fails to decode, because it would then be unreadable
 * in the log. */
Flotilla__MemberValue *member_value_copy(const Flotilla__MemberValue *value);
bool member_value_equal(const Flotilla__MemberValue *a, const Flotilla__MemberValue *b);

struct consumer_member {
    char *id;
    Flotilla__MemberValue *value; /* Never NULL once a record has been applied completely. */
    struct member_assignment share;
    UT_hash_handle hh;
};

struct consumer_group {
    char *name;
    char *protocol, *assignor;
    int64_t epoch;
    int64_t empty_since_ms;          /* 0 while the group has members. */
    uint64_t creator;                /* A user_tag, or 0. */
    struct consumer_member *members; /* Hash table keyed by member id. */
    UT_hash_handle hh;
};

struct group_table {
    struct consumer_group *groups; /* Hash table keyed by group name. */
    size_t bytes;                  /* Maximum size of the table in a snapshot. */
};

/* These three functions return the amount that their argument adds to group_table.bytes. */
size_t group_name_bytes(const char *name);
/* The result does not depend on the length of the client's id or host. */
size_t member_value_bytes(const Flotilla__MemberValue *value);
size_t member_assignment_bytes(const struct member_assignment *s);

void group_table_clear(struct group_table *t);
/* Makes every group that has members empty as of `time_ms`. */
void group_table_remove_members(struct group_table *t, int64_t time_ms);
/* Returns the group, or NULL. A member is absent from it if its member record is missing or corrupt. */
struct consumer_group *group_table_find(const struct group_table *t, const char *name);
struct consumer_member *consumer_group_member(const struct consumer_group *g, const char *id);
size_t consumer_group_size(const struct consumer_group *g);
bool consumer_group_is_stable(const struct consumer_group *g);

/* Applies a group, member or assignment record; a NULL `value` is a tombstone. Returns 0, or ERR_CORRUPT with
 * the table unchanged. */
int group_table_apply(struct group_table *t, const Flotilla__GroupKey *key, const void *value, size_t size);

/* Snapshot entries for OffsetTable.groups. They point into the table; close them after encoding. */
struct packed_groups {
    Flotilla__GroupEntry **entries;
    size_t count;
    struct packed_group *backing; /* Private. */
};
void group_table_pack(const struct group_table *t, struct packed_groups *out);
void packed_groups_close(struct packed_groups *p);
/* Restores a snapshot into an empty table. Returns 0, or ERR_CORRUPT with the table empty. */
int group_table_unpack(struct group_table *t, Flotilla__GroupEntry *const *entries, size_t count);

/* An AssignmentValue that points into a member_assignment. Close it after encoding. */
struct packed_assignment {
    Flotilla__AssignmentValue value;
    struct packed_partitions assigned, revoking, target;
};
void member_assignment_pack(const struct member_assignment *s, struct packed_assignment *out);
void packed_assignment_close(struct packed_assignment *p);

#endif

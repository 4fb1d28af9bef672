/* The in-memory table of committed offsets, which maps (group, topic, partition) to an offset. It is built
 * from GroupKey and OffsetValue records. A group is in the table only while it has at least one offset. */
#ifndef COORDINATOR_OFFSETS_OFFSETS_TABLE_H
#define COORDINATOR_OFFSETS_OFFSETS_TABLE_H

#include "node/coordinator/offsets/missed.h"
#include "proto/bytes.h"
#include "proto/schema/group.pb-c.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct offsets_table;

struct offsets_table *offsets_table_create(void);
void offsets_table_destroy(struct offsets_table *t);
void offsets_table_clear(struct offsets_table *t);

/* Sets the key's offset, or deletes it if `value` is NULL. Returns 0, or ERR_CORRUPT with the table unchanged
 * if the key or value, which come from a log or snapshot, exceed their limits. */
int offsets_table_set(struct offsets_table *t, const Flotilla__GroupKey *key,
                      const Flotilla__OffsetValue *value);

/* Sets the count of an existing offset. Has no effect if there is none, or if the value is invalid. */
void offsets_table_set_missed(struct offsets_table *t, const Flotilla__GroupKey *key,
                              const Flotilla__MissedValue *value);
Flotilla__MissedValue offsets_missed_value(const struct missed_count *count);

struct offsets_entry {
    const uint8_t *topic_id; /* Points to TOPIC_ID_SIZE bytes. */
    uint32_t partition;
    int64_t offset;
    int32_t leader_epoch;
    const char *metadata; /* Never NULL, and not zero-terminated. */
    size_t metadata_size;
    int64_t commit_time_ms;
    uint64_t retention_ms; /* As in struct offset_commit. */
    struct missed_count missed;
    const struct commit_trail *trail; /* NULL if this replica has not seen the offset move. */
};
/* Looks up one offset. Returns false if none is committed. */
bool offsets_table_find(const struct offsets_table *t, const char *group, const uint8_t *topic_id,
                        uint32_t partition, struct offsets_entry *found);
/* Calls `each` for every offset of the group. The callback must not change the table. */
void offsets_table_each(const struct offsets_table *t, const char *group,
                        void (*each)(void *data, const struct offsets_entry *entry), void *data);

/* Returns the maximum size of the table in a snapshot. */
size_t offsets_table_bytes(const struct offsets_table *t);
size_t offsets_table_group_bytes(const struct offsets_table *t, const char *group);
/* Returns the user_tag of the first user who has committed for the group, or 0. */
uint64_t offsets_table_group_creator(const struct offsets_table *t, const char *group);
size_t offsets_table_group_count(const struct offsets_table *t);
bool offsets_table_has_group(const struct offsets_table *t, const char *group);
void offsets_table_each_group(const struct offsets_table *t, void (*each)(void *data, const char *group),
                              void *data);

/* Appends the encoded `entries` field of an OffsetTable to `out`. The caller may append the other fields. */
void offsets_table_pack(const struct offsets_table *t, struct bytes *out);
/* Replaces the contents with a snapshot's entries. Returns 0, or ERR_CORRUPT with the table empty. */
int offsets_table_unpack(struct offsets_table *t, Flotilla__OffsetEntry *const *entries, size_t count);

#endif

/* Describes which partitions of a stale cut are older than the rest, and by how much. */
#ifndef ARCHIVE_CATALOG_STALENESS_H
#define ARCHIVE_CATALOG_STALENESS_H

#include "proto/schema/archive.pb-c.h"
#include <stdbool.h>

enum { STALE_NAMES_MAX = 20, STALE_NAME_SIZE = 300 };

/* A message with its storage. It points into itself, so it must not be moved. */
struct staleness {
    Flotilla__Archive__Staleness message;
    Flotilla__Archive__StalePartition items[STALE_NAMES_MAX],
        *pointers[STALE_NAMES_MAX]; /* private from here */
    char names[STALE_NAMES_MAX][STALE_NAME_SIZE];
};

void staleness_init(struct staleness *s, int64_t time_ms, uint32_t count);
/* Names a partition, unless STALE_NAMES_MAX are named already. */
void staleness_add(struct staleness *s, uint64_t group_id, const char *name, int64_t time_ms);
/* Copies `from`, which may be NULL, with timestamps in place of its times. Returns the copy, or NULL. */
const Flotilla__Archive__Staleness *staleness_show(struct staleness *s,
                                                   const Flotilla__Archive__Staleness *from,
                                                   const Flotilla__Archive__Timeline *timeline);
/* Returns the time up to which `s`, which may be NULL, proves that the Raft group is archived, or 0. */
int64_t staleness_group_time_ms(const Flotilla__Archive__Staleness *s, uint64_t group_id);

/* Sorts the ids for a header's stale_group_ids. */
void stale_groups_sort(uint64_t *ids, size_t count);
bool archive_group_is_stale(const Flotilla__Archive__Header *h, uint64_t group_id);
/* Returns true if an earlier cut may have records of the group that this one lacks. `h` may be NULL. */
bool archive_group_has_regressed(const Flotilla__Archive__Header *h, uint64_t group_id);
/* Returns the time of the newest state that can be restored as of this cut, whether it is stale or not. */
int64_t archive_state_time_ms(const Flotilla__Archive__Header *h);

#endif

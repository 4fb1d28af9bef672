/* Decides which archived entries are uploaded again. New entries arrive in small extents that share objects
 * with other Raft groups, so without that the catalog would grow with every cut, and a few live bytes would
 * keep whole objects. This module performs no I/O.
 *
 * Small extents are merged as in a size-tiered LSM tree, and objects are cleaned by their utilization as in
 * a log-structured file system (Rosenblum and Ousterhout, 1991). */
#ifndef ARCHIVE_BACKUP_REWRITE_H
#define ARCHIVE_BACKUP_REWRITE_H

#include "node/archive/catalog/catalog.h"

struct damaged_objects {
    struct id_map ids;
    uint64_t last_cut; /* All objects up to this cut count as damaged too. */
};

struct rewrite_policy {
    uint64_t final_bytes;  /* An extent of this size is not merged. */
    unsigned merge_count;  /* This many extents of one level are merged. */
    struct id_map emptied; /* The ids of the objects whose extents move to new ones. */
    struct damaged_objects damaged;
    uint64_t round; /* The caller counts the rounds. Each examines another part of a long log. */
};

/* Replaces `emptied`. It selects the objects from before `settled_ms` that are less than half used, and those
 * from before `expired_ms` that have any unused byte, so that deleted data does not stay forever. */
void rewrite_select_objects(struct rewrite_policy *p, const struct catalog *c, int64_t settled_ms,
                            int64_t expired_ms);
bool rewrite_empties(const struct rewrite_policy *p, const Flotilla__Archive__Extent *e);

/* Returns true if the group's extents from `from` to `to` - 1 may be replaced by the leader's entries, or be
 * continued by them if both are the number of extents. Otherwise the archive could end up with a record whose
 * tombstone or abort marker compaction has removed (compare log_can_copy). */
bool rewrite_is_sound(const struct catalog_group *g, size_t from, size_t to,
                      const Flotilla__Archive__Image *leader);

bool rewrite_is_damaged(const struct damaged_objects *d, const Flotilla__Archive__Extent *e);
/* Returns true if the group's snapshot or one of its extents is in a damaged object. */
bool rewrite_has_damage(const struct damaged_objects *d, const struct catalog_group *g);
/* Returns false if the group has damage that it can lose only by starting over. */
bool rewrite_can_repair(const struct rewrite_policy *p, const struct catalog_group *g,
                        const Flotilla__Archive__Image *leader);

/* Chooses at most one run of extents to replace, and fills in `range`. Returns their size, or 0. */
uint64_t rewrite_choose(const struct rewrite_policy *p, const struct catalog_group *g,
                        const Flotilla__Archive__Image *leader, Flotilla__Archive__Range *range);

#endif

/* The list of the archive's damaged objects, which the cluster metadata holds (docs/internals/archive.md).
 *
 * Any node adds a *suspect*. The controller confirms or removes it (scrubber.h), because the cause may be the
 * finder's key or mount, or the sweep. Only confirmed damage is shown and repaired. All functions run on the
 * event loop. */
#ifndef ARCHIVE_BACKUP_DAMAGE_H
#define ARCHIVE_BACKUP_DAMAGE_H

#include "proto/schema/archive.pb-c.h"
#include <stdbool.h>

/* The controller reduces the confirmed remote objects to this number, and also the others. */
enum { DAMAGE_LISTED_MAX = 32 };

typedef Flotilla__Archive__Damage archive_damage;
typedef Flotilla__Archive__Integrity archive_integrity;

struct backup;

/* Adds a copy to the list, unless that covers it. The node retries until it has succeeded. It drops what
 * exceeds a limit, because confirmed damage makes the controller verify everything. */
void damage_suspect(const struct backup *b, const archive_damage *d);
/* Returns this node's view of the list. It is valid until the next loop iteration. */
const archive_integrity *damage_list(const struct backup *b);

/* The pointers are NULL without such damage, and valid until the next loop iteration. */
struct damage_summary {
    const archive_damage *blocking; /* The newest restore point cannot be restored without it. */
    const archive_damage *remote;   /* The newest restore point has remote records in it. */
    const archive_damage *replaced; /* The last one that only earlier restore points need. */
    unsigned count;
    bool has_suspects;
};
struct damage_summary damage_summarize(const struct backup *b);
/* Returns true if a restore of this cut may need a damaged object. Returns false for the cut 0. */
bool damage_may_affect(const struct backup *b, uint64_t cut);
/* Returns the same for any cut from `first` to `last`, none of which builds on a cut before `full_cut`. */
bool damage_may_affect_range(const struct backup *b, uint64_t full_cut, uint64_t first, uint64_t last);
/* Returns the time from which no restore point needs a damaged cut or data object, or 0 if there is no such
 * restore point. */
int64_t damage_intact_since_ms(const struct backup *b);

/* ---- for the rest of the backup ---- */

struct damage_keeper *damage_keeper_create(struct backup *b);
void damage_keeper_destroy(struct damage_keeper *k);
/* Stores this node's suspects, and lets its replicas repair the damaged chunks. Call it periodically. */
void damage_keeper_poll(struct damage_keeper *k);

/* Returns the entry that already stands for the object of `d`, or NULL. */
archive_damage *damage_find_cover(const archive_integrity *list, const archive_damage *d);
/* Returns the Raft group of a remote object, and 0 for any other. */
uint64_t damage_group(const archive_damage *d);
/* Returns true for a remote object whose loss the operator has accepted (remote_losses.h). */
bool damage_is_given_up(const struct backup *b, const archive_damage *d);

/* Returns a copy of the list to change, or NULL while this node is storing another one. */
archive_integrity *damage_edit(const struct backup *b);
void damage_add(archive_integrity *list, const archive_damage *d); /* Copies `d`. */
void damage_remove(archive_integrity *list, size_t index);
/* Stores the copy if it has changed, and frees it. Call it in the loop iteration of damage_edit. A failure is
 * not reported, so the caller must repeat a change until the list shows it. */
void damage_commit(const struct backup *b, archive_integrity *list);

#endif

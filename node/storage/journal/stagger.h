/* Spreads the lazy flushes of a host's journals over their interval. The same load starts the timers of all
 * cores at the same moment, and the WAL's next sync would then wait for two syncs of every core. */
#ifndef STORAGE_JOURNAL_STAGGER_H
#define STORAGE_JOURNAL_STAGGER_H

#include <stdint.h>

struct journal;

/* Gives the journal the time slot of `core`. With a `core_count` of 1, it has no effect. */
void journal_stagger(struct journal *j, uint32_t core, uint32_t core_count);
/* Starts the flush of the lazy records now, whatever the time slot is. */
void journal_flush_now(struct journal *j);

#endif

/* The controller's care for the archive's health. It reads the archive back in *passes* at a limited rate,
 * and maintains the list of damage.h. All functions run on the event loop. */
#ifndef ARCHIVE_BACKUP_SCRUBBER_H
#define ARCHIVE_BACKUP_SCRUBBER_H

#include "node/archive/backup/coordinator.h"

/* Continues the pass of the previous controller. */
struct archive_scrubber *archive_scrubber_create(struct backup_coordinator *c);
void archive_scrubber_destroy(struct archive_scrubber *s);
/* Abandons the pass, and makes the next one due. */
void archive_scrubber_restart(struct archive_scrubber *s);
/* Returns when the last complete pass ended, or 0. */
int64_t archive_scrubber_verified_ms(const struct archive_scrubber *s);

/* For the next two, the coordinator's catalog must be at the newest cut in the bucket. */

/* Makes the coordinator's policy replace the damaged data objects. Returns true if the newest cut builds on a
 * damaged one, so that a full cut must come first. */
bool archive_scrubber_plan_repairs(struct archive_scrubber *s);
/* Updates which restore points need the damaged objects, and starts a pass if one is due. */
void archive_scrubber_review(struct archive_scrubber *s);
/* Returns true if a pass that began at or after this cluster time has ended, and no further one is due. */
bool archive_scrubber_has_verified_since(const struct archive_scrubber *s, int64_t since_ms);

#endif

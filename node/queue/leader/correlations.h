/* Remembers a fingerprint of the correlation id of each record that a search has read. Requesters open a
 * consumer for each reply, and without it every one of them would read the entire backlog. */
#ifndef QUEUE_LEADER_CORRELATIONS_H
#define QUEUE_LEADER_CORRELATIONS_H

#include "node/base/sorted_set.h"
#include "proto/batch.h"

enum { CORRELATIONS_PER_PAGE = 1024 };

/* A zeroed struct is empty. It takes 4 bytes for each offset, and at most 16 MiB. */
struct correlations {
    struct sorted_set pages; /* Read-only. */
};

uint32_t correlation_fingerprint(const unsigned char *id, size_t size); /* Never returns 0. */
void correlations_add(struct correlations *c, int64_t offset, const struct record *record);
/* Returns the first offset from `offset` on whose record may have the id, or the end of that offset's page.
 */
int64_t correlations_skip(const struct correlations *c, int64_t offset, uint32_t fingerprint);
/* Frees the pages that end at or below `offset`. */
void correlations_release_below(struct correlations *c, int64_t offset);

#endif

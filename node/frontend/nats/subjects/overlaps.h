/* Limits the subscriptions that one message can reach, because it is routed in one step. Internal to
 * node/frontend/nats/subjects/.
 *
 * A subject matches only a few dozen distinct patterns that have at most two wildcards among their first
 * eight tokens, and none later. Every other subscription of a session counts as overlapping, and a user may
 * have a limited number of those. */
#ifndef FRONTEND_NATS_SUBJECTS_OVERLAPS_H
#define FRONTEND_NATS_SUBJECTS_OVERLAPS_H

#include "node/base/id_map.h"
#include "node/session/session.h"

/* A zeroed struct is empty. All fields are private. */
struct overlaps {
    struct id_map patterns; /* The claims that do not overlap, by session and pattern. */
    struct id_map users;    /* The number of the other claims, by user. */
};

/* A subscription's part. All fields are private. */
struct overlap_claim {
    uint64_t id;
    bool overlaps;
};

/* Returns the highest number of overlapping subscriptions that one user has. */
unsigned overlaps_most(const struct overlaps *o);
/* Returns false if the subscription would exceed the limit. */
bool overlaps_add(struct overlaps *o, struct overlap_claim *claim, const struct session *session,
                  const char *pattern);
void overlaps_remove(struct overlaps *o, const struct overlap_claim *claim);
void overlaps_close(struct overlaps *o);

#endif

/* Deletes the remote objects that neither a partition nor a restore point needs
 * (docs/internals/remote-storage.md). All functions run on the event loop. */
#ifndef ARCHIVE_REMOTE_SWEEP_H
#define ARCHIVE_REMOTE_SWEEP_H

#include "node/archive/catalog/catalog.h"

struct remote_sweep;

struct remote_sweep_options {
    struct env *env;
    struct logger *logger;
    struct bucket *bucket;
    uint64_t boundary; /* The number of a cut. The bucket must have no earlier one left. */
    /* A later cut of the same archive, or the same one. What the sweep needs of it is copied. */
    const struct catalog *newest;
    /* Runs once unless the sweep is destroyed before, and never from inside remote_sweep_start. It may
     * destroy the sweep. Failures are logged, and the next sweep makes up for them. */
    void (*done)(void *data);
    void *data;
};

struct remote_sweep *remote_sweep_start(const struct remote_sweep_options *options);
/* Returns true if the sweep, which may be NULL, deletes nothing of the stale groups of this cut. */
bool remote_sweep_spares(const struct remote_sweep *s, const Flotilla__Archive__Header *h);
void remote_sweep_destroy(struct remote_sweep *s); /* Accepts NULL. */

#endif

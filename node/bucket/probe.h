/* Checks that a store lets exactly one of several concurrent writers create an object. Some stores ignore the
 * condition, and others check it and write in two steps. A probe cannot exclude a rare race. */
#ifndef BUCKET_PROBE_H
#define BUCKET_PROBE_H

#include "node/bucket/bucket.h"

#define PROBE_FOLDER "probe/"

struct probe;

/* `done` runs once unless the probe is destroyed first, and never from inside this call. The error's code is
 * 0 after a success. */
struct probe *probe_create(struct bucket *b, struct env *env,
                           void (*done)(void *data, const struct error *error), void *data);
void probe_destroy(struct probe *p);

#endif

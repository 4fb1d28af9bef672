/* The number of event loops among which a host divides its threads, its descriptors and the disk's bandwidth
 * (docs/decisions/0016-a-node-for-each-core.md). */
#ifndef ENV_CORE_COUNT_H
#define ENV_CORE_COUNT_H

struct env;

/* Call this before the first job. */
void env_set_core_count(struct env *env, unsigned count);
/* Returns 1 unless it has been set. [worker] */
unsigned env_core_count(const struct env *env);

#endif

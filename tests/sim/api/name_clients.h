/* Clients that declare, use and delete the same names through random nodes. They check that each request sees
 * the changes that had completed before it began. */
#ifndef SIM_API_NAME_CLIENTS_H
#define SIM_API_NAME_CLIENTS_H

#include "tests/sim/api/caller.h"
#include "tests/sim/clients/workload.h"

enum { NAME_KINDS = 4, NAME_READERS = 3, NAME_CALLERS = NAME_KINDS * (1 + NAME_READERS) };

struct name_clients;

/* Uses NAME_CALLERS elements of `callers`. The cluster must not lose committed changes afterwards. */
struct name_clients *name_clients_create(struct caller *callers, const struct workload *workload);
void name_clients_step(struct name_clients *n);

#endif

/* The first start of a node that has the setting `join`. The node asks a running cluster for its id, and
 * stores the response in its empty data directory. From then on, node_start needs only that directory.
 *
 * The node stores a random directory id before its first request, and the controller gives the same node id
 * to every request with that directory id. The identity file is written last. A join that is interrupted at
 * any step is therefore simply repeated. */
#ifndef APP_JOIN_H
#define APP_JOIN_H

#include "node/config/config.h"
#include "node/env/env.h"

struct node_join;

/* Returns true if node_join_start must succeed before node_start can. Blocks. */
bool node_must_join(struct env *env, const struct node_config *config);
/* Starts to join, and retries for as long as the cluster is unreachable or has no controller. `config` is
 * copied. Returns an error and a message for the operator, or 0 and later calls `cb` exactly once, after
 * `*join` has been freed: with 0, with ERR_CANCELED, or with the error and message of a rejection. */
int node_join_start(struct env *env, const struct node_config *config, struct node_join **join,
                    void (*cb)(void *data, int status, const char *message), void *data, struct error *error);
/* Ends the join soon. The cluster may have admitted the node already; the next start then completes the join.
 * The callback still runs. */
void node_join_cancel(struct node_join *join);
/* Returns the logger of the join, which is freed before `cb` is called. */
struct logger *node_join_logger(struct node_join *join);

#endif

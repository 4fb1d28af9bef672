/* The life cycle of the module that provides cluster_time.h. */
#ifndef CLUSTER_CLOCK_CLOCK_H
#define CLUSTER_CLOCK_CLOCK_H

#include "node/cluster/common/problems.h"
#include "node/cluster/common/view.h"

/* The caller frees the result with free(), after clock_stop. */
struct cluster_clock *clock_create(struct cluster *c, const struct cluster_options *options);
void clock_start(struct cluster *c);
void clock_stop(struct cluster *c);
/* Returns the time for an address book that is about to be written. */
void clock_save(struct cluster *c, struct address_book *book);
void clock_check(const struct cluster *c, struct problem_list *list);
/* Handles RPC_REQUEST_CLOCK. `data` is the cluster. */
void clock_handle_request(void *data, struct rpc_call *call, const struct rpc_received *request);

#endif

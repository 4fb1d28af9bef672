/* A test fixture: three simulated nodes that back up the topic "t" to a model of S3. */
#ifndef UNIT_ARCHIVE_BACKUP_FIXTURE_H
#define UNIT_ARCHIVE_BACKUP_FIXTURE_H

#include "node/app/node_internal.h"
#include "node/archive/catalog/history.h"
#include "tests/sim/env/sim_bucket.h"
#include "tests/unit/support/local_nodes.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, INTERVAL_MS = 500, WINDOW_MS = 8000, SETTLE_MS = 6 * INTERVAL_MS, PENDING = 1 };

extern struct local_nodes nodes, *const cluster;
extern struct sim_bucket *store;
extern struct catalog catalog;
extern struct history_req history;
extern struct client client;
extern uint8_t topic_id[16];

void run_ms(uint64_t ms);
void open_cluster(uint64_t seed);
void close_cluster(void);
int set_up(void **state);
int tear_down(void **state);
struct service *service(unsigned index);
const Flotilla__Archive__Status *status(void);
void produce_to(const char *topic, const uint8_t id[16], uint32_t partition);
bool is_done(void *result);
int load_restore_point(int64_t at_ms, bool allows_stale);
int64_t archived_records(int64_t at_ms, bool allows_stale);
int64_t now_ms(void);
void lose_only_replica(void);
void restart_nodes(void);
void on_changed(struct cluster_op *op);
/* Checks that the backup writes no cut and raises its alert, until the operator restarts it. */
void assert_awaits_restart(const char *failure);
void lose_all_cuts(void);

#endif

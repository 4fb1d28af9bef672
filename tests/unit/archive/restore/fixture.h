/* A test fixture: simulated clusters that share a model of S3. `primary` has archived one batch in each
 * partition of the topic "t". A test opens `host` and `other` as it needs them. */
#ifndef UNIT_ARCHIVE_RESTORE_FIXTURE_H
#define UNIT_ARCHIVE_RESTORE_FIXTURE_H

#include "node/app/node_internal.h"
#include "node/archive/restore/restore.h"
#include "node/bucket/bucket.h"
#include "tests/sim/env/sim_bucket.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/local_nodes.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { INTERVAL_MS = 500, SETTLE_MS = 6 * INTERVAL_MS, PATIENCE_MS = 120000, PARTITIONS = 3, RECORDS = 20 };
static const uint64_t ms = 1000000;

extern struct sim_bucket *store;
extern struct local_nodes primary, host, other;
extern uint8_t topic_id[16];
extern uint64_t seed;
extern enum start_role start_as;
extern char message[sizeof((struct client *)0)->message];

void run_ms(struct local_nodes *c, uint64_t duration_ms);
void attach(struct local_nodes *c);
void open_cluster(struct local_nodes *c, unsigned count);
void close_cluster(struct local_nodes *c);
void start_again(struct local_nodes *c, unsigned index);
bool is_serving(const struct node *n);
struct restore_status status_of(struct local_nodes *c);
int call(struct local_nodes *c, const char *operation, const char *arguments);
void succeed(struct local_nodes *c, const char *operation, const char *arguments);
/* Checks that a cluster whose archive is ahead rejects writes, and accepts that loss. */
void accept_rollback(struct local_nodes *c);
int restore_at(int64_t at_ms);
bool has_switched(const struct node *n);
void await_switch(struct local_nodes *c);
void await_phase(struct local_nodes *c, enum restore_phase phase);
/* Returns the partition's skipped offsets. The other helpers take offsets that do not count them. */
const struct offset_set *connect_to_leader(struct local_nodes *c, uint32_t partition, struct client *client);
/* Appends a batch to each partition. Returns the first error. */
int append(struct local_nodes *c, const char *prefix, int64_t expected_offset);
/* Checks that each partition ends with the batch at this offset, and accepts the next one. */
void expect_last_batch(struct local_nodes *c, const char *prefix, int64_t offset);
void archive_batch(const char *prefix, int64_t offset);
const char *newest_object(const char *folder, char name[BUCKET_NAME_SIZE]);
int set_up(void **state);
int tear_down(void **state);
/* Starts `other` from a snapshot of `c`. */
void open_copy(const struct local_nodes *c);
/* Each step that matters ends with a sync. */
void disturb_until_switched(struct local_nodes *c);

struct sized_object {
    char name[BUCKET_NAME_SIZE];
    size_t size;
};

void keep_largest(void *data, const char *name, const void *bytes, size_t size);
void write_bulk_records(void);
/* Only t/0 needs the damaged bytes. */
void damage_bulk_records(bool loses);
void open_standby(struct local_nodes *c, unsigned count);
/* Only stale cuts have the batch "second". */
void archive_later_state(void);

#endif

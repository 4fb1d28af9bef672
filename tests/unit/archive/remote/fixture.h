/* A test fixture: simulated clusters that share a model of S3. `primary` has a topic with remote records. A
 * test opens `host` and `other` as it needs them. */
#ifndef UNIT_ARCHIVE_REMOTE_FIXTURE_H
#define UNIT_ARCHIVE_REMOTE_FIXTURE_H

#include "node/app/node_internal.h"
#include "node/archive/remote/location.h"
#include "node/bucket/bucket.h"
#include "tests/sim/env/sim_bucket.h"
#include "tests/unit/support/local_nodes.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

/* Unlike a directory, a prefix is shared. */
#define OWN_PREFIX "s3://backups/shop/own?endpoint=http://bucket.test"

enum { INTERVAL_MS = 500, SETTLE_MS = 6 * INTERVAL_MS, RECORDS = 120, OBJECTS_MAX = 256, KEY_ID_AT = 4 };
static const uint64_t ms = 1000000;

extern struct sim_bucket *store;
extern struct local_nodes primary, host, other;
extern char source_url[CONFIG_PATH_SIZE], message[sizeof((struct client *)0)->message];

#define WAIT(c, condition)                                                                                   \
    for (unsigned waited_ms = 0; !(condition); waited_ms += 100, run_ms(c, 100))                             \
    assert_true(waited_ms < 200000)

void run_ms(struct local_nodes *c, uint64_t duration_ms);
/* `url` replaces that of the shared bucket, unless it is NULL. */
void open_cluster(struct local_nodes *c, unsigned count, const char *url);
/* Returns the node's index. */
unsigned kill_controller(struct local_nodes *c);
void revive(struct local_nodes *c, unsigned index);
void slow_down_bucket(uint64_t latency_ms);
void close_cluster(struct local_nodes *c);
int call(struct local_nodes *c, json_t **result, const char *operation, const char *arguments);
void succeed(struct local_nodes *c, const char *operation, const char *arguments);
const struct metadata *metadata(const struct local_nodes *c);
void await_switch(struct local_nodes *c);
void restore_from(struct local_nodes *c, const char *url);
/* Returns true if the member `remote_copy` of the restore's status contains the text. */
bool copy_status_has(struct local_nodes *c, const char *text);
bool is_independent(struct local_nodes *c);
const struct partition *replica(const struct local_nodes *c, const char *topic);
void write_records(struct local_nodes *c, unsigned count);
/* Checks that the topic has all records, and that most of them are not on the disk. */
void expect_history(struct local_nodes *c, const char *topic);

struct objects {
    char names[OBJECTS_MAX][BUCKET_NAME_SIZE];
    uint32_t key_ids[OBJECTS_MAX];
    size_t count;
};

/* The first one is the first chunk of the oldest topic. */
struct objects remote_objects(void);
void lose_remote_objects(void);
size_t count_objects(const char *prefix);
/* Also empties the caches. */
void restart_nodes(struct local_nodes *c);
int set_up(void **state);
int set_up_cores(void **state);
int tear_down(void **state);
int copy_topic(struct local_nodes *c, int64_t at_ms);

#endif

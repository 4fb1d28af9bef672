/* A simulated cluster with the topic `t`, in which a test corrupts entries of the Raft group `group_id`. Most
 * tests write a short history, and repeat it for each run of entries that could be corrupt and each way to
 * find the hole. */
#ifndef TESTS_APP_HOLES_FIXTURE_H
#define TESTS_APP_HOLES_FIXTURE_H

#include "node/app/node_internal.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/partition/internal.h"
#include "tests/unit/support/router_fixture.h"
#include <inttypes.h>
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { SCRUB_MS = 2000, FIRST_OWN_INDEX = 3, ENTRIES_MAX = 128, OFFSETS_MAX = 64 };

enum finding {
    APPLIED,   /* The snapshot covers the hole, and the scrubber finds it. */
    UNAPPLIED, /* The replica needs the entries to start. */
    BLOCKED,   /* The snapshot covers the hole, but the index file is lost too. */
    FINDINGS
};

struct entry {
    uint64_t position;
    int64_t offset;
};

extern struct router_fixture f;
extern uint64_t group_id;
extern char scenario[96];                 /* Describes the last corruption. */
extern struct entry entries[ENTRIES_MAX]; /* The log before the corruption, by index. Set by list_entries. */
extern uint64_t end_index;

static struct local_nodes *const cluster = &f.cluster;
static struct test_publisher *const publisher = &f.publishers[0];
static struct test_receiver *const receiver = &f.receivers[0];

void open_cluster(unsigned nodes, const char *settings);
struct partition *replica(unsigned node);
struct partition *leading(void);
void write_batch(unsigned records);
void stop_all(void);
void start_all(void);
void list_entries(void);
uint64_t index_of(int64_t offset);
/* Stops all nodes, and flips a bit in each of the entries on the first `nodes`. */
void stop_and_corrupt(unsigned nodes, uint64_t first, uint64_t end, enum finding finding);
void corrupt(uint64_t first, uint64_t end, enum finding finding);
/* Undoes the flip on node 0. The last byte of a batch counts the headers of its last record, so it was 0. */
void heal(uint64_t index);
/* Returns the newest loss, or NULL. */
const Flotilla__KnownLoss *loss(void);
void await_loss(uint64_t first, uint64_t end);
/* `commits` decides each undecided transaction by its first offset, and may be NULL if there is none. */
void accept_loss(const bool *commits);
int print_last_scenario(void **state);

#endif

/* Runs drivers/probes.py, and counts the successes of its clients: native queues, HTTP, SQS, JetStream,
 * subjects and administration. Each function fails the test on an error. */
#ifndef TESTS_TORTURE_PROBES_H
#define TESTS_TORTURE_PROBES_H

#include "tests/torture/driver.h"
#include "tests/torture/torture.h"

enum { PROBE_KINDS = 8, PROBE_CLIENTS = (PROBE_KINDS - 1) * NODES + 1 /* The native one is not per node. */ };

struct probe {
    char kind[32];
    unsigned nodes;       /* Its home nodes, as a set of node_bit(). 0 if it chooses its nodes itself. */
    _Atomic bool is_away; /* Whether its latest success was on other nodes. */
    _Atomic uint64_t successes;
};

struct probes {
    /* Optional, and set before probes_start. */
    const char *tool; /* The flotilla that is the native client, instead of this build's. */
    bool fails_over;  /* A client tries the next node after a failure, instead of staying at home. */
    /* Read-only. */
    struct probe clients[PROBE_CLIENTS];
    _Atomic unsigned count; /* Private, like the following fields. */
    struct driver driver;
    pthread_t thread;
};

/* Waits until every client has had a success. */
void probes_start(struct probes *p, struct scenario *s);
/* Sends the clients that have failed over back to their home nodes, and waits until they work there. */
void probes_recall(struct probes *p);
void probes_stop(struct probes *p);

#endif

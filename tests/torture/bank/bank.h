/* The torture test's transaction workload. Tellers move money between accounts by writing to a ledger topic,
 * an auditor reads the ledger meanwhile, and a bookkeeper derives a compacted topic of balances from it.
 * verifier.h defines the guarantees. Call every function from the test's thread; each fails the test on an
 * error. */
#ifndef TESTS_TORTURE_BANK_BANK_H
#define TESTS_TORTURE_BANK_BANK_H

#include "tests/torture/bank/clients.h"

enum { TELLERS = 4 };

struct bank {
    struct scenario *scenario;
    struct bank_workload workload;
    struct teller tellers[TELLERS];
    struct bank_worker bookkeeper;
    struct auditor {
        struct bank_worker worker;
        struct driver driver;
        struct bank_view view;
    } auditor;
    struct bank_worker *workers[TELLERS + 2]; /* All of the above. */
};

/* Creates the topics, starts the clients for a run of `minutes`, and waits until they make progress. With
 * `disturbs_tellers`, their processes are sometimes killed or frozen. */
void bank_start(struct bank *bank, struct scenario *scenario, unsigned minutes, bool disturbs_tellers);
/* Waits until every producer has committed again, and the auditor has received another entry. */
void bank_wait_progress(struct bank *bank);
/* Kills the tellers in the middle of a transfer, waits until the last stable offsets reach the end, rereads
 * both topics, prints the results and verifies them. */
void bank_verify(struct bank *bank);

#endif

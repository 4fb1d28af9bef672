/* The bank's producers. Each runs on its own thread, and reports a failure in its `worker`. */
#ifndef TESTS_TORTURE_BANK_CLIENTS_H
#define TESTS_TORTURE_BANK_CLIENTS_H

#include "tests/cluster/support/harness.h"
#include "tests/torture/bank/verifier.h"
#include "tests/torture/driver.h"

/* The prefix of the bank's topics and transactional ids, and the name of its user and its consumer group. */
#define BANK_NAME     "bank"
#define BANK_LEDGER   "bank-ledger"
#define BANK_BALANCES "bank-balances"

enum { TELLER_RATE_MAX = 50 /* Transfers per second. */ };

struct bank_workload {
    const struct scenario *scenario;
    bool disturbs_tellers;
    struct client_profile user;
    char program[4200], log_path[4200]; /* Of the driver. */
    struct bank_verifier verifier;
    _Atomic uint64_t next_number;
    _Atomic unsigned next_fault;
};

struct bank_worker {
    struct bank_workload *workload;
    char name[32]; /* Also the transactional id. */
    unsigned seed;
    pthread_t thread;
    _Atomic uint64_t progress;
    _Atomic bool is_stopping, has_failed;
    char error[512]; /* Valid once has_failed is set. */
};

/* ---- teller.c ---- */

enum teller_plan {
    TELLER_COMMIT,
    TELLER_ABORT,
    TELLER_KILL_OPEN,       /* Kill the producer between the debit and the credit. */
    TELLER_KILL_COMMITTING, /* Kill it around the time of its commit request. */
    TELLER_FREEZE,          /* Freeze it for longer than its transaction timeout, and then continue. */
    TELLER_ZOMBIE,          /* Freeze it, start a successor, and then let it try to continue. */
    TELLER_PLANS
};

/* Makes transfers through a series of librdkafka processes with the same transactional id. Its progress is
 * the number of acknowledged transfers. It leaves a transaction open when it stops. */
struct teller {
    struct bank_worker worker;
    uint64_t played[TELLER_PLANS]; /* Read it after the thread has ended. */
    struct driver driver;          /* Private. Its pid is 0 between two processes. */
};
void *teller_main(void *teller);

/* ---- bookkeeper.c ---- */

/* Consumes the ledger with libflotilla, exactly once, and writes each account's new balance to the compacted
 * topic: the key and the value are decimal numbers, and a balance of zero is a tombstone. It aborts some
 * transactions on purpose. Its progress is the number of entries in its committed transactions. */
void *bookkeeper_main(void *worker);

#endif

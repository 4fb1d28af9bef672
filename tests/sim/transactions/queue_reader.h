/* A queue that is attached to the input topic, and a worker that acknowledges all its messages. The worker
 * runs on the administrator's machine and reports to the history (transaction_history.h). */
#ifndef SIM_TRANSACTIONS_QUEUE_READER_H
#define SIM_TRANSACTIONS_QUEUE_READER_H

#include "tests/sim/clients/workload.h"
#include "tests/sim/transactions/transaction_history.h"

/* Creates the queue after a random delay, and then starts the worker. The topic must exist. The memory is
 * never freed. */
void txn_queue_reader_start(struct workload *workload, struct txn_history *history);

#endif

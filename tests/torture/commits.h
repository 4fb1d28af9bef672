/* Checks that the committed offsets of one consumer group never go back: a query must return at least every
 * offset that was confirmed to the consumer, or returned by a query, before the query began.
 *
 * One thread may confirm while another one queries. Any thread may read the atomic fields. */
#ifndef TESTS_TORTURE_COMMITS_H
#define TESTS_TORTURE_COMMITS_H

#include "client/cli/workload/verifier.h"

/* Zero-initialize it. The offset 0 also stands for "nothing committed". */
struct commits {
    _Atomic uint64_t confirmed[LEDGER_PARTITIONS_MAX]; /* the highest that was confirmed to the consumer */
    _Atomic uint64_t stored[LEDGER_PARTITIONS_MAX];    /* the highest that a query returned */
    _Atomic uint64_t regressions;
    uint64_t minimum[LEDGER_PARTITIONS_MAX]; /* private: the least that the pending query may return */
};

void commits_confirm(struct commits *commits, unsigned partition, uint64_t offset);

/* Call before the query is sent. A query that fails needs no commits_query_end. */
void commits_query_begin(struct commits *commits);
void commits_query_end(struct commits *commits, const uint64_t offsets[LEDGER_PARTITIONS_MAX]);

#endif

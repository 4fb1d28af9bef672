/* Checks that the committed offsets of one consumer group never decrease. An offset query must not return
 * less than any commit that was acknowledged before the query began, or less than any earlier query.
 *
 * One thread may record acknowledged commits while another one queries. Any thread may read the atomic
 * fields. */
#ifndef TESTS_TORTURE_COMMITS_H
#define TESTS_TORTURE_COMMITS_H

#include "tests/cluster/support/verifier.h"

/* Must be zero-initialized. Offset 0 also means that nothing is committed. */
struct commits {
    /* Highest offset whose commit was acknowledged to the consumer. */
    _Atomic uint64_t confirmed[VERIFIER_PARTITIONS_MAX];
    _Atomic uint64_t stored[VERIFIER_PARTITIONS_MAX]; /* Highest offset that a query returned. */
    _Atomic uint64_t regressions;
    /* Private: lowest offset that the pending query may return. */
    uint64_t minimum[VERIFIER_PARTITIONS_MAX];
};

void commits_confirm(struct commits *commits, unsigned partition, uint64_t offset);

/* Call before the query is sent. A query that fails needs no commits_query_end. */
void commits_query_begin(struct commits *commits);
void commits_query_end(struct commits *commits, const uint64_t offsets[VERIFIER_PARTITIONS_MAX]);

#endif

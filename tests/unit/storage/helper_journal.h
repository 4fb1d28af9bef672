/* Helpers to open, close and check the fixture's journal. */
#ifndef UNIT_STORAGE_HELPER_JOURNAL_H
#define UNIT_STORAGE_HELPER_JOURNAL_H

#include "tests/unit/storage/helper_log.h"

/* Waits until the sequence number is durable. */
void fixture_sync_journal(struct fixture *f, uint64_t sequence);
void fixture_reopen_journal(struct fixture *f);
/* Tries to open the journal. Returns like journal_open. */
int fixture_try_journal(struct fixture *f, struct error *error);
/* Returns the path of one journal copy. It is valid until the next call for the same copy. */
const char *fixture_journal_copy(const struct fixture *f, unsigned copy);
/* Checks a group's state. `snapshot` is a string, which is empty if no snapshot is expected. */
void fixture_expect_group(struct fixture *f, uint64_t id, uint64_t term, uint64_t vote,
                          uint64_t durable_index, bool corrupt, const char *snapshot);

#endif

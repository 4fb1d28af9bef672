/* Helpers to prepare logs for corruption and to check the result of recovery. */
#ifndef UNIT_STORAGE_HELPER_RECOVERY_H
#define UNIT_STORAGE_HELPER_RECOVERY_H

#include "tests/unit/storage/helper_log.h"

struct inner_segments {
    uint64_t second; /* Base index of the second segment. */
    uint64_t third;
    char second_path[HELPER_PATH_MAX];
    char third_path[HELPER_PATH_MAX];
};

/* Opens a log with at least five segments, all durable. */
struct inner_segments fixture_several_segments(struct fixture *f);

void fixture_put_durable_index(struct fixture *f, uint64_t durable_index);
bool fixture_is_marked_corrupt(struct fixture *f);
/* Opens the log and expects a truncation at `index`, with the corruption recorded in the journal. */
void fixture_expect_corruption(struct fixture *f, uint64_t index);
/* Opens the log and expects it to end at `last_index`, without corruption. */
void fixture_expect_unsynced_end(struct fixture *f, uint64_t last_index);
/* Returns the log's last index before the corruption, as recorded in the journal, or 0 if it is unknown. */
uint64_t fixture_known_end(struct fixture *f);

#endif

/* The fixture of the storage tests: a log in a temporary directory, batch generators, and a model of the
 * log's expected contents. */
#ifndef UNIT_STORAGE_HELPER_LOG_H
#define UNIT_STORAGE_HELPER_LOG_H

#include "node/base/prng.h"
#include "node/storage/log/log.h"
#include "proto/marker.h"
#include "tests/unit/run_until.h"
#include "tests/unit/storage/helper_faults.h"
#include "tests/unit/storage/helper_files.h"

/* ---- the model ---- */

struct model_entry {
    struct log_entry entry; /* Holds a reference to its bytes. */
    int64_t base_offset;
    int64_t next_offset;
    int64_t timestamp_ms; /* Timestamp of all records in the batch. */
};

struct model {
    struct model_entry *entries;
    size_t n;
    uint64_t first_index;
    int64_t first_offset;
    uint64_t term;
};

/* ---- the fixture ---- */

enum { HELPER_PATH_MAX = 512 };

struct fixture {
    struct env *env;
    struct faults faults;
    char directory[HELPER_PATH_MAX]; /* A temporary directory, removed at tear-down. */
    char log_directory[HELPER_PATH_MAX];
    char journal_path[HELPER_PATH_MAX];
    struct journal *journal;
    struct flusher *flusher;
    struct log *log;
    struct log_options options;   /* Options for the next open. */
    struct log_recovery recovery; /* Result of the last open. */
    int open_status;
    int failures;          /* Number of calls of options.failed. */
    int failure;           /* Status passed to the last such call. */
    unsigned appended;     /* Number of append callbacks so far. */
    int append_status;     /* Status of the last append callback. */
    uint64_t append_index; /* last_index of the last completed append. */
    struct model model;
    struct prng prng;
    uint64_t seed;
};

int fixture_create(void **state); /* cmocka set-up function. Prints the seed. */
int fixture_destroy(void **state);

void fixture_open(struct fixture *f); /* Fails the test on an error. */
/* Opens the log, then appends and syncs random entries. */
void fixture_open_with(struct fixture *f, unsigned calls);
/* Opens the log, then appends and syncs a barrier and data batches. */
void fixture_open_filled(struct fixture *f, unsigned batches, unsigned records, size_t value_size);
void fixture_try_open(struct fixture *f); /* Stores the result in open_status. */
void fixture_close(struct fixture *f, bool clean);
void fixture_reopen(struct fixture *f, bool clean);
/* Simulates kill -9: closes the log, but leaves its files as they were while it was open. */
void fixture_crash(struct fixture *f);
void fixture_open_journal(struct fixture *f);
void fixture_close_journal(struct fixture *f);

/* ---- entries ---- */

/* Returns a batch with the given offset and term, and `records` values of `value_size` bytes each. */
struct slice helper_batch(struct fixture *f, int64_t base_offset, uint64_t term, unsigned records,
                          size_t value_size, int64_t timestamp_ms);
/* These functions update both the model and the log, and do not wait for durability. */
void fixture_data(struct fixture *f, unsigned records, size_t value_size);
void fixture_data_at(struct fixture *f, unsigned records, size_t value_size, int64_t timestamp_ms);
void fixture_marker(struct fixture *f, const struct marker *marker);
void fixture_barrier(struct fixture *f, uint64_t term);
void fixture_start(struct fixture *f, int64_t start_offset); /* Appends a BATCH_CONTROL_START. */
void fixture_state(struct fixture *f, size_t size);          /* Appends a state entry of up to 4096 bytes. */
/* Makes `calls` appends of a few entries each. */
void fixture_random(struct fixture *f, unsigned calls);
void fixture_truncate(struct fixture *f, uint64_t index);
void fixture_reset(struct fixture *f, uint64_t next_index, uint64_t previous_term, int64_t next_offset);
/* Waits until all submitted entries are durable. */
void fixture_sync(struct fixture *f);
uint64_t model_last_index(const struct model *m);
int64_t model_end_offset(const struct model *m);
void model_truncate(struct model *m, uint64_t index);

/* ---- checks against the model ---- */

void fixture_check(struct fixture *f); /* Runs the four checks below. */
void fixture_check_state(struct fixture *f);
void fixture_check_load(struct fixture *f);
void fixture_check_reads(struct fixture *f);
void fixture_check_ranges(struct fixture *f);
/* Performs one read and returns its status. Release the result with helper_read_close. */
int fixture_read(struct fixture *f, struct log_read_req *req, int64_t offset, int64_t limit,
                 size_t max_bytes);
void helper_read_close(struct log_read_req *req);

/* ---- files ---- */

/* Writes "<log directory>/<base index><suffix>" to `out`. */
void fixture_segment_path(const struct fixture *f, uint64_t base_index, const char *suffix, char *out);
unsigned fixture_count_files(const struct fixture *f, const char *suffix);

#endif

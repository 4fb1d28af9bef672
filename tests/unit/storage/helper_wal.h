/* A fixture with many logs that share a WAL on a simulated disk. Each entry's content is derived from its
 * log, index and term, so the fixture can check any log against the number of its acknowledged entries. */
#ifndef UNIT_STORAGE_HELPER_WAL_H
#define UNIT_STORAGE_HELPER_WAL_H

#include "node/env/sabotage.h"
#include "node/storage/log/log.h"
#include "node/storage/wal/wal.h"
#include "proto/util/units.h"
#include "tests/sim/env/env_sim.h"

enum { WAL_TEST_LOGS = 40, WAL_TEST_FILE_BYTES = 64 * 1024, WAL_TEST_ENTRY_BYTES = 200 };

struct wal_test_log {
    struct log *log; /* NULL while it is closed. */
    struct log_open_req open;
    struct log_recovery recovery;
    int open_status;
    bool is_busy; /* It is opening or closing. */
    int failure;
    uint64_t acknowledged;
    unsigned pending;
};

struct wal_test {
    struct sim *sim;
    struct sim_host *host;
    /* These settings apply from the next start. */
    uint64_t checkpoint_ms, cache_bytes, wal_bytes, segment_bytes;
    unsigned files_max;
    const char *directory;
    struct wal_shared *shared; /* Several fixtures may use one host, as its cores. */
    uint32_t core;
    enum sabotage sabotage;
    bool fails_replay; /* All writes fail once the journal is open. */

    struct env *env;
    struct data_dir *data_dir;
    struct journal *journal;
    struct flusher *flusher;
    struct log_cache *cache;
    struct wal *wal;
    int wal_failure;
    struct error error; /* From wal_open. */
    struct wal_test_log logs[WAL_TEST_LOGS];
};

/* These are cmocka fixtures. The process is not started yet. */
int wal_test_create(void **state);
int wal_test_destroy(void **state);

int wal_test_open_wal(struct wal_test *t); /* The blocking first step of wal_test_try_start. */
/* Starts a process, and opens all logs unless the WAL cannot be opened. Returns the result of wal_open. */
int wal_test_try_start(struct wal_test *t);
void wal_test_start(struct wal_test *t);
void wal_test_stop(struct wal_test *t); /* Stops gracefully. */
void wal_test_open_log(struct wal_test *t, unsigned i);
void wal_test_close_log(struct wal_test *t, unsigned i);

/* Appends one entry of about `size` bytes, without waiting. */
void wal_test_append(struct wal_test *t, unsigned i, uint64_t term, size_t size);
void wal_test_settle(struct wal_test *t); /* Waits until all appends have completed. */
/* Appends an entry to each of the first `logs` logs and waits, `rounds` times. */
void wal_test_fill(struct wal_test *t, unsigned logs, unsigned rounds);
/* Fails unless the log is healthy, and has exactly its acknowledged entries. */
void wal_test_check_log(struct wal_test *t, unsigned i);
void wal_test_check_logs(struct wal_test *t);

bool wal_test_is_corrupt(const struct wal_test *t, unsigned i); /* According to the journal. */
unsigned wal_test_count_files(struct wal_test *t, const char *directory, const char *suffix);

#endif

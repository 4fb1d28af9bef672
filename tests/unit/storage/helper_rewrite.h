/* A log on a simulated disk, a filter that removes chosen records, and a model of the result. A record's
 * timestamp equals its offset. */
#ifndef UNIT_STORAGE_HELPER_REWRITE_H
#define UNIT_STORAGE_HELPER_REWRITE_H

#include "node/storage/log/log_rewrite.h"
#include "tests/sim/env/env_sim.h"

enum { REWRITING_ENTRIES_MAX = 4096, REWRITING_RECORDS_MAX = 5 * 4096, REWRITING_SEGMENT_BYTES = 8192 };

/* A record is undecided from the time that the filter removes it until the outcome of the rewrite is known.
 */
enum record_state { RECORD_PRESENT, RECORD_UNDECIDED, RECORD_REMOVED };

struct rewriting {
    struct sim *sim;
    struct sim_host *host;
    struct env *env;
    struct journal *journal;
    struct flusher *flusher;
    struct disk_reserve *reserve; /* Is passed to the next open, and closed by rewriting_close. */
    struct log *log;
    size_t value_bytes;
    bool has_commands;

    struct log_rewrite_req req;
    bool is_done;
    int status;
    int64_t filtered_offset;

    uint64_t term;
    uint64_t end_index;
    struct {
        uint64_t term;
        int64_t offset; /* The entry's first offset. entries[end_index] has the end offset. */
        bool is_barrier;
    } entries[REWRITING_ENTRIES_MAX];
    struct {
        enum record_state state;
        bool is_doomed; /* True if the filter removes the record. */
    } records[REWRITING_RECORDS_MAX];
};

void rewriting_init(struct rewriting *w, uint64_t seed);
void rewriting_close(struct rewriting *w);
void rewriting_reopen(struct rewriting *w); /* Closes the log cleanly and opens it. */
/* Opens the log in a new process, after the last one has died. */
void rewriting_restart(struct rewriting *w);

/* These functions wait until their effect is durable. */
void rewriting_append(struct rewriting *w, unsigned entries);
void rewriting_truncate(struct rewriting *w, uint64_t index);

/* Dooms about `percent` of the records, in runs. */
void rewriting_doom(struct rewriting *w, unsigned percent);
void rewriting_start(struct rewriting *w, int64_t below_offset);
int rewriting_await(struct rewriting *w); /* Returns the status of the rewrite. */

/* Compares loads, reads, range reads and timestamp searches with the model. No rewrite may be running. */
void rewriting_check(struct rewriting *w);
void rewriting_check_random_read(struct rewriting *w); /* Also works during a rewrite. */
/* Returns the status of the read. The caller releases the slices. */
int rewriting_read(struct rewriting *w, struct log_read_req *req, int64_t offset, int64_t limit,
                   size_t max_bytes);
unsigned rewriting_count_files(struct rewriting *w, const char *suffix);

#endif

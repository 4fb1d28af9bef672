/* Checks that the operations on a key-value bucket are linearizable, and that its limit holds.
 *
 * Every write has its own value, and every result names a revision, so the order of the writes is known and
 * needs no search (Gibbons and Korach, "Testing Shared Memories", 1997). These rules then suffice:
 *
 * - A revision belongs to one write of its key, and a write has at most one revision.
 * - A write's revision is above all that were known when it began.
 * - A read returns no older revision of its key than was known when it began.
 * - A conditional write is stored directly after the expected revision of its key. If it is rejected, it is
 * never stored, and counts as a read of the revision that the rejection names.
 *
 * A write without a response, or with another error, may take effect at any later time, or never. The rules
 * apply to it once a read returns its value. Deletions and purges are writes of a marker. */
#ifndef SIM_PROTOCOLS_KEY_VALUE_HISTORY_H
#define SIM_PROTOCOLS_KEY_VALUE_HISTORY_H

#include "tests/sim/checkers/history.h"

/* Operations are numbered from 1, as are revisions. Revision 0 stands for a key that was never written. */
enum { KV_KEYS = 16, KV_OPERATIONS_MAX = 16384 };

struct kv_operation {
    unsigned key;
    bool is_write;
    bool is_purge; /* The write removes the older revisions of its key. */
    bool is_conditional;
    uint64_t expected; /* 0, a known revision of its key, or a number that no revision can have. */

    /* The remaining fields are read-only. */
    uint64_t floor, key_floor; /* The newest known revision at its start, of any key and of its key. */
    uint64_t first_kept;       /* The older revisions of its key were known to be removed at its start. */
    uint64_t revision;         /* 0 unless the write is known to be stored. */
    bool is_rejected;
};

/* Set the first two fields, and zero the others, which are read-only. */
struct kv_history {
    struct history *history;
    unsigned depth; /* The number of revisions that the bucket keeps of each key. */

    unsigned count;
    struct kv_operation operations[KV_OPERATIONS_MAX];
    struct kv_revision {
        bool is_known;
        unsigned key;
        unsigned write; /* 0 if only a rejection has named the revision. */
    } revisions[KV_OPERATIONS_MAX];
    uint64_t newest, newest_of[KV_KEYS];
};

/* Returns the number of a new operation, which is also the value of a write. `count` must stay below
 * KV_OPERATIONS_MAX. */
unsigned kv_history_begin(struct kv_history *h, struct kv_operation operation);

/* These report the result of an operation. The first also reports a committed record of a replica. */
void kv_history_stored(struct kv_history *h, unsigned write, uint64_t revision);
void kv_history_rejected(struct kv_history *h, unsigned write, uint64_t actual_revision);
void kv_history_read(struct kv_history *h, unsigned read, uint64_t revision, unsigned value);
/* For a read that has asked for this revision, and has found it. */
void kv_history_read_revision(struct kv_history *h, unsigned read, uint64_t revision, unsigned value);

/* Returns the revision of the key below which all must be removed, given those that are known. */
uint64_t kv_history_first_kept(const struct kv_history *h, unsigned key);
/* Takes back the revisions above `kept`, whose writes must not appear again. */
void kv_history_roll_back(struct kv_history *h, uint64_t kept);

#endif

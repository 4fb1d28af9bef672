/* Private to journal*.c. */
#ifndef STORAGE_JOURNAL_JOURNAL_INTERNAL_H
#define STORAGE_JOURNAL_JOURNAL_INTERNAL_H

#include "node/base/hash.h"
#include "node/storage/journal/journal.h"
#include "node/storage/journal/journal_format.h"

struct journal_entry {
    uint64_t raft_group_id;
    struct journal_group state; /* owns a reference of its snapshot */
    UT_hash_handle hh;
};

/* One of the two files, which are the same to the byte. */
struct journal_copy {
    struct journal *journal;
    char *path;
    char *new_path;
    struct env_file *file; /* a worker's while a round runs, as is what follows; NULL: it is to be written */
    uint64_t allocated;
    int status;
    bool is_doubtful; /* a sync found no room: what the file holds is not known */
    struct env_work job;
};

/* What the workers do for one sync. */
struct journal_round {
    bool compacts;      /* writes the whole state to new files instead of appending */
    struct bytes image; /* what to write */
    unsigned frames;    /* in it: each has a round's number */
    uint64_t position;
    uint64_t sequence; /* durable when it is done */
    unsigned jobs;     /* that run */
    int status;
};

struct journal {
    struct journal_options options;
    char *directory;
    struct journal_copy copies[JOURNAL_COPIES];
    uint64_t position; /* end of the valid frames */
    uint64_t next_round;
    struct journal_entry *groups;
    uint64_t live_bytes;    /* what a rewritten file would need */
    uint64_t compact_after; /* file size, since there was no room for a new file; 0: there was */
    bool outdated; /* the next round writes new files: they are of an older version, or not the same */

    uint64_t sequence;
    uint64_t durable;
    struct bytes pending; /* records that no round has taken yet */
    struct bytes taken;   /* records of the running round */
    struct journal_round round;
    bool urgent; /* somebody waits for what is pending */
    bool no_room;
    bool retry_waits;
    int status;           /* 0, or why it failed */
    struct queue waiting; /* struct journal_wait, by sequence */
    struct env_task task;
    struct env_timer timer; /* lazy records, or a retry */

    bool closing;
    void (*closed)(void *data);
    void *closed_data;
};

/* journal_state.c: the table of groups. */
void journal_apply(struct journal *j, const struct journal_record *record);
/* From `e` on, until `out` has `enough` bytes. Returns the group to go on with; NULL: that was all. */
const struct journal_entry *journal_encode_groups(const struct journal_entry *e, size_t enough,
                                                  struct bytes *out);
void journal_free_state(struct journal *j);

/* journal_open.c */
int journal_recover(struct journal *j, char *message, size_t message_size);
/* Both copies. Without room they stay as they were. [worker] */
int journal_write_new(struct journal *j, const struct bytes *image);

#endif

/* Declarations shared by the files of the WAL. */
#ifndef STORAGE_WAL_WAL_INTERNAL_H
#define STORAGE_WAL_WAL_INTERNAL_H

#include "node/storage/pages.h"
#include "node/storage/wal/wal.h"
#include "node/storage/wal/wal_shared.h"

/* The frame that is being collected or written. While `is_running`, a worker owns the fields up to `job`,
 * except `clients`. */
struct wal_writer {
    struct wal_frame frame; /* Its file is 0 before the first one is in use. */
    struct bytes records;   /* An array of struct wal_record. */
    struct bytes bytes;
    struct bytes directory;
    struct list clients;
    struct wal_file file;
    struct last_page last_page; /* It ends at `frame.position`. */
    int status;
    uint64_t duration_ns;
    bool is_running;
    struct env_work job;
    bool has_switched_early; /* It has left a file that had room, and has synced no frame since. */
    struct journal_wait recording;
    /* These fields concern the syncs of a shared file (group_sync.h), and only the loop uses them. */
    bool awaits_sync; /* `post` is pending. */
    bool is_invited;  /* A sync has just ended, and the next one may be waiting for this core. */
    struct env_post post;
};

enum wal_chore {
    WAL_CHORE_NONE,
    WAL_CHORE_CLEAR,   /* Removes all files, none of which is in use. */
    WAL_CHORE_PREPARE, /* Makes the file `state.end_file`, from a spare one if possible. */
    WAL_CHORE_SHRINK,  /* Removes a spare file. */
};

/* The files from `first_spare` to `state.first_file` are spare, and those from there to `state.end_file` are
 * in use. */
struct wal_files {
    uint64_t count_max; /* 0 if the WAL is disabled. */
    uint64_t bytes;     /* Size of each file. */
    uint64_t first_spare;
    uint64_t *first_frames; /* The first frame of each file in use, at its number modulo `count_max`. */
    struct wal_file next;   /* The prepared file, if the journal knows of it durably and `chore` has ended. */
    bool needs_clearing;
    uint64_t retired_end;   /* The files below this number are not reused (wal_erase). */
    uint64_t retired_bytes; /* `stats.bytes` when that was set. */

    /* One chore runs at a time. Its worker owns the next fields. */
    enum wal_chore chore;
    uint64_t chore_file, chore_spare; /* The spare is 0 if a file must be created. */
    bool is_first;                    /* No file is in use. */
    bool keeps_damaged;
    int chore_status;
    struct env_work job;
    struct journal_wait wait;
    bool waits;
};

/* The pace at which the pins in `wal.pins` are released. */
struct wal_release {
    struct list by_age; /* The same pins, in the order of `pinned_ns`. */
    uint64_t pin_count;
    uint64_t next_ns; /* Age causes no checkpoint before this time. */
    struct env_timer timer;
    uint64_t peak_pin_count; /* Since the sweep last found no due pin. */
    uint64_t next_bytes;     /* The sweep releases no pin before `stats.bytes` has reached this. */
};

struct wal {
    struct wal_options options;
    char directory[FORMAT_PATH_MAX];
    struct journal_wal state; /* The journal may lag, but only in its frame numbers. */
    uint64_t state_sequence;  /* The journal sequence of the last change to the range of files. */
    uint64_t fence_sequence;

    struct list queue; /* The clients that wait for the next frame. */
    struct wal_writer writer;
    struct wal_files files;
    /* The pins in the order of their frames. They move to `due_pins` when a checkpoint is requested. */
    struct list pins, due_pins;
    struct wal_release release;
    struct list orphans; /* struct wal_orphan */
    /* The replay at startup has left orphans. The WAL is unavailable until they are gone, and its files stay
     * as `inherited` describes them. */
    bool awaits_replay;
    struct journal_wal inherited;

    int status;           /* 0, or the error that failed the WAL. */
    uint64_t resume_ns;   /* After a transient error, the WAL is unavailable until this time. */
    bool is_bypassed;     /* The last message in the node's log says that the WAL is unavailable. */
    struct env_task task; /* Runs wal_advance. */
    struct env_timer timer;
    struct wal_stats stats;

    void (*closed)(void *data); /* Set while the WAL is closing. */
    void *closed_data;
};

/* The pin of a log that has failed and closed, or whose replay at startup lacked space. */
struct wal_orphan {
    struct list node;
    struct wal_client client;
    uint64_t raft_group_id;
    uint64_t incarnation;
};

/* ---- wal.c ---- */
void wal_wake(struct wal *w); /* Schedules the next step of all background work. */
/* Makes the WAL unavailable for a while after an error that loses nothing. */
void wal_pause(struct wal *w, int status);
bool wal_disk_is_low(const struct wal *w);
bool wal_is_enabled(const struct wal *w);

/* ---- wal_writer.c ---- */
void wal_writer_init(struct wal *w);
void wal_writer_close(struct wal *w);
size_t wal_writer_record_max(const struct wal *w);
bool wal_writer_has_room(const struct wal *w); /* Returns true if the current file fits another record. */
void wal_writer_advance(struct wal *w);

/* ---- wal_files.c ---- */
void wal_files_init(struct wal *w);
void wal_files_close(struct wal *w);
/* Stores `state` in the journal with a flush. */
void wal_store_state(struct wal *w);
/* Returns true if the next file is ready or will be soon. */
bool wal_files_have_next(const struct wal *w);
/* Returns true if the writer must leave its file, even if that has room. */
bool wal_files_is_retiring(const struct wal *w);
/* Takes the next file for the frames from `first_frame` on. Returns false if it is not ready. */
bool wal_files_take_next(struct wal *w, uint64_t first_frame, struct wal_file *next);
/* Returns the file in use that has the frame. */
uint64_t wal_files_find(const struct wal *w, uint64_t frame);
/* Returns the first frame of the newest `count` files, or 0 if no older file is in use. */
uint64_t wal_files_first_of_newest(const struct wal *w, uint64_t count);
/* Frees the files before `state.first_frame`, and starts the next chore. */
void wal_files_advance(struct wal *w);
/* Declares all files unused, and has them removed. */
void wal_files_discard(struct wal *w);

/* ---- wal_chores.c ---- */
int wal_run_chore(struct wal *w); /* Runs `files.chore`, and returns 0 or an I/O error. [worker] */

/* ---- wal_pins.c ---- */
/* Requests the checkpoints that are due, and updates `state.first_frame`. */
void wal_pins_advance(struct wal *w);
unsigned wal_request_checkpoint(struct wal *w, struct wal_client *client); /* Returns the expected syncs. */
/* Moves the pin to `frame`, which is durable and has all of the client's unsynced bytes. */
void wal_note_relogged(struct wal *w, struct wal_client *client, uint64_t frame);
bool wal_has_pins(const struct wal *w);
struct wal_orphan *wal_find_orphan(const struct wal *w, uint64_t raft_group_id);
void wal_add_orphan(struct wal *w, uint64_t raft_group_id, uint64_t frame);
void wal_drop_orphan(struct wal *w, struct wal_orphan *orphan);
void wal_drop_deleted_orphans(struct wal *w);

/* ---- wal_release.c ---- */
void wal_release_advance(struct wal *w); /* Requests the checkpoints that age or a lack of space demands. */
/* Releases some pins of old files. It may add records to the frame, whose appends must have been collected.
 */
void wal_release_sweep(struct wal *w);

/* ---- wal_recover.c ---- */
int wal_recover(struct wal *w, struct error *error);

#endif

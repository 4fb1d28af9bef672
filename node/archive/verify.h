/* Reads an archive back: every cut in the window, and every data object and remote object that they name,
 * each once. Objects that leave the window meanwhile are no damage, and cuts that are added meanwhile are not
 * checked. All functions and callbacks run on the event loop. */
#ifndef ARCHIVE_VERIFY_H
#define ARCHIVE_VERIFY_H

#include "node/bucket/bucket.h"
#include "proto/schema/archive.pb-c.h"

enum { VERIFY_DAMAGE_MAX = 20 };

struct verify_damage {
    char name[BUCKET_NAME_SIZE];
    struct error error; /* ERR_NOT_FOUND, ERR_CORRUPT or ERR_WRONG_KEY. */
};

struct verify_report {
    bool is_done;
    /* Set if the check could not be completed: ERR_NOT_FOUND without an archive, or another error of
     * history.h. Damage alone is no error. */
    struct error error;
    uint64_t oldest_cut;       /* That of the first listing. */
    uint64_t cuts, total_cuts; /* The progress. The total is 0 until the cuts have been listed. */
    uint64_t objects, bytes;   /* The data objects and remote objects that have been read. */
    uint64_t restore_points,
        whole_restore_points;            /* Those among the readable cuts, and those that can be restored. */
    uint64_t newest_whole_restore_point; /* The number of its cut, or 0. */
    int64_t newest_whole_restore_point_ms;
    uint64_t damage_count; /* The number of damaged or missing objects. `damage` has the first ones. */
    struct verify_damage damage[VERIFY_DAMAGE_MAX];
};

struct archive_verify;

/* `done` runs once, unless the check is destroyed before, and never from inside this call. It may destroy the
 * check. The bucket must stay open until one of the two has happened. */
struct archive_verify *archive_verify_start(struct env *env, struct bucket *b, void (*done)(void *data),
                                            void *data);
/* Makes a check that has just been started look for remote objects also in the archives from which the
 * cluster was restored, while it depends on them. `options` describe its bucket; their pointers are kept. */
void archive_verify_follow_inheritance(struct archive_verify *v, const struct bucket_options *options);
/* Makes a check that has just been started pass each object that it cannot use to `suspected`, with the
 * `data` of the start. That happens immediately, so the sweep may be the cause. */
void archive_verify_watch(struct archive_verify *v,
                          void (*suspected)(void *data, const Flotilla__Archive__Damage *damage));
/* Makes an unpaced check that has just been started also report the loss of the oldest cuts, if the window
 * still includes them at the cluster time `now_ms`. */
void archive_verify_expect_window(struct archive_verify *v, int64_t now_ms);
/* Makes a check that has just been started read one object at a time at this rate. It continues from
 * `position`, which must outlive it, and updates that. The report then covers only what this check has read.
 */
void archive_verify_pace(struct archive_verify *v, uint64_t bytes_per_s,
                         Flotilla__Archive__Position *position);
/* Returns the pause, in ms, that follows an object of this size at that rate. */
uint64_t archive_verify_pause_ms(uint64_t size, uint64_t bytes_per_s);
/* Returns the results so far. The pointer is valid until the check is destroyed. */
const struct verify_report *archive_verify_report(const struct archive_verify *v);
/* Cancels the check if it is running, and frees it. Accepts NULL. */
void archive_verify_destroy(struct archive_verify *v);

#endif

/* Opens a log: runs recovery and records its result in the journal. */
#include "node/env/corruption.h"
#include "node/storage/journal/journal_doubt.h"
#include "node/storage/log/log_internal.h"
#include "node/storage/recovery/recovery.h"
#include "proto/schema/storage.pb-c.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct opening {
    struct log_options options;
    char *directory;
    struct wal_restore_req restore;
    struct recovery recovery;
    struct journal_wait wait;
    bool keeps_holes; /* False if recovery may truncate the log at corruption. */
    struct log_open_req *req;
    void (*cb)(struct log_open_req *req, int status, struct log *log, const struct log_recovery *recovery);
};

static size_t log_max_batch(const struct log_options *options)
{
    return options->max_batch_bytes > FORMAT_BATCH_LIMIT_MIN ? options->max_batch_bytes
                                                             : FORMAT_BATCH_LIMIT_MIN;
}

static struct log *log_create(struct opening *o)
{
    struct log *log = memory_zalloc(sizeof(*log));
    struct journal_group recorded = {0};
    const struct segment *oldest;

    log->options = o->options;
    log->directory = o->directory;
    log->options.directory = log->directory;
    log->max_batch_bytes = log_max_batch(&o->options);
    list_init(&log->operations);
    list_init(&log->rejected);
    list_init(&log->waiting);
    list_move(&o->recovery.segments, &log->segments);
    LIST_FOR_EACH (node, &log->segments)
        LIST_ITEM(node, struct segment, node)->appended_ns = env_now_ns(log->options.env);
    tail_init(&log->tail);
    log_flush_init(log);
    log_wal_init(log);
    log_memory_init(log);
    log->end = o->recovery.end;
    oldest = log_oldest(log);
    log->start_offset = oldest == NULL ? log->end.offset : oldest->header.base_offset;
    log->durable_index = log->written_index = log->end.index - 1;
    log->marker_valid = o->recovery.marker_valid;
    log->directory_missing = o->recovery.directory_missing;
    log->recorded_durable_index = o->recovery.recorded_durable_index;
    if (o->options.journal != NULL)
        journal_get(o->options.journal, o->options.raft_group_id, &recorded);
    log->cleaning = recorded.cleaning;
    log->holes.is_blocked = o->keeps_holes && o->recovery.report.corrupt;
    if (log->holes.is_blocked)
        log_add_hole(log, log_active(log), &o->recovery.hole)->least_end_index = o->recovery.least_end_index;
    return log;
}

static void opening_finish(struct opening *o)
{
    struct log_recovery report = o->recovery.report;
    struct log *log = NULL;
    int status = o->recovery.status;

    o->recovery.report.error = NULL; /* The callback runs after recovery_close. */
    if (status == 0) {
        log = log_create(o);
        /* Record the durable index immediately, because a node that keeps crashing within a second of
         * starting would never run the timer that does so. */
        if (!log_is_blocked(log))
            log_record_durable_index(log);
    } else {
        free(o->directory);
        if (report.error == NULL)
            report.error = error_clone(&(struct error){.code = status});
    }
    recovery_close(&o->recovery);

    struct log_open_req *req = o->req;
    void (*cb)(struct log_open_req *, int, struct log *, const struct log_recovery *) = o->cb;
    free(o);
    req->private_ = NULL;
    cb(req, status, log, &report);
    free(report.error);
}

/* ---- updating the journal before the first append ---- */

static void opening_journal_updated(struct journal_wait *wait, int status)
{
    struct opening *o = container_of(wait, struct opening, wait);

    if (status != 0)
        o->recovery.status = status;
    opening_finish(o);
}

/* Lowers the recorded durable index to the end of the recovered log, and clears journal_group.is_frozen.
 * Appends are allowed only after this is durable, so any later loss of entries is detected. */
static void opening_update_journal(struct opening *o)
{
    struct journal *journal = o->options.journal;
    uint64_t last_index = o->recovery.end.index - 1;
    uint64_t sequence = 0;
    struct journal_group state;

    if (o->recovery.status != 0 || journal == NULL) {
        opening_finish(o);
        return;
    }
    journal_get(journal, o->options.raft_group_id, &state);
    if (state.recorded_durable_index > last_index) {
        o->recovery.recorded_durable_index = last_index;
        sequence = journal_put_durable_index(journal, o->options.raft_group_id, last_index);
    }
    if (state.is_frozen)
        sequence = journal_put_corrupt_with_end(journal, o->options.raft_group_id, state.known_end_term,
                                                state.known_end_index);
    journal_wait(journal, &o->wait, sequence, opening_journal_updated);
}

/* ---- inspection and repair ---- */

static void opening_repair_work(struct env_work *job)
{
    struct opening *o = container_of(job, struct log_open_req, job)->private_;

    recovery_repair(&o->recovery);
}

static void opening_done(struct env_work *job)
{
    opening_update_journal(container_of(job, struct log_open_req, job)->private_);
}

static void opening_corruption_recorded(struct journal_wait *wait, int status)
{
    struct opening *o = container_of(wait, struct opening, wait);

    if (status != 0) {
        o->recovery.status = status;
        opening_finish(o);
        return;
    }
    env_work(o->options.env, &o->req->job, opening_repair_work, opening_done);
}

static bool opening_has_doubt(const struct opening *o)
{
    return o->recovery.status == 0 && o->recovery.doubtful_index != 0 && o->options.journal != NULL;
}

static void opening_inspect_work(struct env_work *job)
{
    struct opening *o = container_of(job, struct log_open_req, job)->private_;

    recovery_prepare(&o->recovery);
    if (o->recovery.status == 0)
        recovery_inspect(&o->recovery);
    if (o->recovery.status == 0 && !o->recovery.report.corrupt && !opening_has_doubt(o))
        recovery_repair(&o->recovery);
}

static void opening_find_hole_work(struct env_work *job)
{
    struct opening *o = container_of(job, struct log_open_req, job)->private_;

    recovery_find_hole(&o->recovery);
}

static void opening_hole_found(struct env_work *job)
{
    opening_finish(container_of(job, struct log_open_req, job)->private_);
}

struct snapshot_end log_snapshot_end(const struct log_options *options)
{
    struct journal_group state = {0};
    struct snapshot_end end = {0};

    if (options->journal != NULL)
        journal_get(options->journal, options->raft_group_id, &state);
    Flotilla__SnapshotRecord *record =
        flotilla__snapshot_record__unpack(NULL, state.snapshot.size, state.snapshot.data);
    if (record != NULL)
        end = (struct snapshot_end){record->index, record->next_offset};
    flotilla__snapshot_record__free_unpacked(record, NULL);
    return end;
}

/* The snapshot ties one index to an offset, which may be the only way to count the entries in the hole. */
static void opening_block(struct opening *o)
{
    const struct snapshot_end snapshot = log_snapshot_end(&o->options);

    o->recovery.snapshot_index = snapshot.index;
    o->recovery.snapshot_offset = snapshot.next_offset;
    env_work(o->options.env, &o->req->job, opening_find_hole_work, opening_hole_found);
}

static void opening_inspected(struct env_work *job)
{
    struct opening *o = container_of(job, struct log_open_req, job)->private_;
    struct journal *journal = o->options.journal;

    if (o->recovery.report.misread) {
        corruption_note(o->options.env, CORRUPTION_REPAIRED, "a read of a log", o->options.name);
        LOG(o->options.logger, LOG_WARN,
            "checksum mismatch disappeared on re-read; check this host's RAM and disk", "group=%s",
            o->options.name);
    }
    if (opening_has_doubt(o)) {
        /* The tail is the only evidence of the doubt, so it is cut after the record is durable. */
        uint64_t sequence =
            journal_put_doubtful_tail(journal, o->options.raft_group_id, o->recovery.doubtful_index);
        if (!o->recovery.report.corrupt) {
            journal_wait(journal, &o->wait, sequence, opening_corruption_recorded);
            return;
        }
    }
    if (o->recovery.status != 0 || !o->recovery.report.corrupt) {
        opening_update_journal(o);
        return;
    }
    if (o->keeps_holes) {
        opening_block(o);
        return;
    }
    LOG(o->options.logger, LOG_ERROR, "log is corrupt: this replica must be repaired from the other replicas",
        "group=%s index=%llu", o->options.name, (unsigned long long)o->recovery.report.corrupt_index);
    corruption_note(o->options.env, CORRUPTION_FOUND, "a log", o->options.name);
    if (journal == NULL) {
        env_work(o->options.env, job, opening_repair_work, opening_done);
        return;
    }
    /* Record the corruption before truncating. Otherwise a crash in between would leave a shorter log that
     * appears healthy, with no record of where it ended before. */
    uint64_t sequence =
        journal_put_corrupt_frozen(journal, o->options.raft_group_id, o->recovery.report.known_end_term,
                                   o->recovery.report.known_end_index);
    journal_wait(journal, &o->wait, sequence, opening_corruption_recorded);
}

/* Returns false if the log may begin after its snapshot: while it is being refilled, or on an only replica,
 * which advances its snapshot instead. Only a replica with peers records a commit index. */
static bool may_patch_prefix(const struct journal_group *state)
{
    return state->commit_index != 0 && !state->members.is_only_voter && !state->corrupt &&
           state->fetched_from == 0;
}

static void opening_recover(struct opening *o)
{
    const struct log_options *options = &o->options;
    struct journal_group state = {0};

    if (options->journal != NULL)
        journal_get(options->journal, options->raft_group_id, &state);
    recovery_init(&o->recovery, options->env, o->directory, log_max_batch(options),
                  state.recorded_durable_index);
    o->recovery.raft_group_id = options->raft_group_id;
    o->recovery.now_ms = env_wall_ms(options->env);
    o->recovery.may_be_patched = options->needs_patch != NULL;
    o->recovery.verify_all = state.corrupt && !o->recovery.may_be_patched;
    o->keeps_holes &= o->recovery.may_be_patched;
    o->recovery.keeps_holes = o->keeps_holes;
    if (o->keeps_holes && may_patch_prefix(&state))
        o->recovery.needed_index = log_snapshot_end(options).index + 1;
    o->recovery.is_replayed = state.mark == JOURNAL_MARK_NONE;
    env_work(options->env, &o->req->job, opening_inspect_work, opening_inspected);
}

static void opening_restored(struct wal_restore_req *restore, int status)
{
    struct opening *o = container_of(restore, struct opening, restore);

    if (status == 0) {
        opening_recover(o);
        return;
    }
    recovery_init(&o->recovery, o->options.env, o->directory, 0, 0);
    o->recovery.status = status;
    o->recovery.report.error = error_clone(restore->error);
    opening_finish(o);
}

static int open_log(const struct log_options *options, struct log_open_req *req, bool keeps_holes,
                    void (*cb)(struct log_open_req *req, int status, struct log *log,
                               const struct log_recovery *recovery))
{
    if (strlen(options->directory) > FORMAT_DIRECTORY_MAX)
        return ERR_INVALID_ARGUMENT;
    struct opening *o = memory_zalloc(sizeof(*o));
    o->options = *options;
    o->directory = memory_strdup(options->directory);
    o->keeps_holes = keeps_holes;
    o->req = req;
    o->cb = cb;
    req->private_ = o;
    if (options->wal == NULL ||
        !wal_restore(options->wal, options->raft_group_id, &o->restore, opening_restored))
        opening_recover(o);
    return 0;
}

int log_open(const struct log_options *options, struct log_open_req *req,
             void (*cb)(struct log_open_req *req, int status, struct log *log,
                        const struct log_recovery *recovery))
{
    return open_log(options, req, true, cb);
}

int log_open_truncating(const struct log_options *options, struct log_open_req *req,
                        void (*cb)(struct log_open_req *req, int status, struct log *log,
                                   const struct log_recovery *recovery))
{
    return open_log(options, req, false, cb);
}

/* Runs the replay, at startup for all logs and later for a log that has failed, and records its results in
 * the journal. All puts of one replay become durable together. */
#include "node/env/corruption.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/storage/journal/journal_doubt.h"
#include "node/storage/wal/wal_internal.h"
#include "node/storage/wal/wal_replay.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

static struct wal_replay replay_of(const struct wal *w, struct wal_replica *replicas, size_t count)
{
    return (struct wal_replay){.scan = {.env = w->options.env, .directory = w->directory, .state = w->state},
                               .data_dir = w->options.data_dir,
                               .replicas = replicas,
                               .replica_count = count};
}

/* Logs the problems, and returns true if they may have cost a record. Each pass of a replay finds the same
 * problems, except for corrupt records. */
static bool report_problems(const struct wal *w, const struct wal_scan *scan, bool is_first_pass)
{
    char path[FORMAT_PATH_MAX], quoted[FORMAT_PATH_MAX + 64];
    bool is_damaged = scan->lost_frame != 0;

    for (const struct wal_problem *p = scan->problems; p < scan->problems + scan->problem_count; p++) {
        is_damaged |= p->kind == WAL_RECORD_CORRUPT;
        wal_file_path(path, w->directory, p->file);
        if (is_first_pass || p->kind == WAL_RECORD_CORRUPT) {
            corruption_note(w->options.env, CORRUPTION_FOUND, "the write-ahead log", path);
            LOG(w->options.logger, LOG_ERROR, "corrupt WAL file",
                "file=%s position=%" PRIu64 " reason=\"%s\"", logger_quote(quoted, sizeof(quoted), path),
                p->position, wal_problem_text(p->kind));
        }
    }
    return is_damaged;
}

static bool lacks_synced_records(const struct wal_replica *replica, const struct journal_group *state)
{
    return replica->end_is_unknown ||
           (replica->lost_index != 0 && (replica->lost_index <= replica->durable_index ||
                                         replica->lost_index <= state->recorded_durable_index));
}

static void record_result(struct wal *w, const struct wal_replica *replica)
{
    struct journal *journal = w->options.journal;
    struct journal_group state;

    journal_get(journal, replica->raft_group_id, &state);
    if (!env_sabotaged(w->options.env, SABOTAGE_WAL_LOSS_IGNORED)) {
        if (replica->durable_index > state.recorded_durable_index)
            (void)journal_put_durable_index(journal, replica->raft_group_id, replica->durable_index);
        if (replica->end_is_unknown)
            (void)journal_put_lost_tail(journal, replica->raft_group_id);
        if (replica->doubtful_index != 0)
            (void)journal_put_doubtful_tail(journal, replica->raft_group_id, replica->doubtful_index);
        if (lacks_synced_records(replica, &state) && state.mark == JOURNAL_MARK_NONE)
            (void)journal_put_mark(journal, replica->raft_group_id, JOURNAL_MARK_WAL_DAMAGED);
    }
    wal_fence(w, replica->raft_group_id);
}

/* ---- at startup ---- */

struct startup {
    struct wal *wal;
    struct wal_replica *replicas; /* The logs that have an incarnation. */
    size_t count;
    uint64_t bytes;
    bool is_torn;
    uint64_t last_unlisted_file; /* 0 if the journal lists every file that has frames. */
    bool has_replayed_all;       /* The replay has skipped no record. */
    struct bytes unknown_logs;   /* The Raft group id of each record that may be newer than the journal. */
    uint64_t newer_file;         /* A listed file with a record that certainly is, or 0. */
};

static void add_replica(void *data, uint64_t raft_group_id)
{
    struct startup *s = data;
    struct journal_group state;

    journal_get(s->wal->options.journal, raft_group_id, &state);
    if (state.wal_incarnation == 0)
        return;
    if ((s->count & (s->count + 1)) == 0)
        s->replicas = memory_realloc(s->replicas, 2 * (s->count + 1) * sizeof(s->replicas[0]));
    s->replicas[s->count++] =
        (struct wal_replica){.raft_group_id = raft_group_id, .incarnation = state.wal_incarnation};
}

static int compare_replicas(const void *a, const void *b)
{
    uint64_t x = ((const struct wal_replica *)a)->raft_group_id;
    uint64_t y = ((const struct wal_replica *)b)->raft_group_id;

    return (x > y) - (x < y);
}

/* A segment stays open from its first write until its sync, because Linux may otherwise forget a failed
 * write-back. If there are too many segments for that, the WAL is read several times. */
static int replay_in_passes(struct startup *s, struct error *error)
{
    struct wal *w = s->wal;
    size_t files = env_threshold(w->options.env, THRESHOLD_REPLAY_FILES, w->options.replay_files, 2);

    if (s->count > files)
        env_threshold_exceeded(w->options.env, THRESHOLD_REPLAY_FILES);
    for (size_t from = 0; from < s->count; from += files) {
        size_t count = s->count - from < files ? s->count - from : files;
        struct wal_replay replay = replay_of(w, s->replicas + from, count);
        replay.skips_on_full_disk = true;
        int status = wal_replay_run(&replay);
        if (status != 0)
            return error_copy(error, &replay.error);

        w->state.is_damaged |= report_problems(w, &replay.scan, from == 0);
        s->bytes += replay.bytes;
        s->is_torn |= replay.scan.is_torn;
        s->has_replayed_all = !replay.has_other_records;
    }
    return 0;
}

static void record_results(struct startup *s, uint64_t start_ns)
{
    struct wal *w = s->wal;
    size_t unknown = 0, waiting = 0;

    for (size_t i = 0; i < s->count; i++) {
        if (s->replicas[i].lacks_space) {
            wal_add_orphan(w, s->replicas[i].raft_group_id, w->state.first_frame);
            waiting++;
            continue;
        }
        record_result(w, &s->replicas[i]);
        unknown += s->replicas[i].end_is_unknown;
    }
    if (waiting > 0)
        LOG(w->options.logger, LOG_ERROR, "disk full: replicas wait for space to replay the WAL",
            "replicas=%zu", waiting);
    if (s->count > waiting)
        LOG(w->options.logger, LOG_INFO, "WAL replayed", "replicas=%zu bytes=%" PRIu64 " torn=%d ms=%" PRIu64,
            s->count - waiting, s->bytes, s->is_torn, (env_clock_ns(w->options.env) - start_ns) / NS_PER_MS);
    if (unknown > 0)
        LOG(w->options.logger, LOG_ERROR,
            "replicas may have lost entries in the WAL, and must be repaired from the other replicas",
            "replicas=%zu", unknown);
}

/* ---- records and files that are newer than the journal ---- */

static void record_unknown_end(struct wal *w, uint64_t raft_group_id)
{
    struct journal_group state;

    journal_get(w->options.journal, raft_group_id, &state);
    if (!state.corrupt || state.known_end_index != 0)
        record_result(w, &(struct wal_replica){.raft_group_id = raft_group_id, .end_is_unknown = true});
}

static void log_old_journal(const struct wal *w, uint64_t file)
{
    char path[FORMAT_PATH_MAX], quoted[FORMAT_PATH_MAX + 64];

    wal_file_path(path, w->directory, file);
    corruption_note(w->options.env, CORRUPTION_FOUND, "the journal, which is older than a log", path);
    LOG(w->options.logger, LOG_ERROR,
        "the journal is older than the WAL: the replicas with records in this file are treated as corrupt",
        "file=%s", logger_quote(quoted, sizeof(quoted), path));
}

static bool has_other_incarnation(void *data, const struct wal_record *record)
{
    const struct startup *s = data;
    struct journal_group state;

    journal_get(s->wal->options.journal, record->raft_group_id, &state);
    return state.wal_incarnation != record->incarnation;
}

static void ignore_name(void *data, const char *name)
{
    (void)data, (void)name;
}

/* An incarnation and a term are durable in the journal before their first record. A record is therefore not a
 * fenced one if it follows those of the journal's incarnation, or has a later term than an existing log. */
static bool is_newer_than_journal(const struct startup *s, const struct wal_frame *frame,
                                  const struct wal_record *record, const unsigned char *bytes)
{
    const struct wal_options *o = &s->wal->options;
    const struct wal_replica key = {.raft_group_id = record->raft_group_id};
    const struct wal_replica *replica =
        s->count > 0 ? bsearch(&key, s->replicas, s->count, sizeof(key), compare_replicas) : NULL;
    char directory[FORMAT_PATH_MAX];
    struct journal_group state;
    struct batch_header first;

    if (replica != NULL && replica->last_frame != 0 && replica->last_frame < frame->number)
        return true;

    /* Term 1 is stored lazily. */
    journal_get(o->journal, record->raft_group_id, &state);
    if (bytes == NULL || state.corrupt ||
        batch_header_decode(bytes, record->size, record->size, &first) != 0 || first.leader_epoch <= 1 ||
        (uint64_t)first.leader_epoch <= state.term)
        return false;

    data_dir_group_path(o->data_dir, record->raft_group_id, directory, sizeof(directory));
    return env_dir_list(o->env, directory, ignore_name, NULL) == 0;
}

static int note_skipped_record(void *data, const struct wal_frame *frame, const struct wal_record *record,
                               const unsigned char *bytes)
{
    struct startup *s = data;

    /* The journal had every incarnation of the frames that it knows. */
    if (frame->number <= s->wal->state.synced_frame)
        return 0;

    bytes_put_u64(&s->unknown_logs, record->raft_group_id);
    if (s->newer_file == 0 && is_newer_than_journal(s, frame, record, bytes))
        s->newer_file = frame->file;
    return 0;
}

/* The replay skips the records of other incarnations as fenced. If the journal has lost its end, they may
 * instead be the newest ones. This runs before the fences of the replay. */
static int check_skipped_records(struct startup *s, struct error *error)
{
    struct wal_scan scan = replay_of(s->wal, NULL, 0).scan;

    scan.selects = has_other_incarnation;
    scan.visit = note_skipped_record;
    scan.data = s;
    int status = s->has_replayed_all ? 0 : wal_scan_run(&scan);
    if (status != 0)
        error_set(error, status, "cannot read %s: %s%s", s->wal->directory, error_text(status),
                  data_dir_advice(status));
    return status;
}

static void record_unlisted_frame(struct wal *w, const struct wal_frame *frame,
                                  const unsigned char *directory)
{
    for (uint32_t i = 0; i < frame->record_count; i++)
        record_unknown_end(w, wal_directory_record(directory, i).raft_group_id);
}

/* An old journal also lacks votes, so the reports of the other voters cannot repair a lost tail. */
static void withdraw_doubt(void *data, uint64_t raft_group_id)
{
    if (journal_get_doubt(data, raft_group_id).index == JOURNAL_DOUBT_UNBOUNDED)
        (void)journal_clear_doubt(data, raft_group_id);
}

/* Returns true if the file has frames. Only its first position is safe from bytes that a client chose. */
static bool record_unlisted_frames(struct wal *w, uint64_t number, const struct bytes *content)
{
    struct wal_frame first, frame;

    if (!wal_directory_decode(content->data, content->size, &first) || first.file != number)
        return false;
    for (size_t at = 0; at < content->size; at += WAL_ALIGNMENT)
        if (wal_directory_has_id(content->data + at, content->size - at, first.wal_id) &&
            wal_directory_decode(content->data + at, content->size - at, &frame))
            record_unlisted_frame(w, &frame, content->data + at);
    return true;
}

/* A file receives frames only after the journal has listed it. Frames in a later file therefore prove that
 * the journal was replaced with an old copy. They cannot be replayed without their incarnations and fences,
 * so their logs count as corrupt. */
static void check_unlisted_file(void *data, const char *name)
{
    struct startup *s = data;
    struct wal *w = s->wal;
    char path[FORMAT_PATH_MAX];
    struct bytes content;
    uint64_t number;

    bool is_file = format_segment_name_parse(name, ".wal", &number) ||
                   format_segment_name_parse(name, WAL_POINTER_SUFFIX, &number);
    if (!is_file || number < w->state.end_file)
        return;
    wal_file_path(path, w->directory, number);
    bytes_init(&content);
    if (wal_file_read_all(w->options.env, path, &content) == 0 &&
        record_unlisted_frames(w, number, &content)) {
        log_old_journal(w, number);
        s->last_unlisted_file = number;
    }
    bytes_close(&content);
}

/* Later files get higher numbers than the unlisted ones, which are kept for the operator. */
static void check_old_journal(struct startup *s)
{
    struct wal *w = s->wal;

    (void)env_dir_list(w->options.env, w->directory, check_unlisted_file, s);
    if (s->last_unlisted_file == 0 && s->newer_file == 0)
        return;

    if (s->newer_file != 0)
        log_old_journal(w, s->newer_file);
    for (size_t at = 0; at < s->unknown_logs.size; at += sizeof(uint64_t))
        record_unknown_end(w, load_be64(s->unknown_logs.data + at));
    journal_each(w->options.journal, withdraw_doubt, w->options.journal);
    if (s->last_unlisted_file != 0)
        w->state.end_file = s->last_unlisted_file + 1;
    w->state.is_damaged = true;
}

int wal_recover(struct wal *w, struct error *error)
{
    struct startup s = {.wal = w};
    uint64_t start_ns = env_clock_ns(w->options.env);

    journal_each(w->options.journal, add_replica, &s);
    if (s.count > 0)
        qsort(s.replicas, s.count, sizeof(s.replicas[0]), compare_replicas);
    int status = replay_in_passes(&s, error);
    if (status == 0)
        status = check_skipped_records(&s, error);
    if (status == 0) {
        record_results(&s, start_ns);
        w->inherited = w->state;
        check_old_journal(&s);
        w->awaits_replay = !list_empty(&w->orphans);
        if (!w->awaits_replay)
            wal_files_discard(w);
    }
    bytes_close(&s.unknown_logs);
    free(s.replicas);
    return status;
}

/* ---- for a log that opens again ---- */

/* The orphan's pin keeps the files from its frame on, and the synced frames in them no longer change. */
struct restoration {
    struct wal *wal;
    struct wal_restore_req *req;
    struct wal_replica replica;
    struct wal_replay replay;
    int status;
    struct env_work job;
};

static void restore(struct env_work *job)
{
    struct restoration *r = container_of(job, struct restoration, job);

    r->status = wal_replay_run(&r->replay);
}

static void on_restored(struct env_work *job)
{
    struct restoration *r = container_of(job, struct restoration, job);
    struct wal_restore_req *req = r->req;
    int status = r->status;

    req->last_index = status != 0 || r->replica.end_is_unknown
                          ? UINT64_MAX
                          : max_u64(r->replica.durable_index, r->replica.invalid_index);
    if (status == 0 && r->replica.lacks_space) {
        status = ERR_NO_SPACE;
        error_set(&r->replay.error, status, "cannot copy records from the WAL: %s%s", error_text(status),
                  data_dir_advice(status));
    }

    if (status == 0) {
        (void)report_problems(r->wal, &r->replay.scan, true);
        record_result(r->wal, &r->replica);
        LOG(r->wal->options.logger, LOG_INFO, "WAL replayed for a replica that had failed",
            "group=%016" PRIx64 " bytes=%" PRIu64, r->replica.raft_group_id, r->replay.bytes);
        wal_drop_deleted_orphans(r->wal);
    }

    req->error = &r->replay.error;
    req->cb(req, status);
    free(r);
}

bool wal_restore(struct wal *w, uint64_t raft_group_id, struct wal_restore_req *req,
                 void (*cb)(struct wal_restore_req *req, int status))
{
    const struct wal_orphan *orphan = wal_find_orphan(w, raft_group_id);

    if (orphan == NULL)
        return false;
    struct restoration *r = memory_zalloc(sizeof(*r));
    r->wal = w;
    r->req = req;
    r->replica = (struct wal_replica){.raft_group_id = raft_group_id, .incarnation = orphan->incarnation};
    r->replay = replay_of(w, &r->replica, 1);
    r->replay.skips_on_full_disk = true;
    if (w->awaits_replay) {
        r->replay.scan.state = w->inherited;
    } else {
        r->replay.scan.state.first_frame = orphan->client.pinned_frame;
        r->replay.scan.state.first_file = wal_files_find(w, orphan->client.pinned_frame);
        r->replay.scan.is_live = true;
    }
    req->cb = cb;
    env_work(w->options.env, &r->job, restore, on_restored);
    return true;
}

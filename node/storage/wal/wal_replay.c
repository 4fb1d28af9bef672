/* Copies the WAL's records to their segments (see wal_replay.h). */
#include "node/storage/wal/wal_replay.h"
#include "node/env/sabotage.h"
#include "node/storage/pages.h"
#include "node/storage/segment/segment.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static int compare_id(const void *id, const void *replica)
{
    uint64_t a = *(const uint64_t *)id, b = ((const struct wal_replica *)replica)->raft_group_id;

    return (a > b) - (a < b);
}

static struct wal_replica *replica_of(const struct wal_replay *r, const struct wal_record *record)
{
    struct wal_replica *replica =
        r->replica_count == 0
            ? NULL
            : bsearch(&record->raft_group_id, r->replicas, r->replica_count, sizeof(*replica), compare_id);

    return replica != NULL && replica->incarnation == record->incarnation ? replica : NULL;
}

static bool selects(void *data, const struct wal_record *record)
{
    struct wal_replay *r = data;
    bool is_selected = replica_of(r, record) != NULL;

    r->has_other_records |= !is_selected;
    return is_selected;
}

static int replica_failed(struct wal_replay *r, struct wal_replica *replica, int status)
{
    char directory[FORMAT_PATH_MAX];

    if (status == ERR_NO_SPACE && r->skips_on_full_disk) {
        replica->lacks_space = true;
        return 0;
    }
    data_dir_group_path(r->data_dir, replica->raft_group_id, directory, sizeof(directory));
    error_set(&r->error, status, "cannot copy records from the WAL to %s: %s%s", directory,
              error_text(status), status == ERR_IO ? ": check the disk" : data_dir_advice(status));
    return status;
}

/* ---- writing ---- */

static void note_segment(void *data, const char *name)
{
    struct wal_replica *replica = data;
    uint64_t base_index;

    if (format_segment_name_parse(name, ".log", &base_index))
        replica->segment_index = base_index;
    replica->is_synced |= strcmp(name, FORMAT_SYNCED_NAME) == 0;
}

static int open_file(struct wal_replay *r, struct wal_replica *replica, const char *directory)
{
    char path[FORMAT_PATH_MAX];

    format_segment_path(path, directory, replica->segment_index, ".log");
    int status = env_file_open(r->scan.env, path, ENV_WRITE | ENV_CREATE, &replica->file);
    if (status != 0)
        replica->file = NULL;
    return status == ERR_NOT_A_FILE ? 0 : status; /* The log's recovery reports it. */
}

static int open_newest_segment(struct wal_replay *r, struct wal_replica *replica)
{
    char directory[FORMAT_PATH_MAX];

    replica->is_located = true;
    data_dir_group_path(r->data_dir, replica->raft_group_id, directory, sizeof(directory));
    int status = env_dir_list(r->scan.env, directory, note_segment, replica);
    if (status != 0 && status != ERR_NOT_FOUND)
        return status;
    return replica->segment_index != 0 ? open_file(r, replica, directory) : 0;
}

static int sync_segment(struct wal_replay *r, struct wal_replica *replica, const char *directory)
{
    int status = env_file_sync(replica->file);

    return status == 0 && !replica->is_synced ? env_dir_sync(r->scan.env, directory) : status;
}

/* Derives a segment's header from its first batch, so that recovery finds the log's end even if an earlier
 * segment is corrupt. If that batch begins a term, recovery corrects the previous term. */
static int write_header(const struct wal_replay *r, const char *directory, const struct wal_record *record,
                        const unsigned char *bytes)
{
    struct batch_header first;

    if (record->position != 0 || batch_header_decode(bytes, record->size, record->size, &first) != 0)
        return 0;
    const struct segment_header header = {.base_index = record->segment_index,
                                          .base_offset = first.base_offset,
                                          .previous_term =
                                              record->segment_index == 1 ? 0 : (uint64_t)first.leader_epoch,
                                          .created_ms = record->created_ms,
                                          .raft_group_id = record->raft_group_id};
    struct segment *s = segment_create(r->scan.env, &header);
    int status = segment_write_header(s, directory, !segment_is_the_very_first(s));
    segment_unref(s);
    return status;
}

/* Syncs the predecessor first, because a repeated replay no longer writes to it. Recovery seals it. */
static int create_segment(struct wal_replay *r, struct wal_replica *replica, const struct wal_record *record,
                          const unsigned char *bytes)
{
    char directory[FORMAT_PATH_MAX];
    struct env *env = r->scan.env;

    data_dir_group_path(r->data_dir, replica->raft_group_id, directory, sizeof(directory));
    int status = replica->file != NULL ? sync_segment(r, replica, directory) : env_dir_create(env, directory);
    if (status == 0 && replica->is_synced)
        status = segment_mark_synced(env, directory, false);
    if (status == 0)
        status = write_header(r, directory, record, bytes);
    if (status != 0)
        return status;
    if (replica->file != NULL)
        env_file_close(env, replica->file);
    replica->is_synced = false;
    replica->segment_index = record->segment_index;
    return open_file(r, replica, directory);
}

/* An older segment was synced before its successor was created, and may have been compacted or deleted since.
 * If a later one has no predecessor, files were lost, which recovery detects from the durable index. */
static bool needs_creation(const struct wal_replay *r, const struct wal_replica *replica, uint64_t base_index)
{
    if (replica->file == NULL)
        return replica->segment_index == 0 && base_index == 1 && !replica->has_skipped;
    if (base_index < replica->segment_index)
        return env_sabotaged(r->scan.env, SABOTAGE_WAL_OLD_SEGMENT_REPLAYED);
    return base_index > replica->segment_index && !env_sabotaged(r->scan.env, SABOTAGE_WAL_ROLL_NOT_REPLAYED);
}

static int write_record(struct wal_replay *r, struct wal_replica *replica, const struct wal_record *record,
                        const unsigned char *bytes)
{
    int status =
        needs_creation(r, replica, record->segment_index) ? create_segment(r, replica, record, bytes) : 0;

    replica->has_skipped |= replica->file == NULL;
    if (status != 0 || replica->file == NULL || record->segment_index != replica->segment_index)
        return status;
    r->bytes += record->size;
    return pages_overwrite(replica->file, bytes, record->size, record->position);
}

static int visit(void *data, const struct wal_frame *frame, const struct wal_record *record,
                 const unsigned char *bytes)
{
    struct wal_replay *r = data;
    struct wal_replica *replica = replica_of(r, record);
    int status = replica->is_located ? 0 : open_newest_segment(r, replica);

    if (status != 0 && replica_failed(r, replica, status) != 0)
        return status;
    /* The frame may be torn, and a new segment would make the gap before it look like corruption. */
    if (replica->invalid_frame == frame->number && record->segment_index > replica->segment_index &&
        !env_sabotaged(r->scan.env, SABOTAGE_WAL_TORN_ROLL_REPLAYED))
        bytes = NULL;
    /* A frame is written only after the previous one was synced. */
    if (replica->invalid_frame != 0 && replica->invalid_frame != frame->number)
        replica->durable_index = replica->invalid_index;
    replica->invalid_frame = bytes == NULL ? frame->number : 0;
    replica->invalid_index = record->last_index;
    if (bytes == NULL && replica->lost_index == 0)
        replica->lost_index = record->last_index;
    if (bytes == NULL)
        return 0;
    replica->last_frame = frame->number;
    replica->durable_index = record->last_index;
    status = replica->lacks_space ? 0 : write_record(r, replica, record, bytes);
    return status != 0 ? replica_failed(r, replica, status) : 0;
}

/* ---- syncing ---- */

static int sync_replica(struct wal_replay *r, struct wal_replica *replica)
{
    char directory[FORMAT_PATH_MAX];

    data_dir_group_path(r->data_dir, replica->raft_group_id, directory, sizeof(directory));
    int status = sync_segment(r, replica, directory);
    return status != 0 ? replica_failed(r, replica, status) : 0;
}

/* Runs after all syncs, each of which would otherwise also write the previous replica's new file. The header
 * of any segment but the very first is left for recovery to sync. */
static void mark_synced(const struct wal_replay *r, const struct wal_replica *replica)
{
    char directory[FORMAT_PATH_MAX];

    if (replica->file == NULL || replica->lacks_space || replica->segment_index != 1 || replica->is_synced)
        return;
    data_dir_group_path(r->data_dir, replica->raft_group_id, directory, sizeof(directory));
    (void)segment_mark_synced(r->scan.env, directory, true);
}

static int sync_replicas(struct wal_replay *r)
{
    char groups[FORMAT_PATH_MAX];

    /* The disk then writes all segments concurrently, instead of one for each sync. */
    for (size_t i = 0; i < r->replica_count; i++)
        if (r->replicas[i].file != NULL)
            env_file_start_writeback(r->replicas[i].file, 0, ENV_TO_THE_END);

    for (size_t i = 0; i < r->replica_count; i++) {
        int status = r->replicas[i].file != NULL ? sync_replica(r, &r->replicas[i]) : 0;
        if (status != 0)
            return status;
    }
    format_path(groups, data_dir_path(r->data_dir), "groups");
    int status = r->bytes > 0 ? env_dir_sync(r->scan.env, groups) : 0;
    if (status == ERR_NO_SPACE && r->skips_on_full_disk) {
        for (size_t i = 0; i < r->replica_count; i++)
            r->replicas[i].lacks_space = true;
        return 0;
    }
    if (status != 0)
        error_set(&r->error, status, "cannot sync %s: %s", groups, error_text(status));
    return status;
}

static void explain_scan_error(struct wal_replay *r, int status)
{
    char path[FORMAT_PATH_MAX];

    wal_file_path(path, r->scan.directory, r->scan.failed_file);
    if (r->scan.failed_file == 0)
        error_set(&r->error, status, "the journal's description of %s is invalid", r->scan.directory);
    else
        error_set(&r->error, status, "cannot read %s: %s%s", path, error_text(status),
                  status == ERR_IO ? ": check the disk, or move the file away to repair from the other nodes"
                                   : data_dir_advice(status));
}

int wal_replay_run(struct wal_replay *r)
{
    r->scan.selects = selects;
    r->scan.visit = visit;
    r->scan.data = r;
    r->bytes = 0;
    error_clear(&r->error);
    int status = wal_scan_run(&r->scan);
    if (status != 0 && r->error.code == 0)
        explain_scan_error(r, status);
    if (status == 0)
        status = sync_replicas(r);
    for (struct wal_replica *replica = r->replicas; replica < r->replicas + r->replica_count; replica++) {
        if (status == 0)
            mark_synced(r, replica);
        if (replica->file != NULL)
            env_file_close(r->scan.env, replica->file);
        replica->file = NULL;
        if (replica->invalid_frame != 0 && replica->invalid_frame <= r->scan.synced_frame)
            replica->durable_index = replica->invalid_index;
        else if (replica->invalid_frame != 0)
            replica->doubtful_index = replica->invalid_index;
        if (r->scan.lost_frame != 0)
            replica->lost_index = 1;
        replica->end_is_unknown = r->scan.lost_frame > replica->last_frame;
    }
    return status;
}

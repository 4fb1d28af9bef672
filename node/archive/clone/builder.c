/* Writes this node's replicas of a clone, a few at a time. Each gets the archived entries, then markers for
 * the open transactions, a gap and a configuration, and finally a snapshot that covers all of them. Every
 * node writes the same bytes. A replica is complete once the journal has that snapshot; any other starts
 * over. The first replica of a partition also duplicates its remote objects before that. */
#include "node/archive/catalog/history.h"
#include "node/archive/catalog/reader.h"
#include "node/archive/clone/internal.h"
#include "node/archive/clone/replay.h"
#include "node/archive/remote/inheritance.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "node/consensus/libraft/configuration.h"
#include "node/remote/copier.h"
#include "node/storage/directory/data_dir.h"
#include "node/storage/disk_reserve.h"
#include "node/storage/log/log_cleaning.h"
#include "node/storage/throttle.h"
#include "proto/marker.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { OPEN_LOGS_MAX = 16, UNWRITTEN_MAX_BYTES = 8 << 20, PATH_SIZE = 4096 };

/* A partition of a transaction that its coordinator had decided to commit. */
struct clone_commit {
    int64_t producer_id;
    uint64_t source_group;
    int64_t decision;
};

/* A partition that is being read. That of a coordinator has neither a target nor a log. */
struct part {
    struct clone_builder *builder;
    const struct catalog_group *source; /* NULL if the partition was empty. */
    const Flotilla__PartitionRecord *target;
    struct replay replay;
    char directory[PATH_SIZE];
    struct log_open_req opening;
    struct log *log;
    uint64_t term, index; /* Those of the configuration that ends the log. */
    struct slice snapshot;
};

struct clone_builder {
    const struct clone_options *options;
    Flotilla__CloneJob *job;
    void (*done)(void *data, const struct error *error);
    void *data;
    struct error error; /* The first one. */

    /* The next step runs once nothing is pending or awaited. Only what is awaited can be canceled. */
    void (*step)(struct clone_builder *b);
    unsigned pending;
    bool is_waiting;
    struct env_task task;

    struct bucket *bucket;
    struct history_req history;
    struct catalog catalog;
    struct archive_reader *reader;
    struct throttle_req permit;
    size_t permit_bytes;
    struct env_work erasure;
    int erasure_status;
    struct journal_wait sealing;
    struct archived_metadata_req load;
    struct remote_buckets archives; /* Open once a partition has needed them. */
    struct remote_copier copier;
    unsigned next_duplicate; /* A position in `parts`. */

    struct bytes commits; /* Of struct clone_commit. */
    size_t next_coordinator, next_partition;
    struct part parts[OPEN_LOGS_MAX];
    unsigned count;
    uint64_t done_bytes, unwritten_bytes;
};

struct append {
    struct log_append_req req;
    struct clone_builder *builder;
    uint64_t bytes;
};

/* ---- steps and failures ---- */

static void advance(struct env_task *task);

static void wake(struct clone_builder *b)
{
    env_defer(b->options->env, &b->task, advance);
}

__attribute__((format(printf, 3, 4))) static void fail(struct clone_builder *b, int status,
                                                       const char *format, ...)
{
    va_list arguments;
    if (b->error.code != 0)
        return;
    va_start(arguments, format);
    error_vset(&b->error, status, format, arguments);
    va_end(arguments);
    wake(b);
}

static void end_pending(struct clone_builder *b, int status)
{
    b->pending--;
    if (status != 0)
        fail(b, status, "cannot write to the data directory: %s", error_text(status));
    wake(b);
}

/* `error` is NULL after a success. */
static void end_wait(struct clone_builder *b, const struct error *error)
{
    b->is_waiting = false;
    if (error != NULL && b->error.code == 0)
        error_copy(&b->error, error);
    wake(b);
}

static void on_closed(void *data)
{
    end_pending(data, 0);
}

static void close_logs(struct clone_builder *b)
{
    for (struct part *p = b->parts; p < b->parts + b->count; p++) {
        struct log *log = p->log;
        p->log = NULL;
        b->pending += log != NULL;
        if (log != NULL)
            log_close(log, b->error.code == 0, on_closed, b);
    }
}

static void stop_reading(struct clone_builder *b)
{
    archive_reader_destroy(b->reader);
    b->reader = NULL;
    throttle_release(b->options->throttle, &b->permit, 0);
}

static void clear_parts(struct clone_builder *b)
{
    for (; b->count > 0; b->count--) {
        replay_close(&b->parts[b->count - 1].replay);
        slice_unref(&b->parts[b->count - 1].snapshot);
    }
}

static void finish(struct clone_builder *b)
{
    env_task_stop(b->options->env, &b->task);
    clear_parts(b);
    history_close(&b->history);
    catalog_clear(&b->catalog);
    inheritance_close(&b->archives);
    bucket_close(b->bucket);
    bytes_close(&b->commits);
    flotilla__clone_job__free_unpacked(b->job, NULL);
    b->done(b->data, &b->error);
    free(b);
}

static void pace_reader(struct clone_builder *b)
{
    if (b->reader != NULL)
        archive_reader_pause(b->reader,
                             b->unwritten_bytes >= UNWRITTEN_MAX_BYTES || b->permit.state != THROTTLE_IDLE);
}

static void advance(struct env_task *task)
{
    struct clone_builder *b = container_of(task, struct clone_builder, task);
    if (b->error.code != 0) {
        stop_reading(b);
        history_close(&b->history);
        archived_metadata_stop(&b->load);
        remote_copier_stop(&b->copier);
        if (b->is_waiting && b->sealing.data != NULL)
            journal_wait_stop(&b->sealing);
        b->is_waiting = false;
        b->step = finish;
        close_logs(b);
    }
    pace_reader(b);
    if (b->pending == 0 && !b->is_waiting)
        b->step(b);
}

/* Ends a step that has started its operations, of which there may be none. */
static void then(struct clone_builder *b, void (*step)(struct clone_builder *b))
{
    b->step = step;
    wake(b);
}

/* ---- downloading ---- */

static void on_appended(struct log_append_req *req, int status)
{
    struct append *a = container_of(req, struct append, req);
    a->builder->unwritten_bytes -= a->bytes;
    end_pending(a->builder, status);
    free(a);
}

static void fail_for_content(struct part *p)
{
    fail(p->builder, ERR_CORRUPT,
         "the archive's copy of Raft group %" PRIu64 " is invalid; try an earlier restore point",
         p->source != NULL ? p->source->id : 0);
}

static void append(struct part *p, const struct log_entry *entries, unsigned count, uint64_t bytes)
{
    if (log_continues(p->log, entries, count) != count) {
        fail_for_content(p);
        return;
    }
    struct append *a = memory_alloc(sizeof *a);
    *a = (struct append){.req.drop_behind = true, .builder = p->builder, .bytes = bytes};
    p->builder->pending++;
    p->builder->unwritten_bytes += bytes;
    log_append(p->log, &a->req, entries, count, on_appended);
}

static void on_admitted(struct throttle_req *permit)
{
    struct clone_builder *b = container_of(permit, struct clone_builder, permit);
    throttle_release(b->options->throttle, permit, b->permit_bytes);
    wake(b);
}

static void store(struct part *p, const Flotilla__Archive__Extent *extent, const struct log_entry *entries,
                  unsigned count)
{
    struct clone_builder *b = p->builder;
    const struct log_cleaning source = {extent->cleaned_offset, extent->horizon_offset, 0};
    if (disk_reserve_space(b->options->reserve) != DISK_SPACE_OK) {
        fail(b, ERR_NO_SPACE, "the disk is nearly full; free some space, and start the restore again");
        return;
    }
    (void)log_prepare_copy(p->log, source);
    if (!log_has_records(p->log))
        log_inherit_cleaning(p->log, source);
    append(p, entries, count, extent->size);
    b->done_bytes += b->permit_bytes = extent->size;
    if (throttle_acquire(b->options->throttle, &b->permit, THROTTLE_NORMAL, extent->size, on_admitted))
        on_admitted(&b->permit);
    pace_reader(b);
}

static void on_entries(const struct reader_source *source, const Flotilla__Archive__Extent *extent,
                       const struct log_entry *entries, unsigned count)
{
    struct part *p = source->data;
    if (replay_entries(&p->replay, entries, count) != 0)
        fail_for_content(p);
    if (p->log != NULL && p->builder->error.code == 0)
        store(p, extent, entries, count);
}

static void on_snapshot(const struct reader_source *source, struct slice record)
{
    struct part *p = source->data;
    p->builder->done_bytes += p->log != NULL ? p->source->snapshot.size : 0;
    if (replay_snapshot(&p->replay, record) != 0)
        fail_for_content(p);
}

static void on_read(void *data, const Flotilla__Archive__Extent *object, const struct error *error)
{
    (void)object;
    end_wait(data, error);
}

static void read_parts(struct clone_builder *b, void (*step)(struct clone_builder *b))
{
    static const struct reader_callbacks callbacks = {on_snapshot, on_entries, on_read};
    struct reader_source sources[OPEN_LOGS_MAX];
    size_t count = 0;
    for (struct part *p = b->parts; p < b->parts + b->count; p++)
        if (p->source != NULL)
            sources[count++] = (struct reader_source){
                p->source, true, p->log != NULL ? 0 : p->source->snapshot.last_index + 1, p};
    if ((b->is_waiting = count > 0))
        b->reader = archive_reader_create(b->options->env, b->bucket, sources, count, &callbacks, b);
    then(b, step);
}

/* ---- the end of a log ---- */

static struct log_entry batch_entry(uint64_t index, uint64_t term, enum log_entry_kind kind,
                                    struct bytes *batch)
{
    struct log_entry entry = {index, term, kind, slice_copy(batch->data, batch->size)};
    bytes_close(batch);
    return entry;
}

static void append_one(struct part *p, struct log_entry entry)
{
    append(p, &entry, 1, 0);
    slice_unref(&entry.bytes);
}

static struct slice configuration_of(const struct part *p)
{
    return configuration_encode_voters(p->target->replicas, (unsigned)p->target->n_replicas);
}

/* A coordinator begins no transaction before all markers of the previous one are stored, and a restore point
 * has no effect without its cause. An open transaction is therefore the one that the coordinator's state
 * describes.
 */
static void append_marker(struct part *p, const struct open_transaction *t)
{
    const struct clone_builder *b = p->builder;
    const struct clone_commit *commits = (const struct clone_commit *)(const void *)b->commits.data;
    struct marker marker = {t->producer_id,          t->producer_epoch, false, -1, t->first_offset, -1,
                            b->job->restore_point_ms};
    struct bytes batch = {0};
    for (size_t i = 0; i < b->commits.size / sizeof *commits; i++) {
        if (commits[i].producer_id == t->producer_id && commits[i].source_group == p->source->id) {
            marker.commits = true;
            marker.coordinator_epoch = 0;
            marker.decision = commits[i].decision;
        }
    }
    replay_decide_ids(&p->replay, t->producer_id, marker.commits);
    marker_encode(&batch, &marker);
    batch_stamp(batch.data, log_end_offset(p->log), (int32_t)log_last_term(p->log));
    append_one(p, batch_entry(log_last_index(p->log) + 1, log_last_term(p->log), LOG_DATA, &batch));
}

/* A follower that applied the archived entries would get their producers and queues. libraft loads none
 * before a gap (libraft_load.c), so a follower without the snapshot always receives it. */
static void append_gap(struct part *p)
{
    uint64_t index = log_last_index(p->log) + 1, term = log_last_term(p->log);
    int64_t offset = log_end_offset(p->log);
    struct bytes batch = {0};
    batch_gap_encode(&batch, &(struct batch_gap){index, index + 1, term, offset, offset});
    append_one(p, batch_entry(index, term, LOG_GAP, &batch));
}

static struct slice pack_snapshot(const struct part *p)
{
    const Flotilla__CloneJob *job = p->builder->job;
    Flotilla__SnapshotRecord record = FLOTILLA__SNAPSHOT_RECORD__INIT;
    struct slice configuration = configuration_of(p);
    struct bytes state = {0};
    record.index = record.configuration_index = p->index;
    record.term = p->term;
    record.configuration = (ProtobufCBinaryData){configuration.size, configuration.data};
    record.next_offset = log_end_offset(p->log);
    replay_encode_clone(&p->replay, p->source != NULL ? p->source->start_offset : 0,
                        job->queue != NULL ? job->queue->id : 0, &state);
    record.state = (ProtobufCBinaryData){state.size, state.data};
    struct slice packed = archive_pack(&record.base);
    bytes_close(&state);
    slice_unref(&configuration);
    return packed;
}

static void end_log(struct part *p)
{
    (void)log_prepare_append(p->log);
    if (log_last_index(p->log) == 0)
        append_one(p, (struct log_entry){1, 1, LOG_CHANGE, configuration_of(p)});
    for (size_t i = 0; i < p->replay.transactions.count; i++)
        append_marker(p, p->replay.transactions.items[i]);
    const struct clone_commit *commits = (const struct clone_commit *)(const void *)p->builder->commits.data;
    for (size_t i = 0; p->source != NULL && i < p->builder->commits.size / sizeof *commits; i++)
        if (commits[i].source_group == p->source->id)
            replay_commit_prepared(&p->replay, commits[i].producer_id);
    append_gap(p);
    p->index = log_last_index(p->log) + 1;
    p->term = log_last_term(p->log) + 1;
    append_one(p, (struct log_entry){p->index, p->term, LOG_CHANGE, configuration_of(p)});
    p->snapshot = pack_snapshot(p);
}

/* ---- the steps for some partitions, last first ---- */

static void choose_partitions(struct clone_builder *b);

static void on_sealed(struct journal_wait *wait, int status)
{
    struct clone_builder *b = wait->data;
    wait->data = NULL;
    if (status != 0)
        fail(b, status, "the journal has failed");
    end_wait(b, NULL);
}

static bool is_inbox(const struct part *p)
{
    const Flotilla__TopicRecord *inbox = p->builder->job->inbox;
    return inbox != NULL && p->target == inbox->partitions[0];
}

/* A first leader below the term floor would step down, and clients would wait for another election. */
static uint64_t first_term(const struct part *p)
{
    const struct clone_builder *b = p->builder;
    const Flotilla__TopicRecord *planned = is_inbox(p) ? b->job->inbox : b->job->topic;
    int64_t floor = loss_floor_of_new_log(cluster_metadata(b->options->cluster), planned->offset_floor);
    return max_u64(p->term, loss_term_floor(floor));
}

/* The puts of one loop iteration become durable together. */
static void seal(struct clone_builder *b)
{
    struct journal *j = b->options->journal;
    uint64_t sequence = 0;
    for (struct part *p = b->parts; p < b->parts + b->count; p++) {
        uint64_t id = p->target->raft_group_id;
        journal_put_hard_state(j, id, first_term(p), 0);
        journal_put_members(j, id, (struct journal_members){p->term, p->index, p->target->n_replicas == 1});
        sequence = journal_put_snapshot(j, id, p->snapshot);
    }
    b->is_waiting = true;
    b->sealing.data = b;
    then(b, choose_partitions);
    journal_wait(j, &b->sealing, sequence, on_sealed);
}

static void on_duplicated(struct remote_copier *c, int status)
{

    end_wait(c->data, status != 0 ? &c->error : NULL);
}

/* The archived cluster may not have adopted all objects of its own restore. */
static void on_archived_metadata(struct archived_metadata_req *req, int status)
{
    struct clone_builder *b = req->data;
    const struct bucket_options source = clone_bucket_options(b->options, b->job->url);
    if (status == 0) {
        Flotilla__Remote__Location *l = location_unpack(metadata_archive(req->metadata)->remote);
        status = inheritance_open(&b->archives, b->bucket, source, l, &req->error);
        location_free(l);
        metadata_destroy(req->metadata);
    }
    end_wait(b, status != 0 ? &req->error : NULL);
}

static bool needs_duplicates(const struct part *p)
{
    return !remote_log_is_empty(&p->replay.remote) &&
           p->target->replicas[0] == cluster_self(p->builder->options->cluster);
}

/* The sweep deletes the objects of a Raft group with that group, so the clone cannot share them. */
static void duplicate_objects(struct clone_builder *b)
{
    const struct clone_options *o = b->options;
    while (b->next_duplicate < b->count && !needs_duplicates(&b->parts[b->next_duplicate]))
        b->next_duplicate++;
    if (b->next_duplicate == b->count) {
        then(b, seal);
        return;
    }
    b->is_waiting = true;
    if (o->bucket == NULL) {
        fail(b, ERR_INVALID_CONFIG, "it lacks the setting archive, which the remote records need");
    } else if (b->archives.count == 0) {
        archived_metadata_load(&b->load, o->env, b->bucket, &b->catalog, on_archived_metadata);
    } else {
        const struct part *p = &b->parts[b->next_duplicate++];
        b->copier = (struct remote_copier){.data = b,
                                           .env = o->env,
                                           .store = o->remote,
                                           .target = o->bucket,
                                           .sources = b->archives,
                                           .source_group = p->source->id,
                                           .target_group = p->target->raft_group_id};
        remote_copier_start(&b->copier, &p->replay.remote, on_duplicated);
    }
}

static void close_parts(struct clone_builder *b)
{
    close_logs(b);
    b->next_duplicate = 0;
    then(b, duplicate_objects);
}

static void end_logs(struct clone_builder *b)
{
    stop_reading(b);
    for (struct part *p = b->parts; p < b->parts + b->count; p++)
        end_log(p);
    then(b, close_parts);
}

static void fill_logs(struct clone_builder *b)
{
    for (struct part *p = b->parts; p < b->parts + b->count; p++) {
        const struct catalog_group *g = p->source;
        if (g != NULL && g->extent_count == 0 && g->last_index > 0)
            log_reset(p->log, g->last_index + 1, g->last_term, g->end_offset);
        else if (g != NULL && g->extent_count > 0 && g->extents[0].first_index > 1)
            log_reset(p->log, g->extents[0].first_index, g->extents[0].previous_term,
                      g->extents[0].first_offset);
    }
    read_parts(b, end_logs);
}

static void on_log_failed(void *data, int status)
{
    fail(data, status, "cannot write to the data directory: %s", error_text(status));
}

static void on_out_of_space(void *data)
{
    on_log_failed(data, ERR_NO_SPACE);
}

static void on_opened(struct log_open_req *req, int status, struct log *log,
                      const struct log_recovery *recovery)
{
    struct part *p = container_of(req, struct part, opening);
    (void)recovery;
    p->log = status == 0 ? log : NULL;
    end_pending(p->builder, status);
}

static uint64_t segment_bytes(const struct clone_builder *b, const struct part *p)
{
    struct topic_meta topic = {0};
    const Flotilla__TopicRecord *planned = b->job->topic;
    topic.queue_id = is_inbox(p) || planned->name[0] == '\0' ? b->job->queue->id : 0;
    for (size_t i = 0; topic.queue_id == 0 && i < planned->n_config; i++)
        (void)settings_put(&topic.settings, planned->config[i]->name, planned->config[i]->value);
    const struct defaults *defaults = metadata_defaults(cluster_metadata(b->options->cluster));
    uint64_t bytes = topic_effective_config(&topic, &topic.settings, defaults).segment_bytes;
    settings_clear(&topic.settings);
    return bytes;
}

static void open_logs(struct clone_builder *b)
{
    const struct clone_options *o = b->options;
    for (struct part *p = b->parts; p < b->parts + b->count; p++) {
        const struct log_options options = {.env = o->env,
                                            .logger = o->logger,
                                            .flusher = o->flusher,
                                            .journal = o->journal,
                                            .reserve = o->reserve,
                                            .raft_group_id = p->target->raft_group_id,
                                            .name = clone_job_name(b->job),
                                            .directory = p->directory,
                                            .segment_bytes = segment_bytes(b, p),
                                            .max_batch_bytes = BATCH_MAX_SIZE,
                                            .failed = on_log_failed,
                                            .out_of_space = on_out_of_space,
                                            .data = b};
        journal_delete_group(o->journal, options.raft_group_id);
        b->pending++;
        int status = log_open(&options, &p->opening, on_opened);
        if (status != 0)
            end_pending(b, status);
    }
    then(b, fill_logs);
}

/* Removes what an earlier attempt has left. The removal must be durable, or a power failure could mix those
 * files with the new ones. */
static void erase_parts(struct env_work *job)
{
    struct clone_builder *b = container_of(job, struct clone_builder, erasure);
    char parent[PATH_SIZE];
    b->erasure_status = 0;
    for (unsigned i = 0; i < b->count && b->erasure_status == 0; i++) {
        int status = env_dir_remove(b->options->env, b->parts[i].directory);
        b->erasure_status = status != ERR_NOT_FOUND ? status : 0;
    }
    strcpy(parent, b->parts[0].directory);
    *strrchr(parent, '/') = '\0';
    if (b->erasure_status == 0)
        b->erasure_status = env_dir_sync(b->options->env, parent);
}

static void on_erased(struct env_work *job)
{
    struct clone_builder *b = container_of(job, struct clone_builder, erasure);
    end_pending(b, b->erasure_status);
}

enum replica_need { NOT_HERE, SEALED, MISSING };

static enum replica_need need_of(const struct clone_options *o, const Flotilla__PartitionRecord *target)
{
    struct journal_group state;
    journal_get(o->journal, target->raft_group_id, &state);
    for (size_t i = 0; i < target->n_replicas; i++)
        if (target->replicas[i] == cluster_self(o->cluster))
            return state.snapshot.size > 0 ? SEALED : MISSING;
    return NOT_HERE;
}

static struct part *add_part(struct clone_builder *b, uint64_t source_group)
{
    struct part *p = &b->parts[b->count++];
    *p = (struct part){.builder = b, .source = catalog_group(&b->catalog, source_group)};
    return p;
}

static void choose_partitions(struct clone_builder *b)
{
    clear_parts(b);
    for (; b->next_partition < b->job->n_source_groups && b->count < OPEN_LOGS_MAX; b->next_partition++) {
        const Flotilla__PartitionRecord *target = clone_job_partition(b->job, b->next_partition);
        if (need_of(b->options, target) != MISSING)
            continue;
        struct part *p = add_part(b, b->job->source_groups[b->next_partition]);
        p->target = target;
        p->replay.queue_id = b->job->source_queue_id;
        data_dir_group_path(b->options->data_dir, target->raft_group_id, p->directory, sizeof p->directory);
    }
    b->pending += b->count > 0;
    if (b->count > 0)
        env_work(b->options->env, &b->erasure, erase_parts, on_erased);
    then(b, b->count > 0 ? open_logs : finish);
}

/* ---- the first steps, last first ---- */

static void note_commits(struct clone_builder *b, const struct id_table *ids)
{
    for (const struct id_entry *e = ids->entries; e != NULL; e = e->hh.next) {
        const struct transaction *t = &e->transaction;
        for (size_t i = 0; t->state == TRANSACTION_PREPARE_COMMIT && i < t->partition_count; i++)
            bytes_append(&b->commits, &(struct clone_commit){t->marked.id, t->partitions[i], e->offset},
                         sizeof(struct clone_commit));
    }
}

static void read_coordinators(struct clone_builder *b)
{
    stop_reading(b);
    for (unsigned i = 0; i < b->count; i++)
        note_commits(b, &b->parts[i].replay.ids);
    clear_parts(b);
    while (b->next_coordinator < b->job->n_transaction_groups && b->count < OPEN_LOGS_MAX)
        add_part(b, b->job->transaction_groups[b->next_coordinator++])->replay.is_coordinator = true;
    read_parts(b, b->count > 0 ? read_coordinators : choose_partitions);
}

/* A clone that filled the disk would stop the writes of all clients. */
static void check_space(struct clone_builder *b)
{
    uint64_t needed_bytes = 0;
    for (size_t i = 0; i < b->job->n_source_groups; i++) {
        const struct catalog_group *g = catalog_group(&b->catalog, b->job->source_groups[i]);
        enum replica_need need = need_of(b->options, clone_job_partition(b->job, i));
        if (g != NULL && need != NOT_HERE)
            *(need == SEALED ? &b->done_bytes : &needed_bytes) += catalog_group_bytes(g);
    }
    struct env_disk_usage disk = disk_reserve_usage(b->options->reserve);
    if (disk.size_bytes > 0 && needed_bytes + disk_reserve_bytes(b->options->reserve) > disk.free_bytes)
        fail(b, ERR_NO_SPACE,
             "its replicas need %" PRIu64 " bytes besides the reserve, and its disk has %" PRIu64
             " free; free some space, and start the restore again",
             needed_bytes, disk.free_bytes);
    then(b, read_coordinators);
}

static void on_catalog(struct history_req *req, int status)
{
    struct clone_builder *b = req->data;
    if (status == 0 && req->found->id != b->job->cut_id)
        status = error_set(&req->error, ERR_NOT_FOUND,
                           "it reads another archive than the node that has started the restore");
    end_wait(b, status != 0 ? &req->error : NULL);
}

static void load_catalog(struct clone_builder *b)
{
    b->is_waiting = clone_open_bucket(b->options, b->job->url, &b->bucket, &b->error) == 0;
    if (b->is_waiting)
        history_load(&b->history, b->bucket, (struct history_query){HISTORY_CUT, .number = b->job->cut},
                     &b->catalog, on_catalog);
    then(b, check_space);
}

struct clone_builder *builder_start(const struct clone_options *o, const Flotilla__CloneJob *job,
                                    void (*done)(void *data, const struct error *error), void *data)
{
    struct clone_builder *b = memory_zalloc(sizeof *b);
    b->options = o;
    b->job = definition_copy(&job->base);
    b->done = done;
    b->data = data;
    b->history.data = b->load.data = b;
    catalog_init(&b->catalog);
    then(b, load_catalog);
    return b;
}

void builder_abort(struct clone_builder *b)
{
    fail(b, ERR_CANCELED, "%s", "");
}

uint64_t builder_done_bytes(const struct clone_builder *b)
{
    return b->done_bytes;
}

bool builder_is_duplicating(const struct clone_builder *b)
{
    return b->copier.copy != NULL;
}

bool builder_is_complete(const struct clone_options *o, const Flotilla__CloneJob *job)
{
    for (size_t i = 0; i < job->n_source_groups; i++)
        if (need_of(o, clone_job_partition(job, i)) == MISSING)
            return false;
    return true;
}

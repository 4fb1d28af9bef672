/* Opens and closes a partition, handles the callbacks of its Raft group, and tracks its leader and high
 * watermark. */
#include "node/partition/internal.h"

#include "node/base/assert.h"
#include "node/cluster/clock/timestamps.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "node/cluster/recovery/loss_event.h"
#include "node/cluster/role/role.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/partition/internal_topic.h"
#include "node/partition/overtaking.h"
#include "node/partition/producers/chain.h"
#include "node/partition/producers/producer_users.h"
#include "proto/kafka/migration.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

/* Limit on watchers woken per loop iteration. A hundred thousand requests may wait for one record. Responding
 * to all of them in one iteration would delay heartbeats until this node lost its leaderships. */
enum { WAKES_PER_ITERATION = 1000 };

/* ---- callbacks of the Raft group ---- */

static void on_wake(struct env_task *task);

static void on_more_wakes(struct env_timer *timer)
{
    struct partition *p = container_of(timer, struct partition, more_wakes);
    env_defer(p->broker->env, &p->wake, on_wake);
}

/* Wakes a limited number of watchers, or fails them if this node does not lead. Returns true if none remain;
 * otherwise continues in the next loop iteration. */
static bool wake_some(struct partition *p, bool leads)
{
    bool keeps_reads = leads || list_empty(&p->throttled) || partition_is_readable_follower(p);
    bool all = (keeps_reads || fetch_fail_throttled(p, WAKES_PER_ITERATION)) &&
               (leads ? watch_wake(p, WAKES_PER_ITERATION) : watch_fail(p, WAKES_PER_ITERATION));
    if (!all)
        env_timer_start(p->broker->env, &p->more_wakes, 0, on_more_wakes);
    return all;
}

static void on_closed(void *data)
{
    struct partition *p = data;
    p->group = NULL;
    partition_unref(p);
}

/* Closes the Raft group once all waiting requests have been failed, because their callbacks may access it. */
static void close_after_failing_waiters(struct partition *p)
{
    if (wake_some(p, false))
        raft_group_close(p->group, !p->erase, on_closed, p);
}

static void on_wake(struct env_task *task)
{
    struct partition *p = container_of(task, struct partition, wake);
    if (!partition_is_running(p)) {
        close_after_failing_waiters(p);
        return;
    }
    bool leads = raft_group_is_ready_leader(p->group);
    retention_apply_start(p);
    if (p->machine != NULL) {
        p->machine->leading(p->state, leads, raft_group_term(p->group));
        internal_topic_trim(p);
    }
    if (leads)
        p->announced_high_watermark = p->high_watermark;
    wake_some(p, leads);
}

/* Schedules the notification of watchers. They run once per loop iteration and never inside a callback of the
 * Raft group. */
static void wake_later(struct partition *p)
{
    if (partition_is_running(p))
        env_defer(p->broker->env, &p->wake, on_wake);
}

static void apply_to_producers(struct partition *p, const struct batch_header *header,
                               const struct slice *bytes)
{
    uint64_t now_ns = env_now_ns(p->broker->env);
    struct marker marker;
    if (header->producer_id >= PRODUCER_ID_FIRST_KEY && !batch_is_transactional(header))
        return;
    p->has_had_markers |= batch_is_marker(header);
    if (!batch_is_marker(header))
        producer_table_apply(p->producers, header, now_ns);
    else if (marker_decode(bytes->data, bytes->size, &marker) == 0)
        producer_table_apply_marker(p->producers, &marker, header->base_offset, now_ns);
}

static void apply_skip(struct partition *p, const struct batch_header *header)
{
    offset_set_add(&p->skips, header->base_offset, batch_next_offset(header));
    bytes_put_u32(&p->skip_epochs, (uint32_t)header->leader_epoch);
    bytes_put_u64(&p->skip_epochs, (uint64_t)header->base_offset);
    p->skipped_floor_term = MAX(p->skipped_floor_term, header->base_sequence);
}

/* An empty state entry stands for entries that were given up before any replica had applied them. */
static int apply_lost_state(struct partition *p, uint64_t index)
{
    return p->extension != NULL ? p->extension->apply_state(p->extension_state, index, NULL, 0) : 0;
}

static bool replaces_state(const struct batch_header *header, const struct slice *bytes)
{
    struct marker marker;
    return batch_is_marker(header) && marker_decode(bytes->data, bytes->size, &marker) == 0 &&
           marker.coordinator_epoch == COORDINATOR_EPOCH_OF_LOST_STATE;
}

static void on_apply(void *data, uint64_t index, const struct batch_header *header, const struct slice *bytes)
{
    struct partition *p = data;
    int status = replaces_state(header, bytes) ? apply_lost_state(p, index) : 0;
    apply_to_producers(p, header, bytes);
    if (batch_is_skip(header))
        apply_skip(p, header);
    else if (p->machine != NULL)
        status = p->machine->apply(p->state, header, bytes);
    p->high_watermark = batch_next_offset(header);
    if (batch_last_time_us(header) > 0)
        p->applied_time_us = batch_last_time_us(header);
    isolation_note_batch(p, header, bytes);
    removals_apply_batch(p, header, bytes);
    tiering_apply_batch(p, header->size);
    if (p->extension != NULL)
        status = p->extension->apply_batch(p->extension_state, index, header, bytes);
    if (status != 0)
        raft_group_reject_entry(p->group, index, status);
    wake_later(p);
}

static int apply_state(struct partition *p, uint64_t index, const void *entry, size_t size)
{
    if (size == 0)
        return apply_lost_state(p, index);
    switch (batch_state_kind_of(entry, size)) {
    case BATCH_STATE_QUEUE:
    case BATCH_STATE_TIED:
    case BATCH_STATE_IDS:
    case BATCH_STATE_KEPT:
        return p->extension != NULL ? p->extension->apply_state(p->extension_state, index, entry, size) : 0;
    case BATCH_STATE_REMOVAL:
        return removals_apply_entry(p, index, entry, size);
    case BATCH_STATE_REMOTE:
        return tiering_apply_entry(p, entry, size);
    case BATCH_STATE_CHAIN:
        if (size != CHAIN_ENTRY_SIZE)
            break;
        producer_table_apply_chain_entry(p->producers, entry, p->high_watermark, env_now_ns(p->broker->env));
        return 0;
    case BATCH_STATE_USER:
        if (!user_entry_is_known(entry, size))
            break;
        producer_table_apply_user_entry(p->producers, entry);
        producers_report(p);
        return 0;
    }
    return ERR_UNSUPPORTED_VERSION;
}

static void on_state(void *data, uint64_t index, const void *entry, size_t size)
{
    struct partition *p = data;
    int status = apply_state(p, index, entry, size);
    if (status != 0)
        raft_group_reject_entry(p->group, index, status);
    retention_note_change(p);
}

static void on_before_append(void *data)
{
    struct partition *p = data;
    removals_before_append(p);
    if (p->extension != NULL)
        p->extension->before_append(p->extension_state);
    (void)removals_propose(p);
}

static void report_role(struct partition *p)
{
    verification_note_role(p);
    partition_release_responses(p);
    removals_note_role(p);
    tiering_note_change(p);
    if (p->extension != NULL)
        p->extension->role_changed(p->extension_state);
}

static void on_command(void *data, enum batch_control_type type, int64_t offset)
{
    struct partition *p = data;
    if (type == BATCH_CONTROL_EXPIRE_PRODUCERS)
        p->broker->metrics.producers_expired += producer_table_expire(p->producers, offset);
    else if (type == BATCH_CONTROL_RECLAIM)
        removals_apply_reclaim(p, offset);
    else if (type == BATCH_CONTROL_EVICT)
        tiering_apply_evict(p, offset);
    else if (offset > p->start_offset)
        p->start_offset = offset;
    removals_apply_start(p);
    tiering_note_start(p);
    retention_note_change(p);
    wake_later(p);
}

static void on_compact(void *data, const struct batch_compact *command)
{
    struct partition *p = data;
    compaction_apply(&p->cleaner.state, command);
}

static void on_role_changed(void *data, enum raft_group_role role, uint64_t term, bool ready)
{
    struct partition *p = data;
    (void)role;
    if (ready && term != p->leader_start_term) {
        p->leader_start_term = term;
        p->leader_start_offset = p->high_watermark;
    }
    overtakings_note_role(p);
    report_role(p);
    wake_later(p);
}

static void on_snapshot(void *data, struct bytes *out)
{
    partition_state_encode(data, out);
}

static int on_restore(void *data, const void *state, size_t size, int64_t next_offset)
{
    struct partition *p = data;
    int status = partition_state_decode(p, state, size);
    if (status != 0) {
        LOG(p->broker->options.logger, LOG_ERROR, "cannot decode the snapshot's state", "group=%s size=%zu",
            p->name, size);
        return status;
    }
    p->high_watermark = next_offset;
    offset_set_remove(&p->skips, next_offset, INT64_MAX);
    offset_set_clear(&p->hidden);
    p->uncommitted_tail = (struct offset_run){0};
    producer_table_truncate(p->producers, next_offset);
    if (p->start_offset > next_offset)
        /* In a partition with only one replica, recovery may have truncated the log to below the start offset
         * (consensus/recovery_only_replica.c). */
        p->start_offset = next_offset;
    compaction_truncate(&p->cleaner.state, next_offset);
    cleaner_replica_abort(&p->cleaner);
    p->cleaner.restores++;
    give_up_note_losses(p);
    removals_note_restore(p);
    tiering_note_restore(p);
    wake_later(p);
    return 0;
}

/* A small jump does not reach the floor. The log has made it if a skip names that floor, or a later one. */
static int64_t end_after_floor(const struct partition *p, int64_t end_offset)
{
    if (p->floor.jump == 0 || end_offset >= p->floor.offset)
        return MAX(end_offset, p->floor.offset);
    bool has_jumped = (uint64_t)p->skipped_floor_term >= loss_term_floor(p->floor.offset);
    return has_jumped ? end_offset : end_offset + p->floor.jump;
}

/* A migration copies the lost records again, to the same offsets. The floor applies from its cutover. */
static int64_t on_next_offset(void *data, int64_t end_offset, bool may_have_lost)
{
    const struct partition *p = data;
    if (p->config.is_migrating || env_sabotaged(p->broker->env, SABOTAGE_OFFSETS_REUSED))
        return end_offset;
    int64_t offset = end_after_floor(p, end_offset);
    if (!may_have_lost)
        return offset;

    int64_t jump = p->floor.allows_small_jump ? loss_offset_jump(p->broker->cluster) : 0;
    return jump > 0 ? MAX(offset, end_offset + jump)
                    : offset_after_loss(partition_time_ms(p), MAX(offset, p->floor.offset));
}

static uint64_t on_term_floor(void *data)
{
    const struct partition *p = data;
    return loss_term_floor(p->floor.offset);
}

static void on_failed(void *data, const struct error *error)
{
    const int status = error->code;
    struct partition *p = data;
    char quoted[320];
    const char *summary = "the replica stopped permanently: repair its disk and restart the node";
    if (status == ERR_CORRUPT)
        summary =
            "the replica's files are corrupt or do not match the leader's: it will be reopened and repaired";
    else if (status == RAFT_GROUP_PATCHED)
        summary = "the replica's log was corrupt: it will be reopened to complete the repair";
    else if (status == RAFT_GROUP_CONTRADICTED)
        summary =
            "a leader contradicts committed records: the replica keeps its files and stays stopped; see "
            "docs/how-to/lost-majority.md";
    else if (status == ERR_UNSUPPORTED_VERSION)
        summary = "the replica has data of a later version: it keeps its files and stays stopped; upgrade "
                  "this node";
    else if (status == ERR_NO_SPACE)
        summary =
            "disk full during a sync of the replica's log: it will be reopened until space is available";
    LOG(p->broker->options.logger, LOG_ERROR, summary, "group=%s error=%s reason=%s", p->name,
        error_name(status), logger_quote(quoted, sizeof quoted, error_describe(error)));
    wake_later(p);
    if (raft_group_may_reopen(status))
        cluster_replica_failed(p->broker->cluster, p->raft_group_id);
}

static void on_members_changed(void *data)
{
    struct partition *p = data;
    cluster_replica_members_changed(p->broker->cluster, p->raft_group_id);
}

static const struct raft_group_callbacks partition_group_callbacks = {
    .apply = on_apply,
    .command = on_command,
    .compact = on_compact,
    .state = on_state,
    .before_append = on_before_append,
    .role_changed = on_role_changed,
    .snapshot = on_snapshot,
    .restore = on_restore,
    .kept_index = retention_kept_index,
    .remote_end = partition_state_remote_end,
    .next_offset = on_next_offset,
    .term_floor = on_term_floor,
    .gives_up = give_up_decide,
    .members_changed = on_members_changed,
    .failed = on_failed,
};

/* ---- create, open ---- */

struct partition *partition_create(struct broker *b, const struct topic_meta *topic,
                                   const struct partition_meta *meta)
{
    struct partition *p = memory_zalloc(sizeof *p);
    p->broker = b;
    p->raft_group_id = meta->raft_group_id;
    p->index = meta->index;
    char name[TOPIC_NAME_MAX + 16];
    snprintf(name, sizeof name, "%s/%u", topic->name, meta->index);
    p->name = memory_strdup(name);
    p->topic = memory_strdup(topic->name);
    p->config = topic->config;
    p->deleted_below = meta->start_offset;
    p->floor = loss_floor_of_log(topic, meta);
    p->producers = producer_table_create(topic->inherited_producer_ids, &b->producer_count);
    producer_table_share(p->producers, b->env);
    produce_queue_init(&p->produce_queue);
    list_init(&p->throttled);
    list_init(&p->remote_calls);
    list_init(&p->loads);
    list_init(&p->watchers);
    list_init(&p->held_responses);
    removals_init(p);
    give_up_note_losses(p);
    p->machine = topic->internal ? broker_state_machine(b, topic->name) : NULL;
    p->is_internal = topic->internal;
    if (p->machine != NULL) {
        internal_topic_configure(p->broker->env, &p->config);
        p->state = p->machine->create(p->machine->data, p);
    } else if (b->extension != NULL) {
        p->extension = b->extension;
        p->is_private = topic->queue_id != 0;
        p->extension_state = p->extension->create(b->extension_data, p, topic);
    }
    return p;
}

static uint64_t segment_bytes(const struct partition *p)
{
    uint64_t usual = tiering_segment_bytes(p);
    return p->is_private ? env_threshold(p->broker->env, THRESHOLD_PRIVATE_LOG, usual, 16 * 1024) : usual;
}

/* As in Kafka, a segment of a compacted topic rolls in time for max.compaction.lag.ms. */
static uint64_t segment_ms(const struct partition *p)
{
    uint64_t lag_ms = (uint64_t)p->config.max_compaction_lag_ms, usual = tiering_segment_ms(p);
    return topic_config_compacts(&p->config) && lag_ms < usual ? lag_ms : usual;
}

void partition_destroy(struct partition *p)
{
    ASSERT(p->group == NULL && p->references == 0);
    ASSERT(list_empty(&p->watchers) && list_empty(&p->throttled));
    if (p->machine != NULL)
        p->machine->destroy(p->state);
    if (p->extension != NULL)
        p->extension->destroy(p->extension_state);
    removals_close(p);
    give_up_close(p);
    offset_set_clear(&p->skips);
    free(p->deletions);
    free(p->rejected_reads);
    offset_set_clear(&p->hidden);
    offset_set_clear(&p->cleaner.erasure.garbage);
    bytes_close(&p->skip_epochs);
    tiering_close(p);
    producer_table_reset(p->producers, -1);
    producers_report(p);
    producer_table_destroy(p->producers);
    fair_hold_close(&p->in_flight_share);
    free(p->topic);
    free(p->name);
    free(p);
}

static void on_opened(void *data, struct raft_group *group, const struct error *error)
{
    const int status = error != NULL ? error->code : 0;
    struct partition *p = data;
    (void)group;
    if (status == 0) {
        p->phase = PARTITION_RUNNING;
        p->announced_high_watermark = p->high_watermark;
        partition_metrics_init(&p->metrics, p, p->broker->options.metrics);
        overtakings_note_role(p);
        report_role(p);
    } else {
        char quoted[320];
        LOG(p->broker->options.logger, LOG_ERROR, "cannot open a replica", "group=%s error=%s reason=%s",
            p->name, error_name(status), logger_quote(quoted, sizeof quoted, error_describe(error)));
    }
    p->opened(p, status);
}

int partition_open(struct partition *p, const struct partition_meta *meta, struct replica_start start,
                   void (*opened)(struct partition *p, int status))
{
    struct broker *b = p->broker;
    char directory[4096];
    partition_directory(p, directory, sizeof directory);
    struct node_set voters = partition_voters(meta);
    uint64_t first_term = MAX(on_term_floor(p), p->config.is_migrating ? MIGRATION_FIRST_EPOCH : 0);
    struct raft_group_options options = {
        .raft_group_id = p->raft_group_id,
        .name = p->name,
        .directory = directory,
        .replicas = voters.ids,
        .replica_count = voters.count,
        .joins = start.joins,
        .first_term = MAX(meta->members_term, first_term),
        .segment_bytes = segment_bytes(p),
        .segment_ms = segment_ms(p),
        .cache_bytes = b->options.cache_bytes,
        .campaign_immediately = start.campaign_immediately,
        .callbacks = &partition_group_callbacks,
        .data = p,
    };
    p->opened = opened;
    int status = raft_group_open(b->options.consensus, &options, &p->group, on_opened);
    if (status != 0)
        p->group = NULL;
    else
        p->references = 1;
    return status;
}

void partition_configure(struct partition *p, const struct topic_config *config)
{
    p->config = *config;
    if (p->machine != NULL)
        internal_topic_configure(p->broker->env, &p->config);
    if (partition_is_running(p))
        log_configure(raft_group_log(p->group), segment_bytes(p), segment_ms(p));
    removals_note_config(p);
    retention_hurry(p);
    tiering_note_change(p);
    if (!topic_config_compacts(&p->config))
        cleaner_replica_abort(&p->cleaner);
}

void partition_delete_below(struct partition *p, int64_t offset)
{
    if (offset == p->deleted_below)
        return;
    p->deleted_below = offset;
    if (partition_is_running(p))
        retention_apply_start(p);
}

/* ---- close ---- */

void partition_ref(struct partition *p)
{
    p->references++;
}

void partition_unref(struct partition *p)
{
    ASSERT(p->references > 0);
    if (--p->references == 0)
        p->closed(p);
}

void partition_close(struct partition *p, void (*closed)(struct partition *p))
{
    bool was_running = partition_is_running(p);
    p->phase = PARTITION_CLOSING;
    p->closed = closed;
    env_task_stop(p->broker->env, &p->wake);
    env_timer_stop(p->broker->env, &p->more_wakes);
    env_timer_stop(p->broker->env, &p->trim_timer);
    cleaner_replica_abort(&p->cleaner);
    if (p->machine != NULL)
        p->machine->leading(p->state, false, 0);
    report_role(p);
    if (was_running)
        partition_metrics_close(&p->metrics);
    partition_reads_close(p);
    close_after_failing_waiters(p);
}

/* ---- accessors ---- */

uint64_t partition_group_id(const struct partition *p)
{
    return p->raft_group_id;
}

const char *partition_topic(const struct partition *p)
{
    return p->topic;
}

const char *partition_name(const struct partition *p)
{
    return p->name;
}

void partition_directory(const struct partition *p, char *out, size_t out_size)
{
    data_dir_group_path(p->broker->options.data_dir, p->raft_group_id, out, out_size);
}

struct throttle *partition_throttle(const struct partition *p)
{
    return p->broker->options.throttle;
}

struct log *partition_storage(const struct partition *p)
{
    return partition_is_running(p) ? raft_group_log(p->group) : NULL;
}

uint64_t partition_leader_term(const struct partition *p)
{
    return partition_is_running(p) && raft_group_is_ready_leader(p->group) ? raft_group_term(p->group) : 0;
}

uint32_t partition_index(const struct partition *p)
{
    return p->index;
}

struct raft_group *partition_group(const struct partition *p)
{
    return p->group;
}

int64_t partition_time_ms(const struct partition *p)
{
    return cluster_time_ms(p->broker->cluster);
}

/* The coordinators measure durations by the timestamps of their records. */
static bool stamps_cluster_time(const struct partition *p)
{
    return p->machine != NULL;
}

static enum stamped_by stamped_by(const struct partition *p)
{
    return p->config.log_append_time ? STAMPED_BY_CLUSTER : STAMPED_BY_PRODUCER;
}

int64_t partition_timestamp_ms(const struct partition *p)
{
    return stamps_cluster_time(p) ? partition_time_ms(p) : cluster_wall_ms(p->broker->cluster);
}

int64_t partition_time_of(const struct partition *p, int64_t timestamp_ms)
{
    return stamps_cluster_time(p) ? timestamp_ms
                                  : timestamp_to_time(p->broker->cluster, timestamp_ms, stamped_by(p));
}

int64_t partition_timestamp_of(const struct partition *p, int64_t time_ms)
{
    return stamps_cluster_time(p) ? time_ms : timestamp_of_time(p->broker->cluster, time_ms);
}

int64_t retention_oldest_ms(const struct partition *p, int64_t limit_ms)
{
    if (limit_ms < 0 || !partition_clock_trusted(p))
        return -1;
    if (stamps_cluster_time(p))
        return max_i64(partition_time_ms(p) - limit_ms, 0);
    return timestamp_older_than(p->broker->cluster, limit_ms, stamped_by(p));
}

int64_t partition_paused_ms(const struct partition *p)
{
    return cluster_paused_ms(p->broker->cluster);
}

bool partition_clock_trusted(const struct partition *p)
{
    return cluster_clock_trusted(p->broker->cluster);
}

struct env *partition_env(const struct partition *p)
{
    return p->broker->env;
}

bool partition_is_internal(const struct partition *p)
{
    return p->is_internal;
}

void *partition_state(const struct partition *p)
{
    return p->state;
}

int64_t partition_high_watermark(const struct partition *p)
{
    return p->high_watermark;
}

const struct offset_set *partition_skips(const struct partition *p)
{
    return &p->skips;
}

int64_t partition_skip_after_epoch(const struct partition *p, int32_t epoch)
{
    enum { OFFSET_AT = 4, ENTRY_SIZE = 12 };
    int64_t first = INT64_MAX;
    for (size_t at = 0; at + ENTRY_SIZE <= p->skip_epochs.size; at += ENTRY_SIZE)
        if ((int32_t)load_be32(p->skip_epochs.data + at) > epoch)
            first = MIN(first, (int64_t)load_be64(p->skip_epochs.data + at + OFFSET_AT));
    return first;
}

int64_t partition_committed_start_offset(const struct partition *p)
{
    /* On a lagging replica, the deleted range may extend beyond the high watermark. */
    int64_t deleted = p->deleted_below < p->high_watermark ? p->deleted_below : p->high_watermark;
    return deleted > p->start_offset ? deleted : p->start_offset;
}

int64_t partition_start_offset(const struct partition *p)
{
    if (!partition_is_running(p))
        return 0;
    int64_t start = partition_committed_start_offset(p);
    int64_t kept = tiering_kept_offset(p);
    return start > kept ? start : kept;
}

int64_t partition_end_offset(const struct partition *p)
{
    return partition_is_running(p) ? log_end_offset(raft_group_log(p->group)) : p->high_watermark;
}

const char *partition_owner(const struct partition *p)
{
    if (!limit_has_shares(p->broker->env))
        return NULL;
    const struct metadata *m = cluster_metadata(p->broker->cluster);
    const struct partition_meta *meta;
    const struct topic_meta *topic = metadata_topic_by_group(m, p->raft_group_id, &meta);
    return topic != NULL ? metadata_topic_owner(m, topic) : NULL;
}

size_t partition_in_flight_bytes(const struct partition *p)
{
    return partition_is_running(p) ? raft_group_inflight_bytes(p->group) : 0;
}

int partition_check_leader(const struct partition *p, uint32_t *leader_id, int32_t *leader_epoch)
{
    const struct cluster *cluster = p->broker->cluster;
    uint32_t self = cluster_self(cluster);
    if (partition_is_running(p) && raft_group_is_ready_leader(p->group)) {
        *leader_id = self;
        *leader_epoch = (int32_t)raft_group_term(p->group);
        return 0;
    }
    *leader_id = cluster_leader(cluster, p->raft_group_id, leader_epoch);
    if (!partition_is_running(p))
        return ERR_NOT_LEADER;
    return *leader_id == 0 || *leader_id == self ? ERR_LEADER_NOT_AVAILABLE : ERR_NOT_LEADER;
}

bool partition_is_readable_follower(const struct partition *p)
{
    return partition_is_running(p) && raft_group_is_readable_follower(p->group);
}

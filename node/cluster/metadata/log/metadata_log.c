/* Runs this node's replica of the metadata log: applies entries, proposes commands and reopens the replica
 * after a failure. */
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/base/assert.h"
#include "node/base/features.h"
#include "node/cluster/metadata/access/access_tables.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/consensus/wire/message.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    SEGMENT_BYTES = 16 << 20,
    /* This much of the log is kept even if the snapshot covers it. A replica that falls behind the start of
     * the leader's log must discard its own log, and its vote is restricted until it is repaired. */
    RETAINED_BYTES = 64 << 20,
    SMALL_SEGMENT_BYTES = 1 << 10,
    SMALL_RETAINED_BYTES = 1 << 10,
    SMALL_ENTRY_MEMORY_BYTES = 1 << 9, /* Makes snapshots frequent in tests. */
    CACHE_BYTES = 1 << 20,
    COMMAND_MAX_BYTES = 16 << 20,
};
static const uint64_t segment_ms = UINT64_C(7) * 24 * 3600 * 1000;
static const uint64_t reopen_pause_ns = UINT64_C(500) * 1000 * 1000;

/* ---- the state machine ---- */

/* Switches to the rebuilt metadata once it has caught up. A reopened replica restarts from its last snapshot
 * while the node keeps serving. Exposing that older state would hide existing topics and bring back deleted
 * ones, so the node keeps its previous metadata until then. A node that becomes controller switches
 * immediately, because it must decide based on its own log. */
static void switch_to_reloaded_if_ready(struct metadata_log *g, bool becomes_controller)
{
    if (g->reloaded == NULL ||
        (metadata_version(g->reloaded) < metadata_version(g->metadata) && !becomes_controller)) {
        return;
    }
    metadata_swap(g->metadata, g->reloaded);
    metadata_destroy(g->reloaded);
    g->reloaded = NULL;
}

static struct metadata *apply_target(const struct metadata_log *g)
{
    return g->reloaded != NULL ? g->reloaded : g->metadata;
}

/* Returns the local proposal that created this entry, or NULL. The term must match too, because another
 * leader's entry can replace a lost proposal at the same index. */
static struct metadata_log_proposal *proposal_at(struct metadata_log *g, uint64_t index, int32_t leader_epoch)
{
    LIST_FOR_EACH (node, &g->proposals) {
        struct metadata_log_proposal *p = LIST_ITEM(node, struct metadata_log_proposal, node);
        if (p->proposal.index == index) {
            return (int32_t)p->term == leader_epoch ? p : NULL;
        }
    }
    return NULL;
}

static struct metadata *create_metadata(struct env *env)
{
    struct metadata *m = metadata_create();
    metadata_set_env(m, env);
    metadata_set_max_feature_level(m, env_max_feature_level(env));
    if (env_sabotaged(env, SABOTAGE_HOST_IGNORED)) {
        metadata_ignore_hosts(m);
    }
    return m;
}

/* Fails the replica at an entry that this binary cannot interpret. Skipping the entry would make this node's
 * metadata diverge permanently. */
static void stop_at_unknown_entry(struct metadata_log *g, uint64_t index, int error)
{
    g->has_unknown_entry = true;
    raft_group_fail(g->group != NULL ? g->group : g->reopened, ERR_UNSUPPORTED_VERSION,
                    "entry %" PRIu64 " %s: this flotillad supports feature levels up to %" PRIu32, index,
                    error == ERR_UNSUPPORTED_VERSION ? "is an unknown command or has an unknown field"
                                                     : "cannot be decoded",
                    env_max_feature_level(g->options.env));
}

static void apply_command(struct metadata_log *g, uint64_t index, const struct batch_header *header,
                          const struct record *record)
{
    if (env_sabotaged(g->options.env, SABOTAGE_METADATA_COMMAND_SKIPPED) && !g->is_ready && index % 8 == 0) {
        return;
    }
    if (env_sabotaged(g->options.env, SABOTAGE_USERS_SEEDED_AGAIN)) {
        sorted_set_clear(&apply_target(g)->access->seeded, free);
    }
    apply_target(g)->queues->skips_existing_queues =
        env_sabotaged(g->options.env, SABOTAGE_POLICY_ONLY_FOR_NEW);
    apply_target(g)->queues->hides_deletions = env_sabotaged(g->options.env, SABOTAGE_DELETION_UNNOTICED);
    apply_target(g)->queues->reuses_positions = env_sabotaged(g->options.env, SABOTAGE_POSITIONS_REUSED);
    int64_t first_producer_id = metadata_next_producer_id(g->metadata);
    g->metadata->removal_logger = g->logs_removals ? g->options.logger : NULL;
    int result = metadata_apply(apply_target(g), record->value, record->value_size);
    g->metadata->removal_logger = NULL;
    if (result == ERR_CORRUPT || result == ERR_UNSUPPORTED_VERSION) {
        stop_at_unknown_entry(g, index, result);
        return;
    }
    g->space.applied_bytes += record->value_size;
    struct metadata_log_proposal *p = proposal_at(g, index, header->leader_epoch);
    if (p != NULL) {
        p->applied = true;
        p->result = result;
        p->version = metadata_version(g->metadata);
        p->first_producer_id = first_producer_id;
    }
}

bool metadata_log_joined(struct metadata_log *g)
{
    if (g->group != NULL) {
        g->is_joined = raft_group_joined(g->group);
    }
    return g->is_joined;
}

static void on_joined(void *data)
{
    struct metadata_log *g = data;
    g->options.joined(g->options.data);
    g->options.changed(g->options.data);
}

static void on_apply(void *data, uint64_t index, const struct batch_header *header, const struct slice *bytes)
{
    struct metadata_log *g = data;
    struct batch_reader reader;
    struct record record;
    if (g->has_unknown_entry) {
        return;
    }
    int rc = batch_reader_init(&reader, bytes->data, bytes->size, COMMAND_MAX_BYTES);
    if (rc != 0) {
        stop_at_unknown_entry(g, index, rc);
        return;
    }
    while (!g->has_unknown_entry && (rc = batch_reader_next(&reader, &record)) == 1) {
        apply_command(g, index, header, &record);
    }
    if (rc < 0) {
        stop_at_unknown_entry(g, index, rc);
    }
    batch_reader_close(&reader);
    switch_to_reloaded_if_ready(g, false);
    g->options.changed(g->options.data);
}

static void on_role_changed(void *data, enum raft_group_role role, uint64_t term, bool ready)
{
    struct metadata_log *g = data;
    bool was_ready = g->is_ready;
    g->is_ready = role == RAFT_GROUP_LEADER && ready;
    switch_to_reloaded_if_ready(g, g->is_ready);
    if (g->is_ready != was_ready) {
        LOG(g->options.logger, LOG_INFO, g->is_ready ? "became controller" : "no longer controller",
            "term=%" PRIu64, term);
    }
    g->options.changed(g->options.data);
}

static void on_members_changed(void *data)
{
    struct metadata_log *g = data;
    g->options.changed(g->options.data);
}

static void on_snapshot(void *data, struct bytes *out)
{
    struct metadata_log *g = data;
    metadata_snapshot(apply_target(g), out);
    metadata_space_note_snapshot(&g->space, out->size, env_now_ns(g->options.env));
}

static int on_restore(void *data, const void *state, size_t size, int64_t next_offset)
{
    (void)next_offset;
    struct metadata_log *g = data;
    if (g->reloaded == NULL) {
        g->reloaded = create_metadata(g->options.env);
    }
    int rc = metadata_restore(g->reloaded, state, size);
    metadata_space_note_snapshot(&g->space, size, env_now_ns(g->options.env));
    if (env_sabotaged(g->options.env, SABOTAGE_ACLS_FORGOTTEN)) {
        acl_table_destroy(g->reloaded->access->acls);
        g->reloaded->access->acls = acl_table_create();
    }
    switch_to_reloaded_if_ready(g, false);
    g->options.changed(g->options.data);
    return rc;
}

static void on_timer(struct env_timer *timer);

static void on_failed(void *data, const struct error *error)
{
    const int status = error->code;
    struct metadata_log *g = data;
    char quoted[256];
    bool will_reopen = raft_group_may_reopen(status);
    g->has_failed = true;
    g->failure = status;
    g->is_ready = false;
    LOG(g->options.logger, LOG_ERROR,
        will_reopen ? "the metadata replica of this node failed and will be reopened"
        : status == RAFT_GROUP_CONTRADICTED
            ? "a leader contradicts the committed metadata: the replica keeps its files and stays stopped; "
              "see docs/how-to/lost-majority.md"
        : status == ERR_UNSUPPORTED_VERSION
            ? "the metadata replica stopped at an entry that it cannot interpret: install the version that "
              "the "
              "other nodes run"
            : "the metadata replica of this node failed: repair its disk and restart the node",
        "error=%s reason=%s", error_name(status), logger_quote(quoted, sizeof quoted, error_describe(error)));
    if (status == RAFT_GROUP_PATCHED) {
        g->retry.failures = 0;
    }
    if (will_reopen && g->reopening == REOPEN_NONE) {
        g->reopening = REOPEN_FAILED;
        env_timer_start(g->options.env, &g->timer, 0, on_timer);
    }
    g->options.changed(g->options.data);
}

static const struct raft_group_callbacks raft_group_callbacks = {
    .apply = on_apply,
    .role_changed = on_role_changed,
    .snapshot = on_snapshot,
    .restore = on_restore,
    .joined = on_joined,
    .members_changed = on_members_changed,
    .failed = on_failed,
};

/* ---- opening and closing ---- */

static void on_reopened(void *data, struct raft_group *group, const struct error *error);

/* Completes the first open. If the disk is full, the node starts anyway and retries in the background, so
 * that the operator can query it for the problem. */
static void on_opened(void *data, struct raft_group *group, const struct error *error)
{
    int status = error != NULL ? error->code : 0;
    struct metadata_log *g = data;
    if (status == ERR_NO_SPACE) {
        g->has_failed = true;
        g->failure = status;
        g->group = NULL;
        g->reopened = group;
        on_reopened(g, group, error);
        status = 0;
    } else {
        retry_note_success(&g->retry, env_now_ns(g->options.env));
    }
    g->opened(g->options.data, status, error != NULL ? error_describe(error) : "");
}

static int open_group(struct metadata_log *g, struct raft_group **group,
                      void (*opened)(void *data, struct raft_group *group, const struct error *error))
{
    char directory[4096];
    data_dir_group_path(g->options.data_dir, METADATA_GROUP_ID, directory, sizeof directory);
    const struct raft_group_options options = {
        .raft_group_id = METADATA_GROUP_ID,
        .name = "metadata/0",
        .directory = directory,
        .replicas = g->voters,
        .replica_count = g->options.voter_count,
        .joins = g->options.joins,
        .segment_bytes =
            env_threshold(g->options.env, THRESHOLD_METADATA_LOG, SEGMENT_BYTES, SMALL_SEGMENT_BYTES),
        .entry_memory_bytes =
            env_threshold(g->options.env, THRESHOLD_METADATA_LOG, 0, SMALL_ENTRY_MEMORY_BYTES),
        .segment_ms = segment_ms,
        .cache_bytes = CACHE_BYTES,
        .bypasses_wal = true,
        .campaign_immediately = g->options.campaign_immediately,
        .detects_wiped_disk = true,
        .snapshot_replaces_log = true,
        .pushes_commits = true,
        .stays_awake = true,
        .callbacks = &raft_group_callbacks,
        .data = g,
    };
    return raft_group_open(g->options.consensus, &options, group, opened);
}

/* Starts the node without metadata, so that it can report that its committed metadata entries conflict with a
 * leader's. In this state the node neither starts nor erases any partition. */
static void on_contradicted_at_start(struct env_timer *timer)
{
    struct metadata_log *g = container_of(timer, struct metadata_log, timer);
    struct error error;
    error_set(&error, RAFT_GROUP_CONTRADICTED, "the replica was stopped in an earlier run");
    on_failed(g, &error);
    g->opened(g->options.data, 0, "");
}

int metadata_log_open(struct metadata_log *g, const struct metadata_log_options *options,
                      void (*opened)(void *data, int status, const char *message))
{
    *g = (struct metadata_log){
        .metadata = create_metadata(options->env), .options = *options, .opened = opened};
    memcpy(g->voters, options->voters, options->voter_count * sizeof g->voters[0]);
    list_init(&g->proposals);
    g->space.capacity_bytes = 48 << 20; /* Every node encodes the snapshot on its event loop. */
    int rc = open_group(g, &g->group, on_opened);
    g->is_open = rc == 0;
    if (rc == RAFT_GROUP_CONTRADICTED) {
        env_timer_start(options->env, &g->timer, 0, on_contradicted_at_start);
        return 0;
    }
    return rc;
}

bool metadata_log_is_open(const struct metadata_log *g)
{
    return g->is_open;
}

bool metadata_log_caught_up(const struct metadata_log *g)
{
    return g->group != NULL && raft_group_caught_up(g->group);
}

bool metadata_log_is_behind(const struct metadata_log *g)
{
    return g->reloaded != NULL;
}

bool metadata_log_accepts_copy(struct metadata_log *g)
{
    return g->group != NULL && !g->has_failed && !g->is_ready && list_empty(&g->proposals) &&
           metadata_log_joined(g);
}

void metadata_log_use_copy(struct metadata_log *g, const void *snapshot, size_t size)
{
    struct metadata *other = create_metadata(g->options.env);
    if (metadata_log_accepts_copy(g) && metadata_restore(other, snapshot, size) == 0 &&
        metadata_version(other) > metadata_version(g->metadata)) {
        metadata_swap(g->metadata, other);
        g->options.changed(g->options.data);
        if (g->reloaded == NULL) {
            g->reloaded = other;
            return;
        }
    }
    metadata_destroy(other);
}

void metadata_log_trim(struct metadata_log *g)
{
    if (g->group == NULL) {
        return;
    }
    struct env *env = g->options.env;
    if (raft_group_trim_to_size(
            g->group, env_threshold(env, THRESHOLD_METADATA_LOG, RETAINED_BYTES, SMALL_RETAINED_BYTES))) {
        env_threshold_exceeded(env, THRESHOLD_METADATA_LOG);
    }
}

void metadata_log_close(struct metadata_log *g, bool clean, void (*closed)(void *data), void *data)
{
    struct raft_group *group = g->group != NULL ? g->group : g->reopened;
    g->is_open = false;
    g->group = NULL;
    g->is_ready = false;
    env_timer_stop(g->options.env, &g->timer);
    if (g->reopening == REOPEN_CLOSING) {
        g->closed = closed;
        g->closed_data = data;
    } else if (g->reopening == REOPEN_BACKING_OFF) {
        closed(data);
    } else {
        raft_group_close(group, clean, closed, data);
    }
}

void metadata_log_release(struct metadata_log *g)
{
    ASSERT(g->group == NULL);
    metadata_destroy(g->metadata);
    metadata_destroy(g->reloaded);
    g->metadata = g->reloaded = NULL;
}

/* ---- reopening after a failure ---- */

static void pause_reopening(struct metadata_log *g)
{
    static const uint64_t full_disk_pause_ns = 5 * NS_PER_S;
    uint64_t pause_ns = retry_note_failure(&g->retry, env_now_ns(g->options.env), reopen_pause_ns);
    /* Space may return at any moment. */
    if (g->failure == ERR_NO_SPACE && pause_ns > full_disk_pause_ns) {
        pause_ns = full_disk_pause_ns;
    }
    LOG(g->options.logger, LOG_WARN, "the metadata replica will be reopened after a backoff",
        "after_ms=%" PRIu64 " failures=%u", pause_ns / NS_PER_MS, g->retry.failures);
    g->reopening = REOPEN_BACKING_OFF;
    env_timer_start(g->options.env, &g->timer, pause_ns, on_timer);
}

static void on_closed_to_reopen(void *data)
{
    struct metadata_log *g = data;
    g->reopened = NULL;
    if (g->closed != NULL) {
        g->closed(g->closed_data);
    } else {
        pause_reopening(g);
    }
}

static void close_to_reopen(struct metadata_log *g)
{
    struct raft_group *group = g->group != NULL ? g->group : g->reopened;
    g->reopening = REOPEN_CLOSING;
    g->group = NULL;
    g->reopened = group;
    raft_group_close(group, false, on_closed_to_reopen, g);
}

static void on_reopened(void *data, struct raft_group *group, const struct error *error)
{
    struct metadata_log *g = data;
    char quoted[256];
    if (!g->is_open) {
        return; /* The metadata log is being closed. */
    }
    if (error != NULL) {
        LOG(g->options.logger, LOG_ERROR, "cannot open the metadata replica, will try again",
            "error=%s reason=%s", error_name(error->code),
            logger_quote(quoted, sizeof quoted, error_describe(error)));
        g->reopening = REOPEN_FAILED;
        env_timer_start(g->options.env, &g->timer, 0, on_timer);
        return;
    }
    LOG(g->options.logger, LOG_INFO, "the metadata replica was reopened", "failures=%u", g->retry.failures);
    retry_note_success(&g->retry, env_now_ns(g->options.env));
    g->reopening = REOPEN_NONE;
    g->reopened = NULL;
    g->group = group;
    g->has_failed = false;
    g->options.changed(g->options.data);
}

static void reopen(struct metadata_log *g)
{
    g->options.campaign_immediately = false;
    g->reopening = REOPEN_OPENING;
    if (open_group(g, &g->reopened, on_reopened) != 0) {
        g->reopened = NULL;
        pause_reopening(g);
    }
}

static void on_timer(struct env_timer *timer)
{
    struct metadata_log *g = container_of(timer, struct metadata_log, timer);
    if (g->reopening == REOPEN_FAILED) {
        close_to_reopen(g);
    } else {
        reopen(g);
    }
}

/* ---- previewing ---- */

static void apply_to_preview(void *metadata, const struct slice *batch)
{
    struct batch_reader reader;
    struct record record;
    if (batch_reader_init(&reader, batch->data, batch->size, COMMAND_MAX_BYTES) != 0) {
        return;
    }
    while (batch_reader_next(&reader, &record) == 1) {
        (void)metadata_apply(metadata, record.value, record.value_size);
    }
    batch_reader_close(&reader);
}

struct metadata *metadata_log_preview(const struct metadata_log *g)
{
    struct metadata *m = create_metadata(g->options.env);
    struct bytes packed;
    bytes_init(&packed);
    metadata_snapshot(apply_target(g), &packed);
    int rc = metadata_restore(m, packed.data, packed.size);
    bytes_close(&packed);
    if (rc == 0 && g->group != NULL && raft_group_role(g->group) != RAFT_GROUP_FAILED) {
        raft_group_each_unapplied(g->group, apply_to_preview, m);
    }
    return m;
}

/* ---- proposing ---- */

static void on_proposal_done(struct proposal *proposal, int status)
{
    struct metadata_log_proposal *p = proposal->data;
    list_remove(&p->node);
    /* A committed command is not applied if an earlier entry could not be interpreted. */
    p->cb(p, status == 0 && !p->applied ? ERR_OUTCOME_UNKNOWN : status);
}

struct slice metadata_log_command_batch(struct env *env, const Flotilla__MetadataEntry *entry)
{
    struct bytes packed;
    struct bytes batch;
    struct batch_builder builder;
    const struct batch_options options = {
        .codec = BATCH_NONE, .producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    bytes_init(&packed);
    bytes_init(&batch);
    size_t size = flotilla__metadata_entry__get_packed_size(entry);
    flotilla__metadata_entry__pack(entry, bytes_extend(&packed, size));
    batch_builder_init(&builder);
    batch_builder_add(&builder, env_wall_ms(env), NULL, 0, packed.data, packed.size, NULL, 0);
    int rc = batch_builder_finish(&builder, &options, &batch);
    ASSERT(rc == 0);
    struct slice slice = slice_copy(batch.data, batch.size);
    batch_builder_close(&builder);
    bytes_close(&packed);
    bytes_close(&batch);
    return slice;
}

static size_t proposed_bytes(struct metadata_log *g)
{
    size_t bytes = 0;
    LIST_FOR_EACH (node, &g->proposals) {
        bytes += LIST_ITEM(node, struct metadata_log_proposal, node)->bytes;
    }
    return bytes;
}

int metadata_log_check_level(const struct metadata_log *g, const ProtobufCMessage *message,
                             struct error *error)
{
    if (env_sabotaged(g->options.env, SABOTAGE_COMMAND_UNGATED)) {
        return 0;
    }
    return feature_check_message(message, metadata_feature_level(g->metadata), error);
}

int metadata_log_propose(struct metadata_log *g, struct metadata_log_proposal *p,
                         const Flotilla__MetadataEntry *entry,
                         void (*cb)(struct metadata_log_proposal *p, int status))
{
    if (g->group == NULL || !g->is_ready) {
        return ERR_NOT_LEADER;
    }
    if (metadata_log_check_level(g, &entry->base, NULL) != 0) {
        return ERR_UNSUPPORTED;
    }
    p->bytes = flotilla__metadata_entry__get_packed_size(entry);
    if (!metadata_space_admits(&g->space, g->metadata, entry, proposed_bytes(g) + p->bytes,
                               env_now_ns(g->options.env))) {
        return ERR_TOO_LARGE;
    }
    p->cb = cb;
    p->applied = false;
    p->term = raft_group_term(g->group);
    p->proposal.data = p;
    p->proposal.stored = NULL;
    struct slice batch = metadata_log_command_batch(g->options.env, entry);
    int rc = raft_group_propose(g->group, &p->proposal, &batch, on_proposal_done);
    slice_unref(&batch);
    if (rc == 0) {
        list_push(&g->proposals, &p->node);
    }
    return rc;
}

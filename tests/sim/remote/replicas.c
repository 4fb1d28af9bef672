/* Follows the remote log of each partition, and compares the replicas with it; see replicas.h. */
#include "tests/sim/remote/replicas.h"
#include "node/base/assert.h"
#include "node/partition/internal.h"
#include "node/storage/log/log_cleaning.h"
#include "proto/util/minmax.h"
#include "tests/sim/checkers/probe.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    SEGMENT_BYTES = 64 * 1024,
    BATCH_BYTES = 24 * 1024, /* No workload writes a larger one. */
    /* Control batches count as part of a partition's size until they are uploaded. */
    CONTROL_BYTES = HISTORY_RETENTION_BYTES / 8,
    INDEX_STEP_BYTES = 16 * 1024, /* A node can underestimate the local part by a step of its sparse index. */
};

#define EACH_PARTITION(k, t)                                                                                 \
    for (struct tiered_partition *k = (t)->partitions; k < (t)->partitions + (t)->count; k++)

static struct log *log_of(const struct partition *p)
{
    return raft_group_log(p->group);
}

static struct partition *running_replica(const struct tiered_partition *k, const struct sim_node *n)
{
    struct partition *p = broker_partition(n->node->broker, k->raft_group_id);
    return p != NULL && partition_is_running(p) && log_of(p) != NULL ? p : NULL;
}

struct partition *tiered_replica_on(const struct tiered_partition *k, const struct sim_node *n)
{
    return cluster_node_is_up(n) ? running_replica(k, n) : NULL;
}

/* Returns the replica if it may have changed in this step. A node that is stopping still commits and applies
 * entries, and deletes segments. After a restart, it lacks them before it has applied those entries again. */
static struct partition *applying_replica_on(const struct tiered_partition *k, const struct sim_node *n)
{
    if (!n->stopping)
        return n->has_run ? tiered_replica_on(k, n) : NULL;
    return n->node != NULL && !n->stopped && n->node->cluster != NULL ? running_replica(k, n) : NULL;
}

static struct tiered_partition *find_partition(struct tiered_replicas *t, uint64_t raft_group_id)
{
    EACH_PARTITION (k, t)
        if (k->raft_group_id == raft_group_id)
            return k;
    return NULL;
}

void tiered_replicas_add(struct tiered_replicas *t, const struct topic_meta *topic)
{
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        if (find_partition(t, topic->partitions[i].raft_group_id) != NULL)
            continue;
        ASSERT(t->count < TIERED_PARTITIONS_MAX);
        struct tiered_partition *k = &t->partitions[t->count++];
        *k = (struct tiered_partition){.raft_group_id = topic->partitions[i].raft_group_id,
                                       .index = i,
                                       .history_topic = history_topic_index(topic->name),
                                       .is_retained = history_topic_index(topic->name) == HISTORY_RETAINED};
        memcpy(k->topic_id, topic->id, TOPIC_ID_SIZE);
        snprintf(k->name, sizeof(k->name), "%.24s/%u", topic->name, i);
    }
}

/* ---- the bucket ---- */

static void note_change(void *data, const char *name)
{
    struct remote_object object;
    uint64_t raft_group_id;
    struct tiered_partition *k =
        remote_parse_name(name, &raft_group_id, &object) ? find_partition(data, raft_group_id) : NULL;
    if (k != NULL && object.sequence <= k->log.sequence)
        k->is_due = true;
}

static void on_writing(void *data, const char *name, struct slice stored)
{
    struct tiered_replicas *t = data;
    remote_objects_note_write(&t->objects, name, stored);
    note_change(t, name);
}

static void on_deleted(void *data, const char *name)
{
    struct tiered_replicas *t = data;
    counters_add(t->history->counters, "remote_objects_swept", 1);
    note_change(t, name);
}

static void on_garble(void *data, const char *name, struct slice stored)
{
    remote_objects_garble(&((struct tiered_replicas *)data)->objects, name, stored);
}

void tiered_replicas_init(struct tiered_replicas *t, struct sim_cluster *cluster, struct history *history)
{
    *t = (struct tiered_replicas){.cluster = cluster, .history = history};
    remote_objects_init(&t->objects, history);
    sim_bucket_observe(cluster->sim, (struct sim_bucket_observer){t, on_writing, on_deleted, on_garble});
}

static struct remote_visit visit_of(const struct tiered_replicas *t, const struct tiered_partition *k)
{
    return (struct remote_visit){t->cluster->options.bucket, true, k->raft_group_id, .owner = k->name};
}

void tiered_replicas_check_independent(struct tiered_replicas *t)
{
    EACH_PARTITION (k, t) {
        struct remote_visit visit = visit_of(t, k);
        visit.may_inherit = false;
        remote_objects_visit(&t->objects, &k->log, &visit);
    }
}

/* ---- sizes ---- */

/* The bytes of a partition from an offset on, each counted once. */
struct measure {
    int64_t from_offset;
    uint64_t bytes;
    uint64_t first_chunk_bytes;
    int64_t first_chunk_end_offset;
};

static void measure_part(void *data, const struct remote_part *part)
{
    struct measure *m = data;
    if (part->end_offset <= m->from_offset)
        return;
    if (part->level == REMOTE_CHUNK && m->first_chunk_bytes == 0) {
        m->first_chunk_bytes = part->end_byte - part->first_byte;
        m->first_chunk_end_offset = part->end_offset;
    }
    if (part->level == REMOTE_BLOCK)
        m->bytes += part->end_byte - part->first_byte;
}

static int measure_entry(void *data, const struct log_entry *entry)
{
    struct measure *m = data;
    struct slice bytes = entry->bytes;
    struct batch_header header;
    if (m->bytes > 0 ||
        (entry->kind == LOG_DATA && batch_header_decode(bytes.data, bytes.size, bytes.size, &header) == 0 &&
         !batch_is_control(&header) && batch_next_offset(&header) > m->from_offset))
        m->bytes += bytes.size;
    slice_unref(&bytes);
    return 0;
}

/* Returns false if the replica cannot read its part. */
static bool measure(struct tiered_replicas *t, const struct tiered_partition *k, const struct partition *p,
                    struct measure *m)
{
    const struct remote_log *remote = &p->tiering.log;
    struct remote_visit visit = visit_of(t, k);
    visit.each = measure_part;
    visit.data = m;
    remote_objects_visit(&t->objects, remote, &visit);
    uint64_t first = max_u64(log_first_index(log_of(p)), remote_log_is_empty(remote) ? 0 : remote->end_index);
    return first > log_last_index(log_of(p)) ||
           log_load(log_of(p), first, log_last_index(log_of(p)), measure_entry, m) == 0;
}

/* ---- each step ---- */

static void follow_remote_log(struct tiered_replicas *t, struct tiered_partition *k,
                              const struct partition *p)
{
    const struct remote_log *log = &p->tiering.log;
    struct remote_visit visit = visit_of(t, k);
    if (log->sequence == k->log.sequence &&
        (log->count != k->log.count || remote_log_end_byte(log) != remote_log_end_byte(&k->log)))
        history_fail(t->history, "%s has two remote logs with the sequence number %" PRIu64, k->name,
                     log->sequence);
    if (log->sequence <= k->log.sequence)
        return;
    if (log->count > 0 && k->log.count > 0 && log->first_offset > k->log.first_offset)
        counters_add(t->history->counters, "remote_trims_inside_pages",
                     log->first_offset > log->parts->first_offset);
    counters_add(t->history->counters, "remote_logs_emptied", log->count == 0);
    visit.known_sequence = k->log.sequence;
    remote_log_close(&k->log);
    remote_log_copy(&k->log, log);
    remote_objects_visit(&t->objects, &k->log, &visit);
}

/* Turning remote storage off deletes what any replica has evicted. Without remote storage, a replica whose
 * disk is full applies the size limit by itself. */
static void release_offsets(const struct tiered_replicas *t, struct tiered_partition *k,
                            const struct partition *p)
{
    const struct topic_config *c = &p->config;
    if (k->is_retained && (t->may_turn_off || (!c->wants_remote_storage && c->deletes_remote_on_disable)))
        k->released_offset = max_i64(k->released_offset, k->evicted_offset);
    if (k->is_compacted || (k->is_retained && !topic_config_is_tiered(c) &&
                            (remote_log_is_empty(&p->tiering.log) || !c->wants_remote_storage)))
        k->released_offset = max_i64(k->released_offset, k->is_compacted ? partition_committed_start_offset(p)
                                                                         : log_start_offset(log_of(p)));
}

static void follow_start(struct tiered_replicas *t, struct tiered_partition *k, const struct partition *p)
{
    struct measure m = {.from_offset = p->start_offset};
    if (p->start_offset <= k->start_offset)
        return;
    k->start_offset = p->start_offset;
    if (p->start_offset <= k->released_offset)
        return;
    if (!k->is_retained) {
        history_fail(t->history, "%s has no retention limit, but starts at offset %" PRId64, k->name,
                     p->start_offset);
    } else if (!t->has_queues && p->tiering.log.sequence == k->log.sequence && measure(t, k, p, &m)) {
        counters_add(t->history->counters, "remote_retentions_measured", !remote_log_is_empty(&k->log));
        if (m.bytes < HISTORY_RETENTION_BYTES - CONTROL_BYTES)
            history_fail(t->history,
                         "retention starts %s at offset %" PRId64 ", which leaves %" PRIu64 " of %d bytes",
                         k->name, p->start_offset, m.bytes, HISTORY_RETENTION_BYTES);
    }
}

static void check_replica(struct tiered_replicas *t, struct tiered_partition *k, const struct sim_node *n,
                          const struct partition *p)
{
    int64_t local = log_start_offset(log_of(p)), start = max_i64(k->start_offset, k->released_offset);
    if (local > start && (remote_log_is_empty(&k->log) || k->log.first_offset > start ||
                          remote_log_end_offset(&k->log) < local))
        history_fail(t->history,
                     "%s starts at offset %" PRId64 ", node %u has it from %" PRId64
                     ", and the remote log reaches from %" PRId64 " to %" PRId64,
                     k->name, start, n->id, local, k->log.first_offset, remote_log_end_offset(&k->log));
    if (raft_group_is_ready_leader(p->group) &&
        (partition_start_offset(p) > start || partition_start_offset(p) < p->start_offset))
        history_fail(t->history, "%s starts at offset %" PRId64 ", but its leader, node %u, reports %" PRId64,
                     k->name, p->start_offset, n->id, partition_start_offset(p));
    if (local > start && k->end_offsets[n->slot] < local)
        counters_add(t->history->counters, "remote_parts_not_copied", 1);
    k->end_offsets[n->slot] = log_end_offset(log_of(p));
}

static void check_partition(struct tiered_replicas *t, struct tiered_partition *k)
{
    const struct partition *replicas[CLUSTER_MAX_NODES];
    CLUSTER_FOR_EACH_NODE (n, t->cluster) {
        const struct partition *p = replicas[n->slot] = applying_replica_on(k, n);
        if (p == NULL)
            continue;
        follow_remote_log(t, k, p);
        counters_add(t->history->counters, "remote_evictions", p->tiering.evicted_offset > k->evicted_offset);
        k->evicted_offset = max_i64(k->evicted_offset, p->tiering.evicted_offset);
        release_offsets(t, k, p);
    }
    CLUSTER_FOR_EACH_NODE (n, t->cluster)
        if (replicas[n->slot] != NULL)
            follow_start(t, k, replicas[n->slot]);
    CLUSTER_FOR_EACH_NODE (n, t->cluster)
        if (replicas[n->slot] != NULL && !n->stopping && !probe_needs_repair(replicas[n->slot]->group))
            check_replica(t, k, n, replicas[n->slot]);
    if (k->is_due) {
        const struct remote_visit visit = visit_of(t, k);
        k->is_due = false;
        remote_objects_visit(&t->objects, &k->log, &visit);
    }
}

void tiered_replicas_step(struct tiered_replicas *t)
{
    EACH_PARTITION (k, t)
        check_partition(t, k);
}

/* ---- after the faults ---- */

/* The oldest segment stays until the later ones reach the local limit. It can be as large as segment.bytes,
 * for example if it was written before the limit was set. */
static uint64_t oldest_segment_bytes(const struct partition *p)
{
    size_t count, i = 0;
    struct log_segment_summary *segments = log_summarize(log_of(p), &count);
    while (i < count && segments[i].end_offset <= log_start_offset(log_of(p)))
        i++;
    uint64_t bytes = i < count ? min_u64(segments[i].size_bytes, p->config.segment_bytes) : 0;
    free(segments);
    return bytes;
}

static const char *find_local_lag(const struct tiered_partition *k, const struct partition *p)
{
    const struct topic_config *c = &p->config;
    const struct log *log = log_of(p);
    if (!c->wants_remote_storage && c->deletes_remote_on_disable && !remote_log_is_empty(&p->tiering.log))
        return "has a remote log although remote storage is off";
    if (!topic_config_is_tiered(c))
        return NULL;
    if (log_start_offset(log) < k->evicted_offset)
        return "keeps records that were evicted";
    if (log_start_offset(log) == log_end_offset(log))
        return NULL;
    if (c->local_retention_bytes >= 0 && raft_group_is_ready_leader(p->group) &&
        log_size_bytes(log) - log_bytes_below(log, log_start_offset(log), false) >
            (uint64_t)c->local_retention_bytes + max_u64(oldest_segment_bytes(p), SEGMENT_BYTES) +
                SEGMENT_BYTES + BATCH_BYTES)
        return "exceeds local.retention.bytes";
    return c->local_retention_ms >= 0 ? "exceeds local.retention.ms" : NULL;
}

static const char *find_remote_lag(struct tiered_replicas *t, const struct tiered_partition *k,
                                   const struct partition *p)
{
    struct measure m = {.from_offset = k->log.first_offset};
    if (remote_log_is_empty(&k->log) || !k->is_retained || !measure(t, k, p, &m))
        return NULL;
    if (m.first_chunk_bytes > 0 && m.first_chunk_end_offset <= partition_start_offset(p))
        return "keeps a chunk below the log start offset";
    return m.bytes - m.first_chunk_bytes >
                   HISTORY_RETENTION_BYTES + CONTROL_BYTES + INDEX_STEP_BYTES + BATCH_BYTES
               ? "exceeds retention.bytes"
               : NULL;
}

bool tiered_replicas_are_settled(struct tiered_replicas *t, char *why, size_t why_size)
{
    EACH_PARTITION (k, t) {
        CLUSTER_FOR_EACH_NODE (n, t->cluster) {
            const struct partition *p = tiered_replica_on(k, n);
            const char *lag = p != NULL ? find_local_lag(k, p) : NULL;
            if (lag == NULL && p != NULL && raft_group_is_ready_leader(p->group))
                lag = find_remote_lag(t, k, p);
            if (lag == NULL)
                continue;
            snprintf(why, why_size,
                     "%s on node %u %s: it starts at %" PRId64 ", is local from %" PRId64 " to %" PRId64
                     ", and remote from %" PRId64 " to %" PRId64,
                     k->name, n->id, lag, partition_start_offset(p), log_start_offset(log_of(p)),
                     log_end_offset(log_of(p)), k->log.first_offset, remote_log_end_offset(&k->log));
            return false;
        }
    }
    return true;
}

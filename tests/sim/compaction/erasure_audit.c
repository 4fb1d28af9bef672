/* See erasure_audit.h. */
#include "tests/sim/compaction/erasure_audit.h"
#include "node/consensus/recovery_set_aside.h"
#include "node/partition/cleaner_access.h"
#include "tests/sim/corruption/stored_log.h"
#include "tests/sim/env/env_sim_disk.h"
#include "tests/sim/run_internal.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SAMPLES_PER_REPLICA = 2, SAMPLE_INTERVAL_MS = 900, SEARCHES_MAX = 100, UPLOAD_WAIT_MS = 60000 };

struct sample {
    struct sim_node *node;
    uint64_t raft_group_id;
    int64_t first, end;
    unsigned char header[BATCH_HEADER_SIZE];
};

/* ---- sampling ---- */

static void add_sample(struct bytes *items, const struct stored_log *log, const struct stored_run *batch,
                       struct sample sample)
{
    char path[FORMAT_PATH_MAX];
    struct batch_header header;
    size_t size;
    stored_log_path(log, batch->segment_index, path);
    unsigned char *file = stored_file_read(sample.node, path, &size);
    const size_t at = batch->first.position;
    if (file != NULL && batch_header_decode(file + at, size - at, SIZE_MAX, &header) == 0 &&
        !batch_is_marker(&header) && header.record_count > 0) {
        sample.first = header.base_offset;
        sample.end = batch_next_offset(&header);
        memcpy(sample.header, file + at, sizeof(sample.header));
        bytes_append(items, &sample, sizeof(sample));
    }
    free(file);
}

static void sample_replica(void *items, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    struct stored_log log;
    (void)p;
    stored_log_init(&log, n, raft_group_id(g), STORED_LIVE, &(struct bytes){0});
    for (size_t i = 0; i < log.count; i += log.count / SAMPLES_PER_REPLICA + 1)
        add_sample(items, &log, &log.batches[log.count - 1 - i],
                   (struct sample){n, .raft_group_id = raft_group_id(g)});
    stored_log_close(&log);
}

void erasure_audit_step(struct run *r)
{
    struct erasure_samples *samples = &r->erasure;
    if (r->cluster.options.storage.erasure_deadline_ms == 0 || run_now_ms(r) < samples->due_ms)
        return;
    samples->due_ms = run_now_ms(r) + SAMPLE_INTERVAL_MS;
    CLUSTER_FOR_EACH_NODE (n, &r->cluster)
        if (cluster_node_is_up(n))
            cluster_each_group(n, sample_replica, &samples->items);
}

/* ---- searching ---- */

static bool file_has(const struct content *content, const struct sample *s)
{
    unsigned char *bytes = malloc(content->size + 1);
    const size_t size = content_read(content, bytes, content->size, 0);
    const bool is_found = memmem(bytes, size, s->header, sizeof(s->header)) != NULL;
    free(bytes);
    return is_found;
}

/* Returns the name of a file that has the sample, or NULL. Another replica can have an equal batch. */
static const char *search(const struct sim_entries *entries, bool lists_replicas, const struct sample *s)
{
    const char *found = NULL;
    for (size_t i = 0; entries != NULL && i < entries->count && found == NULL; i++) {
        const struct sim_entry *e = &entries->items[i];
        if (!e->inode->directory)
            found = file_has(&e->inode->live, s) ? e->name : NULL;
        else if (!lists_replicas || strtoull(e->name, NULL, 16) == s->raft_group_id)
            found = search(&e->inode->live_entries, strcmp(e->name, "groups") == 0, s);
    }
    return found;
}

/* ---- the audit ---- */

/* A set-aside file may be the last copy of its records, and stays. */
static bool is_audited(const struct sim_node *host)
{
    CLUSTER_FOR_EACH_NODE (n, host->cluster)
        if (n->first_core == host->first_core && cluster_node_is_up(n) &&
            set_aside_bytes(n->node->consensus) > 0)
            return false;
    return cluster_node_is_up(host) && cluster_node_is_member(host);
}

static bool is_deleted(const struct sample *s)
{
    if (s->raft_group_id == METADATA_GROUP_ID)
        return true;
    const struct partition *p = broker_partition(s->node->node->broker, s->raft_group_id);
    if (p == NULL)
        return metadata_group_was_deleted(cluster_metadata(s->node->node->cluster), s->raft_group_id);
    if (partition_state(p) != NULL)
        return true;
    if (s->end <= partition_committed_start_offset(p))
        return true;
    if (s->end <= retention_erasure_offset(p)) /* It is a private topic. */
        return s->end <= retention_held_offset(p);
    return !partition_has_remote_log(p) && partition_skip_removed(p, REMOVALS_COMMITTED, s->first) >= s->end;
}

/* Returns a node that may still have data that was deleted `age_ms` ago, or NULL. */
static const struct sim_node *find_late_node(struct sim_cluster *cluster, uint64_t age_ms)
{
    CLUSTER_FOR_EACH_NODE (n, cluster)
        if (is_audited(n) && eraser_lag_ms(n->node->eraser) >= age_ms)
            return n;
    return NULL;
}

static bool await_erasure(struct run *r)
{
    /* An upload keeps its logs from being rewritten, and may still wait for a lost response. */
    const uint64_t begin_ms = run_now_ms(r), upload_ms = r->archive != NULL ? UPLOAD_WAIT_MS : 0;
    for (const struct sim_node *late;
         (late = find_late_node(&r->cluster, run_now_ms(r) - begin_ms)) != NULL;) {
        if (run_now_ms(r) - begin_ms > ERASURE_AUDIT_DEADLINE_MS + upload_ms)
            history_fail(&r->history, "no progress: node %u misses the erasure deadline: %s", late->id,
                         eraser_obstacle(late->node->eraser));
        if (!run_step(r))
            return false;
    }
    return true;
}

void erasure_audit(struct run *r)
{
    struct sample *samples = (struct sample *)(void *)r->erasure.items.data;
    size_t deleted = 0;
    if (r->cluster.options.storage.erasure_deadline_ms == 0)
        return;
    run_note(r, "audit the erasure");
    r->erasure.due_ms = UINT64_MAX;
    for (size_t i = 0; i < r->erasure.items.size / sizeof(*samples); i++)
        if (is_audited(samples[i].node) && is_deleted(&samples[i]))
            samples[deleted++] = samples[i];

    if (!await_erasure(r))
        return;
    for (size_t i = 0; i < deleted && i < SEARCHES_MAX; i++) {
        const struct sample *s = &samples[deleted > SEARCHES_MAX ? sim_random(r->sim, deleted) : i];
        const char *file = search(stored_directory(s->node, s->node->first_core->config.data_dir), false, s);
        if (file != NULL)
            history_fail(&r->history,
                         "node %u has not erased offset %" PRId64 " of group %" PRIu64 " from %s",
                         s->node->id, s->first, s->raft_group_id, file);
        counters_add(r->counters, "erased_batches_searched", 1);
    }
}

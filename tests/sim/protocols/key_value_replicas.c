#include "tests/sim/protocols/key_value_replicas.h"
#include "node/partition/removal.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { FETCH_BYTES = 8 * 1024, BATCH_BYTES_MAX = 1024 * 1024, SCAN_GAP_MS = 600 };

struct scan {
    struct kv_replicas *replicas;
    unsigned node_id, incarnation;
    struct fetch_req *fetch; /* NULL unless one is pending. A killed node never completes it. */
    uint64_t start_ns;
    bool is_running, is_complete;
    int64_t offset, end_offset; /* The scan ends at the high watermark of its start. */
    bool has_returned[KV_OPERATIONS_MAX];
};

struct kv_replicas {
    struct sim_cluster *cluster;
    struct kv_history *history;
    uint64_t raft_group_id; /* 0 until a node has the topic. */
    bool is_settled;
    /* For each rank, the lowest high watermark at which a replica had removed it, or 0. */
    int64_t removed_at[KV_OPERATIONS_MAX];
    struct scan scans[CLUSTER_MAX_NODES];
};

struct kv_replicas *kv_replicas_create(struct sim_cluster *cluster, struct kv_history *history)
{
    struct kv_replicas *r = memory_zalloc(sizeof *r);
    r->cluster = cluster;
    r->history = history;
    return r;
}

static void find_topic(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    (void)n;
    if (p != NULL && strcmp(partition_topic(p), BUCKET_STREAM) == 0)
        *(uint64_t *)data = raft_group_id(g);
}

static struct partition *replica_of(const struct kv_replicas *r, const struct sim_node *n)
{
    struct partition *p = cluster_node_is_up(n) ? broker_partition(n->node->broker, r->raft_group_id) : NULL;
    return p != NULL && partition_group(p) != NULL ? p : NULL;
}

static int64_t rank_at(const struct kv_replicas *r, int64_t offset)
{
    return rank_of(r->history->history, BUCKET_STREAM, 0, offset);
}

static void check_record(struct scan *s, const struct record *record)
{
    struct kv_replicas *r = s->replicas;
    char value[16];
    if (record->offset < s->offset || record->offset >= s->end_offset)
        return;
    int64_t rank = rank_at(r, record->offset), removed_at = r->removed_at[rank];
    if (removed_at != 0 && removed_at < s->end_offset)
        history_fail(r->history->history,
                     "node %u returns offset %" PRId64 " of " BUCKET_STREAM " at the high watermark %" PRId64
                     ", but it was removed at %" PRId64,
                     s->node_id, record->offset, s->end_offset, removed_at);
    snprintf(value, sizeof value, "%.*s", (int)record->value_size, (const char *)record->value);
    kv_history_stored(r->history, (unsigned)atoi(value), (uint64_t)rank + 1);
    s->has_returned[rank] = true;
}

static void check_batches(struct scan *s, const struct slice *batches)
{
    struct batch_reader reader;
    struct record record;
    struct batch_header header;
    for (size_t at = 0; at < batches->size; at += header.size) {
        if (batch_header_decode(batches->data + at, batches->size - at, BATCH_BYTES_MAX, &header) != 0 ||
            batch_reader_init(&reader, batches->data + at, header.size, BATCH_BYTES_MAX) != 0) {
            history_fail(s->replicas->history->history, "node %u returns a corrupt batch", s->node_id);
            return;
        }
        while (batch_reader_next(&reader, &record) == 1)
            check_record(s, &record);
        batch_reader_close(&reader);
    }
}

static void on_fetched(struct fetch_req *fetch, int status)
{
    struct scan *s = fetch->data;
    for (unsigned i = 0; status == 0 && i < fetch->read.n; i++) {
        check_batches(s, &fetch->read.slices[i]);
        slice_unref(&fetch->read.slices[i]);
    }
    s->is_running = status == 0 && fetch->read.next_offset > s->offset;
    s->offset = fetch->read.next_offset;
    s->fetch = NULL;
    free(fetch);
}

static void start_scan(struct kv_replicas *r, struct scan *s, const struct partition *p)
{
    s->offset = partition_start_offset(p);
    s->end_offset = partition_high_watermark(p);
    s->is_running = true;
    s->is_complete = false;
    int64_t count = rank_at(r, s->end_offset);
    memset(s->has_returned, 0, (size_t)count);
    for (int64_t rank = 0; rank < count; rank++)
        if ((r->removed_at[rank] == 0 || r->removed_at[rank] > s->end_offset) &&
            partition_is_removed(p, REMOVALS_COMMITTED,
                                 rank_to_offset(r->history->history, BUCKET_STREAM, 0, rank)))
            r->removed_at[rank] = s->end_offset;
}

static void continue_scan(struct kv_replicas *r, struct scan *s, struct partition *p)
{
    if (s->offset >= s->end_offset) {
        s->is_running = false;
        s->is_complete = true;
        counters_add(r->cluster->counters, "key_value_scans", 1);
        return;
    }
    s->fetch = memory_alloc(sizeof *s->fetch);
    *s->fetch = (struct fetch_req){.data = s, .is_probe = true};
    (partition_is_readable_follower(p) ? partition_fetch_follower : partition_fetch)(
        p, s->fetch, s->offset, FETCH_BYTES, NULL, on_fetched);
}

void kv_replicas_step(struct kv_replicas *r)
{
    uint64_t now_ns = sim_now_ns(r->cluster->sim);
    if (r->is_settled)
        return;
    CLUSTER_FOR_EACH_NODE (n, r->cluster) {
        struct scan *s = &r->scans[n->slot];
        if (s->incarnation != n->incarnation)
            *s = (struct scan){.replicas = r, .node_id = n->id, .incarnation = n->incarnation};
        if (r->raft_group_id == 0 && cluster_node_is_up(n))
            cluster_each_group(n, find_topic, &r->raft_group_id);
        struct partition *p = r->raft_group_id != 0 ? replica_of(r, n) : NULL;
        if (p == NULL || s->fetch != NULL)
            continue;
        if (s->is_running) {
            continue_scan(r, s, p);
        } else if (now_ns >= s->start_ns) {
            s->start_ns = now_ns + sim_random(r->cluster->sim, SCAN_GAP_MS) * NS_PER_MS;
            start_scan(r, s, p);
        }
    }
}

void kv_replicas_node_stopping(struct kv_replicas *r, const struct sim_node *n)
{
    const struct scan *s = &r->scans[n->slot];
    if (s->incarnation == n->incarnation && s->fetch != NULL)
        partition_fetch_cancel(s->fetch);
}

/* Returns a revision that the scan has wrongly returned or left out, or 0. */
static uint64_t find_mistake(const struct kv_history *h, const struct scan *s)
{
    uint64_t first_kept[KV_KEYS];
    for (unsigned key = 0; key < KV_KEYS; key++)
        first_kept[key] = kv_history_first_kept(h, key);
    for (uint64_t revision = 1; revision <= h->newest; revision++)
        if (h->revisions[revision].is_known &&
            s->has_returned[revision - 1] != (revision >= first_kept[h->revisions[revision].key]))
            return revision;
    return 0;
}

bool kv_replicas_are_settled(struct kv_replicas *r, char *why, size_t why_size)
{
    unsigned replicas = 0;
    if (r->is_settled)
        return true;
    CLUSTER_FOR_EACH_NODE (n, r->cluster) {
        const struct scan *s = &r->scans[n->slot];
        if (replica_of(r, n) == NULL)
            continue;
        replicas++;
        if (!s->is_complete || (uint64_t)rank_at(r, s->end_offset) != r->history->newest) {
            snprintf(why, why_size, "the scan of " BUCKET_STREAM " on node %u is at %" PRId64 " of %" PRIu64,
                     n->id, s->offset, r->history->newest);
            return false;
        }
        uint64_t revision = find_mistake(r->history, s);
        if (revision != 0) {
            snprintf(why, why_size, "node %u wrongly %s revision %" PRIu64 " of " BUCKET_STREAM, n->id,
                     s->has_returned[revision - 1] ? "keeps" : "lacks", revision);
            return false;
        }
    }
    r->is_settled = replicas > 0;
    if (!r->is_settled)
        snprintf(why, why_size, BUCKET_STREAM " has no replica");
    return r->is_settled;
}

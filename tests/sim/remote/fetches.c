/* Fetches below the start, in the bucket, and from both tiers at once; see fetches.h. */
#include "node/partition/internal.h"
#include "node/service/data/fetch.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "tests/sim/queues/sessions.h"
#include "tests/sim/remote/fetches.h"
#include <inttypes.h>

enum {
    GAP_MS = 40,
    WAIT_MS = 5000,
    /* A fetch that this many consecutive ones of its local partition overtake is waiting for the bucket. A
     * limit on its time would also blame a slow disk or a frozen node. */
    OVERTAKEN_MAX = 15,
};

/* One fetch of up to two partitions. */
struct tiered_fetch {
    struct tiered_fetches *owner;
    struct sim_node *node;
    unsigned incarnation;
    struct session session;
    struct fetch_call call;
    struct fetch_partition partitions[2];
    struct tiered_partition *targets[2];
    int64_t start_offset; /* The start that the replica of the first partition had applied, or 0. */
    bool is_below_start;  /* A deleted offset lies between the requested one and that start. */
    bool is_done, is_judged;
    uint32_t crc; /* Of the records from the requested offset on, in the first batch that has any. */
    bool has_records;
};

static uint64_t draw(const struct tiered_fetches *f, uint64_t limit)
{
    return sim_random(f->replicas->cluster->sim, limit);
}

/* ---- results ---- */

static void check_records(struct tiered_fetch *fetch, unsigned position, const unsigned char *data,
                          size_t size)
{
    struct history *history = fetch->owner->replicas->history;
    const struct fetch_partition *p = &fetch->partitions[position];
    struct batch_reader reader;
    struct record r;
    int tracked = fetch->targets[position]->history_topic;
    if (batch_reader_init(&reader, data, size, BATCH_MAX_SIZE) != 0)
        return;
    for (bool is_first = !fetch->has_records; batch_reader_next(&reader, &r) > 0;) {
        if (p->offset < fetch->start_offset && r.offset < fetch->start_offset)
            history_fail(history, "node %u serves the deleted record at offset %" PRId64 " of %s",
                         fetch->node->id, r.offset, fetch->targets[position]->name);
        if (tracked >= 0)
            history_read(history, "a fetch", (unsigned)tracked, p->id.index, r.offset, r.value, r.value_size);
        if (!is_first || r.offset < p->offset)
            continue;
        fetch->has_records = true;
        fetch->crc = crc32c(fetch->crc, &r.offset, sizeof(r.offset));
        fetch->crc = r.value != NULL ? crc32c(fetch->crc, r.value, r.value_size) : fetch->crc;
    }
    batch_reader_close(&reader);
}

static void on_fetched(struct fetch_call *call, int status)
{
    struct tiered_fetch *fetch = container_of(call, struct tiered_fetch, call);
    struct bytes all = {0};
    struct batch_header header;
    fetch->is_done = true;
    fetch->is_judged = status != 0;
    for (unsigned i = 0; status == 0 && i < call->chunk_count; i++) {
        bytes_append(&all, call->chunks[i].data, call->chunks[i].size);
        slice_unref(&call->chunks[i]);
    }
    for (size_t at = 0; at < all.size; at += header.size) {
        unsigned position = at >= fetch->partitions[0].size_bytes;
        if (batch_header_decode(all.data + at, all.size - at, all.size - at, &header) != 0 ||
            !batch_crc_ok(all.data + at, &header)) {
            history_fail(fetch->owner->replicas->history, "node %u serves a corrupt batch of %s",
                         fetch->node->id, fetch->targets[position]->name);
            break;
        }
        check_records(fetch, position, all.data + at, header.size);
    }
    bytes_close(&all);
}

/* This runs after the checks of the replicas, which know the start offset that the node has used. */
static void judge(struct tiered_fetch *fetch)
{
    if (fetch == NULL || !fetch->is_done || fetch->is_judged)
        return;
    struct history *history = fetch->owner->replicas->history;
    const struct fetch_partition *p = fetch->partitions;
    const struct tiered_partition *k = fetch->targets[0];
    fetch->is_judged = true;
    if (fetch->is_below_start && p->size_bytes > 0)
        history_fail(history, "node %u serves offset %" PRId64 " of %s, which is below its start",
                     fetch->node->id, p->offset, k->name);
    if (p->status == ERR_OFFSET_OUT_OF_RANGE && p->offset >= max_i64(k->start_offset, k->released_offset))
        history_fail(history,
                     "node %u reports offset %" PRId64 " of %s as out of range, but it starts at %" PRId64,
                     fetch->node->id, p->offset, k->name, k->start_offset);
    counters_add(history->counters, "remote_fetches_served", p->size_bytes > 0);
    counters_add(history->counters, "remote_fetches_unavailable", p->status == ERR_REMOTE_UNAVAILABLE);
    counters_add(history->counters, "remote_fetches_below_start",
                 fetch->is_below_start && p->status == ERR_OFFSET_OUT_OF_RANGE);
}

/* ---- requests ---- */

/* Returns false once the fetch has completed or its node is gone. Accepts NULL. */
static bool is_pending(const struct tiered_fetch *fetch)
{
    return fetch != NULL && !fetch->is_done && fetch->node->node != NULL && !fetch->node->stopping &&
           fetch->node->incarnation == fetch->incarnation;
}

static struct tiered_fetch *prepare(struct tiered_fetches *f, struct sim_node *n)
{
    struct tiered_fetch *fetch = memory_alloc(sizeof(*fetch));
    *fetch = (struct tiered_fetch){.owner = f, .node = n, .incarnation = n->incarnation};
    fetch->call = (struct fetch_call){.limits = &fetch_no_limits,
                                      .partitions = fetch->partitions,
                                      .max_bytes = FETCH_MAX_BYTES,
                                      .min_bytes = 1};
    return sessions_open(n, &fetch->session) ? fetch : NULL;
}

static void add_partition(struct tiered_fetch *fetch, struct tiered_partition *k, int64_t offset)
{
    fetch->targets[fetch->call.partition_count] = k;
    fetch->partitions[fetch->call.partition_count++] = (struct fetch_partition){
        .id = partition_id_of(k->topic_id, k->index), .expected_epoch = -1, .offset = offset, .max_bytes = 1};
}

static struct tiered_fetch *start(struct tiered_fetches *f, struct sim_node *n, struct tiered_partition *k,
                                  int64_t offset)
{
    struct tiered_fetch *fetch = n != NULL ? prepare(f, n) : NULL;
    if (fetch == NULL)
        return NULL;
    add_partition(fetch, k, offset);
    const struct partition *p = tiered_replica_on(k, n);
    fetch->start_offset = p != NULL ? p->start_offset : 0;
    /* A fetch in a skip that reaches the start has missed nothing. check_records verifies what it gets. */
    fetch->is_below_start = p != NULL && offset_set_skip(&p->skips, offset) < p->start_offset;
    service_fetch(&fetch->session, &fetch->call, on_fetched);
    return fetch;
}

static struct sim_node *leader_of(const struct tiered_fetches *f, const struct tiered_partition *k)
{
    CLUSTER_FOR_EACH_NODE (n, f->replicas->cluster) {
        const struct partition *p = tiered_replica_on(k, n);
        if (p != NULL && raft_group_is_ready_leader(p->group))
            return n;
    }
    return NULL;
}

void tiered_fetches_read(struct tiered_fetches *f, struct tiered_partition *k, int64_t offset)
{
    f->read_partition = k;
    f->read_offset = offset;
    f->reading = start(f, leader_of(f, k), k, offset);
    f->next_ns = sim_now_ns(f->replicas->cluster->sim) + GAP_MS * NS_PER_MS;
}

bool tiered_fetches_has_read(struct tiered_fetches *f, uint32_t *crc)
{
    const struct tiered_fetch *fetch = f->reading;
    if (is_pending(fetch))
        return false;
    const struct fetch_partition *p = fetch != NULL ? fetch->partitions : NULL;
    bool has_result = p != NULL && fetch->is_done && p->status == 0;
    if (has_result && (fetch->has_records || p->next_offset >= p->high_watermark)) {
        *crc = fetch->crc;
        return true;
    }
    if (has_result && p->next_offset > f->read_offset)
        tiered_fetches_read(f, f->read_partition, p->next_offset);
    else if (sim_now_ns(f->replicas->cluster->sim) >= f->next_ns)
        tiered_fetches_read(f, f->read_partition, f->read_offset);
    return false;
}

static struct tiered_partition *draw_partition(struct tiered_fetches *f)
{
    return &f->replicas->partitions[draw(f, f->replicas->count)];
}

/* Returns -1 if the replica has evicted nothing. */
static int64_t draw_remote_offset(struct tiered_fetches *f, const struct partition *p)
{
    int64_t start = partition_start_offset(p), local = log_start_offset(raft_group_log(p->group));
    return start < local ? start + (int64_t)draw(f, (uint64_t)(local - start)) : -1;
}

static void start_single(struct tiered_fetches *f)
{
    struct tiered_partition *k = draw_partition(f);
    struct sim_node *n = leader_of(f, k);
    if (n == NULL)
        return;
    const struct partition *p = tiered_replica_on(k, n);
    int64_t offset = p->start_offset > 0 && draw(f, 2) == 0 ? p->start_offset - 1 : draw_remote_offset(f, p);
    if (offset >= 0)
        f->single = start(f, n, k, offset);
}

static void start_mixed(struct tiered_fetches *f)
{
    struct tiered_partition *remote = draw_partition(f), *local = draw_partition(f);
    struct sim_node *n = leader_of(f, remote);
    if (n == NULL || local == remote || leader_of(f, local) != n)
        return;
    const struct partition *p = tiered_replica_on(local, n);
    int64_t offset = draw_remote_offset(f, tiered_replica_on(remote, n));
    /* An eviction during the fetch would make the local partition wait for the bucket too. */
    if (offset < 0 ||
        p->high_watermark <= max_i64(log_start_offset(raft_group_log(p->group)), local->evicted_offset) ||
        (f->mixed = prepare(f, n)) == NULL)
        return;
    add_partition(f->mixed, remote, offset);
    add_partition(f->mixed, local, p->high_watermark - 1);
    f->mixed->call.max_wait_ms = WAIT_MS;
    f->overtaken = 0;
    f->local = NULL;
    service_fetch(&f->mixed->session, &f->mixed->call, on_fetched);
    counters_add(f->replicas->history->counters, "remote_fetches_mixed", 1);
}

static void race_mixed(struct tiered_fetches *f)
{
    const struct tiered_fetch *mixed = f->mixed;
    if (is_pending(f->local) || mixed->targets[1]->evicted_offset > mixed->partitions[1].offset)
        return;
    f->overtaken = f->local != NULL && f->local->has_records ? f->overtaken + 1 : 0;
    if (f->overtaken == OVERTAKEN_MAX)
        history_fail(f->replicas->history,
                     "node %u holds back local records of %s until the bucket delivers %s", mixed->node->id,
                     mixed->targets[1]->name, mixed->targets[0]->name);
    f->local = start(f, mixed->node, mixed->targets[1], mixed->partitions[1].offset);
}

void tiered_fetches_step(struct tiered_fetches *f, bool may_start)
{
    uint64_t now_ns = sim_now_ns(f->replicas->cluster->sim);
    judge(f->single);
    judge(f->mixed);
    judge(f->reading);
    if (!may_start || now_ns < f->next_ns)
        return;
    f->next_ns = now_ns + GAP_MS * NS_PER_MS;
    if (!is_pending(f->single))
        start_single(f);
    if (is_pending(f->mixed))
        race_mixed(f);
    else if (!is_pending(f->local))
        start_mixed(f);
}

void tiered_fetches_cancel(struct tiered_fetches *f, const struct sim_node *stopping)
{
    struct tiered_fetch *const all[] = {f->single, f->mixed, f->local, f->reading};
    for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++)
        if (is_pending(all[i]) && all[i]->node == stopping)
            async_cancel(&all[i]->call.async);
}

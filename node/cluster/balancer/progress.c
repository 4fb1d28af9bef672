/* Follows the moves in progress on the controller. It compares the size of each new replica with that of the
 * leader's once per second, and derives the rates and the reasons why a move does not finish. */
#include "node/cluster/balancer/driver.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    SAMPLE_INTERVAL_MS = 1000,
    SAMPLE_TIMEOUT_MS = 2000,
    /* A move has no problem while its last progress is this recent. Most moves transfer the leadership, and
     * must not lose their slots during that moment without a leader. */
    GRACE_MS = 5000,
    STALL_MS = 30000,            /* A move without progress for this long has a problem. */
    OUTRUN_MIN_BYTES = 16 << 20, /* A replica that lacks less has caught up, and waits for something else. */
};
static const double smoothing = 0.3; /* The weight of the newest sample in a rate. */

/* ---- the set of moves ---- */

const struct partition_meta *progress_partition(const struct cluster *c, const struct tracked_move *t)
{
    const struct partition_meta *p;
    const struct metadata *m = cluster_metadata(c);
    if (metadata_topic_by_group(m, t->raft_group_id, &p) == NULL || !partition_is_moving(m, p))
        return NULL;
    return p;
}

struct update {
    const struct metadata *metadata;
    struct balancer_progress *progress;
    uint64_t now_ns;
};

static void track(const struct update *u, const struct partition_meta *p)
{
    struct tracked_move *t;
    HASH_FIND(hh, u->progress->moves, &p->raft_group_id, sizeof p->raft_group_id, t);
    if (t == NULL) {
        t = memory_zalloc(sizeof *t);
        t->raft_group_id = p->raft_group_id;
        HASH_ADD(hh, u->progress->moves, raft_group_id, sizeof t->raft_group_id, t);
    }
    if (t->members_index == p->members_index && node_set_equal(&t->target, &p->move->target))
        return;
    t->target = p->move->target;
    t->members_index = p->members_index;
    t->least_left_bytes = UINT64_MAX;
    t->progress_ns = u->now_ns;
}

static void track_topic(void *data, const struct topic_meta *topic)
{
    const struct update *u = data;
    for (uint32_t i = 0; i < topic->partition_count; i++)
        if (partition_is_moving(u->metadata, &topic->partitions[i]))
            track(u, &topic->partitions[i]);
}

static void untrack(struct balancer_progress *g, struct tracked_move *t)
{
    HASH_DEL(g->moves, t);
    free(t);
}

void progress_update(struct cluster *c, struct balancer_progress *g, uint64_t since)
{
    const struct metadata *m = cluster_metadata(c);
    struct tracked_move *t;
    struct tracked_move *next;
    HASH_ITER (hh, g->moves, t, next) {
        if (progress_partition(c, t) != NULL)
            continue;
        g->finished_moves++;
        g->copied_bytes += t->total_bytes - t->copied_bytes;
        untrack(g, t);
    }
    if (metadata_move_count(m) > 0)
        metadata_each_changed_topic(m, since, track_topic,
                                    &(struct update){m, g, env_now_ns(cluster_env(c))});
}

void progress_clear(struct balancer_progress *g)
{
    while (g->moves != NULL)
        untrack(g, g->moves);
    if (g->survey != NULL)
        survey_destroy(g->survey);
    *g = (struct balancer_progress){0};
}

/* ---- samples ---- */

static void note_rates(struct tracked_move *t, uint64_t total, uint64_t copied, uint64_t now)
{
    double seconds = (double)(now - t->sampled_ns) / 1e9;
    double rate = copied > t->copied_bytes ? (double)(copied - t->copied_bytes) / seconds : 0;
    double gain = ((double)(t->total_bytes - t->copied_bytes) - (double)(total - copied)) / seconds;
    double weight = t->bytes_per_second > 0 ? smoothing : 1;
    t->bytes_per_second += weight * (rate - t->bytes_per_second);
    t->gain_bytes_per_second += weight * (gain - t->gain_bytes_per_second);
}

static void note_sample(struct balancer_progress *g, struct tracked_move *t, uint64_t total, uint64_t copied,
                        uint64_t now)
{
    if (t->sampled_ns != 0 && now > t->sampled_ns)
        note_rates(t, total, copied, now);
    if (total - copied < t->least_left_bytes) {
        t->least_left_bytes = total - copied;
        t->progress_ns = now;
    }
    g->copied_bytes += copied > t->copied_bytes ? copied - t->copied_bytes : 0;
    t->total_bytes = total;
    t->copied_bytes = copied;
    t->sampled_ns = now;
}

static const struct replica_size *find_size(const struct survey *s, uint64_t raft_group_id, uint32_t node_id)
{
    size_t count;
    const struct replica_size *sizes = survey_find(s, raft_group_id, &count);
    for (size_t i = 0; i < count; i++)
        if (sizes[i].node_id == node_id)
            return &sizes[i];
    return NULL;
}

static void sample_move(const struct cluster *c, struct balancer_progress *g, struct tracked_move *t)
{
    const struct partition_meta *p = progress_partition(c, t);
    const struct replica_size *source =
        find_size(g->survey, t->raft_group_id, cluster_leader(c, t->raft_group_id, NULL));
    if (p == NULL || source == NULL)
        return;
    struct node_set added = node_set_minus(&p->move->target, &p->move->origin);
    uint64_t copied = 0;
    for (unsigned i = 0; i < added.count; i++) {
        const struct replica_size *copy = find_size(g->survey, t->raft_group_id, added.ids[i]);
        if (node_set_has(&p->move->voters, added.ids[i]))
            copied += source->bytes;
        else if (copy != NULL)
            copied += copy->bytes < source->bytes ? copy->bytes : source->bytes;
        else if (!survey_is_complete(g->survey))
            return;
    }
    note_sample(g, t, source->bytes * added.count, copied, env_now_ns(cluster_env(c)));
}

static void on_sampled(void *data)
{
    struct cluster *c = data;
    struct balancer_progress *g = &balancer_of(c)->progress;
    survey_sort(g->survey);
    for (struct tracked_move *t = g->moves; t != NULL; t = t->hh.next)
        sample_move(c, g, t);
    survey_destroy(g->survey);
    g->survey = NULL;
}

/* The replicas that one node is asked about. */
struct inquiry {
    uint32_t node_id;
    struct bytes raft_group_ids;
    UT_hash_handle hh;
};

static void inquire(struct inquiry **inquiries, uint32_t node_id, uint64_t raft_group_id)
{
    struct inquiry *q;
    HASH_FIND(hh, *inquiries, &node_id, sizeof node_id, q);
    if (q == NULL) {
        q = memory_zalloc(sizeof *q);
        q->node_id = node_id;
        bytes_init(&q->raft_group_ids);
        HASH_ADD(hh, *inquiries, node_id, sizeof node_id, q);
    }
    bytes_append(&q->raft_group_ids, &raft_group_id, sizeof raft_group_id);
}

static struct inquiry *list_inquiries(const struct cluster *c, const struct balancer_progress *g)
{
    struct inquiry *inquiries = NULL;
    for (const struct tracked_move *t = g->moves; t != NULL; t = t->hh.next) {
        const struct partition_meta *p = progress_partition(c, t);
        uint32_t leader = cluster_leader(c, t->raft_group_id, NULL);
        for (unsigned i = 0; p != NULL && i < p->replica_count; i++)
            if (p->replicas[i] == leader || !node_set_has(&p->move->voters, p->replicas[i]))
                inquire(&inquiries, p->replicas[i], t->raft_group_id);
    }
    return inquiries;
}

static void start_sample(struct cluster *c, struct balancer_progress *g)
{
    struct inquiry *inquiries = list_inquiries(c, g);
    g->survey = survey_create();
    while (inquiries != NULL) {
        struct inquiry *q = inquiries;
        if (cluster_node_alive(c, q->node_id))
            survey_ask(g->survey, c, q->node_id, (uint64_t *)(void *)q->raft_group_ids.data,
                       q->raft_group_ids.size / sizeof(uint64_t), SAMPLE_TIMEOUT_MS);
        HASH_DEL(inquiries, q);
        bytes_close(&q->raft_group_ids);
        free(q);
    }
    survey_await(g->survey, on_sampled, c);
}

void progress_step(struct cluster *c, struct balancer_progress *g, bool has_queue)
{
    uint64_t now = env_now_ns(cluster_env(c));
    if (g->moves == NULL && !has_queue)
        progress_clear(g);
    else if (g->busy_since_ns == 0)
        g->busy_since_ns = now;
    if (g->moves == NULL || g->survey != NULL || now < g->next_sample_ns)
        return;
    g->next_sample_ns = now + SAMPLE_INTERVAL_MS * NS_PER_MS;
    start_sample(c, g);
}

/* ---- problems ---- */

enum move_problem progress_problem(const struct cluster *c, const struct tracked_move *t,
                                   const struct partition_meta *p, uint32_t *node_id)
{
    struct node_set awaited = partition_awaited(cluster_metadata(c), p);
    uint64_t stalled_ms = (env_now_ns(cluster_env(c)) - t->progress_ns) / NS_PER_MS;
    if (stalled_ms < GRACE_MS)
        return MOVE_PROBLEM_NONE;
    if (!cluster_node_alive(c, cluster_leader(c, t->raft_group_id, NULL)))
        return MOVE_PROBLEM_NO_LEADER;
    for (unsigned i = 0; i < awaited.count; i++) {
        *node_id = awaited.ids[i];
        if (!cluster_node_alive(c, *node_id))
            return MOVE_PROBLEM_DESTINATION_DOWN;
    }
    if (stalled_ms < STALL_MS)
        return MOVE_PROBLEM_NONE;
    bool is_copying = t->bytes_per_second >= 1 && t->total_bytes - t->copied_bytes >= OUTRUN_MIN_BYTES;
    return is_copying ? MOVE_PROBLEM_OUTRUN : MOVE_PROBLEM_STALLED;
}

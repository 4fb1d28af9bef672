/* Checks the invariants of each Raft group during a run, and compares the replicas at its end. */
#include "tests/sim/checkers/checks.h"
#include "node/base/id_map.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/partition/internal.h"
#include "node/storage/log/log_holes.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "tests/sim/checkers/compacted_logs.h"
#include "tests/sim/checkers/durability.h"
#include "tests/sim/checkers/member_history.h"
#include "tests/sim/checkers/probe.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <uthash.h>

struct checked_group {
    uint64_t id;
    char name[TOPIC_NAME_MAX + 16];
    bool is_coordinator; /* True for a partition of the consumer offsets topic. */
    /* A node that restarts with older metadata reopens a deleted replica, whose files may be partly gone. */
    bool is_deleted;
    bool was_reset;        /* Its only replica was wiped, so it has had two histories. */
    int topic;             /* Index of the topic in the history, or -1 for any other topic. */
    struct id_map leaders; /* The leader's node id for each term in which one was seen. */
    uint64_t ready_term;   /* Term of the newest ready leader seen so far. */
    /* Highest high watermark seen on a ready leader. For the metadata log, this is the commit index. */
    int64_t high_watermark;
    int64_t start_offset; /* Highest log start offset seen on a ready leader. */
    struct applied {
        uint64_t term; /* 0 until some replica is seen to apply the entry. */
        uint32_t crc;
    } * applied; /* Applied entries, by log index. */
    uint64_t applied_size;
    uint64_t first_index; /* The highest at which the log of any replica has begun. */
    struct member_history members;
    struct {
        uint64_t visit;                   /* The value of checks.visits at the last check. */
        unsigned incarnation, wipe_count; /* Of the node at the last check. */
        uint64_t last_index;
        uint64_t applied; /* Highest applied index that has been checked. */
        struct durability durability;
    } logs[CLUSTER_MAX_NODES];
    UT_hash_handle hh;
};

void checks_init(struct checks *c, struct sim_cluster *cluster, struct history *history)
{
    *c = (struct checks){.cluster = cluster, .history = history};
}

static struct checked_group *checked_add(struct checks *c, uint64_t id, const struct partition *p)
{
    struct checked_group *k = memory_zalloc(sizeof(*k));
    k->id = id;
    if (p == NULL)
        snprintf(k->name, sizeof(k->name), "metadata log");
    else
        snprintf(k->name, sizeof(k->name), "%s/%u", partition_topic(p), partition_index(p));
    k->topic = p != NULL ? history_topic_index(partition_topic(p)) : -1;
    k->is_coordinator = p != NULL && strcmp(partition_topic(p), OFFSETS_TOPIC) == 0;
    k->members = (struct member_history){.history = c->history, .raft_group_id = id, .name = k->name};
    HASH_ADD(hh, c->groups, id, sizeof(k->id), k);
    return k;
}

/* Returns the record of a Raft group, creating it if necessary. A cache avoids the hash lookup, because every
 * step visits the same few groups. */
static struct checked_group *checked_get(struct checks *c, uint64_t id, const struct partition *p)
{
    struct checked_group **recent = &c->recent[id % CHECKS_RECENT];
    if (*recent == NULL || (*recent)->id != id)
        HASH_FIND(hh, c->groups, &id, sizeof(id), *recent);
    if (*recent == NULL)
        *recent = checked_add(c, id, p);
    return *recent;
}

/* ---- leaders ---- */

static void check_leader(struct checks *c, struct checked_group *k, uint64_t term, uint32_t node)
{
    const uint32_t known = (uint32_t)(uintptr_t)id_map_find(&k->leaders, term);
    if (known == 0) {
        id_map_add(&k->leaders, term, (void *)(uintptr_t)node);
        counters_add(c->history->counters, "elections", 1);
        counters_add(c->history->counters, "coordinator_elections", k->is_coordinator);
    } else if (known != node)
        history_fail(c->history, "%s has two leaders in term %" PRIu64 ": nodes %u and %u", k->name, term,
                     known, node);
}

static void check_high_watermark(struct checks *c, struct checked_group *k, uint64_t term, uint32_t node,
                                 int64_t high_watermark)
{
    if (term < k->ready_term)
        return; /* This leader is deposed but has not learned it yet. */
    if (high_watermark < k->high_watermark)
        history_fail(c->history,
                     "the high watermark of %s decreased from %" PRId64 " to %" PRId64
                     " on node %u, ready leader of term %" PRIu64,
                     k->name, k->high_watermark, high_watermark, node, term);
    k->ready_term = term;
    k->high_watermark = high_watermark;
}

/* Verifies that the committed log start offset never decreases. The offset that readers see is not checked,
 * because a leader with a full disk may advance it before the change is committed. */
static void check_start_offset(struct checks *c, struct checked_group *k, uint64_t term, uint32_t node,
                               const struct partition *p)
{
    if (term < k->ready_term)
        return;
    if (p->start_offset < k->start_offset)
        history_fail(c->history,
                     "the log start offset of %s decreased from %" PRId64 " to %" PRId64
                     " on node %u, ready leader of term %" PRIu64,
                     k->name, k->start_offset, p->start_offset, node, term);
    if (p->start_offset > k->start_offset)
        counters_add(c->history->counters, "log_start_advances", 1);
    if (partition_start_offset(p) > p->start_offset)
        counters_add(c->history->counters, "log_start_ahead_of_commit", 1);
    k->start_offset = p->start_offset;
}

/* Counts truncations of uncommitted suffixes, which are visible as a log that shrinks without a restart. */
static void count_truncation(struct checks *c, struct checked_group *k, const struct sim_node *n,
                             const struct raft_group *g)
{
    uint64_t last_index = log_last_index(raft_group_log(g));
    if (k->logs[n->slot].incarnation == n->incarnation && last_index < k->logs[n->slot].last_index)
        counters_add(c->history->counters, "truncations", 1);
    if (k->logs[n->slot].incarnation != n->incarnation)
        k->logs[n->slot].applied = 0;
    k->logs[n->slot].incarnation = n->incarnation;
    k->logs[n->slot].last_index = last_index;
}

/* ---- applied entries ---- */

static struct applied *applied_at(struct checked_group *k, uint64_t index)
{
    if (index >= k->applied_size) {
        uint64_t size = 2 * index + 256;
        k->applied = memory_realloc(k->applied, size * sizeof(*k->applied));
        memset(k->applied + k->applied_size, 0, (size - k->applied_size) * sizeof(*k->applied));
        k->applied_size = size;
    }
    return &k->applied[index];
}

static void check_applied_entry(struct checks *c, struct checked_group *k, uint32_t node, uint64_t index,
                                const struct applied *now)
{
    struct applied *before = applied_at(k, index);
    if (before->term != 0 && (before->term != now->term || before->crc != now->crc))
        history_fail(c->history,
                     "node %u applied a different entry at index %" PRIu64 " of %s: terms %" PRIu64
                     " and %" PRIu64,
                     node, index, k->name, now->term, before->term);
    *before = *now;
    counters_add(c->history->counters, "applied_entries_compared", 1);
}

/* Compares newly applied entries with those of the other replicas. It skips entries that are no longer in
 * memory: they were checked earlier or arrived as part of a snapshot. The first entry may list its voters in
 * any order, so member_history.c compares it. */
static void check_applied(struct checks *c, struct checked_group *k, const struct sim_node *n,
                          const struct raft_group *g)
{
    uint64_t *seen = &k->logs[n->slot].applied, applied = raft_group_applied_index(g);
    if (*seen == 0 || *seen > applied) /* The replica is new, or was erased and added again. */
        *seen = 1;
    for (; *seen < applied; ++*seen) {
        struct applied now;
        if (probe_entry(g, *seen + 1, &now.term, &now.crc))
            check_applied_entry(c, k, n->id, *seen + 1, &now);
    }
}

bool checks_has_applied(const struct checks *c, uint64_t raft_group_id, const struct log_entry *entry)
{
    const struct checked_group *k;
    HASH_FIND(hh, c->groups, &raft_group_id, sizeof(raft_group_id), k);
    if (k == NULL || k->was_reset || entry->index >= k->applied_size || k->applied[entry->index].term == 0)
        return true;
    const struct applied *applied = &k->applied[entry->index];
    return applied->term == entry->term &&
           (log_entry_is_rewritten(entry) || applied->crc == crc32c(0, entry->bytes.data, entry->bytes.size));
}

void checks_forget_entries(struct checks *c, uint64_t raft_group_id, uint64_t first_index, uint64_t end_index)
{
    struct checked_group *k;
    HASH_FIND(hh, c->groups, &raft_group_id, sizeof(raft_group_id), k);
    for (uint64_t index = first_index; k != NULL && index < end_index && index < k->applied_size; index++)
        k->applied[index].term = 0;
}

/* A replica may replace a hole without a loss if another one has deleted its entries. */
static void forget_deleted_holes(struct checks *c, struct checked_group *k, const struct log *log)
{
    k->first_index = max_u64(k->first_index, log_first_index(log));
    for (struct log_hole h = {0}; h.end_index < k->first_index && log_next_hole(log, h.end_index, &h);)
        checks_forget_entries(c, k->id, h.first_index, min_u64(h.end_index, k->first_index));
}

/* ---- disks ---- */

/* Verifies that the snapshot covers only durable entries. Otherwise a power loss could leave a snapshot that
 * is ahead of the log. */
static void check_snapshot(struct checks *c, const struct checked_group *k, const struct sim_node *n,
                           const struct raft_group *g)
{
    uint64_t index = probe_snapshot_index(g), durable = log_durable_index(raft_group_log(g));
    if (index > durable)
        history_fail(c->history,
                     "%s: node %u has recorded a snapshot up to index %" PRIu64 ", but only %" PRIu64
                     " entries are on its disk",
                     k->name, n->id, index, durable);
}

/* ---- limits ---- */

/* A node always admits at least one batch, so it may exceed a memory limit by this many bytes. */
enum { LARGEST_BATCH = 64 * 1024 };
/* A peer's queue admits a whole chunk of a catch-up, and the frames of channels, which have their own window.
 */
enum { PEER_QUEUE_EXCESS = 1024 * 1024 };

static void check_group_limits(struct checks *c, const struct checked_group *k, const struct sim_node *n,
                               const struct raft_group *g)
{
    size_t in_flight = raft_group_inflight_bytes(g);
    if (in_flight > n->config.inflight_bytes + c->queue_bytes && in_flight > LARGEST_BATCH)
        history_fail(c->history, "%s: %zu bytes are in flight on node %u, the limit is %" PRIu64, k->name,
                     in_flight, n->id, n->config.inflight_bytes);
}

static void check_node_limits(struct checks *c, const struct sim_node *n)
{
    const struct broker *b = n->node->broker;
    size_t limit, queued = rpc_queued_bytes_max(n->node->rpc, &limit);
    if (b->in_flight_bytes > n->config.produce_bytes + LARGEST_BATCH + c->queue_bytes)
        history_fail(c->history, "%zu bytes are in flight on node %u, the limit is %" PRIu64,
                     b->in_flight_bytes, n->id, n->config.produce_bytes);
    if (queued > limit + PEER_QUEUE_EXCESS + LARGEST_BATCH + c->queue_bytes)
        history_fail(c->history, "node %u has %zu bytes waiting for a peer, the limit is %zu", n->id, queued,
                     limit);
}

/* Verifies that retention has not deleted too much. The check requires only a quarter of retention.bytes to
 * remain, because Raft may have truncated the log's tail since retention ran. It does not apply to runs with
 * queues: a segment that holds only state entries is deleted together with the records before it. */
static void check_retention(struct checks *c, const struct checked_group *k, const struct raft_group *g)
{
    if (k->topic != HISTORY_RETAINED || c->queue_bytes > 0 || c->has_remote_logs ||
        !raft_group_is_ready_leader(g) || log_start_offset(raft_group_log(g)) == 0)
        return;
    counters_add(c->history->counters, "retained_partitions_checked", 1);
    if (log_size_bytes(raft_group_log(g)) < HISTORY_RETENTION_BYTES / 4)
        history_fail(c->history, "%s starts at offset %" PRId64 ", but has only %" PRIu64 " bytes left",
                     k->name, log_start_offset(raft_group_log(g)), log_size_bytes(raft_group_log(g)));
}

/* Verifies that no record is deleted by age. A run is far shorter than the default retention time, and a
 * minority of wrong clocks must not trigger deletion. */
static void check_nothing_expires(struct checks *c, const struct checked_group *k, const struct sim_node *n,
                                  const struct partition *p)
{
    if (k->topic >= 0 && k->topic != HISTORY_RETAINED && p->start_offset > 0)
        history_fail(c->history, "node %u has deleted the records of %s below offset %" PRId64 " by age",
                     n->id, k->name, p->start_offset);
}

/* Resets the expectations for a Raft group whose only replica was on a wiped disk. Such a group restarts from
 * an empty log. */
static void reset_if_wiped(struct checked_group *k, const struct sim_node *n, const struct raft_group *g)
{
    unsigned voters;
    if (k->logs[n->slot].wipe_count == n->wipe_count)
        return;
    k->logs[n->slot].wipe_count = n->wipe_count;
    raft_group_voters(g, &voters);
    if (voters != 1 || !raft_group_has_voter(g, n->id))
        return;
    member_history_reset(&k->members);
    k->was_reset = true;
    if (k->applied_size > 0)
        memset(k->applied, 0, k->applied_size * sizeof(*k->applied));
    id_map_close(&k->leaders);
    k->leaders = (struct id_map){0};
    k->ready_term = 0;
    k->high_watermark = k->start_offset = 0;
}

static void note_deletions(struct checks *c, const struct sim_node *n)
{
    const struct cluster *cluster = n->node->cluster;
    if (cluster == NULL || cluster->metadata_log.group == NULL)
        return;
    uint64_t applied = raft_group_applied_index(cluster->metadata_log.group);
    if (applied <= c->metadata_index)
        return;
    c->metadata_index = applied;
    for (struct checked_group *k = c->groups; k != NULL; k = k->hh.next)
        k->is_deleted |= metadata_group_was_deleted(cluster_metadata(cluster), k->id);
}

/* Checks the durability of voters only, because any other replica of a partition may be erased. */
static void check_durability(struct checks *c, struct checked_group *k, const struct sim_node *n,
                             const struct raft_group *g)
{
    durability_check(&k->logs[n->slot].durability, c->history, k->name, n, g,
                     n->first_core == c->faulty || n->was_corrupted);
    uint32_t voters = member_history_voters(&k->members);
    if (k->id == METADATA_GROUP_ID || voters == 0)
        return;
    CLUSTER_FOR_EACH_NODE (other, c->cluster)
        k->logs[other->slot].durability.was_intact &= (voters & cluster_node_bit(other)) != 0;
}

static void check_group(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    struct checks *c = data;
    struct checked_group *k = checked_get(c, raft_group_id(g), p);
    k->logs[n->slot].visit = c->visits;
    if (raft_group_log(g) != NULL)
        forget_deleted_holes(c, k, raft_group_log(g));
    if (raft_group_log(g) == NULL || probe_awaits_patch(g))
        return;
    if (k->is_deleted && member_history_voters(&k->members) == cluster_node_bit(n))
        return; /* An only replica continues with whatever its interrupted erasure has left. */
    reset_if_wiped(k, n, g);
    count_truncation(c, k, n, g);
    check_applied(c, k, n, g);
    check_snapshot(c, k, n, g);
    if (!k->is_deleted) {
        member_history_check(&k->members, n, g);
        check_durability(c, k, n, g);
    }
    check_group_limits(c, k, n, g);
    check_retention(c, k, g);
    if (p != NULL)
        check_nothing_expires(c, k, n, p);
    if (raft_group_role(g) != RAFT_GROUP_LEADER)
        return;
    check_leader(c, k, raft_group_term(g), n->id);
    if (probe_is_corrupt(g))
        history_fail(c->history, "%s: node %u leads in term %" PRIu64 ", but its replica is corrupt", k->name,
                     n->id, raft_group_term(g));
    if (!raft_group_is_ready_leader(g))
        return;
    if (p != NULL && !k->is_coordinator)
        check_start_offset(c, k, raft_group_term(g), n->id, p);
    check_high_watermark(c, k, raft_group_term(g), n->id,
                         p != NULL ? partition_high_watermark(p) : (int64_t)raft_group_commit_index(g));
}

static void check_absent(struct checks *c, struct checked_group *k, const struct sim_node *n)
{
    member_history_check_absent(&k->members, n, n->first_core == c->faulty || n->was_corrupted);
    k->logs[n->slot].durability.was_intact &= !k->members.replicas[n->slot].was_erased;
}

void checks_step(struct checks *c, const struct sim_node *faulty)
{
    c->faulty = faulty;
    CLUSTER_FOR_EACH_NODE (n, c->cluster) {
        if (n->node != NULL && n == n->first_core && n->disk_of != n->id)
            history_fail(c->history, "node %u runs on the disk of node %u", n->id, n->disk_of);
        if (n->node == NULL || n->stopping || !n->has_run)
            continue; /* A node that has not run is unchanged since the previous step. */
        check_node_limits(c, n);
        note_deletions(c, n);
        c->visits++;
        cluster_each_group(n, check_group, c);
        for (struct checked_group *k = c->groups; k != NULL; k = k->hh.next)
            if (!k->is_deleted && k->logs[n->slot].visit != 0 && k->logs[n->slot].visit != c->visits)
                check_absent(c, k, n);
    }
}

/* ---- convergence ---- */

struct replicas {
    struct checks *checks;
    const struct sim_node *corrupt_node;
    uint64_t raft_group_id;
    const char *name;
    unsigned index;
    unsigned count;
    struct sim_node *nodes[CLUSTER_MAX_NODES];
    struct raft_group *groups[CLUSTER_MAX_NODES];
    struct partition *partitions[CLUSTER_MAX_NODES]; /* All NULL for the metadata log. */
};

typedef bool (*replicas_cb)(struct replicas *r, void *data);

static bool add_replica(struct replicas *r, struct sim_node *n)
{
    struct partition *p = NULL;
    struct raft_group *g = n->node->cluster->metadata_log.group;
    if (r->raft_group_id != METADATA_GROUP_ID) {
        p = broker_partition(n->node->broker, r->raft_group_id);
        g = p != NULL ? partition_group(p) : NULL;
    }
    r->nodes[r->count] = n;
    r->groups[r->count] = g;
    r->partitions[r->count++] = p;
    return g != NULL;
}

struct group_visitor {
    struct checks *checks;
    replicas_cb each;
    void *data;
    char *why;
    size_t why_size;
    bool all;
};

static void visit(struct group_visitor *e, struct replicas *r, const uint32_t *nodes, unsigned count)
{
    /* A partition keeps naming retired nodes while the cluster is too small to replace them. */
    bool lacks_nodes = count > (unsigned)__builtin_popcount(cluster_members(e->checks->cluster));
    for (unsigned i = 0; i < count; i++) {
        struct sim_node *n = cluster_node(e->checks->cluster, nodes[i]);
        if (cluster_node_is_member(n) ? add_replica(r, n) : n->first_core->is_retired && lacks_nodes)
            continue;
        if (e->why != NULL)
            snprintf(e->why, e->why_size, "node %u is not running %s/%u", nodes[i], r->name, r->index);
        e->all = false;
        return;
    }
    e->all = e->each(r, e->data);
}

static void visit_topic(void *data, const struct topic_meta *t)
{
    struct group_visitor *e = data;
    for (uint32_t i = 0; i < t->partition_count && e->all; i++) {
        const struct partition_meta *p = &t->partitions[i];
        struct replicas r = {
            .checks = e->checks, .raft_group_id = p->raft_group_id, .name = t->name, .index = i};
        visit(e, &r, p->replicas, p->replica_count);
    }
}

/* Calls `e->each` for every Raft group until a call returns false. Returns true if all calls succeeded. */
static bool visit_all(struct group_visitor *e, struct sim_node *controller)
{
    uint32_t ids[CLUSTER_MAX_NODES];
    unsigned count = 0;
    CLUSTER_FOR_EACH_NODE (n, e->checks->cluster)
        if (cluster_node_is_member(n))
            ids[count++] = n->id;
    struct replicas r = {.checks = e->checks, .raft_group_id = METADATA_GROUP_ID, .name = "metadata log"};
    e->all = true;
    visit(e, &r, ids, count);
    if (e->all)
        metadata_each_topic(cluster_metadata(controller->node->cluster), visit_topic, e);
    return e->all;
}

struct why {
    char *text;
    size_t size;
};

static bool replicas_are_in_sync(struct replicas *r, void *data)
{
    struct why *why = data;
    unsigned leaders = 0;
    uint64_t last = 0;
    /* The clients keep logging in, so the audit log never rests. */
    const uint64_t in_flight = strcmp(r->name, AUDIT_TOPIC) == 0 ? 8 : 0;
    for (unsigned i = 0; i < r->count; i++)
        last = max_u64(last, log_last_index(raft_group_log(r->groups[i])));
    for (unsigned i = 0; i < r->count; i++) {
        const struct raft_group *g = r->groups[i];
        leaders += raft_group_is_ready_leader(g);
        if (log_last_index(raft_group_log(g)) + in_flight < last ||
            log_durable_index(raft_group_log(g)) + in_flight < last ||
            raft_group_applied_index(g) + in_flight < last) {
            snprintf(why->text, why->size,
                     "%s/%u: node %u (role %d, term %" PRIu64 ") has index %" PRIu64 " (durable %" PRIu64
                     ", applied %" PRIu64 "), the longest log has %" PRIu64,
                     r->name, r->index, r->nodes[i]->id, (int)raft_group_role(g), raft_group_term(g),
                     log_last_index(raft_group_log(g)), log_durable_index(raft_group_log(g)),
                     raft_group_applied_index(g), last);
            return false;
        }
    }
    if (leaders != 1)
        snprintf(why->text, why->size, "%s/%u has %u ready leaders", r->name, r->index, leaders);
    return leaders == 1;
}

bool checks_converged(struct checks *c, char *why, size_t why_size)
{
    CLUSTER_FOR_EACH_NODE (n, c->cluster) {
        if (!cluster_node_is_member(n) || (cluster_node_is_up(n) && !n->node->cluster->is_opening))
            continue;
        snprintf(why, why_size, "node %u is not running", n->id);
        return false;
    }
    struct sim_node *controller = cluster_controller_node(c->cluster);
    if (controller == NULL) {
        snprintf(why, why_size, "there is no controller");
        return false;
    }
    struct why w = {why, why_size};
    struct group_visitor e = {
        .checks = c, .each = replicas_are_in_sync, .data = &w, .why = why, .why_size = why_size};
    return visit_all(&e, controller);
}

/* ---- comparing logs ---- */

struct digest {
    uint64_t index;
    uint64_t term;
    enum log_entry_kind kind;
    uint32_t crc;
};

struct digests {
    struct compacted_range compacted;
    struct digest *all;
    size_t count, capacity;
    bool is_partial; /* True if corruption has ended the list early. */
};

static int add_digest(void *data, const struct log_entry *entry)
{
    struct digests *d = data;
    struct slice bytes = entry->bytes;
    if (d->count == d->capacity) {
        d->capacity = d->capacity == 0 ? 1024 : 2 * d->capacity;
        d->all = memory_realloc(d->all, d->capacity * sizeof(*d->all));
    }
    struct digest *digest = &d->all[d->count];
    *digest = (struct digest){entry->index, entry->term, entry->kind, 0};
    d->count += compacted_range_digest(&d->compacted, entry, &digest->crc);
    slice_unref(&bytes);
    return 0;
}

static bool load_digests(const struct replicas *r, unsigned i, uint64_t from, uint64_t to, struct digests *d)
{
    int rv = from > to ? 0 : log_load(raft_group_log(r->groups[i]), from, to, add_digest, d);
    const bool is_corrupt = rv == ERR_CORRUPT || rv == ERR_CONFLICT; /* The load has found a new hole. */
    if (is_corrupt && r->nodes[i]->first_core == r->corrupt_node) {
        counters_add(r->checks->history->counters, "corruption_found_by_final_check", 1);
        /* The entries before the corruption are still compared, except the last: a misdirected write can have
         * replaced its records, and recovery then discards it too ("Spliced batches" in disk-format.md). */
        d->count -= d->count > 0;
        d->is_partial = true;
        return true;
    }
    if (rv != 0)
        history_fail(r->checks->history, "%s/%u: the log of node %u cannot be read: %s", r->name, r->index,
                     r->nodes[i]->id, error_text(rv));
    return rv == 0;
}

static void compare(const struct replicas *r, unsigned i, const struct digests *a, const struct digests *b)
{
    for (size_t k = 0; k < a->count && k < b->count; k++) {
        const struct digest *x = &a->all[k], *y = &b->all[k];
        if (x->index == y->index && x->term == y->term && x->kind == y->kind && x->crc == y->crc)
            continue;
        history_fail(r->checks->history,
                     "%s/%u: nodes %u and %u have different entries at index %" PRIu64 ": terms %" PRIu64
                     " and %" PRIu64,
                     r->name, r->index, r->nodes[0]->id, r->nodes[i]->id, x->index, x->term, y->term);
        return;
    }
    if (a->count != b->count && !a->is_partial && !b->is_partial)
        history_fail(r->checks->history, "%s/%u: nodes %u and %u have %zu and %zu entries", r->name, r->index,
                     r->nodes[0]->id, r->nodes[i]->id, a->count, b->count);
}

static bool compare_replicas(struct replicas *r, void *data)
{
    r->corrupt_node = data;
    uint64_t from = 2, to = log_last_index(raft_group_log(r->groups[0]));
    struct digests reference = {0};
    for (unsigned i = 0; i < r->count; i++) {
        compacted_range_add(&reference.compacted, r->partitions[i]);
        compacted_range_add_erased(&reference.compacted, r->checks->cluster, r->partitions[i],
                                   raft_group_log(r->groups[i]));
        uint64_t first = log_first_index(raft_group_log(r->groups[i]));
        from = first > from ? first : from;
        if (strcmp(r->name, AUDIT_TOPIC) == 0) /* It has entries in flight. */
            to = min_u64(to, min_u64(raft_group_applied_index(r->groups[i]),
                                     log_durable_index(raft_group_log(r->groups[i]))));
    }
    bool ok = load_digests(r, 0, from, to, &reference);
    for (unsigned i = 1; i < r->count && ok; i++) {
        struct digests other = {.compacted = reference.compacted};
        ok = load_digests(r, i, from, to, &other);
        compare(r, i, &reference, &other);
        free(other.all);
    }
    counters_add(r->checks->history->counters, "replica_entries_compared", reference.count);
    free(reference.all);
    return ok;
}

void checks_compare_replicas(struct checks *c, const struct sim_node *corrupt_node)
{
    struct sim_node *controller = cluster_controller_node(c->cluster);
    struct group_visitor e = {.checks = c, .each = compare_replicas, .data = (void *)(uintptr_t)corrupt_node};
    visit_all(&e, controller);
}

/* Injects corruption on all nodes, and checks its repair; see scattered.h. */
#include "tests/sim/corruption/scattered.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/storage/journal/journal_internal.h"
#include "node/storage/log/log_holes.h"
#include "node/storage/log/log_internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "tests/sim/checkers/compacted_logs.h"
#include "tests/sim/checkers/probe.h"
#include "tests/sim/corruption/calls.h"
#include "tests/sim/corruption/file_damage.h"
#include "tests/sim/corruption/stored_log.h"
#include "tests/sim/faults/nemesis_internal.h"
#include "tests/sim/run_internal.h"
#include <inttypes.h>

enum {
    ROUNDS = 3,       /* They overlap, because each waits for the journals. */
    PHASE_MS = 2000,  /* After this time, a round continues without the voters that are not ready. */
    GAP_MAX_MS = 500, /* Between two rounds. */
    DAMAGES_MAX = 3,  /* Of one replica in one round. */
    ATTEMPTS = 6,
    REVIEW_MS = 200,
    HOLE_EXCESS_MAX = 2, /* A hole may include the batch on either side of the damage. */
};

enum round_phase { ROUND_IDLE, ROUND_AWAITS_JOURNALS, ROUND_AWAITS_STOPS };

struct victim {
    struct sim_node *node;
    unsigned incarnation;
    uint64_t limit_index;      /* The last committed entry that its journal records as durable. */
    uint64_t journal_sequence; /* Of that record. */
    bool is_ready;             /* That record is on its disk. */
    bool is_stopping;          /* It is damaged once its graceful stop has ended. */
};

struct round {
    enum round_phase phase;
    uint64_t due_ms;
    uint64_t raft_group_id;
    struct victim victims[CLUSTER_MAX_NODES];
    unsigned count;
    bool may_damage_tail;
};

struct scattered {
    struct run *run;
    struct nemesis *nemesis;
    bool damages_wal, damages_tails;
    bool is_audited; /* The trial of a loss may follow. */
    struct round rounds[ROUNDS];
    struct bytes damages; /* An array of struct damage, without those that are known to be repaired. */
    struct bytes history; /* The same, with them. */
    uint64_t review_ms, wal_ms;
    uint64_t metadata_version; /* The highest that a review has seen. */
};

static uint64_t draw(const struct scattered *s, uint64_t limit)
{
    return sim_random(s->run->sim, limit);
}

/* ---- the model ---- */

/* The balancer may have moved the replica since the round began. */
static bool is_voter(const struct sim_node *n, uint64_t raft_group_id)
{
    const struct metadata *m = cluster_newest_metadata(n->cluster);
    const struct raft_group *g = cluster_replica_on(n, raft_group_id);
    const struct partition_meta *p;
    if (raft_group_id == METADATA_GROUP_ID || m == NULL)
        return true;
    if (metadata_topic_by_group(m, raft_group_id, &p) == NULL)
        return g != NULL && !metadata_group_was_deleted(m, raft_group_id);
    struct node_set voters = partition_voters(p);
    return node_set_has(&voters, n->id);
}

static bool is_repaired(const struct scattered *s, const struct damage *d)
{
    const struct raft_group *g = cluster_replica_on(d->node, d->raft_group_id);
    if (!is_voter(d->node, d->raft_group_id))
        return true;
    if (g == NULL || raft_group_log(g) == NULL || raft_group_role(g) == RAFT_GROUP_FAILED ||
        probe_needs_repair(g) || log_last_index(raft_group_log(g)) < d->run.end.index - 1)
        return false;
    const struct log *log = raft_group_log(g);
    uint64_t index = max_u64(d->run.first.index, log_first_index(log));
    uint64_t end = min_u64(d->run.end.index, log->written_index + 1);
    struct stored_log stored;
    stored_log_init(&stored, d->node, d->raft_group_id, STORED_DURABLE, &s->damages);
    struct stored_log live;
    stored_log_init(&live, d->node, d->raft_group_id, STORED_LIVE, &s->damages);
    /* The WAL has the entries that a rebuilt log has written and not synced. */
    const struct stored_log *copy = log->wal.client.pinned_frame != 0 ? &live : &stored;
    for (const struct stored_run *b; index < end && (b = stored_log_find(copy, index)) != NULL;)
        index = b->end.index;
    stored_log_close(&stored);
    stored_log_close(&live);
    return index >= end;
}

/* Nodes that restart have old metadata at first, in which a replica may not be a voter yet. */
static void forget_repaired(struct scattered *s)
{
    const struct metadata *m = cluster_newest_metadata(&s->run->cluster);
    struct bytes kept = {0};
    if (run_now_ms(s->run) < s->review_ms || m == NULL || metadata_version(m) < s->metadata_version)
        return;

    s->metadata_version = metadata_version(m);
    s->review_ms = run_now_ms(s->run) + REVIEW_MS;
    EACH_DAMAGE (d, &s->damages) {
        if (is_repaired(s, d))
            counters_add(s->run->counters, "corruptions_repaired", 1);
        else
            bytes_append(&kept, d, sizeof(*d));
    }
    bytes_close(&s->damages);
    s->damages = kept;
}

/* Returns true if no replica has lost its vote, or is about to. */
static bool may_cost_vote(struct scattered *s)
{
    EACH_DAMAGE (d, &s->damages)
        if (d->is_tail)
            return false;
    for (const struct round *o = s->rounds; o < s->rounds + ROUNDS; o++)
        if (o->may_damage_tail)
            return false;
    return !s->nemesis->wal.awaits_corruption && s->nemesis->targeted.node == NULL &&
           nemesis_all_nodes_up(s->nemesis) && nemesis_all_replicas_intact(s->nemesis->cluster);
}

/* Returns the index up to which the replica has intact entries from `index` on. The durable file may be one
 * that a compaction is replacing, so the visible file must have them too. */
static uint64_t copy_end(const struct stored_log logs[2], uint64_t index, uint64_t term)
{
    const struct stored_run *durable = stored_log_find(&logs[0], index);
    const struct stored_run *live = stored_log_find(&logs[1], index);
    if (durable == NULL || live == NULL || durable->end.term != term)
        return index;
    return min_u64(durable->end.index, live->end.index);
}

/* Returns true if each of the batches has an intact and durable copy on a voter of another host. A copy
 * after the voter's commit index may belong to a catch-up, which discards it when it starts again. */
static bool has_copies(const struct scattered *s, const struct round *o, const struct sim_node *victim,
                       const struct stored_run *first, const struct stored_run *last)
{
    struct stored_log others[CLUSTER_MAX_NODES][2];
    unsigned count = 0;
    for (const struct victim *v = o->victims; v < o->victims + o->count; v++) {
        if (v->node->host == victim->host || !is_voter(v->node, o->raft_group_id) ||
            v->limit_index < last->first.index)
            continue;
        stored_log_init(&others[count][0], v->node, o->raft_group_id, STORED_DURABLE, &s->damages);
        stored_log_init(&others[count++][1], v->node, o->raft_group_id, STORED_LIVE, &s->damages);
    }

    uint64_t index = first->first.index;
    for (unsigned i = 0; i < count && first <= last;) {
        uint64_t end = copy_end(others[i++], index, first->end.term);
        if (end == index)
            continue;
        i = 0;
        for (index = end; first <= last && first->end.index <= index;)
            first++;
    }

    for (unsigned i = 0; i < count; i++) {
        stored_log_close(&others[i][0]);
        stored_log_close(&others[i][1]);
    }
    return first > last;
}

/* ---- damage ---- */

/* Widens a batch to all that the damage affects. Returns false if it also affects unknown data, which may be
 * the last copy of an entry. */
static bool find_affected(const struct stored_log *l, const struct file_damage *f,
                          const struct stored_run **first, const struct stored_run **last)
{
    while ((*first)->first.position > f->begin) {
        if (*first == l->batches || (*first)[-1].end.position != (*first)->first.position)
            return false;
        --*first;
    }
    while ((*last)->end.position < f->end) {
        const struct stored_run *next = *last + 1;
        if (next == l->batches + l->count || next->segment_index != (*last)->segment_index) {
            /* A running node may yet write to the rest of its last file. */
            bool is_final = f->node->node == NULL || next < l->batches + l->count;
            return is_final && stored_file_ends_at(f->node, f->path, (*last)->end.position);
        }
        if (next->first.position != (*last)->end.position)
            return false;
        ++*last;
    }
    return (*first)->segment_index == (*last)->segment_index;
}

/* Favors the newest entries, which a start must read, and the headers, which delimit the batches. */
static const struct stored_run *draw_batch(const struct scattered *s, const struct stored_log *l,
                                           size_t count, struct file_damage *f)
{
    const struct stored_run *b =
        &l->batches[count - 1 - draw(s, draw(s, 3) == 0 ? min_size(count, 8) : count)];
    uint64_t size = b->end.position - b->first.position;
    stored_log_path(l, b->segment_index, f->path);
    file_damage_draw_range(f,
                           b->first.position + (f->kind == DAMAGE_TRUNCATED && draw(s, 2) == 0
                                                    ? 0
                                                    : draw(s, draw(s, 3) == 0 ? BATCH_HEADER_SIZE : size)));
    return b;
}

/* Only its index shows that an oldest segment was lost, and not deleted by retention. */
static bool would_hide_loss(const struct file_damage *f)
{
    char other[FORMAT_PATH_MAX];
    const char *suffix = strrchr(f->path, '.');
    bool is_index = suffix != NULL && strcmp(suffix, ".idx") == 0;
    if (suffix == NULL || f->kind < (is_index ? DAMAGE_TRUNCATED : DAMAGE_DELETED))
        return false;
    snprintf(other, sizeof(other), "%.*s%s", (int)(suffix - f->path), f->path, is_index ? ".log" : ".idx");
    return stored_file_size(f->node, other) <= FORMAT_INDEX_HEADER_SIZE &&
           (is_index || strcmp(suffix, ".log") == 0);
}

/* Returns true if the damage may change the base offset of `first`, and thereby make the batch before it look
 * spliced (disk-format.md). Recovery would discard that one too, which may be the last copy of its entry. */
static bool would_discredit_predecessor(const struct stored_log *l, const struct file_damage *f,
                                        const struct stored_run *first)
{
    enum { SECTOR_BYTES = 512, UNCHECKED_BYTES = 21 };
    if (first == l->batches || first[-1].segment_index != first->segment_index ||
        f->begin >= first->first.position + sizeof(int64_t))
        return false;
    return first[-1].first.position % SECTOR_BYTES > SECTOR_BYTES - UNCHECKED_BYTES;
}

static void mark_corrupted(const struct sim_node *host)
{
    CLUSTER_FOR_EACH_NODE (n, host->cluster)
        n->was_corrupted |= n->host == host->host;
}

static bool try_damage(struct scattered *s, struct round *o, const struct victim *v,
                       const struct stored_log *l)
{
    struct file_damage f = {v->node, .kind = file_damage_draw_kind(s->run->sim, s->run->options->faults)};
    size_t count = 0;
    while (count < l->count && l->batches[count].end.index <= v->limit_index + 1)
        count++;
    if (count == 0 || f.kind == DAMAGE_KINDS)
        return false;
    const struct stored_run *first = draw_batch(s, l, count, &f), *last = first;
    if (!find_affected(l, &f, &first, &last) || last >= l->batches + count || would_hide_loss(&f) ||
        would_discredit_predecessor(l, &f, first))
        return false;
    struct damage d = {v->node,
                       o->raft_group_id,
                       {first->segment_index, first->first, last->end},
                       .is_tail = last == l->batches + count - 1,
                       .is_misdirected = f.kind == DAMAGE_MISDIRECTED};
    if ((d.is_tail && !o->may_damage_tail) || !has_copies(s, o, v->node, first, last))
        return false;
    if (d.is_tail) {
        o->may_damage_tail = false;
        mark_corrupted(v->node);
        counters_add(s->run->counters, "corrupted tail", 1);
    }
    file_damage_apply(&f, o->raft_group_id == METADATA_GROUP_ID ? "metadata log" : "segment",
                      s->nemesis->verbose);
    if (s->nemesis->verbose)
        fprintf(stderr, "             entries %" PRIu64 " to %" PRIu64 "%s\n", first->first.index,
                last->end.index - 1, d.is_tail ? ", the tail" : "");
    bytes_append(&s->damages, &d, sizeof(d));
    bytes_append(&s->history, &d, sizeof(d));
    return true;
}

static void damage_segment(struct scattered *s, struct round *o, const struct victim *v)
{
    struct stored_log l;
    stored_log_init(&l, v->node, o->raft_group_id, STORED_LIVE, &s->damages);
    for (unsigned i = 0; i < ATTEMPTS && !try_damage(s, o, v, &l); i++)
        continue;
    stored_log_close(&l);
}

static void damage_file(struct scattered *s, struct sim_node *n, const char *directory, const char *suffix,
                        const char *what)
{
    struct file_damage f = {n, .kind = file_damage_draw_kind(s->run->sim, s->run->options->faults)};
    if (f.kind == DAMAGE_KINDS || !stored_file_draw(n, directory, suffix, f.path) ||
        stored_file_size(n, f.path) == 0 || would_hide_loss(&f))
        return;
    file_damage_draw_range(&f, draw(s, stored_file_size(n, f.path)));
    file_damage_apply(&f, what, s->nemesis->verbose);
}

/* Returns the end of the frame at `at` if both copies have it intact, or else 0. */
static size_t shared_frame_end(unsigned char *const data[JOURNAL_COPIES], size_t size, size_t at)
{
    struct journal_header header;
    struct reader body;
    uint64_t number;
    if (journal_header_decode(data[0], size, &header) != 0)
        return 0;

    size_t end = JOURNAL_HEADER_SIZE; /* The header counts as the first frame. */
    if (at > 0 && journal_frame_decode(data[0] + at, size - at, header.id, &number, &body) != 0)
        return 0;
    if (at > 0)
        end = at + JOURNAL_FRAME_HEADER_SIZE + reader_left(&body);
    return memcmp(data[0] + at, data[1] + at, end - at) == 0 ? end : 0;
}

/* Flips a bit in each copy of a stopped node's journal, in different frames. */
static void damage_both_journals(struct scattered *s, struct sim_node *n)
{
    struct file_damage f[JOURNAL_COPIES] = {{n, .kind = DAMAGE_FLIPPED}, {n, .kind = DAMAGE_FLIPPED}};
    unsigned char *data[JOURNAL_COPIES];
    size_t size = SIZE_MAX, count = 0;
    for (unsigned i = 0; i < JOURNAL_COPIES; i++) {
        size_t file_size;
        format_path(f[i].path, n->config.data_dir, i == 0 ? "journal" : "journal.copy");
        data[i] = stored_file_read(n, f[i].path, &file_size);
        size = min_u64(size, file_size);
    }

    for (size_t at = 0, end; (end = shared_frame_end(data, size, at)) != 0; at = end, count++) {
        uint64_t slot = count < JOURNAL_COPIES ? count : draw(s, count + 1);
        if (slot < JOURNAL_COPIES)
            file_damage_draw_range(&f[slot], at + draw(s, end - at));
    }

    for (unsigned i = 0; i < JOURNAL_COPIES; i++) {
        if (count >= JOURNAL_COPIES)
            file_damage_apply(&f[i], "both journals", s->nemesis->verbose);
        free(data[i]);
    }
}

/* Returns true if a copy of the journal is intact from its header to its last frame. */
static bool is_journal_intact(const struct sim_node *n, const char *name)
{
    char path[FORMAT_PATH_MAX];
    struct journal_header header;
    size_t size, at = 0;
    format_path(path, n->config.data_dir, name);
    unsigned char *data = stored_file_read(n, path, &size);
    for (size_t end; (end = shared_frame_end((unsigned char *[]){data, data}, size, at)) != 0;)
        at = end;

    bool is_intact = journal_header_decode(data, size, &header) == 0 && stored_file_ends_at(n, path, at);
    free(data);
    return is_intact;
}

/* One copy alone is the one that nemesis_corrupt_journal chooses, which relies on the other. */
static void damage_journal(struct scattered *s, struct sim_node *n)
{
    const bool is_first = n->first_core->disk_of % 2 == 0;
    if (!is_journal_intact(n, is_first ? "journal.copy" : "journal"))
        return;

    bool may_flip = (s->run->options->faults & FAULT_BIT(FAULT_BIT_FLIP)) != 0;
    if (may_flip && n->first_core->node == NULL && draw(s, 2) == 0)
        damage_both_journals(s, n);
    else
        damage_file(s, n, n->config.data_dir, is_first ? "journal" : "journal.copy", "journal");
}

static void damage_replica(struct scattered *s, struct round *o, const struct victim *v)
{
    static const char *const derived[] = {FORMAT_TRACE_SUFFIX, ".side", ".ids", ".keys", "clean", "oldest"};
    char directory[CLUSTER_PATH_SIZE];
    cluster_group_directory(v->node, o->raft_group_id, directory);
    for (uint64_t left = 1 + draw(s, DAMAGES_MAX); left > 0; left--)
        damage_segment(s, o, v);
    if (draw(s, 3) == 0)
        damage_file(s, v->node, directory, ".idx", "index");
    for (size_t i = 0; i < sizeof(derived) / sizeof(derived[0]); i++)
        if (draw(s, 4) == 0)
            damage_file(s, v->node, directory, derived[i], "side file");
    if (draw(s, 4) == 0)
        damage_journal(s, v->node);
}

/* ---- rounds ---- */

struct choice {
    const struct scattered *scattered;
    uint64_t weight;
    const struct raft_group *group;
};

/* Favors the metadata log, and the logs that are long enough for several holes. */
static void choose_group(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    struct choice *c = data;
    unsigned voters;
    (void)n;
    raft_group_voters(g, &voters);
    uint64_t weight = p == NULL ? 32 : min_u64(raft_group_commit_index(g), 32);
    if (voters > 1 && weight > 0 && draw(c->scattered, c->weight += weight) < weight)
        c->group = g;
}

static void begin_round(struct scattered *s, struct round *o)
{
    struct sim_cluster *cluster = s->nemesis->cluster;
    struct sim_node *any = cluster_draw_core(cluster_draw_node(cluster, cluster_members(cluster)));
    struct choice c = {.scattered = s};
    if (cluster_node_is_up(any))
        cluster_each_group(any, choose_group, &c);
    if (c.group == NULL)
        return;
    *o = (struct round){ROUND_AWAITS_JOURNALS, run_now_ms(s->run) + PHASE_MS, raft_group_id(c.group),
                        .count = 0};
    CLUSTER_FOR_EACH_NODE (n, cluster) {
        if (!raft_group_has_voter(c.group, n->id))
            continue;
        unsigned other = (unsigned)draw(s, o->count + 1);
        o->victims[o->count++] = o->victims[other];
        o->victims[other] = (struct victim){.node = n};
    }
}

static void watch_journal(const struct round *o, struct victim *v)
{
    const struct raft_group *g = cluster_replica_on(v->node, o->raft_group_id);
    struct journal_group state = {0};
    if (g == NULL || v->is_ready)
        return;
    struct journal *journal = v->node->node->journal;
    if (v->incarnation != v->node->incarnation || v->limit_index == 0) {
        journal_get(journal, o->raft_group_id, &state);
        v->incarnation = v->node->incarnation;
        v->limit_index = min_u64(state.recorded_durable_index, raft_group_commit_index(g));
        v->journal_sequence = journal->sequence;
    }
    v->is_ready = v->limit_index > 0 && journal_durable(journal) >= v->journal_sequence;
}

/* A quarter of the rounds stop no voter, and another quarter stop all of them. */
static void stop_victims(struct scattered *s, struct round *o)
{
    uint64_t share = draw(s, 4);
    o->may_damage_tail = s->damages_tails && may_cost_vote(s);
    for (struct victim *v = o->victims; v < o->victims + o->count; v++) {
        if (!v->is_ready || !cluster_node_is_up(v->node) || draw(s, 3) >= share)
            continue;
        uint64_t how = draw(s, 3);
        v->is_stopping = how == 0;
        if (v->is_stopping)
            cluster_stop(v->node);
        else
            (how == 1 ? cluster_kill : cluster_crash)(v->node, nemesis_draw_down_ns(s->nemesis));
    }
    o->phase = ROUND_AWAITS_STOPS;
    o->due_ms = run_now_ms(s->run) + PHASE_MS;
}

/* A replica that rebuilds its log has new files, which its journal may not cover yet. */
static bool is_covered(const struct round *o, const struct victim *v)
{
    const struct raft_group *g = cluster_replica_on(v->node, o->raft_group_id);
    struct journal_group state = {0};
    if (g == NULL)
        return true;
    journal_get(v->node->node->journal, o->raft_group_id, &state);
    return state.recorded_durable_index >= v->limit_index;
}

static void step_round(struct scattered *s, struct round *o)
{
    bool is_due = run_now_ms(s->run) >= o->due_ms, is_waiting = false;
    if (o->phase == ROUND_IDLE && is_due)
        begin_round(s, o);
    if (o->phase == ROUND_IDLE)
        return;
    for (struct victim *v = o->victims; v < o->victims + o->count; v++)
        if (!is_covered(o, v))
            *v = (struct victim){.node = v->node};
    if (o->phase == ROUND_AWAITS_JOURNALS) {
        for (struct victim *v = o->victims; v < o->victims + o->count; v++) {
            watch_journal(o, v);
            is_waiting |= !v->is_ready;
        }
        if (is_waiting && run_now_ms(s->run) < o->due_ms)
            return;
        forget_repaired(s);
        stop_victims(s, o);
        is_due = is_waiting = false;
    }
    for (struct victim *v = o->victims; v < o->victims + o->count; v++) {
        if (v->is_ready && (!v->is_stopping || v->node->first_core->node == NULL)) {
            v->is_ready = false;
            damage_replica(s, o, v);
        }
        is_waiting |= v->is_ready;
    }
    if (!is_waiting || is_due)
        *o = (struct round){.due_ms = run_now_ms(s->run) + draw(s, GAP_MAX_MS)};
}

/* Makes a random node the faulty one for the next corruption of a WAL. That costs no synced segment. */
static void step_wal(struct scattered *s)
{
    struct nemesis *n = s->nemesis;
    if (!s->damages_wal || run_now_ms(s->run) < s->wal_ms)
        return;
    s->wal_ms = run_now_ms(s->run) + draw(s, PHASE_MS);
    n->wal.awaits_corruption = false;
    if (!may_cost_vote(s))
        return;
    n->faulty_disk = cluster_draw_node(n->cluster, cluster_members(n->cluster));
    n->wal.incarnation = 0;
    mark_corrupted(n->faulty_disk);
    nemesis_corrupt_wal(n, n->faulty_disk);
}

void scattered_inject(struct scattered *s)
{
    /* A targeted fault and a scenario need the nodes that they have chosen. */
    if (s == NULL || s->nemesis->targeted.node != NULL)
        return;
    for (struct round *o = s->rounds; o < s->rounds + ROUNDS; o++)
        step_round(s, o);
    step_wal(s);
}

/* ---- checks ---- */

static bool was_damaged(const struct scattered *s, const struct sim_node *n, uint64_t raft_group_id,
                        uint64_t index)
{
    EACH_DAMAGE (d, &s->history)
        if (d->node == n && d->raft_group_id == raft_group_id && d->run.first.index <= index &&
            index < d->run.end.index)
            return true;
    return false;
}

/* Between two holes, a misdirected copy of batches may look more credible than the original. */
static bool is_ambiguous(const struct scattered *s, const struct sim_node *n, uint64_t raft_group_id,
                         uint64_t segment_index)
{
    unsigned count = 0;
    bool has_copy = false;
    EACH_DAMAGE (d, &s->history) {
        bool is_here =
            d->node == n && d->raft_group_id == raft_group_id && d->run.segment_index == segment_index;
        count += is_here;
        has_copy |= is_here && d->is_misdirected;
    }
    return count > 1 && has_copy;
}

static bool has_rewritten(const struct sim_node *n, const struct damage *d)
{
    const struct raft_group *g = cluster_replica_on(n, d->raft_group_id);
    const struct log *log = g != NULL ? raft_group_log(g) : NULL;
    if (log == NULL)
        return false;
    const struct partition *p = broker_partition(n->node->broker, d->raft_group_id);
    return log_first_index(log) > d->run.first.index ||
           max_i64(log->cleaning.cleaned_offset, erased_end_offset(n->cluster, p, log)) > d->run.first.offset;
}

/* A stopped replica copies the rest of its log if another one has deleted or compacted the entries that it
 * needs, or if it has continued in a misdirected copy that lacks its last entry. It can find the hole and
 * truncate within one step, so the check starts from the damage. */
static void excuse_truncations(const struct scattered *s)
{
    EACH_DAMAGE (d, &s->damages) {
        const struct raft_group *g = cluster_replica_on(d->node, d->raft_group_id);
        if (g != NULL && raft_group_role(g) != RAFT_GROUP_FAILED && !probe_awaits_patch(g))
            continue;
        d->node->was_corrupted |= is_ambiguous(s, d->node, d->raft_group_id, d->run.segment_index);
        CLUSTER_FOR_EACH_NODE (n, &s->run->cluster)
            d->node->was_corrupted |= n != d->node && has_rewritten(n, d);
    }
}

/* A replica fetches the entries of its holes, so those must be about the damaged ones. */
static void check_holes(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    struct scattered *s = data;
    const struct log *log = raft_group_log(g);
    struct log_hole hole = {0};
    (void)p;
    for (struct log_hole h = {0}; probe_awaits_patch(g) && log != NULL && h.end_index != LOG_HOLE_UNKNOWN &&
                                  log_next_hole(log, h.end_index, &h);)
        n->was_corrupted |= h.end_offset < 0; /* A torn write has taken what followed the hole. */
    while (log != NULL && log_next_hole(log, hole.end_index, &hole) && hole.end_index != LOG_HOLE_UNKNOWN) {
        uint64_t first = hole.first_index, last = hole.end_index - 1, intact = 0;
        for (; first <= last && !was_damaged(s, n, raft_group_id(g), first); first++)
            intact++;
        for (; last > first && !was_damaged(s, n, raft_group_id(g), last); last--)
            intact++;
        if (intact > HOLE_EXCESS_MAX && !is_ambiguous(s, n, raft_group_id(g), hole.segment_index))
            history_fail(&s->run->history,
                         "node %u repairs the entries %" PRIu64 " to %" PRIu64 " of Raft group %" PRIu64
                         ", although %" PRIu64 " of them are intact",
                         n->id, hole.first_index, hole.end_index - 1, raft_group_id(g), intact);
    }
}

/* No replica can know that a lost tail or a torn write had nothing that was committed. */
static bool is_undecidable(const struct sim_cluster *c, const Flotilla__KnownLoss *loss)
{
    if (loss->kind == LOSS_HOLE && loss->state != LOSS_OPEN)
        return c->has_accepted_hole;
    return loss->kind == LOSS_UNCERTAIN_TAIL || cluster_is_uncommitted_hole(c, loss);
}

static void check_losses(struct scattered *s)
{
    const struct metadata *m = cluster_newest_metadata(&s->run->cluster);
    size_t count = 0;
    Flotilla__KnownLoss *const *losses = m != NULL ? known_losses(m, &count) : NULL;
    for (size_t i = 0; i < count; i++) {
        const struct partition_meta *p;
        const struct topic_meta *topic = metadata_topic_by_group(m, losses[i]->raft_group_id, &p);
        if (topic != NULL && p->replica_count > 1 && !is_undecidable(&s->run->cluster, losses[i]))
            history_fail(&s->run->history,
                         "%s/%u has a loss from index %" PRIu64 ", although each entry has an intact copy",
                         topic->name, p->index, losses[i]->first_index);
    }
}

void scattered_check(struct scattered *s)
{
    if (s == NULL || s->is_audited)
        return;
    check_losses(s);
    excuse_truncations(s);
    CLUSTER_FOR_EACH_NODE (n, &s->run->cluster)
        if (n->has_run && cluster_node_is_up(n) && !n->was_corrupted)
            cluster_each_group(n, check_holes, s);
}

struct open_hole {
    char *why;
    size_t why_size;
    bool is_found;
};

static void find_hole(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    struct open_hole *h = data;
    struct log_hole hole;
    (void)p;
    if (raft_group_log(g) == NULL || !log_next_hole(raft_group_log(g), 0, &hole))
        return;
    h->is_found = true;
    snprintf(h->why, h->why_size, "node %u has a hole at index %" PRIu64 " of Raft group %" PRIu64, n->id,
             hole.first_index, raft_group_id(g));
}

bool scattered_is_settled(struct scattered *s, char *why, size_t why_size)
{
    struct open_hole h = {why, why_size, false};
    if (s == NULL)
        return true;
    forget_repaired(s);
    EACH_DAMAGE (d, &s->damages) {
        snprintf(why, why_size,
                 "the entries %" PRIu64 " to %" PRIu64 " of Raft group %" PRIu64
                 " are not repaired on node %u",
                 d->run.first.index, d->run.end.index - 1, d->raft_group_id, d->node->id);
        return false;
    }
    CLUSTER_FOR_EACH_NODE (n, &s->run->cluster)
        if (cluster_node_is_up(n))
            cluster_each_group(n, find_hole, &h);
    return !h.is_found;
}

void scattered_audit_alerts(struct scattered *s)
{
    if (s == NULL)
        return;
    CLUSTER_FOR_EACH_NODE (n, &s->run->cluster)
        if (cluster_node_is_up(n) && probe_patch_count(n->node->consensus) > 0)
            calls_await_alert(s->run, "corruption", n, true);
    s->is_audited = true;
}

struct scattered *scattered_create(struct run *r)
{
    struct scattered *s = memory_zalloc(sizeof(*s));
    s->run = r;
    s->nemesis = &r->nemesis;
    /* The checks of durability are strict only for the nodes that have neither kind of damage. */
    s->damages_wal = (r->options->faults & FAULT_BIT(FAULT_CORRUPT_WAL)) != 0 && draw(s, 3) == 0;
    s->damages_tails = (r->options->faults & FAULT_BIT(FAULT_TRUNCATE_LOG)) != 0 && draw(s, 2) == 0;
    return s;
}

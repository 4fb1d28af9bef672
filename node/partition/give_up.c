/* A `struct give_up` follows one run of lost entries on one replica. The table of losses has the rest of the
 * life cycle, so a restart only repeats the assessment.
 *
 *     IDLE --gives_up--> SCANNING --> ASSESSED   reports the loss until it is accepted
 *      ^ |                   ^-----------/ |     the extent has changed
 *      | v                                 |
 *    PROBING <-----------------------------/     the table has the loss, and the log has no hole there
 *
 * A probe reads the first entry. After a restart, that makes the log find the hole again. If it succeeds on
 * the leader, the hole has healed or was replaced, which ends the loss. */
#include "node/partition/give_up.h"
#include "node/storage/log/log_aborts.h"

#include "node/base/assert.h"
#include "node/base/state_machine.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/consensus/image.h"
#include "node/consensus/lost_entries.h"
#include "node/env/sabotage.h"
#include "node/partition/internal.h"
#include "node/partition/tiering.h"
#include "node/partition/transactions/marker_scan.h"
#include "node/storage/log/log_cleaning.h"
#include "node/storage/log/log_holes.h"
#include "proto/schema/storage.pb-c.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

enum { TICK_MS = 1000, UNUSED_MS = 30000 };

enum { IDLE, PROBING, SCANNING, ASSESSED };

/* What the applied state shows about the entries. */
struct cost {
    bool is_free;
    uint32_t effects;
};

struct give_up {
    struct list node;
    struct state_machine state;
    struct partition *partition; /* PROBING and SCANNING hold a reference. */
    struct lost_entries lost;    /* Only the first index is valid before the first scan. */
    uint64_t used_ms;
    uint64_t loss_id; /* Of the probe. */
    struct log_range_req probe;
    struct env_work work;
    struct marker_scan scan;
    int scan_status;
    struct bytes transactions; /* struct cut_transaction, in the order of their markers. */
    int64_t previous_ms, next_ms; /* As in struct marker_scan. */
};

static void check_give_up(const struct state_machine *m)
{
    const struct give_up *g = container_of(m, struct give_up, state);
    ASSERT((g->scan.directory != NULL) == sm_is(m, SCANNING));
    ASSERT(g->transactions.size == 0 || sm_is(m, ASSESSED));
}

static const struct sm_state states[] = {
    [IDLE] = {"idle", SM_BIT(PROBING) | SM_BIT(SCANNING)},
    [PROBING] = {"probing", SM_BIT(IDLE)},
    [SCANNING] = {"scanning", SM_BIT(ASSESSED) | SM_BIT(IDLE)},
    [ASSESSED] = {"assessed", SM_BIT(SCANNING) | SM_BIT(PROBING)},
};
static const struct sm_type give_up_type = SM_TYPE("give_up", states, check_give_up);

static bool is_busy(const struct give_up *g)
{
    return sm_is_any(&g->state, SM_BIT(PROBING) | SM_BIT(SCANNING));
}

static struct give_up *use(struct partition *p, uint64_t first_index)
{
    struct give_up *g = NULL;
    LIST_FOR_EACH (node, &p->broker->give_ups.all) {
        struct give_up *other = LIST_ITEM(node, struct give_up, node);
        if (other->partition == p && other->lost.first_index == first_index)
            g = other;
    }
    if (g == NULL) {
        g = memory_alloc(sizeof *g);
        *g = (struct give_up){.partition = p, .lost.first_index = first_index};
        sm_init(&g->state, &give_up_type);
        list_push(&p->broker->give_ups.all, &g->node);
    }
    g->used_ms = env_now_ms(p->broker->env);
    return g;
}

/* Frees those of `p`, which may be NULL, and the unused ones. */
static void prune(struct broker *b, const struct partition *p)
{
    for (struct list *node = b->give_ups.all.next, *next; node != &b->give_ups.all; node = next) {
        struct give_up *g = LIST_ITEM(node, struct give_up, node);
        next = node->next;
        if (is_busy(g) || (g->partition != p && env_now_ms(b->env) - g->used_ms < UNUSED_MS))
            continue;
        list_remove(&g->node);
        bytes_close(&g->transactions);
        free(g);
    }
}

/* ---- the replica ---- */

/* A stopped replica has restored no state. */
static bool is_stopped(const struct partition *p)
{
    return !partition_is_running(p) ||
           consensus_running_group(p->broker->options.consensus, p->raft_group_id) == NULL;
}

/* Finds the hole with the entry, up to its island. */
static bool find_hole(const struct partition *p, uint64_t index, struct log_hole *hole)
{
    if (!log_next_hole(raft_group_log(p->group), index, hole) || hole->first_index > index)
        return false;

    *hole = log_hole_first_run(*hole);
    return true;
}

struct offset_run partition_hole_from(const struct partition *p, int64_t offset)
{
    struct log_hole hole = {0};
    while (partition_is_running(p) && log_next_hole(raft_group_log(p->group), hole.end_index, &hole))
        if (hole.end_offset > offset)
            return (struct offset_run){hole.first_offset, hole.end_offset};
    return (struct offset_run){INT64_MAX, INT64_MAX};
}

struct snapshot {
    uint64_t index;
    int64_t next_offset;
    Flotilla__PartitionState *state; /* NULL if there is no snapshot. */
};

static struct snapshot snapshot_load(const struct partition *p)
{
    struct journal_group group;
    struct snapshot s = {0};
    journal_get(p->broker->options.journal, p->raft_group_id, &group);
    Flotilla__SnapshotRecord *record =
        group.snapshot.size > 0
            ? flotilla__snapshot_record__unpack(NULL, group.snapshot.size, group.snapshot.data)
            : NULL;
    if (record != NULL)
        s = (struct snapshot){record->index, record->next_offset,
                              flotilla__partition_state__unpack(NULL, record->state.len, record->state.data)};
    flotilla__snapshot_record__free_unpacked(record, NULL);
    return s;
}

static void snapshot_close(struct snapshot *s)
{
    flotilla__partition_state__free_unpacked(s->state, NULL);
}

/* ---- the extent ---- */

static bool has_offsets(const struct lost_entries *lost)
{
    return lost->end_offset != lost->first_offset;
}

/* Returns 0 if the size is unknown. */
static uint64_t size_of(const struct partition *p, const struct lost_entries *lost)
{
    struct log_hole hole;
    return find_hole(p, lost->first_index, &hole) && hole.first_index == lost->first_index &&
                   hole.end_offset == lost->end_offset && hole.end_position != LOG_HOLE_UNKNOWN
               ? hole.end_position - hole.first_position
               : 0;
}

static bool is_estimated(const struct partition *p, const struct lost_entries *lost)
{
    struct log_hole hole;
    return !find_hole(p, lost->first_index, &hole) || hole.end_index == LOG_HOLE_UNKNOWN;
}

/* Returns true if the entries end their segment, and the next one begins with a hole. That hole gets the
 * offsets of both, except for one for each marker that these entries supply. */
static bool shares_offsets(const struct partition *p, const struct lost_entries *lost)
{
    struct log_hole hole;
    return !has_offsets(lost) && find_hole(p, lost->first_index, &hole) && hole.end_offset < 0 &&
           hole.end_index == lost->end_index;
}

static bool is_one_batch(const struct partition *p, const struct lost_entries *lost)
{
    return lost->end_index == lost->first_index + 1 && has_offsets(lost) && !is_estimated(p, lost);
}

static bool may_have_marker(const struct partition *p, const struct lost_entries *lost)
{
    struct bytes marker = {0};
    marker_encode(&marker, &(struct marker){0});
    const uint64_t size = size_of(p, lost), marker_size = marker.size;
    bytes_close(&marker);
    if (!is_one_batch(p, lost))
        return has_offsets(lost) || shares_offsets(p, lost);
    return lost->end_offset == lost->first_offset + 1 && (size == 0 || size == marker_size);
}

/* ---- the transactions ---- */

static void add_abort(void *data, const struct log_abort *abort)
{
    struct give_up *g = data;
    if (g->lost.end_offset >= 0 && abort->marker_offset >= g->lost.end_offset)
        return;
    const int16_t epoch = producer_table_position(g->partition->producers, abort->producer_id).epoch;
    struct cut_transaction *t =
        marker_scan_add(&g->scan, abort->producer_id, epoch > 0 ? epoch : 0, abort->first_offset);
    t->next_offset = abort->marker_offset + 1;
    t->end = ENDED_IN_HOLE;
    t->is_aborted = true;
}

/* The snapshot of a replica that has applied the hole shows which transactions have outlasted it. */
static void compare_with_snapshot(struct give_up *g)
{
    struct snapshot s = snapshot_load(g->partition);
    size_t cursor = 0;
    for (struct cut_transaction *t; (t = id_map_next(&g->scan.transactions, &cursor)) != NULL;)
        t->end = t->end == MAYBE_ENDED ? ENDED_IN_HOLE : t->end;
    for (size_t i = 0; s.state != NULL && i < s.state->n_producers; i++) {
        const Flotilla__ProducerRecord *r = s.state->producers[i];
        struct cut_transaction *t = id_map_find(&g->scan.transactions, (uint64_t)r->producer_id + 1);
        if (t != NULL && r->transactions != NULL && r->transactions->first_offset >= 0 &&
            r->transactions->first_offset < g->lost.first_offset)
            t->end = ENDED_LATER;
    }
    snapshot_close(&s);
}

/* A marker must precede the first offset of its producer's next transaction. A Kafka client would otherwise
 * take it for the end of that one too, and return its records although they are aborted. */
static int compare_transactions(const void *left, const void *right)
{
    const struct cut_transaction *a = left, *b = right;
    if (a->end != b->end)
        return a->end < b->end ? -1 : 1;
    if (a->next_offset != b->next_offset)
        return a->next_offset < b->next_offset ? -1 : 1;
    return (a->producer_id > b->producer_id) - (a->producer_id < b->producer_id);
}

static void finish_scan(struct give_up *g)
{
    if (g->lost.is_applied && g->scan.transactions.count > 0)
        compare_with_snapshot(g);
    if (has_offsets(&g->lost))
        log_each_abort(raft_group_log(g->partition->group), g->lost.first_offset, g->lost.first_offset,
                       add_abort, g);
    const bool is_shared = shares_offsets(g->partition, &g->lost);
    size_t cursor = 0;
    for (struct cut_transaction *t; (t = id_map_next(&g->scan.transactions, &cursor)) != NULL;)
        if (t->end == ENDED_IN_HOLE || (t->end == MAYBE_ENDED && !is_shared))
            bytes_append(&g->transactions, t, sizeof *t);
    if (g->transactions.size > 0)
        qsort(g->transactions.data, g->transactions.size / sizeof(struct cut_transaction),
              sizeof(struct cut_transaction), compare_transactions);
    if (is_shared) /* The next hole has the indexes for the other markers. */
        g->transactions.size = min_u64(g->transactions.size, (g->lost.end_index - g->lost.first_index) *
                                                                 sizeof(struct cut_transaction));
    g->previous_ms = g->scan.previous_ms;
    g->next_ms = g->scan.next_ms;
    marker_scan_close(&g->scan);
    sm_move(&g->state, ASSESSED);
}

static void scan(struct env_work *work)
{
    struct give_up *g = container_of(work, struct give_up, work);
    g->scan_status = marker_scan_step(&g->scan);
}

static void on_scanned(struct env_work *work)
{
    struct give_up *g = container_of(work, struct give_up, work);
    struct partition *p = g->partition;
    if (g->scan_status != 0 || p->phase == PARTITION_CLOSING) {
        marker_scan_close(&g->scan);
        sm_move(&g->state, IDLE);
    } else if (g->scan.is_done) {
        finish_scan(g);
    } else {
        env_work(p->broker->env, work, scan, on_scanned);
        return;
    }
    partition_unref(p);
}

/* Returns false if no transaction can be open at the hole. */
static bool choose_scan_start(struct give_up *g)
{
    struct snapshot s = snapshot_load(g->partition);
    const bool precedes = s.index < g->lost.first_index;
    bool may_be_open = precedes || s.state == NULL || s.state->has_had_markers;
    for (size_t i = 0; s.state != NULL && i < s.state->n_producers; i++) {
        const Flotilla__ProducerRecord *r = s.state->producers[i];
        may_be_open |= r->transactions != NULL;
        if (precedes && r->transactions != NULL && r->transactions->first_offset >= 0)
            marker_scan_add(&g->scan, r->producer_id, (int16_t)r->producer_epoch,
                            r->transactions->first_offset);
    }
    g->scan.from_index = precedes ? s.index + 1 : 0;
    /* Compaction has removed the aborted records, and may have removed the markers of the others. */
    g->scan.from_offset =
        precedes ? s.next_offset : log_cleaning(raft_group_log(g->partition->group)).cleaned_offset;
    snapshot_close(&s);
    return may_be_open;
}

/* Unless it is blocked, a log lists all of its aborts. An applied commit needs no marker. Only an operator
 * needs the timestamps. */
static void start_scan(struct give_up *g, const struct lost_entries *lost, bool needs_operator)
{
    struct partition *p = g->partition;
    char directory[4096];
    partition_directory(p, directory, sizeof directory);
    g->lost = *lost;
    g->scan = (struct marker_scan){
        .env = p->broker->env, .directory = memory_strdup(directory), .hole_offset = lost->first_offset};
    bytes_clear(&g->transactions);
    sm_move(&g->state, SCANNING);

    const bool needs_transactions = (!lost->is_applied || log_is_blocked(raft_group_log(p->group))) &&
                                    may_have_marker(p, lost) && choose_scan_start(g);
    if (!needs_transactions && !needs_operator) {
        finish_scan(g);
        return;
    }
    if (!needs_transactions) {
        g->scan.from_index = UINT64_MAX;
        g->scan.from_offset = INT64_MAX;
    }
    g->scan.from_index = min_u64(g->scan.from_index, lost->first_index - 1);

    size_t size;
    const void *pending = log_patch_pending(raft_group_log(p->group), lost->first_index, &size);
    marker_scan_add_patch(&g->scan, pending, size);
    partition_ref(p);
    env_work(p->broker->env, &g->work, scan, on_scanned);
}

/* ---- the cost ---- */

static void note_queue(void *has_queue, const struct queue_meta *q)
{
    (void)q;
    *(bool *)has_queue = true;
}

static bool has_queues(const struct partition *p, const struct snapshot *s)
{
    const struct metadata *m = cluster_metadata(p->broker->cluster);
    const struct topic_meta *topic = metadata_topic(m, p->topic);
    bool has_queue = p->is_private || (s->state != NULL && s->state->queues.len > 0);
    if (topic != NULL)
        metadata_each_queue_of_topic(m, topic->id, note_queue, &has_queue);
    return has_queue;
}

static struct cost cost_of_unapplied(const struct partition *p, const struct lost_entries *lost,
                                     const struct snapshot *s)
{
    struct cost cost = {0};
    if (p->machine != NULL)
        cost.effects = strcmp(p->topic, OFFSETS_TOPIC) == 0 ? LOSS_DROPS_OFFSETS : LOSS_DROPS_TRANSACTIONS;
    if (p->machine != NULL || is_one_batch(p, lost))
        return cost;
    if (has_queues(p, s))
        cost.effects |= LOSS_REPEATS_JOB | LOSS_REPEATS_MOVE | LOSS_REPEATS_DUPLICATE;
    if (p->config.dedup_window_ms > 0)
        cost.effects |= LOSS_REPEATS_DUPLICATE;
    if (topic_config_is_indexed(&p->config))
        cost.effects |= LOSS_REVIVES_KEY;
    return cost;
}

static bool is_in_bucket(const struct lost_entries *lost, const struct snapshot *s)
{
    struct remote_log remote = {0};
    const bool is_covered = lost->is_applied && lost->end_offset > lost->first_offset && s->state != NULL &&
                            remote_log_decode(&remote, s->state->remote.data, s->state->remote.len) == 0 &&
                            !remote_log_is_empty(&remote) &&
                            remote.first_offset <= max_i64(lost->first_offset, s->state->log_start_offset) &&
                            lost->end_offset <= remote_log_end_offset(&remote);
    remote_log_close(&remote);
    return is_covered;
}

static struct cost cost_of_stopped(const struct partition *p, const struct lost_entries *lost)
{
    struct snapshot s = snapshot_load(p);
    struct cost cost = {0};
    if (!lost->is_applied) {
        cost = cost_of_unapplied(p, lost, &s);
    } else if (s.state != NULL && s.state->queues.len > 0 && !is_one_batch(p, lost)) {
        cost.effects = LOSS_REPEATS_DUPLICATE; /* The state may refer to a kept entry. */
    } else {
        const int64_t start =
            s.state != NULL ? max_i64(s.state->log_start_offset, s.state->evicted_offset) : 0;
        cost.is_free = p->machine != NULL || lost->is_deleted || !has_offsets(lost) ||
                       (lost->end_offset >= 0 && lost->end_offset <= max_i64(start, p->deleted_below));
    }
    /* A stopped replica cannot await the eviction. The accepted loss keeps readers from its gap until then.
     */
    if (is_in_bucket(lost, &s))
        cost.effects |= LOSS_READS_BUCKET;
    snapshot_close(&s);
    cost.effects |= LOSS_STOPS_PARTITION;
    return cost;
}

static struct cost cost_of_running(const struct partition *p, const struct lost_entries *lost)
{
    const struct log *log = raft_group_log(p->group);
    struct kept_entries kept = {0, UINT64_MAX, UINT64_MAX, log_first_index(log), lost->first_index};
    if (p->extension != NULL)
        p->extension->add_kept(p->extension_state, &kept);
    if (kept.first_index < lost->end_index)
        return (struct cost){.effects = LOSS_REPEATS_DUPLICATE};
    int64_t needed = max_i64(lost->first_offset, log_start_offset(log));
    if (p->is_private)
        needed = max_i64(needed, retention_held_offset(p));
    return (struct cost){.is_free = p->machine != NULL || lost->is_deleted ||
                                    partition_next_kept(p, REMOVALS_COMMITTED, needed) >= lost->end_offset};
}

/* A gap would hide the records for as long as the replica serves their offsets from its own log. */
static bool awaits_eviction(struct partition *p, const struct lost_entries *lost)
{
    const struct remote_log *remote = &p->tiering.log;
    if (!has_offsets(lost) || remote_log_is_empty(remote) ||
        lost->end_offset > remote_log_end_offset(remote) ||
        lost->end_offset <= max_i64(partition_start_offset(p), log_start_offset(raft_group_log(p->group))))
        return false;
    tiering_evict_below(p, lost->end_offset);
    return true;
}

/* ---- the decision ---- */

/* A hole can appear again in the place of one that was given up, and is then another loss. */
static Flotilla__KnownLoss describe(const struct partition *p, const struct lost_entries *lost)
{
    Flotilla__KnownLoss report = FLOTILLA__KNOWN_LOSS__INIT;
    size_t count;
    Flotilla__KnownLoss *const *losses = known_losses(cluster_metadata(p->broker->cluster), &count);
    for (size_t i = 0; i < count; i++)
        if (losses[i]->state == LOSS_DONE && losses[i]->raft_group_id == p->raft_group_id &&
            losses[i]->first_index == lost->first_index)
            report.occurrence = losses[i]->id;
    report.kind = lost->end_offset >= 0 ? LOSS_HOLE : LOSS_TAIL;
    report.raft_group_id = p->raft_group_id;
    report.first_index = lost->first_index;
    report.end_index = lost->end_index;
    report.first_offset = lost->first_offset;
    report.end_offset = lost->end_offset;
    report.bytes = size_of(p, lost);
    return report;
}

/* Those that do not fit into the hole are written after it, by end_transactions. All replicas derive the same
 * markers from an accepted loss. */
static void add_markers(const struct partition *p, const Flotilla__KnownLoss *loss,
                        const struct lost_entries *lost, struct bytes *markers)
{
    const uint64_t offsets = (uint64_t)max_i64(lost->end_offset - lost->first_offset, 0);
    const uint64_t entries = lost->end_index - lost->first_index;
    const uint64_t count = min_u64(loss->n_transactions, offsets <= entries ? offsets : entries - 1);
    for (size_t i = 0; i < count && !env_sabotaged(p->broker->env, SABOTAGE_LOST_MARKER_OMITTED); i++) {
        const Flotilla__LostTransaction *t = loss->transactions[i];
        const struct marker marker = {
            .producer_id = t->producer_id,
            .producer_epoch = (int16_t)t->producer_epoch,
            .commits = t->outcome == LOSS_COMMIT,
            .coordinator_epoch = lost->is_applied || entries == 1 ? -1 : COORDINATOR_EPOCH_OF_LOST_STATE,
            .first_offset = t->first_offset,
            .decision = -1,
            .timestamp_ms = BATCH_NO_TIMESTAMP /* The log recognizes a replacement by it. */};
        bytes_append(markers, &marker, sizeof marker);
    }
}

/* Returns true if another replica must report the loss. One that has deleted the entries has a newer state,
 * which needs none of them. One with a shorter hole may have a marker that this one would take for lost. */
static bool is_left_to_peer(const struct give_up *g)
{
    const struct partition *p = g->partition;
    struct log_hole hole;
    if (g->lost.is_deleted)
        return true;
    if (!find_hole(p, g->lost.first_index, &hole) || hole.end_offset == g->lost.end_offset ||
        shares_offsets(p, &g->lost))
        return false;
    if (!g->lost.is_applied)
        return true;

    /* The list of aborts, or a snapshot at the end of the run, shows where each transaction has ended. */
    struct snapshot s = snapshot_load(p);
    snapshot_close(&s);
    return log_is_blocked(raft_group_log(p->group)) && g->lost.end_index != s.index + 1;
}

/* Returns true if the entries cost nothing, and otherwise reports their loss. */
static bool conclude(struct give_up *g, Flotilla__KnownLoss *report, struct cost cost, struct bytes *markers)
{
    const struct cut_transaction *cut = (const void *)g->transactions.data;
    const size_t count = g->transactions.size / sizeof *cut;
    Flotilla__LostTransaction *transactions = memory_alloc((count + 1) * sizeof *transactions);
    report->transactions = memory_alloc((count + 1) * sizeof *report->transactions);
    report->n_transactions = count;
    for (size_t i = 0; i < count; i++) {
        Flotilla__LostTransaction *t = report->transactions[i] = &transactions[i];
        flotilla__lost_transaction__init(t);
        t->producer_id = cut[i].producer_id;
        t->producer_epoch = cut[i].producer_epoch;
        t->first_offset = cut[i].first_offset;
        t->outcome = cut[i].is_aborted ? LOSS_ABORT : LOSS_UNDECIDED;
    }
    /* The estimate for the entries before an island is the lowest possible, but each marker needs an index.
     */
    struct log_hole hole;
    if (count > 0 && find_hole(g->partition, g->lost.first_index, &hole) && hole.island.position != 0 &&
        hole.end_offset == g->lost.end_offset && g->lost.end_index == hole.least_end_index)
        report->end_index = max_u64(
            report->end_index, min_u64(g->lost.first_index + count +
                                           (count < (uint64_t)(g->lost.end_offset - g->lost.first_offset)),
                                       hole.island.most_index));
    if (count > 0 && shares_offsets(g->partition, &g->lost)) {
        report->end_offset += (int64_t)count;
        cost.is_free = false;
    }
    report->after_ms = g->previous_ms;
    report->before_ms = g->next_ms;
    report->effects = cost.effects;
    if (topic_config_compacts(&g->partition->config) && has_offsets(&g->lost))
        report->effects |= LOSS_REVIVES_KEY;
    if (cost.is_free)
        add_markers(g->partition, report, &g->lost, markers);
    else if (!is_left_to_peer(g))
        known_loss_report(g->partition->broker->cluster, report);
    free(report->transactions);
    free(transactions);
    return cost.is_free;
}

static bool is_assessed(const struct give_up *g, const struct lost_entries *lost)
{
    return sm_is(&g->state, ASSESSED) && g->lost.end_index == lost->end_index &&
           g->lost.end_offset == lost->end_offset && g->lost.is_applied == lost->is_applied &&
           g->lost.is_deleted == lost->is_deleted;
}

bool give_up_decide(void *partition, struct lost_entries *lost, struct bytes *markers)
{
    struct partition *p = partition;
    if (p->phase == PARTITION_CLOSING)
        return false;
    if (lost->is_final) {
        known_loss_report_cut(p->broker->cluster, p->raft_group_id);
        return true;
    }

    Flotilla__KnownLoss report = describe(p, lost);
    const Flotilla__KnownLoss *loss = known_loss_find(cluster_metadata(p->broker->cluster), &report);
    if (loss != NULL && loss->end_offset == lost->end_offset && is_estimated(p, lost))
        lost->end_index = report.end_index = loss->end_index;
    if (loss != NULL && loss->state == LOSS_ACCEPTED && known_loss_covers(loss, &report)) {
        if (shares_offsets(p, lost))
            lost->end_offset += (int64_t)min_u64(loss->n_transactions, lost->end_index - lost->first_index);
        add_markers(p, loss, lost, markers);
        return true;
    }
    const bool is_running = lost->is_applied && !is_stopped(p);
    if (is_running && awaits_eviction(p, lost))
        return false;
    struct give_up *g = use(p, lost->first_index);
    if (is_busy(g))
        return false;

    const struct cost cost = is_running ? cost_of_running(p, lost) : cost_of_stopped(p, lost);
    if (!is_assessed(g, lost))
        start_scan(g, lost, !cost.is_free && !lost->is_deleted);
    return is_assessed(g, lost) && conclude(g, &report, cost, markers);
}

/* ---- following the table ---- */

static void on_marker_written(struct marker_req *req, int status)
{
    (void)status; /* After a failure, the next probe tries again. */
    free(req);
}

/* Returns true if all transactions of an accepted loss have ended. */
static bool end_transactions(struct partition *p, const Flotilla__KnownLoss *loss)
{
    bool have_ended = true;
    for (size_t i = 0; i < loss->n_transactions; i++) {
        const Flotilla__LostTransaction *t = loss->transactions[i];
        const struct producer_position at = producer_table_position(p->producers, t->producer_id);
        if (at.first_offset != t->first_offset || env_sabotaged(p->broker->env, SABOTAGE_LOST_MARKER_OMITTED))
            continue;
        const struct marker marker = {.producer_id = t->producer_id,
                                      .producer_epoch = at.epoch,
                                      .commits = t->outcome == LOSS_COMMIT,
                                      .coordinator_epoch = -1,
                                      .decision = at.decision + 1};
        partition_write_marker(p, memory_zalloc(sizeof(struct marker_req)), &marker, on_marker_written);
        have_ended = false;
    }
    /* The positions include the markers that are not committed yet. */
    return have_ended && (loss->n_transactions == 0 || partition_last_stable_offset(p) >= loss->first_offset);
}

static void on_probed(struct log_range_req *req, int status)
{
    struct give_up *g = container_of(req, struct give_up, probe);
    struct partition *p = g->partition;
    slice_unref(&req->bytes);
    sm_move(&g->state, IDLE);
    if ((status == 0 || status == ERR_NOT_FOUND) && partition_leader_term(p) != 0) {
        const Flotilla__KnownLoss *loss = known_loss_by_id(cluster_metadata(p->broker->cluster), g->loss_id);
        if (loss != NULL && (loss->state == LOSS_OPEN || end_transactions(p, loss)))
            known_loss_end(p->broker->cluster, loss->id);
    }
    partition_unref(p);
}

static void probe(struct partition *p, const Flotilla__KnownLoss *loss)
{
    struct log_hole hole;
    if (is_stopped(p) || find_hole(p, loss->first_index, &hole))
        return;
    struct give_up *g = use(p, loss->first_index);
    if (is_busy(g))
        return;
    g->loss_id = loss->id;
    g->probe = (struct log_range_req){0};
    bytes_clear(&g->transactions);
    sm_move(&g->state, PROBING);
    partition_ref(p);
    int status = log_read_range(raft_group_log(p->group), &g->probe, loss->first_index, loss->first_index, 1,
                                on_probed);
    if (status != 0)
        on_probed(&g->probe, status);
}

const struct lost_offsets *partition_lost_offsets(const struct partition *p)
{
    return &p->lost_offsets;
}

/* Returns the end of the offsets that an accepted loss takes from readers. The records of a lost remote
 * object stay until they leave the disk. */
static int64_t given_up_end(const struct partition *p, const Flotilla__KnownLoss *loss)
{
    if (loss->kind != LOSS_REMOTE)
        return loss->end_offset;
    return partition_is_running(p) ? min_i64(loss->end_offset, partition_local_start_offset(p)) : 0;
}

static bool has_outgrown_note(const struct partition *p, const Flotilla__KnownLoss *loss)
{
    return loss->state != LOSS_OPEN &&
           offset_set_skip(&p->lost_offsets.given_up, loss->first_offset) < given_up_end(p, loss);
}

void give_up_note_losses(struct partition *p)
{
    struct lost_offsets *lost = &p->lost_offsets;
    size_t count;
    Flotilla__KnownLoss *const *losses = known_losses(cluster_metadata(p->broker->cluster), &count);
    offset_set_clear(&lost->unreadable);
    for (size_t i = 0; i < count; i++) {
        const Flotilla__KnownLoss *loss = losses[i];
        if (loss->raft_group_id != p->raft_group_id || loss->is_final || loss->first_offset < 0)
            continue;
        if (loss->state == LOSS_OPEN) {
            if (loss->kind != LOSS_REMOTE) /* Readers wait for the bucket with a retriable error. */
                offset_set_add(&lost->unreadable, loss->first_offset, loss->end_offset);
        } else if ((loss->effects & LOSS_READS_BUCKET) != 0) {
            lost->replaced_end = max_i64(lost->replaced_end, loss->end_offset);
        } else { /* The markers have the first offsets. */
            offset_set_add(&lost->given_up, loss->first_offset + (int64_t)loss->n_transactions,
                           given_up_end(p, loss));
            lost->reported_ms = max_i64(lost->reported_ms, loss->time_ms);
        }
    }
    if (p->phase != PARTITION_CLOSING && lost->replaced_end > p->tiering.evicted_offset &&
        !remote_log_is_empty(&p->tiering.log))
        tiering_evict_below(p, lost->replaced_end);
    OFFSET_SET_FOR_EACH (run, &lost->given_up, 0, p->high_watermark) {
        if (offset_set_skip(&p->skips, run.first) >= run.end)
            continue;
        offset_set_add(&p->skips, run.first, run.end);
        removals_note_lost(p, run);
    }
}

static void on_tick(struct env_timer *timer)
{
    struct broker *b = container_of(timer, struct broker, give_ups.timer);
    size_t count;
    Flotilla__KnownLoss *const *losses = known_losses(cluster_metadata(b->cluster), &count);
    uint64_t hash = 0;
    for (size_t i = 0; i < count; i++) {
        hash = (hash ^ losses[i]->id << 24 ^ losses[i]->revision << 2 ^ losses[i]->state) *
               UINT64_C(0x100000001b3);
        struct partition *p = broker_partition(b, losses[i]->raft_group_id);
        if (p == NULL || losses[i]->is_final)
            continue;
        if (losses[i]->kind != LOSS_REMOTE && losses[i]->state != LOSS_DONE)
            probe(p, losses[i]);
        else if (losses[i]->kind == LOSS_REMOTE && has_outgrown_note(p, losses[i]))
            give_up_note_losses(p);
    }
    if (hash != b->give_ups.table_hash)
        LIST_FOR_EACH (node, &b->partitions)
            give_up_note_losses(LIST_ITEM(node, struct partition, node));
    b->give_ups.table_hash = hash;
    prune(b, NULL);
    give_ups_start(b);
}

void give_ups_start(struct broker *b)
{
    env_timer_start(b->env, &b->give_ups.timer, TICK_MS * NS_PER_MS, on_tick);
}

void give_up_close(struct partition *p)
{
    prune(p->broker, p);
    offset_set_clear(&p->lost_offsets.unreadable);
    offset_set_clear(&p->lost_offsets.given_up);
}

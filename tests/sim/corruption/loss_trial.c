/* Destroys the last copy of some batches, and accepts their loss; see loss_trial.h. */
#include "tests/sim/corruption/loss_trial.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/storage/journal/journal_internal.h"
#include "node/storage/log/log_holes.h"
#include "node/storage/log/log_internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "tests/sim/checkers/probe.h"
#include "tests/sim/corruption/file_damage.h"
#include "tests/sim/corruption/lossy_topic.h"
#include "tests/sim/corruption/stored_log.h"
#include "tests/sim/queues/queue_workload.h"
#include "tests/sim/run/choices.h"
#include <inttypes.h>

#define LOSS_ALERT "data_loss"

enum {
    BATCHES_MAX = 60,
    CHECKPOINT_MS = 3000,
    HOLD_MAX_MS = 3000,
    POLL_MS = 50,
    ATTEMPTS = 20,
    RESTARTS = 3
};

enum stop_kind { STOP_NONE, STOP_KILL, STOP_CRASH, STOP_GRACEFUL, STOP_KINDS };

struct loss_trial {
    struct run *run;
    struct lossy_topic topic;
    uint64_t last_index;                  /* The journals of all replicas record it as durable. */
    uint64_t snapshot_index;              /* Of the replica that has taken a snapshot halfway, or 0. */
    struct bytes damages;                 /* An array of struct damage, with one batch each. */
    bool is_destroyed[LOSSY_OFFSETS_MAX]; /* On all replicas. */
};

#define EACH_REPLICA(n, t)                                                                                   \
    for (struct sim_node **n = (t)->topic.replicas; n < (t)->topic.replicas + (t)->topic.replica_count; n++)

static uint64_t draw(const struct loss_trial *t, uint64_t limit)
{
    return sim_random(t->run->sim, limit);
}

static bool has_failed(const struct loss_trial *t)
{
    return t->run->history.violation[0] != '\0';
}

static const struct log *log_on(const struct loss_trial *t, const struct sim_node *n)
{
    const struct raft_group *g = cluster_replica_on(n, t->topic.raft_group_id);
    return g != NULL && raft_group_role(g) != RAFT_GROUP_FAILED && !probe_awaits_patch(g) ? raft_group_log(g)
                                                                                          : NULL;
}

/* ---- stopping ---- */

/* The node stays down until start_all. */
static void stop(struct loss_trial *t, struct sim_node *n, enum stop_kind kind)
{
    if (kind == STOP_NONE || n->node == NULL)
        return;
    if (kind == STOP_GRACEFUL) {
        cluster_stop(n);
        FOR_STEPS (t->run, RUN_CONVERGE_MS)
            if (n->first_core->node == NULL)
                break;
    } else {
        (kind == STOP_KILL ? cluster_kill : cluster_crash)(n, 0);
    }
    n->first_core->restart_ns = UINT64_MAX;
}

static void start_all(struct loss_trial *t)
{
    EACH_REPLICA (n, t)
        if ((*n)->node == NULL)
            (*n)->first_core->restart_ns = sim_now_ns(t->run->sim) + draw(t, 300) * NS_PER_MS;
    FOR_STEPS (t->run, RUN_CONVERGE_MS)
        if (nemesis_all_nodes_up(&t->run->nemesis))
            break;
}

static void restart_some(struct loss_trial *t)
{
    EACH_REPLICA (n, t)
        stop(t, *n, (enum stop_kind)draw(t, STOP_KINDS));
    start_all(t);
}

/* ---- destruction ---- */

/* In half of the trials, one replica takes a snapshot halfway, so that the replicas need different entries.
 */
static void write_records(struct loss_trial *t)
{
    lossy_topic_write(&t->topic, 5 + (unsigned)draw(t, BATCHES_MAX / 2));
    const struct sim_node *n = t->topic.replicas[draw(t, t->topic.replica_count)];
    uint64_t index = draw(t, 2) == 0 && log_on(t, n) != NULL ? log_last_index(log_on(t, n)) : 0;
    FOR_STEPS (t->run, CHECKPOINT_MS) {
        struct raft_group *g = cluster_replica_on(n, t->topic.raft_group_id);
        if (g == NULL || raft_group_secure_snapshot(g, index))
            break;
    }
    t->snapshot_index = index;
    lossy_topic_write(&t->topic, 5 + (unsigned)draw(t, BATCHES_MAX / 2));
}

/* Returns true once the segments of all replicas have every record, and their journals know that. */
static bool is_stored(struct loss_trial *t)
{
    t->last_index = UINT64_MAX;
    EACH_REPLICA (n, t) {
        const struct log *log = log_on(t, *n);
        if (log == NULL || log_end_offset(log) < t->topic.end_offset || log->wal.client.pinned_frame != 0 ||
            log->written_index < log_last_index(log) || log->recorded_durable_index < log_last_index(log) ||
            journal_durable((*n)->node->journal) < (*n)->node->journal->sequence)
            return false;
        if (log_last_index(log) < t->last_index)
            t->last_index = log_last_index(log);
    }
    return true;
}

/* A graceful stop replaces a checkpoint that is not due for a long time. */
static void await_stored(struct loss_trial *t)
{
    /* A later change of the leader appends an entry that needs another checkpoint. */
    for (unsigned i = 0; i < RESTARTS; i++) {
        FOR_STEPS (t->run, i == 0 ? CHECKPOINT_MS : RUN_CONVERGE_MS / 4)
            if (is_stored(t))
                return;
        EACH_REPLICA (n, t)
            stop(t, *n, STOP_GRACEFUL);
        start_all(t);
    }
    FOR_STEPS (t->run, RUN_CONVERGE_MS)
        if (is_stored(t))
            return;
    history_fail(&t->run->history, "no progress: the segments of " LOSS_TRIAL_TOPIC " are incomplete");
}

static void damage_batch(struct loss_trial *t, const struct stored_log *l, const struct stored_run *b,
                         enum damage_kind kind)
{
    struct file_damage f = {(struct sim_node *)(uintptr_t)l->node, .kind = kind};
    const struct stored_run *last = stored_log_find(l, t->last_index);
    uint64_t size = b->end.position - b->first.position;
    uint64_t position = b->first.position + draw(t, draw(t, 3) == 0 ? BATCH_HEADER_SIZE : size);
    stored_log_path(l, b->segment_index, f.path);
    if (position >= stored_file_size(f.node, f.path))
        return;
    file_damage_draw_range(&f, position);
    /* The first entry has the members, and the last one shows where the hole ends. */
    if ((b->segment_index == 1 && f.begin < l->batches[0].end.position) ||
        (b->segment_index == last->segment_index && f.end > last->first.position)) {
        f.kind = DAMAGE_FLIPPED;
        file_damage_draw_range(&f, position);
    }
    file_damage_apply(&f, "last copy", t->run->options->verbose);
}

/* Favors the markers, whose loss affects other records. A snapshot separates the first from the second. */
static uint64_t draw_index(const struct loss_trial *t, const struct stored_log *l, bool is_first)
{
    uint64_t first = 2, end = t->last_index, index = 0;
    if (t->snapshot_index > first && t->snapshot_index + 1 < end)
        *(is_first ? &end : &first) = t->snapshot_index + 1;
    for (uint64_t left = draw(t, 2) == 0 ? 1 : ATTEMPTS; left > 0; left--) {
        index = first + draw(t, end - first);
        const struct stored_run *b = stored_log_find(l, index);
        if (b->end.offset > b->first.offset && t->topic.records[b->first.offset].size == 0)
            break;
    }
    return index;
}

static void note_destroyed(struct loss_trial *t, struct sim_node *n, const struct stored_log *before,
                           unsigned *copies)
{
    for (const struct stored_run *b = before->batches; b < before->batches + before->count; b++) {
        const struct damage d = {n, t->topic.raft_group_id, *b, .is_tail = false};
        if (!stored_log_is_intact(before, b))
            bytes_append(&t->damages, &d, sizeof(d));
        else
            for (int64_t offset = b->first.offset; offset < b->end.offset; offset++)
                copies[offset]++;
    }
}

/* Each replica loses the same one or two batches, and whichever neighbors its own damage includes. */
static void destroy(struct loss_trial *t)
{
    unsigned copies[LOSSY_OFFSETS_MAX] = {0};
    uint64_t indexes[2] = {0}, count = 1 + draw(t, 2);
    enum stop_kind kind = (enum stop_kind)draw(t, STOP_KINDS);
    EACH_REPLICA (n, t)
        stop(t, *n, draw(t, 8) == 0 ? (enum stop_kind)draw(t, STOP_KINDS) : kind);
    EACH_REPLICA (n, t) {
        struct stored_log l;
        if (has_failed(t))
            return;
        stored_log_init(&l, *n, t->topic.raft_group_id, STORED_LIVE, &t->damages);
        for (uint64_t i = 0; i < count; i++) {
            if (indexes[i] == 0)
                indexes[i] = draw_index(t, &l, i == 0);
            damage_batch(t, &l, stored_log_find(&l, indexes[i]),
                         file_damage_draw_kind(t->run->sim, FAULTS_ALL));
        }
        note_destroyed(t, *n, &l, copies);
        stored_log_close(&l);
    }
    for (int64_t offset = 0; offset < t->topic.end_offset; offset++)
        t->is_destroyed[offset] = copies[offset] == 0;
    start_all(t);
}

/* ---- the operator ---- */

/* Returns a loss of the topic in this state, which is valid until the next step, or NULL. */
static const Flotilla__KnownLoss *find_loss(const struct loss_trial *t, enum loss_state state)
{
    const struct metadata *m = cluster_newest_metadata(&t->run->cluster);
    size_t count = 0;
    Flotilla__KnownLoss *const *losses = m != NULL ? known_losses(m, &count) : NULL;
    for (size_t i = 0; i < count; i++)
        if (losses[i]->raft_group_id == t->topic.raft_group_id && losses[i]->state == state)
            return losses[i];
    return NULL;
}

/* Returns true if the files of all replicas have a batch or a gap for each entry again. */
static bool is_whole(const struct loss_trial *t)
{
    bool is_complete = true;
    for (unsigned i = 0; i < t->topic.replica_count && is_complete; i++) {
        const struct log *log = log_on(t, t->topic.replicas[i]);
        struct log_hole hole;
        struct stored_log l;
        if (log == NULL || log_next_hole(log, 0, &hole))
            return false;
        stored_log_init(&l, t->topic.replicas[i], t->topic.raft_group_id, STORED_LIVE, &t->damages);
        for (uint64_t index = 1; index <= t->last_index && is_complete; index++)
            is_complete = stored_log_find(&l, index) != NULL;
        stored_log_close(&l);
    }
    return is_complete;
}

static void run_clients(struct loss_trial *t)
{
    lossy_topic_read(&t->topic);
    if (draw(t, 8) == 0)
        lossy_topic_work(&t->topic);
    FOR_STEPS (t->run, POLL_MS)
        continue;
}

/* Returns false if the topic has become whole without a further loss. */
static bool await_loss(struct loss_trial *t)
{
    FOR_STEPS (t->run, RUN_CONVERGE_MS) {
        if (find_loss(t, LOSS_OPEN) != NULL)
            return true;
        if (is_whole(t))
            return false;
        run_clients(t);
    }
    history_fail(&t->run->history,
                 "no progress: after %d s, " LOSS_TRIAL_TOPIC " has a hole, but no open loss is recorded",
                 RUN_CONVERGE_MS / 1000);
    return false;
}

/* Checks the transactions that the loss lists, and adds the true outcome of the undecided ones. */
static void choose_outcomes(struct loss_trial *t, const Flotilla__KnownLoss *loss, json_t *arguments)
{
    json_t *commits = json_array(), *aborts = json_array();
    for (size_t i = 0; i < loss->n_transactions; i++) {
        const Flotilla__LostTransaction *listed = loss->transactions[i];
        const struct lossy_transaction *real =
            listed->first_offset >= 0 && listed->first_offset < t->topic.end_offset
                ? t->topic.records[listed->first_offset].transaction
                : NULL;
        if (real == NULL || real->producer_id != listed->producer_id ||
            listed->outcome == (real->commits ? LOSS_ABORT : LOSS_COMMIT))
            history_fail(&t->run->history, "a loss misreports the transaction at offset %" PRId64,
                         listed->first_offset);
        else if (listed->outcome == LOSS_UNDECIDED)
            json_array_append_new(real->commits ? commits : aborts, json_integer(real->producer_id));
    }
    counters_add(t->run->counters, "lost_outcomes_chosen",
                 json_array_size(commits) + json_array_size(aborts));
    json_object_set_new(arguments, "commit", commits);
    json_object_set_new(arguments, "abort", aborts);
}

static void set_fate(struct loss_trial *t, int64_t first, int64_t end, enum lossy_fate fate)
{
    for (int64_t offset = first; offset < end; offset++)
        t->topic.records[offset].fate = fate;
}

static bool names_only_destroyed(const struct loss_trial *t, const Flotilla__KnownLoss *loss)
{
    if (loss->first_offset < 0 || loss->end_offset < loss->first_offset ||
        loss->end_offset > t->topic.end_offset)
        return false;
    for (int64_t offset = loss->first_offset; offset < loss->end_offset; offset++)
        if (!t->is_destroyed[offset])
            return false;
    return true;
}

/* Returns the end of the indexes that get other entries. If the loss has a wrong estimate as its end, the
 * intact batches up to the next hole move to other indexes too (decision 8). */
static uint64_t end_of_changes(const struct loss_trial *t, const Flotilla__KnownLoss *loss)
{
    uint64_t true_end = 0, last_end = loss->end_index;
    EACH_DAMAGE (d, &t->damages) {
        last_end = max_u64(last_end, d->run.end.index);
        if (d->run.end.offset == loss->end_offset)
            true_end = max_u64(true_end, d->run.end.index);
    }
    return true_end == loss->end_index ? true_end : last_end;
}

static void accept_loss(struct loss_trial *t, const Flotilla__KnownLoss *loss)
{
    const int64_t first = loss->first_offset, end = loss->end_offset;
    json_t *arguments =
        json_pack("{sI sI}", "id", (json_int_t)loss->id, "revision", (json_int_t)loss->revision);
    json_t *body;
    if (!names_only_destroyed(t, loss)) {
        history_fail(&t->run->history,
                     "a loss names the offsets %" PRId64 " to %" PRId64 ", of which some have an intact copy",
                     first, end - 1);
        return;
    }
    choose_outcomes(t, loss, arguments);
    counters_add(t->run->counters,
                 (loss->effects & LOSS_STOPS_PARTITION) != 0 ? "losses_unapplied" : "losses_applied", 1);
    t->topic.may_repeat_jobs |= (loss->effects & LOSS_REPEATS_JOB) != 0;
    checks_forget_entries(&t->run->checks, t->topic.raft_group_id, loss->first_index,
                          end_of_changes(t, loss));
    run_note(t->run, "accept a loss");
    unsigned status = calls_run(t->run, "acceptLoss", arguments, &body);
    if (status >= 300 && status != 404 && status != 409) /* A report may have changed or withdrawn it. */
        history_fail(&t->run->history, "a loss cannot be accepted: %s", json_dumps(body, 0));
    json_decref(body);
    if (status >= 300)
        return;
    set_fate(t, first, end, LOSSY_ACCEPTED);
    /* A replica that has not applied the entries cannot take a peer's gap as a patch. It truncates its log.
     */
    EACH_DAMAGE (d, &t->damages)
        d->node->was_corrupted |= t->topic.replica_count > 1;
    if (draw(t, 4) == 0) {
        FOR_STEPS (t->run, draw(t, 1500))
            continue;
        restart_some(t);
    }
}

/* The clients keep trying meanwhile. A restart may bring a copy back from the WAL. */
static void hesitate(struct loss_trial *t)
{
    FOR_STEPS (t->run, draw(t, HOLD_MAX_MS))
        run_clients(t);
    if (draw(t, 3) == 0)
        restart_some(t);
    FOR_STEPS (t->run, draw(t, HOLD_MAX_MS))
        run_clients(t);
}

static void await_clients(struct loss_trial *t)
{
    bool has_read = false;
    FOR_STEPS (t->run, RUN_CONVERGE_MS)
        if ((has_read = lossy_topic_read(&t->topic)) & lossy_topic_work(&t->topic))
            return;
    history_fail(&t->run->history, "no progress: after the loss, %s of " LOSS_TRIAL_TOPIC " is stalled",
                 has_read ? "the queue" : "a reader");
}

static void audit(struct loss_trial *t)
{
    FOR_STEPS (t->run, RUN_CONVERGE_MS)
        if (find_loss(t, LOSS_ACCEPTED) == NULL)
            break;
    if (find_loss(t, LOSS_ACCEPTED) != NULL)
        history_fail(&t->run->history, "no progress: an accepted loss is not reported as carried out");
    lossy_topic_write(&t->topic, 4);
    await_clients(t);

    /* A restart can bring a copy back from the WAL before a leader withdraws the loss, or just after its
     * acceptance. The replicas do not give up such a record. */
    for (struct lossy_record *r = t->topic.records; r < t->topic.records + t->topic.end_offset; r++)
        if (r->fate == LOSSY_ACCEPTED && !r->is_read)
            r->fate = LOSSY_GONE;
    restart_some(t);
    memset(t->topic.read_offsets, 0, sizeof(t->topic.read_offsets));
    await_clients(t);
}

void loss_trial_run(struct run *r)
{
    static const unsigned replica_counts[] = {1, 1, 1, 2, 3, 3, 3};
    if (!run_has_loss_trial(r))
        return;
    struct loss_trial *t = memory_zalloc(sizeof(*t));
    bool has_loss = false;
    t->run = r;
    run_note(r, "try a loss");
    queue_workload_stop_checks(r->queues); /* They would take the trial's messages for their own. */
    nemesis_calm(&r->nemesis);
    lossy_topic_create(&t->topic, r, replica_counts[draw(t, sizeof(replica_counts) / sizeof(unsigned))]);
    if (has_failed(t))
        return;
    write_records(t);
    await_stored(t);
    destroy(t);
    while (await_loss(t)) {
        if (!has_loss)
            calls_await_alert(r, LOSS_ALERT, NULL, true);
        has_loss = true;
        hesitate(t);
        if (find_loss(t, LOSS_OPEN) != NULL)
            accept_loss(t, find_loss(t, LOSS_OPEN));
    }
    counters_add(r->counters, has_loss ? "loss_trials" : "loss_trials_repaired", 1);
    audit(t);
}

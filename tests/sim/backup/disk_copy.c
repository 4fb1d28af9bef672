/* Each cluster has its own simulation. They advance alternately, so the writer of each cut is known without
 * reading it. */
#include "tests/sim/backup/disk_copy.h"
#include "node/archive/backup/backup.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/commands.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/cluster/role/role.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/backup/audit.h"
#include "tests/sim/backup/new_site.h"
#include <inttypes.h>

enum { STEP_MS = 5, PROGRESS_MS = 90000, RESTARTS_MAX = 4, RESTART_GAP_MAX_MS = 2000, DOWN_MAX_MS = 300 };

struct rivalry {
    struct run *run;
    struct sim_cluster *original, copy;
    uint64_t snapshot_ns;
    uint64_t snapshot_cut, newest_cut; /* The numbers of the bucket's newest cut, then and now. */
    struct sim_cluster *winner;        /* NULL until one has written a cut since the snapshot. */
    struct sim_cluster *successor;     /* It has been told to take over, and has not done so yet. */
    struct sim_cluster *removed;       /* It runs no longer. */
    bool is_protected;
    bool is_copy_behind; /* It has started behind the archive, and no operator has accepted that. */
    struct cluster_op *acceptance;
    uint64_t deletes; /* The bucket's count when the protection began or ended. */
};

static uint64_t draw(const struct rivalry *v, uint64_t limit)
{
    return sim_random(v->run->sim, limit);
}

static const char *name_of(const struct rivalry *v, const struct sim_cluster *c)
{
    return c == v->original ? "original" : "copy";
}

static struct sim_cluster *loser(struct rivalry *v)
{
    return v->winner == v->original ? &v->copy : v->original;
}

/* Returns NULL while the cluster has no controller. */
static struct backup *backup_of(struct sim_cluster *c)
{
    const struct sim_node *n = cluster_controller_node(c);
    return n != NULL ? n->node->service.backup : NULL;
}

/* ---- the checker ---- */

static void note_cut(void *newest, const char *name, const void *bytes, size_t size)
{
    uint64_t number, id;
    (void)bytes, (void)size;
    if (strncmp(name, ARCHIVE_CUTS, strlen(ARCHIVE_CUTS)) == 0 && archive_parse_name(name, &number, &id))
        *(uint64_t *)newest = number;
}

static uint64_t newest_cut(const struct rivalry *v)
{
    uint64_t newest = 0;
    sim_bucket_each(v->original->options.bucket, note_cut, &newest);
    return newest;
}

static uint64_t deletes(const struct rivalry *v)
{
    return sim_bucket_counts(v->original->options.bucket).archive_deletes;
}

/* The first cut after the snapshot may have been in flight, and then belongs to both clusters. */
static bool has_original_written(const struct rivalry *v)
{
    const struct archive_workload *a = v->run->archive;
    for (size_t i = a->instant_count; i-- > 0 && a->instants[i].at_ns > v->snapshot_ns;)
        if (a->instants[i].restore_point_id == a->instants[i].round)
            return true;
    return v->newest_cut > v->snapshot_cut + 1;
}

/* Only `c` has run since the previous call. */
static void check_bucket(struct rivalry *v, struct sim_cluster *c)
{
    uint64_t previous = v->newest_cut;
    v->newest_cut = newest_cut(v);
    bool has_written = v->newest_cut > previous;
    if (v->winner == NULL && (c == v->original ? has_original_written(v) : has_written))
        v->winner = c;
    if (has_written && c == v->successor) {
        v->winner = c;
        v->successor = NULL;
    }
    if (has_written && v->winner != NULL && c != v->winner)
        history_fail(&v->run->history, "the %s has written cut %" PRIu64 " into the archive of the %s",
                     name_of(v, c), v->newest_cut, name_of(v, v->winner));
    if (v->is_protected && deletes(v) != v->deletes)
        history_fail(&v->run->history, "the %s deletes an object of an archive that is claimed",
                     name_of(v, c));
}

/* A node that cannot read the bucket serves until its controller has dealt with the conflict. */
static void check_outdated_copy(struct rivalry *v)
{
    CLUSTER_FOR_EACH_NODE (n, &v->copy) {
        if (!v->is_copy_behind || !cluster_node_is_up(n) || !cluster_metadata_loaded(n->node->cluster))
            continue;
        const struct archive_ownership *o = &metadata_archive(cluster_metadata(n->node->cluster))->ownership;
        if (o->conflict != 0 && !o->must_skip && cluster_role(n->node->cluster) == ROLE_PRIMARY)
            history_fail(&v->run->history,
                         "node %u of the copy accepts writes, although its archive is ahead", n->id);
    }
}

/* ---- running both ---- */

static void step_cluster(struct rivalry *v, struct sim_cluster *c)
{
    sim_run_for(c->sim, STEP_MS * NS_PER_MS);
    if (c != v->removed)
        cluster_step(c);
    check_bucket(v, c);
}

static bool step(void *rivalry)
{
    struct rivalry *v = rivalry;
    step_cluster(v, v->original);
    step_cluster(v, &v->copy);
    check_outdated_copy(v);
    run_restart_failed(v->run);
    archive_workload_step(v->run->archive);
    return v->run->history.violation[0] == '\0';
}

static const char *failure_of(struct sim_cluster *c)
{
    return backup_of(c) != NULL ? backup_status(backup_of(c))->failure : "no controller";
}

static bool await(struct rivalry *v, bool (*is_done)(struct rivalry *v), const char *expectation)
{
    for (uint64_t end_ms = run_now_ms(v->run) + PROGRESS_MS; step(v);) {
        if (is_done(v))
            return true;
        if (run_now_ms(v->run) >= end_ms)
            history_fail(&v->run->history, "no progress: expected %s; the original: %s; the copy: %s",
                         expectation, failure_of(v->original), failure_of(&v->copy));
    }
    return false;
}

static bool is_decided(struct rivalry *v)
{
    if (v->winner == NULL || v->successor != NULL)
        return false;
    const struct backup *won = backup_of(v->winner), *lost = backup_of(loser(v));
    return won != NULL && lost != NULL && backup_has_conflict(lost) && backup_is_claimed(won) &&
           backup_is_current(won);
}

/* Each restart raises a cluster's terms. */
static bool restart_until_decided(struct rivalry *v)
{
    archive_workload_start(v->run->archive);
    for (uint64_t left = 1 + draw(v, RESTARTS_MAX); left > 0; left--) {
        for (uint64_t steps = draw(v, RESTART_GAP_MAX_MS / STEP_MS); steps > 0 && step(v);)
            steps--;
        cluster_crash_all(draw(v, 3) == 0 ? v->original : &v->copy, DOWN_MAX_MS * NS_PER_MS);
    }
    archive_workload_end(v->run->archive, false);
    return await(v, is_decided, "one cluster in conflict, and the other current and claimed");
}

/* ---- the operator ---- */

static void on_accepted(struct cluster_op *op)
{
    op->data = op;
}

/* Accepts the successor's losses in turn. Returns true once it accepts writes. */
static bool accept_rollback(struct rivalry *v)
{
    const struct sim_node *n = cluster_controller_node(v->successor);
    const Flotilla__KnownLoss *loss;
    if (n == NULL || !backup_is_ahead(n->node->service.backup))
        return n != NULL;
    if ((v->acceptance != NULL && v->acceptance->data == NULL) ||
        known_losses_open(cluster_metadata(n->node->cluster), &loss) == 0)
        return false;

    Flotilla__AcceptLoss body = FLOTILLA__ACCEPT_LOSS__INIT;
    body.id = loss->id;
    body.revision = loss->revision;
    v->acceptance = memory_zalloc(sizeof *v->acceptance);
    cluster_submit(n->node->cluster, v->acceptance, METADATA_COMMAND(ACCEPT_LOSS, .accept_loss = &body),
                   on_accepted);
    return false;
}

static bool has_swept(struct rivalry *v)
{
    const struct backup *b = backup_of(v->winner);
    return b != NULL && !backup_is_claimed(b) && deletes(v) > v->deletes + 1;
}

static void release(struct rivalry *v)
{
    run_note(v->run, "remove the loser, and release its claim");
    v->removed = loser(v);
    cluster_crash_all(v->removed, 1);
    v->is_protected = false;
    site_command(v->winner, &v->run->history, BACKUP_RELEASE, step, v);
    if (await(v, has_swept, "deletions after the release"))
        counters_add(v->run->counters, "archive_claims_released", 1);
}

/* ---- the run ---- */

/* The clients stop when the copy starts, because their checkers assume that the backup continues. */
static bool start_copy(struct rivalry *v)
{
    struct run *r = v->run;
    run_start(r);
    while (newest_cut(v) == 0 && run_step(r))
        if (run_now_ms(r) >= PROGRESS_MS)
            history_fail(&r->history, "no progress: the backup has not begun: %s", failure_of(v->original));
    if (!run_step(r))
        return false;
    run_start_faults(r);
    if (!run_inject_faults(r, 1 + draw(v, r->options->duration_ms)))
        return false;
    run_note(r, "copy the disks");
    cluster_init_copy(&v->copy, v->original);
    v->snapshot_ns = sim_now_ns(r->sim);
    v->snapshot_cut = v->newest_cut = newest_cut(v);
    if (draw(v, 2) == 0 && !run_inject_faults(r, draw(v, r->options->duration_ms)))
        return false;
    run_note(r, "start the copy");
    v->is_copy_behind = newest_cut(v) > v->snapshot_cut + 1;
    nemesis_heal(&r->nemesis);
    sim_freeze_all(r->sim);
    for (unsigned i = 0; i < v->original->count; i++)
        cluster_thaw(&v->original->nodes[i]);
    if (draw(v, 2) == 0) /* This gives the copy a chance to write first. */
        cluster_crash_all(v->original, RESTART_GAP_MAX_MS * NS_PER_MS);
    sim_run_for(v->copy.sim, sim_now_ns(r->sim));
    return true;
}

static void compete(struct rivalry *v)
{
    struct run *r = v->run;
    if (!restart_until_decided(v))
        return;
    counters_add(r->counters, "disk_copies", 1);
    counters_add(r->counters, "disk_copies_first_to_write", v->winner == &v->copy);
    archive_audit(v->original->options.bucket, archive_workload_window_start_ms(r->archive), &r->history);
    v->is_protected = true;
    v->deletes = deletes(v);
    if (draw(v, 2) == 0) {
        run_note(r, "the loser takes over");
        counters_add(r->counters, "archive_takeovers", 1);
        v->successor = loser(v);
        v->is_copy_behind &= v->successor != &v->copy;
        await(v, accept_rollback, "the acceptance of the loser's loss");
        site_command(v->successor, &r->history, BACKUP_TAKE_OVER, step, v);
    }
    /* A late write could bring the claim back. */
    if (restart_until_decided(v) && !r->archive->had_late_writes && draw(v, 2) == 0)
        release(v);
}

void disk_copy_run(struct run *r)
{
    struct rivalry *v = memory_zalloc(sizeof(*v));
    v->run = r;
    v->original = &r->cluster;
    if (!start_copy(v))
        return;
    compete(v);
    cluster_unregister_loggers(&v->copy);
    r->repeated_hash = sim_hash(v->copy.sim);
}

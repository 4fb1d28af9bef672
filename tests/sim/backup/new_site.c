/* Drives the product's restore job as an operator would, and disturbs it. */
#include "tests/sim/backup/new_site.h"
#include "node/archive/backup/backup.h"
#include "node/archive/restore/restore.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>

enum {
    PROGRESS_MS = 90000, /* Several requests to the bucket may take 20 s each to fail. */
    RETRY_MS = 50,
    FAULTS_MAX = 4,
    FAULT_GAP_MAX_MS = 500,
    DOWN_MAX_MS = 400,
    FOLLOW_MAX_MS = 700,
};

/* The restored partitions may have one or two replicas, so no disk may lose data. */
static const uint64_t LATER_FAULTS =
    FAULT_BIT(FAULT_CRASH) | FAULT_BIT(FAULT_CRASH_ALL) | FAULT_BIT(FAULT_KILL) | FAULT_BIT(FAULT_STOP) |
    FAULT_BIT(FAULT_RESET) | FAULT_BIT(FAULT_KILL_CLIENT) | FAULT_BIT(FAULT_CHURN) | FAULT_BIT(FAULT_GROW);

struct site {
    struct run *run;
    unsigned faults_left;
    uint64_t fault_ms; /* The time of the next fault. */
    uint64_t heal_ms;  /* The end of the current faults of the network and the bucket, or UINT64_MAX. */
    enum restore_phase phase; /* The newest that any node has reported. */
    bool has_older_level;     /* It was founded before its hosts got the next version. */
};

static uint64_t draw(const struct site *s, uint64_t limit)
{
    return sim_random(s->run->sim, limit);
}

static bool get_status(const struct sim_node *n, struct restore_status *status)
{
    if (!cluster_node_is_up(n) || n->node->service.restore == NULL || n->node->cluster->is_opening)
        return false;
    restore_status(n->node->service.restore, status);
    return true;
}

/* ---- requests ---- */

struct submission {
    struct restore_req req;
    const struct sim_node *node;
    unsigned incarnation;
    bool is_done;
    int status;
    struct error error;
};

static void on_submitted(struct restore_req *req, int status)
{
    struct submission *s = container_of(req, struct submission, req);
    s->is_done = true;
    s->status = status;
    error_copy(&s->error, req->error);
}

static bool is_pending(const struct submission *s)
{
    return s != NULL && !s->is_done && s->node->node != NULL && s->node->incarnation == s->incarnation;
}

bool site_submit(struct sim_cluster *cluster, struct history *history, const struct restore_req *request,
                 bool (*step)(void *data), void *data)
{
    struct submission *s = NULL;
    struct restore_status status;
    uint64_t end_ns = sim_now_ns(cluster->sim) + PROGRESS_MS * NS_PER_MS, retry_ns = 0;
    while (step(data)) {
        uint64_t now_ns = sim_now_ns(cluster->sim);
        if (s != NULL && s->is_done && s->status == 0)
            return true;
        if (now_ns >= end_ns)
            history_fail(history, "no progress: the restore action %d has not succeeded in %d s: %s",
                         (int)request->action, PROGRESS_MS / 1000, s != NULL ? s->error.message : "");
        if (is_pending(s) || now_ns < retry_ns)
            continue;
        const struct sim_node *n = cluster_draw_node(cluster, cluster_members(cluster));
        if (!get_status(n, &status))
            continue;
        retry_ns = now_ns + RETRY_MS * NS_PER_MS;
        s = memory_alloc(sizeof(*s));
        *s = (struct submission){.req = *request, .node = n, .incarnation = n->incarnation};
        restore_submit(n->node->service.restore, &s->req, on_submitted);
    }
    return false;
}

static void on_commanded(struct cluster_op *op)
{
    op->data = op;
}

bool site_command(struct sim_cluster *cluster, struct history *history, enum backup_command command,
                  bool (*step)(void *data), void *data)
{
    struct cluster_op *op = NULL;
    for (uint64_t end_ns = sim_now_ns(cluster->sim) + PROGRESS_MS * NS_PER_MS; step(data);) {
        const struct sim_node *n = cluster_controller_node(cluster);
        if (op != NULL && op->data != NULL && op->status == 0)
            return true;
        if (sim_now_ns(cluster->sim) >= end_ns)
            history_fail(history, "no progress: the backup rejects the command %d", (int)command);
        if ((op == NULL || op->data != NULL) && n != NULL)
            backup_submit(n->node->service.backup, op = memory_zalloc(sizeof(*op)), command, on_commanded);
    }
    return false;
}

/* ---- faults ---- */

static void inject_fault(struct site *s)
{
    enum { CRASH, KILL, CRASH_ALL, STOP, ISOLATE, BUCKET, KINDS };
    static const char *const names[KINDS] = {"restore fault crash",     "restore fault kill",
                                             "restore fault crash-all", "restore fault stop",
                                             "restore fault isolate",   "restore fault bucket"};
    struct run *r = s->run;
    struct sim_node *n = &r->cluster.nodes[draw(s, r->cluster.count)];
    uint64_t kind = draw(s, KINDS), down_ns = draw(s, DOWN_MAX_MS * NS_PER_MS);
    if (n->node == NULL)
        return;
    if (r->options->verbose)
        fprintf(stderr, "[%7" PRIu64 " ms] %s, node %u\n", run_now_ms(r), names[kind], n->id);
    counters_add(r->counters, names[kind], 1);
    counters_add(r->counters, "restore_faults_in_switch", s->phase == RESTORE_SWITCHING);
    s->faults_left--;
    s->fault_ms = run_now_ms(r) + draw(s, FAULT_GAP_MAX_MS);
    s->heal_ms = run_now_ms(r) + draw(s, 3 * DOWN_MAX_MS);
    if (kind == CRASH)
        cluster_crash(n, down_ns);
    else if (kind == KILL)
        cluster_kill(n, down_ns);
    else if (kind == CRASH_ALL)
        cluster_crash_all(&r->cluster, 1 + down_ns);
    else if (kind == STOP)
        cluster_stop(n);
    else if (kind == ISOLATE)
        sim_host_isolate(n->host);
    else
        archive_workload_inject(r->archive);
    if (kind <= KILL && draw(s, 2) == 0)
        n->interrupted_starts = 1;
}

static void heal(struct site *s)
{
    s->heal_ms = UINT64_MAX;
    sim_heal_all(s->run->sim);
    archive_workload_end(s->run->archive, false);
}

/* The last phases are short, so half of their beginnings bring the next fault forward. */
static void follow_phase(struct site *s, const struct sim_node *n)
{
    struct restore_status status;
    status.phase = RESTORE_SWITCHING;
    if (!n->has_run || (!n->is_switching && !get_status(n, &status)))
        return;
    if (status.phase == RESTORE_FOLLOWING && status.promotion_failure[0] != '\0')
        history_fail(&s->run->history, "the promotion has failed: %s", status.promotion_failure);
    if (status.phase <= s->phase)
        return;
    s->phase = status.phase;
    if (status.phase == RESTORE_FAILED)
        history_fail(&s->run->history, "the restore has failed: %s", status.obstacle);
    s->faults_left += status.phase == RESTORE_SWITCHING && s->run->options->faults != 0 && draw(s, 2) == 0;
    if (draw(s, 2) == 0)
        s->fault_ms = run_now_ms(s->run) + draw(s, status.phase == RESTORE_SWITCHING ? 3 : 20);
}

/* The workloads and checkers rest, because the host's own logs are not theirs. */
static bool step(void *site)
{
    struct site *s = site;
    struct run *r = s->run;
    cluster_run_switching(&r->cluster, 1 + draw(s, 4 * NS_PER_MS));
    cluster_step(&r->cluster);
    archive_workload_step(r->archive);
    CLUSTER_FOR_EACH_NODE (n, &r->cluster)
        follow_phase(s, n);
    if (run_now_ms(r) >= s->heal_ms)
        heal(s);
    if (s->faults_left > 0 && s->phase != RESTORE_NONE && run_now_ms(r) >= s->fault_ms)
        inject_fault(s);
    return r->history.violation[0] == '\0';
}

/* ---- the job ---- */

static bool submit(struct site *s, struct restore_req request)
{
    return site_submit(&s->run->cluster, &s->run->history, &request, step, s);
}

static bool follow_and_promote(struct site *s, const struct site_plan *plan)
{
    struct run *r = s->run;
    if (!submit(s, (struct restore_req){.action = STANDBY_START}))
        return false;
    for (unsigned i = 0; i < plan->earlier_count; i += 1 + (unsigned)draw(s, 3)) {
        cluster_use_bucket(&r->cluster, plan->earlier[i]);
        for (uint64_t end_ms = run_now_ms(r) + draw(s, FOLLOW_MAX_MS); run_now_ms(r) < end_ms && step(s);)
            ;
    }
    cluster_use_bucket(&r->cluster, plan->bucket);
    run_note(r, "promote the standby");
    return submit(s, (struct restore_req){.action = STANDBY_PROMOTE,
                                          .is_planned = plan->is_planned,
                                          .discards_later = true,
                                          .ignores_claim = true});
}

/* Returns true if all nodes run on the restored data. Otherwise `status` is that of one that does not. */
static bool has_switched(const struct sim_cluster *c, struct restore_status *status)
{
    CLUSTER_FOR_EACH_NODE (n, c)
        if (cluster_node_is_member(n) && (!get_status(n, status) || status->phase != RESTORE_DONE))
            return false;
    return true;
}

static bool await_switch(struct site *s, const struct site_plan *plan)
{
    struct run *r = s->run;
    struct restore_status status = {0};
    for (uint64_t end_ms = run_now_ms(r) + PROGRESS_MS; !has_switched(&r->cluster, &status);) {
        if (run_now_ms(r) >= end_ms)
            history_fail(&r->history, "no progress: the restore is in phase %d after %d s: %s",
                         (int)status.phase, PROGRESS_MS / 1000, status.obstacle);
        if (!step(s))
            return false;
    }
    if (status.restore_point_ms != plan->restore_point_ms)
        history_fail(&r->history, "the restore reports a restore point that is %" PRId64 " ms off",
                     status.restore_point_ms - plan->restore_point_ms);
    if (status.role != ROLE_PRIMARY || status.is_paused == plan->is_standby)
        history_fail(&r->history, "the restored cluster has the role %d, and is %s", (int)status.role,
                     status.is_paused ? "paused" : "not paused");
    return r->history.violation[0] == '\0';
}

static bool await_convergence(struct site *s)
{
    struct run *r = s->run;
    char why[256];
    s->faults_left = 0;
    heal(s);
    run_init_node_checks(r);
    for (uint64_t end_ms = run_now_ms(r) + PROGRESS_MS; step(s);) {
        run_check_nodes(r);
        if (checks_converged(&r->checks, why, sizeof(why)))
            return true;
        if (run_now_ms(r) >= end_ms)
            history_fail(&r->history, "no progress: %d s after the switch, %s", PROGRESS_MS / 1000, why);
    }
    return false;
}

/* ---- the machines ---- */

/* Until a node's new version is in the metadata, a fault would make it count as too old for a promotion. */
static bool has_recorded_next(struct sim_cluster *c)
{
    CLUSTER_FOR_EACH_NODE (n, c) {
        if (!cluster_node_is_up(n))
            return false;
        for (unsigned i = 0; i < c->count; i++) {
            const Flotilla__NodeRecord *record =
                metadata_node(cluster_metadata(n->node->cluster), c->nodes[i].id);
            if (record == NULL || record->max_feature_level < cluster_next_level(c))
                return false;
        }
    }
    return true;
}

/* The archive may have the next feature level. Half of the sites are founded below it, and must then raise
 * their own. */
static void found_site(struct site *s, unsigned count)
{
    enum { FOUNDING_MS = 1500 };
    struct sim_cluster *c = &s->run->cluster;
    c->options.installs_next = c->options.has_upgrade && draw(s, 2) == 0;
    cluster_bootstrap_again(c, count);
    if (!c->options.has_upgrade || c->options.installs_next)
        return;
    for (uint64_t end_ms = run_now_ms(s->run) + FOUNDING_MS; run_now_ms(s->run) < end_ms && step(s);)
        ;
    cluster_install_next(c);
    for (uint64_t end_ms = run_now_ms(s->run) + PROGRESS_MS;
         run_now_ms(s->run) < end_ms && step(s) && !has_recorded_next(c);)
        ;
    s->has_older_level = true;
}

static void replace_machines(struct site *s, const struct site_plan *plan)
{
    static const unsigned counts[] = {1, 1, 2, 3, 3, 3, 3, 3, 4, SITE_NODES_MAX};
    struct run *r = s->run;
    struct workload *w = &r->workload;
    unsigned count = counts[draw(s, sizeof(counts) / sizeof(counts[0]))];
    if (r->options->verbose)
        fprintf(stderr, "[%7" PRIu64 " ms] the site is lost; the new one has %u nodes\n", run_now_ms(r),
                count);
    nemesis_heal(&r->nemesis);
    sim_bucket_set_faults(plan->bucket, (struct sim_bucket_faults){0});
    cluster_destroy_nodes(&r->cluster);
    sim_freeze_all(r->sim);
    sim_run_for(r->sim, 100 * NS_PER_MS); /* The clients' packets must not reach the empty cluster. */
    cluster_use_bucket(&r->cluster, plan->earlier_count > 0 ? plan->earlier[0] : plan->bucket);
    if (plan->has_own_archive) {
        cluster_use_bucket(&r->cluster, sim_bucket_create());
        sim_bucket_set_origin(r->cluster.options.bucket, plan->bucket);
    }
    archive_workload_end(r->archive, false);
    found_site(s, count);
    r->cluster_operator = NULL;
    w->replicas = w->replicas < count ? w->replicas : count;
    nemesis_init(&r->nemesis, &r->cluster, w, r->faults & LATER_FAULTS, 1, NO_SCENARIO);
    r->nemesis.verbose = r->options->verbose;
}

bool site_replace(struct run *r, const struct site_plan *plan)
{
    struct site s = {.run = r, .heal_ms = UINT64_MAX};
    replace_machines(&s, plan);
    s.faults_left = r->options->faults != 0 ? (unsigned)draw(&s, FAULTS_MAX + 1) : 0;
    bool is_ordered =
        plan->is_standby
            ? follow_and_promote(&s, plan)
            : submit(&s, (struct restore_req){.action = RESTORE_START,
                                              .url = plan->has_own_archive ? sim_bucket_origin_url : NULL,
                                              .at_ms = plan->at_ms,
                                              .discards_later = true});
    if (!is_ordered || !await_switch(&s, plan) || !await_convergence(&s))
        return false;
    counters_add(r->counters, "levels_raised_for_restore",
                 s.has_older_level && metadata_feature_level(cluster_newest_metadata(&r->cluster)) ==
                                          cluster_next_level(&r->cluster));
    counters_add(r->counters,
                 plan->is_planned   ? "switchovers"
                 : plan->is_standby ? "promotions"
                                    : "restores",
                 1);
    return true;
}

/* Starts and ends a recovery, runs its rounds, and checks in each that exactly the survivors are alive. */
#include "node/cluster/common/forward.h"
#include "node/cluster/metadata/commands.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/recovery/internal.h"
#include "node/cluster/recovery/known_losses.h"
#include "proto/node_id.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const uint64_t round_pause_ns = 25 * NS_PER_MS;
/* A survivor may be silent for this long, because the link to a node that has just started takes a moment. */
static const uint64_t silence_max_ns = 3000 * NS_PER_MS;

int recovery_explain(struct majority_recovery *r, int result, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    async_vexplain(&r->op->async, format, arguments);
    va_end(arguments);
    return result;
}

/* ---- ending ---- */

/* Frees a recovery that has ended, unless something is in flight. Returns true if it has ended. */
static bool free_if_ended(struct majority_recovery *r)
{
    if (r->op != NULL)
        return false;
    if (r->poll.in_flight == 0 && !r->is_committing) {
        poll_clear(&r->poll);
        free(r->poll.survivors);
        metadata_destroy(r->view);
        free(r->groups);
        free(r->frozen);
        free(r);
    }
    return true;
}

static void finish(struct majority_recovery *r, int status)
{
    struct cluster_op *op = r->op;
    if (status == 0)
        async_explain_text(&op->async, NULL);
    if (status == 0 && !op->only_check && r->report->count > 0)
        recoveries_of(r->cluster)->total++;
    list_remove(&r->node);
    env_timer_stop(cluster_env(r->cluster), &r->timer);
    r->op = NULL;
    (void)free_if_ended(r);
    async_complete(&op->async, status);
}

static void time_out(struct majority_recovery *r)
{
    finish(r, recovery_explain(r, ERR_TIMED_OUT, "the %s is incomplete, and can be repeated: %.200s",
                               r->op->only_check ? "check" : "recovery", r->op->error->message));
}

void recoveries_close(struct cluster *c)
{
    while (!list_empty(&recoveries_of(c)->running)) {
        struct majority_recovery *r =
            LIST_ITEM(list_first(&recoveries_of(c)->running), struct majority_recovery, node);
        finish(r, recovery_explain(r, ERR_SHUTTING_DOWN, "%s", error_text(ERR_SHUTTING_DOWN)));
    }
}

/* ---- rounds ---- */

static void start_round(struct env_timer *timer)
{
    struct majority_recovery *r = container_of(timer, struct majority_recovery, timer);
    Flotilla__Recovery__PeerRequest request = FLOTILLA__RECOVERY__PEER_REQUEST__INIT;
    request.lost = r->lost;
    request.n_lost = r->lost_count;
    request.describe = r->groups;
    request.n_describe = r->group_count;
    request.freeze = r->frozen;
    request.n_freeze = r->frozen_count;
    request.metadata_version = metadata_version(r->view);
    poll_start(&r->poll, request, r->view_source);
}

static void proceed(struct majority_recovery *r, int result)
{
    if (result != RECOVERY_CONTINUES)
        finish(r, result);
    else if (env_now_ns(cluster_env(r->cluster)) >= r->deadline_ns)
        time_out(r);
    else if (!r->is_committing)
        env_timer_start(cluster_env(r->cluster), &r->timer, round_pause_ns, start_round);
}

static int check_nodes(struct majority_recovery *r)
{
    uint64_t now = env_now_ns(cluster_env(r->cluster));
    for (unsigned i = 0; i < r->poll.count; i++) {
        const struct survivor *s = &r->poll.survivors[i];
        if (s->status == 0 && s->response->n_reachable > 0)
            return recovery_explain(r, ERR_UNSAFE,
                                    "node %" PRIu32 " is not lost: node %" PRIu32
                                    " can reach it. Stop it for good, or do not name it",
                                    s->response->reachable[0], host_of_node(s->node_id));
    }
    for (unsigned i = 0; i < r->poll.count; i++) {
        const struct survivor *s = &r->poll.survivors[i];
        if (s->status != 0)
            return recovery_explain(r,
                                    now - r->responded_ns < silence_max_ns ? RECOVERY_CONTINUES : ERR_UNSAFE,
                                    "node %s does not respond (%s), and may have records that the others "
                                    "lack. Start it, or name it as lost",
                                    NODE_LABEL(s->node_id), error_text(s->status));
    }
    r->responded_ns = now;
    return RECOVERY_DONE;
}

static void on_polled(struct poll *poll)
{
    struct majority_recovery *r = container_of(poll, struct majority_recovery, poll);
    if (free_if_ended(r))
        return;
    int rc = check_nodes(r);
    proceed(r, rc == RECOVERY_DONE ? recovery_step(r) : rc);
}

/* After a failure, a later round derives the same command again. */
static void on_committed(void *data, int status, const Flotilla__ControllerResponse *response, bool uncertain)
{
    struct majority_recovery *r = data;
    (void)uncertain;
    r->is_committing = false;
    if (free_if_ended(r))
        return;
    r->view_is_stale = true;
    r->responded_ns = env_now_ns(cluster_env(r->cluster));
    if (status != 0 || response->error != 0) {
        r->has_recorded = false;
        (void)recovery_explain(r, 0, "%s",
                               status != 0 ? controller_failure_text(controller_failure(status))
                                           : response->message);
    }
    proceed(r, RECOVERY_CONTINUES);
}

int recovery_commit(struct majority_recovery *r, Flotilla__Recover *command)
{
    command->lost = r->lost;
    command->n_lost = r->lost_count;
    Flotilla__MetadataCommand sent = *METADATA_COMMAND(RECOVER, .recover = command);
    r->is_committing = true;
    r->has_recorded = command->n_partitions > 0;
    if (r->has_recorded)
        known_loss_report_recovery(r->cluster, r->lost[0]); /* A retired id never returns. */
    const Flotilla__ControllerRequest request = request_for_command(&sent);
    request_send(r->cluster, &request, ATTEMPT_TIMEOUT_MS, on_committed, r);
    return recovery_explain(r, RECOVERY_CONTINUES, "the controller has not recorded it yet");
}

/* ---- starting ---- */

static int check_request(struct majority_recovery *r)
{
    struct cluster *c = r->cluster;
    /* The list may be empty, because removed nodes are lost without being named. */
    if (r->lost_count > CLUSTER_HOSTS_MAX)
        return recovery_explain(r, ERR_INVALID_ARGUMENT, "name at most %d lost nodes", CLUSTER_HOSTS_MAX);
    for (size_t i = 0; i < r->lost_count; i++)
        if (r->lost[i] == host_of_node(cluster_self(c)))
            return recovery_explain(r, ERR_UNSAFE,
                                    "node %" PRIu32 " is not lost: it has received this request",
                                    host_of_node(cluster_self(c)));
    if (list_first(&recoveries_of(c)->running) != &r->node)
        return recovery_explain(r, ERR_CONFLICT,
                                "node %" PRIu32 " is running another recovery; try again later",
                                host_of_node(cluster_self(c)));
    return RECOVERY_DONE;
}

static void begin(struct env_timer *timer)
{
    struct majority_recovery *r = container_of(timer, struct majority_recovery, timer);
    const struct raft_group *group = cluster_metadata_log(r->cluster)->group;
    if ((group == NULL || raft_group_role(group) == RAFT_GROUP_FAILED) &&
        env_now_ns(cluster_env(r->cluster)) - r->responded_ns < silence_max_ns) {
        /* The replica may still be opening. */
        env_timer_start(cluster_env(r->cluster), timer, round_pause_ns, begin);
        return;
    }
    int rc = check_request(r);
    if (rc == RECOVERY_DONE)
        rc = recovery_adopt_view(r, metadata_log_preview(cluster_metadata_log(r->cluster)));
    r->view_is_stale = true;
    proceed(r, rc);
}

void cluster_recover(struct cluster *c, struct cluster_op *op, const uint32_t *lost, size_t lost_count,
                     struct recovery_report *report, void (*cb)(struct cluster_op *op))
{
    struct majority_recovery *r = memory_zalloc(sizeof *r);
    cluster_op_begin(op, cluster_env(c), cb);
    r->cluster = r->poll.cluster = c;
    r->poll.done = on_polled;
    r->op = op;
    r->report = report;
    r->lost_count = lost_count;
    for (size_t i = 0; i < lost_count && i < CLUSTER_HOSTS_MAX; i++)
        r->lost[i] = lost[i];
    r->responded_ns = env_now_ns(cluster_env(c));
    r->deadline_ns =
        r->responded_ns + (op->timeout_ms != 0 ? op->timeout_ms : OPERATION_TIMEOUT_MS) * NS_PER_MS;
    list_push(&recoveries_of(c)->running, &r->node);
    env_timer_start(cluster_env(c), &r->timer, 0, begin);
    async_submitted(&op->async);
}

/* Fills a disk, or starts a node without its data directory; see mistake_trial.h. */
#include "tests/sim/progress/mistake_trial.h"
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/peers/peers.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/storage/log/log_cleaning.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/corruption/loss_trial.h"
#include "tests/sim/corruption/lossy_topic.h"
#include "tests/sim/queues/queue_workload.h"
#include "tests/sim/run/choices.h"
#include <stdio.h>

enum { FIRST_BATCHES = 40, LATER_BATCHES = 60, STORING_MS = 2000, RECOVERY_MS = 20000 };

static void pause_for(struct run *r, uint64_t duration_ms)
{
    FOR_STEPS (r, duration_ms)
        continue;
}

/* ---- a full disk ---- */

static bool has_freed_records(const struct lossy_topic *t, const struct sim_node *n)
{
    const struct raft_group *g = cluster_replica_on(n, t->raft_group_id);
    return g != NULL && raft_group_role(g) != RAFT_GROUP_FAILED && !log_has_records(raft_group_log(g));
}

static void fill_disk(struct lossy_topic *t)
{
    struct run *r = t->run;
    struct sim_node *n = t->replicas[t->replica_count - 1];
    struct env_disk_usage disk;
    json_t *body;

    if (env_disk_usage(sim_host_env(n->host), "/", &disk) != 0)
        return;
    sim_disk_capacity(n->host, disk.size_bytes - disk.free_bytes);
    lossy_topic_write(t, LATER_BATCHES);
    pause_for(r, sim_random(r->sim, STORING_MS));

    json_t *arguments = json_pack("{ss sI}", "topic", LOSS_TRIAL_TOPIC, "offset", (json_int_t)t->end_offset);
    if (calls_run(r, "trimTopic", arguments, &body) >= 300)
        history_fail(&r->history, "a full disk prevents a trim: %s", json_dumps(body, 0));
    json_decref(body);

    FOR_STEPS (r, RECOVERY_MS)
        if (has_freed_records(t, n))
            break;
    if (!has_freed_records(t, n))
        history_fail(&r->history, "no progress: node %u keeps deleted records on its full disk", n->id);
    counters_add(r->counters, "full_disk_trials", 1);
}

/* ---- a missing directory ---- */

static bool has_open_loss(const struct lossy_topic *t)
{
    const struct metadata *m = cluster_newest_metadata(&t->run->cluster);
    size_t count = 0;
    Flotilla__KnownLoss *const *losses = m != NULL ? known_losses(m, &count) : NULL;

    for (size_t i = 0; i < count; i++)
        if (losses[i]->raft_group_id == t->raft_group_id && losses[i]->state == LOSS_OPEN)
            return true;
    return false;
}

/* Leaves both hosts down. The checkers must not compare the files of one directory with those of the other.
 */
static void swap_directory(struct sim_node *n, struct sim_host *other)
{
    cluster_kill(n, 0);
    sim_host_kill(other);
    sim_disk_swap(n->host, other);
    CLUSTER_FOR_EACH_NODE (core, n->cluster)
        core->wipe_count += core->first_core == n;
}

static void await_open_loss(const struct lossy_topic *t)
{
    FOR_STEPS (t->run, RUN_CONVERGE_MS) {
        if (cluster_replica_on(t->replicas[0], t->raft_group_id) != NULL)
            history_fail(&t->run->history, "an empty node has taken over an only replica");
        if (has_open_loss(t))
            return;
    }
    history_fail(&t->run->history, "no progress: an empty node has not reported its only replica");
}

static struct env *open_loop(void *host, uint32_t core)
{
    (void)core;
    return sim_host_add_loop(host);
}

static void ignore_fatal(void *data, int status, const char *message)
{
    (void)data, (void)status, (void)message;
}

/* The checkers do not see this process, which runs only until the empty node is expelled. */
static void start_former_directory(struct run *r, const struct sim_node *n, struct sim_host *other)
{
    static const struct host_callbacks callbacks = {.open_loop = open_loop, .fatal = ignore_fatal};
    struct node_config *config = memory_alloc(sizeof(*config));
    struct host *process;
    struct error error;

    *config = n->config;
    snprintf(config->peers[n->id - 1].host, sizeof(config->peers[0].host), "%s", sim_host_name(other));
    if (host_start(sim_host_restart(other), config, &callbacks, other, &process, &error) != 0) {
        history_fail(&r->history, "a former data directory does not start: %s", error.message);
        return;
    }

    FOR_STEPS (r, RECOVERY_MS)
        if (n->expelled_status != 0)
            break;
    if (n->expelled_status == 0)
        history_fail(&r->history, "an empty node locks out the former directory of node %u", n->id);
    assert_unregister_logger(node_logger(host_first_node(process)));
}

static uint64_t directory_id_of(const struct sim_node *n)
{
    return cluster_node_is_up(n) ? peers_of(n->node->cluster)->generation.directory_id : 0;
}

/* Only a repair gives a directory a new id. */
static void await_new_directory_id(struct run *r, const struct sim_node *n, uint64_t former_id)
{
    FOR_STEPS (r, RECOVERY_MS)
        if (directory_id_of(n) != 0 && directory_id_of(n) != former_id)
            return;
    history_fail(&r->history, "the former directory of node %u votes without a repair", n->id);
}

static void start_without_directory(struct lossy_topic *t)
{
    struct run *r = t->run;
    struct sim_node *n = t->replicas[0]->first_core;
    struct sim_host *other = sim_host_create(r->sim, "former");
    const uint64_t former_id = directory_id_of(n);

    r->nemesis.faulty_disk = n;
    n->stands_in = true;
    swap_directory(n, other);
    await_open_loss(t);
    pause_for(r, STORING_MS + sim_random(r->sim, STORING_MS));
    start_former_directory(r, n, other);

    swap_directory(n, other);
    n->expelled_status = 0;
    FOR_STEPS (r, RUN_CONVERGE_MS) {
        if (lossy_topic_read(t) && !has_open_loss(t)) {
            await_new_directory_id(r, n, former_id);
            counters_add(r->counters, "missing_directory_trials", 1);
            return;
        }
    }
    history_fail(&r->history, "no progress: the former directory of node %u has not ended the loss", n->id);
}

void mistake_trial_run(struct run *r)
{
    const enum mistake mistake = run_mistake(r);
    if (mistake == MISTAKE_NONE)
        return;

    struct lossy_topic *t = memory_zalloc(sizeof(*t));
    run_note(r, "try a mistake");
    queue_workload_stop_checks(r->queues); /* They would take the trial's messages for their own. */
    nemesis_calm(&r->nemesis);
    lossy_topic_create(t, r, mistake == MISTAKE_FULL_DISK ? LOSSY_REPLICAS_MAX : 1);
    if (r->history.violation[0] != '\0')
        return;

    lossy_topic_write(t, FIRST_BATCHES);
    pause_for(r, STORING_MS);
    if (r->history.violation[0] != '\0')
        return;

    if (mistake == MISTAKE_FULL_DISK)
        fill_disk(t);
    else
        start_without_directory(t);
}

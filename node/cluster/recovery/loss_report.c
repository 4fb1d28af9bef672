/* Reports the loss that a repair command has flagged on this core's metadata replica. The flag stays until
 * the metadata has the loss, or the other nodes prove to have all records. Until then, the core starts no
 * replica, accepts no write and issues no producer id. If the metadata is intact, the loss names the
 * logs that depend on this node, and the others keep their offsets.
 *
 *     CLEAR --flag--> CHECKING <--> SKIPPING --> APPLYING --> LISTING --> CLEAR
 *                        \--nothing is lost--> CLEAR
 *
 * Only the flag is durable, so a restart begins at CHECKING again. A repetition only skips once more. */
#include "node/base/assert.h"
#include "node/cluster/clock/cluster_time.h"
#include "node/cluster/common/forward.h"
#include "node/cluster/metadata/commands.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/cluster/recovery/loss_event.h"
#include "node/cluster/recovery/loss_tracking.h"
#include "node/env/sabotage.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum { REPORT_TIMEOUT_MS = 10000, RETRY_MS = 200 };
enum { CHECKS = 15 }; /* Other logs can elect and announce their leaders later than the metadata log. */
enum { LISTED_LOGS_MAX = 10000 }; /* Limits the size of the command. */

enum {
    CLEAR,    /* The journal has no flag. */
    CHECKING, /* The other nodes may yet prove to have all records. */
    SKIPPING, /* The command that skips the offsets is in flight. */
    APPLYING, /* That command is committed, and this node has yet to apply it. */
    LISTING,  /* The table of losses has yet to show the recovery. */
};

static const struct sm_state states[] = {
    [CLEAR] = {"clear", SM_BIT(CHECKING)},
    [CHECKING] = {"checking", SM_BIT(SKIPPING) | SM_BIT(CLEAR)},
    [SKIPPING] = {"skipping", SM_BIT(CHECKING) | SM_BIT(APPLYING)},
    [APPLYING] = {"applying", SM_BIT(LISTING)},
    [LISTING] = {"listing", SM_BIT(CLEAR)},
};

static void check_invariants(const struct state_machine *m)
{
    const struct cluster *c = container_of(m, struct loss_report, state)->cluster;
    if (sm_is_any(m, SM_BIT(CHECKING) | SM_BIT(SKIPPING)))
        ASSERT(loss_report_of(c)->version == 0);
    if (sm_is(m, LISTING))
        ASSERT(metadata_version(cluster_metadata(c)) >= loss_report_of(c)->version);
}

static const struct sm_type report_type = SM_TYPE("loss report", states, check_invariants);

int64_t loss_offset_jump(const struct cluster *c)
{
    return cluster_options(c)->offset_jump;
}

Flotilla__Loss loss_describe(const struct cluster *c, int64_t known_ms, int64_t end_offset)
{
    Flotilla__Loss loss = FLOTILLA__LOSS__INIT;
    loss.time_ms = max_i64(cluster_time_ms(c), known_ms);
    loss.end_offset = end_offset;
    loss.offset_jump = loss_offset_jump(c);
    loss_check_clock(cluster_metadata(c), &loss, cluster_logger(c));
    return loss;
}

static void on_reported(void *data, int status, const Flotilla__ControllerResponse *response, bool uncertain)
{
    struct cluster *c = data;
    struct loss_report *r = loss_report_of(c);
    (void)uncertain;

    if (status == 0 && response->error == 0) {
        r->version = response->version;
        sm_move(&r->state, APPLYING);
    } else {
        r->retry_ms = env_now_ms(cluster_env(c)) + RETRY_MS;
        sm_move(&r->state, CHECKING);
    }
    cluster_wake(c);
}

/* Reports a loss in these logs or, if there are none, in the metadata and all logs. */
static void send_report(struct cluster *c, uint64_t *raft_group_ids, size_t count)
{
    Flotilla__Loss loss = loss_describe(c, 0, 0);
    loss.raft_group_ids = raft_group_ids;
    loss.n_raft_group_ids = count;
    const Flotilla__ControllerRequest request =
        request_for_command(METADATA_COMMAND(RECORD_LOSS, .record_loss = &loss));
    sm_move(&loss_report_of(c)->state, SKIPPING);
    request_send(c, &request, REPORT_TIMEOUT_MS, on_reported, c);
}

/* Returns true if the Raft group needs no entry from this node. */
static bool runs_without_self(const struct cluster *c, uint64_t raft_group_id, const uint32_t *voters,
                              unsigned count)
{
    unsigned others = 0;
    for (unsigned i = 0; i < count; i++)
        others += voters[i] != cluster_self(c) &&
                  consensus_in_sync(cluster_options(c)->consensus, raft_group_id, voters[i]);
    return others > count / 2;
}

/* Sorts this node's partitions. Flagged nodes cannot vouch for each other, because theirs have not started.
 */
struct loss_check {
    const struct cluster *cluster;
    uint64_t *dependent; /* The logs that have no majority without this node. */
    size_t dependent_count;
    bool has_too_many;  /* `dependent` is incomplete. */
    bool has_witness;   /* A log runs without this node, so other nodes have kept their data. */
    bool is_widespread; /* A log would have a majority if all other nodes were intact, but has none. */
    struct node_set intact_voters; /* The metadata's other voters that have evidently kept their data. */
};

/* A log that is younger than this node's flag proves nothing, because refilled nodes can have founded it. */
static void note_intact_voters(struct loss_check *check, uint64_t raft_group_id,
                               const struct node_set *voters)
{
    const struct cluster *c = check->cluster;
    struct journal_group state;
    journal_get(cluster_options(c)->journal, raft_group_id, &state);
    if (state.term == 0 || cluster_metadata_log(c)->group == NULL)
        return;

    for (unsigned i = 0; i < voters->count && check->intact_voters.count < NODE_SET_MAX; i++) {
        const uint32_t id = voters->ids[i];
        if (!nodes_share_host(id, cluster_self(c)) &&
            consensus_in_sync(cluster_options(c)->consensus, raft_group_id, id) &&
            raft_group_has_voter(cluster_metadata_log(c)->group, host_of_node(id)))
            node_set_add(&check->intact_voters, host_of_node(id));
    }
}

static void check_topic(void *data, const struct topic_meta *topic)
{
    struct loss_check *check = data;
    for (const struct partition_meta *p = topic->partitions; p < topic->partitions + topic->partition_count;
         p++) {
        const struct node_set voters = partition_voters(p);
        if (!partition_has_replica(p, cluster_self(check->cluster)))
            continue;
        if (runs_without_self(check->cluster, p->raft_group_id, voters.ids, voters.count)) {
            check->has_witness = true;
            note_intact_voters(check, p->raft_group_id, &voters);
            continue;
        }

        check->is_widespread |= voters.count > 2;
        if (check->dependent_count < LISTED_LOGS_MAX)
            check->dependent[check->dependent_count++] = p->raft_group_id;
        else
            check->has_too_many = true;
    }
}

/* The voters can be in sync merely because this node has refilled them, even before a restart. A witness
 * shows that they had data of their own. */
static bool is_metadata_intact(const struct cluster *c, const struct loss_check *check)
{
    const struct loss_report *r = loss_report_of(c);
    const struct raft_group *g = cluster_metadata_log(c)->group;
    if (g == NULL)
        return false;

    /* If other nodes may have lost data too, a single witness does not speak for a majority. */
    unsigned count;
    const uint32_t *voters = raft_group_voters(g, &count);
    if (check->is_widespread && check->intact_voters.count <= count / 2)
        return false;
    if (!raft_group_has_voter(g, cluster_self(c)))
        return !r->has_led;
    if (!runs_without_self(c, METADATA_GROUP_ID, voters, count))
        return false;
    if (!r->has_led)
        return check->has_witness || (!r->is_forced && check->dependent_count == 0);

    /* A leader that is no restored copy forms an intact majority with the witnesses, if every host votes. */
    return r->is_forced && check->has_witness && metadata_host_count(cluster_metadata(c)) == count;
}

static void clear_flag(struct cluster *c)
{
    journal_put_must_skip(cluster_options(c)->journal, METADATA_GROUP_ID, false);
    sm_move(&loss_report_of(c)->state, CLEAR);
}

static void check_or_report(struct cluster *c)
{
    struct loss_report *r = loss_report_of(c);
    struct loss_check check = {.cluster = c, .dependent = memory_alloc(LISTED_LOGS_MAX * sizeof(uint64_t))};
    metadata_each_stored_topic(cluster_metadata(c), check_topic, &check);
    bool may_improve =
        r->checks_left > 0 && (!r->has_led || r->is_forced) && metadata_host_count(cluster_metadata(c)) > 1;
    /* A log that is still electing its leader must not jump. */
    bool is_local = !check.has_too_many && !(check.is_widespread && may_improve) &&
                    is_metadata_intact(c, &check) &&
                    !env_sabotaged(cluster_env(c), SABOTAGE_INTACT_LOG_JUMPS);

    if (is_local && check.dependent_count == 0) {
        clear_flag(c);
    } else if (is_local) {
        send_report(c, check.dependent, check.dependent_count);
    } else if (may_improve) {
        r->checks_left--;
        r->retry_ms = env_now_ms(cluster_env(c)) + RETRY_MS;
    } else {
        send_report(c, NULL, 0);
    }
    free(check.dependent);
}

/* A full table is an error in the status already, and must not keep the node from serving. */
static void list_recovery(struct cluster *c)
{
    struct loss_report *r = loss_report_of(c);
    const struct metadata *m = cluster_metadata(c);
    const Flotilla__KnownLoss loss = known_loss_of_cluster(LOSS_RECOVERY, r->version);

    if (known_loss_find(m, &loss) != NULL || env_sabotaged(cluster_env(c), SABOTAGE_LOSS_FORGOTTEN)) {
        clear_flag(c);
    } else if (known_losses_usage(m).is_full) {
        known_loss_keep_reporting(c, &loss);
        clear_flag(c);
    } else if (env_now_ms(cluster_env(c)) >= r->retry_ms) {
        r->retry_ms = env_now_ms(cluster_env(c)) + RETRY_MS;
        known_loss_report(c, &loss);
    }
}

void loss_report_start(struct cluster *c)
{
    struct loss_report *r = loss_report_of(c);
    struct journal_group state;
    journal_get(cluster_options(c)->journal, METADATA_GROUP_ID, &state);
    r->is_forced = state.mark == JOURNAL_MARK_RECOVER;
    r->checks_left = CHECKS;

    sm_init(&r->state, &report_type);
    if (state.must_skip)
        sm_move(&r->state, CHECKING);
}

bool loss_report_is_due(const struct cluster *c)
{
    return !sm_is(&loss_report_of(c)->state, CLEAR);
}

void loss_report_step(struct cluster *c)
{
    struct loss_report *r = loss_report_of(c);
    if (!loss_report_is_due(c))
        return;
    r->has_led |= cluster_controller(c) == cluster_self(c);

    if (sm_is(&r->state, CHECKING) && cluster_metadata_current(c) && cluster_clock_trusted(c) &&
        env_now_ms(cluster_env(c)) >= r->retry_ms)
        check_or_report(c);
    if (sm_is(&r->state, APPLYING) && metadata_version(cluster_metadata(c)) >= r->version)
        sm_move(&r->state, LISTING);
    if (sm_is(&r->state, LISTING))
        list_recovery(c);
}

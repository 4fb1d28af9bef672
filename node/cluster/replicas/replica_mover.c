/* Compares each led partition with the metadata, and reports its members or takes the next step. */
#include "node/cluster/replicas/replica_mover.h"
#include "node/cluster/common/forward.h"
#include "node/cluster/metadata/commands.h"
#include "node/cluster/peers/slow_disk.h"
#include "node/cluster/replicas/move_step.h"
#include "node/cluster/replicas/reconciler.h"
#include "node/env/sabotage.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { PAUSE_MS = 200, REPORT_PARTITIONS_MAX = 1024 };

/* A led partition, with the members that its log has committed. */
struct led_partition {
    struct raft_group *group;
    const struct partition_meta *meta;
    uint64_t index;
    struct node_set voters;
    struct node_set learners;
};

void replica_mover_init(struct replica_mover *mover)
{
    list_init(&mover->due);
    list_init(&mover->unreported);
    list_init(&mover->waiting);
}

void replica_mover_stop(struct cluster *c)
{
    env_timer_stop(cluster_env(c), &mover_of(c)->timer);
}

static void put(struct list *list, struct replica *replica)
{
    list_remove(&replica->mover_node);
    list_push(list, &replica->mover_node);
}

static struct replica *take_first(struct list *list)
{
    struct replica *replica = LIST_ITEM(list_first(list), struct replica, mover_node);
    list_remove(&replica->mover_node);
    return replica;
}

void replica_mover_note_change(struct cluster *c, struct replica *replica)
{
    put(&mover_of(c)->due, replica);
    cluster_wake(c);
}

static void on_pause_ended(struct env_timer *timer)
{
    struct cluster *c = container_of(timer, struct replica_mover, timer)->cluster;
    while (!list_empty(&mover_of(c)->waiting))
        replica_mover_note_change(c, take_first(&mover_of(c)->waiting));
}

static void check_later(struct cluster *c, struct replica *replica)
{
    if (list_empty(&mover_of(c)->waiting))
        env_timer_start(cluster_env(c), &mover_of(c)->timer, PAUSE_MS * NS_PER_MS, on_pause_ended);
    put(&mover_of(c)->waiting, replica);
}

/* Returns false unless this node is the ready leader and no change is in progress. The Raft group reports the
 * end of either state. */
static bool load(const struct cluster *c, const struct replica *replica, struct led_partition *p)
{
    p->group = cluster_options(c)->replicas->group(cluster_options(c)->replicas_data, replica->raft_group_id);
    p->index = p->group != NULL ? raft_group_settled_members_index(p->group) : 0;
    if (p->index == 0 ||
        metadata_topic_by_group(cluster_metadata(c), replica->raft_group_id, &p->meta) == NULL)
        return false;
    unsigned count, voter_count;
    const uint32_t *ids = raft_group_replicas(p->group, &count);
    (void)raft_group_voters(p->group, &voter_count);
    return node_set_parse(&p->voters, ids, voter_count) &&
           node_set_parse(&p->learners, ids + voter_count, count - voter_count);
}

static bool is_reported(const struct led_partition *p)
{
    struct node_set voters = partition_voters(p->meta), learners = partition_learners(p->meta);
    uint64_t index = p->meta->members_index != 0 ? p->meta->members_index : 1;
    return p->index == index && node_set_equal(&voters, &p->voters) &&
           node_set_equal(&learners, &p->learners);
}

/* ---- reports ---- */

struct report {
    Flotilla__MembersRecord record;
    struct led_partition partition;
};

static void on_reported(void *data, int status, const Flotilla__ControllerResponse *response, bool uncertain)
{
    (void)uncertain;
    struct cluster *c = data;
    mover_of(c)->is_reporting = false;
    if (status == 0)
        mover_of(c)->reported_version = response->version;
    cluster_wake(c);
}

static Flotilla__MembersRecord *fill_record(struct report *r)
{
    flotilla__members_record__init(&r->record);
    r->record.raft_group_id = r->partition.meta->raft_group_id;
    r->record.term = raft_group_term(r->partition.group);
    r->record.index = r->partition.index;
    r->record.n_voters = r->partition.voters.count;
    r->record.voters = r->partition.voters.ids;
    r->record.n_learners = r->partition.learners.count;
    r->record.learners = r->partition.learners.ids;
    return &r->record;
}

/* Each reported replica is checked again after a pause, so a lost report is repeated. */
static void send_report(struct cluster *c)
{
    struct report *reports = memory_alloc(REPORT_PARTITIONS_MAX * sizeof *reports);
    Flotilla__ReportMembers body = FLOTILLA__REPORT_MEMBERS__INIT;
    body.partitions = memory_alloc(REPORT_PARTITIONS_MAX * sizeof *body.partitions);
    while (body.n_partitions < REPORT_PARTITIONS_MAX && !list_empty(&mover_of(c)->unreported)) {
        struct replica *replica = take_first(&mover_of(c)->unreported);
        struct report *r = &reports[body.n_partitions];
        if (load(c, replica, &r->partition) && !is_reported(&r->partition))
            body.partitions[body.n_partitions++] = fill_record(r);
        check_later(c, replica);
    }
    const Flotilla__ControllerRequest request =
        request_for_command(METADATA_COMMAND(REPORT_MEMBERS, .report_members = &body));
    mover_of(c)->is_reporting = body.n_partitions > 0;
    if (mover_of(c)->is_reporting)
        request_send(c, &request, OPERATION_TIMEOUT_MS, on_reported, c);
    free(body.partitions);
    free(reports);
}

/* ---- steps ---- */

static void add_ready(struct node_set *ready, const struct raft_group *group, const struct node_set *members)
{
    for (unsigned i = 0; i < members->count && ready->count < NODE_SET_MAX; i++)
        if (raft_group_replica_is_ready(group, members->ids[i]))
            node_set_add(ready, members->ids[i]);
}

static struct move_step next_step(const struct cluster *c, const struct led_partition *p)
{
    struct partition_move move = *p->meta->move;
    struct move_view view = {.leader = cluster_self(c)};
    move.voters = p->voters;
    move.learners = p->learners;
    add_ready(&view.ready, p->group, &move.voters);
    add_ready(&view.ready, p->group, &move.learners);
    for (unsigned i = 0; i < move.target.count; i++) {
        uint32_t id = move.target.ids[i];
        if (cluster_node_disk_is_slow(c, id) || cluster_node_draining(c, id) ||
            leadership_avoids_returned(c, p->group, id))
            node_set_add(&view.avoided, id);
        if (metadata_node_is_retired(cluster_metadata(c), id))
            node_set_add(&view.retired, id);
    }
    return move_next_step(&move, &view);
}

/* A step that the Raft group rejects is simply tried again after the pause. */
static void take_step(struct cluster *c, struct replica *replica, const struct led_partition *p)
{
    static const enum member_change changes[] = {[STEP_ADD_LEARNER] = MEMBER_ADD_LEARNER,
                                                 [STEP_PROMOTE] = MEMBER_PROMOTE,
                                                 [STEP_REMOVE] = MEMBER_REMOVE};
    struct move_step step = next_step(c, p);
    check_later(c, replica);
    if (step.kind == STEP_WAIT || replica->led.is_moving)
        return;
    if (step.kind != STEP_TRANSFER)
        (void)raft_group_change_member(p->group, changes[step.kind], step.node_id);
    else if (env_now_ns(cluster_env(c)) >= replica->led.not_before_ns)
        (void)leadership_move(c, p->group, &replica->led, step.node_id);
}

/* Returns true if the members differ from the reported ones only by promotions. */
static bool is_reported_but_for_roles(const struct led_partition *p)
{
    struct node_set voters = partition_voters(p->meta), learners = partition_learners(p->meta);
    struct node_set promoted = node_set_minus(&learners, &p->learners);
    struct node_set old_voters = node_set_minus(&p->voters, &promoted);
    return node_set_equal(&old_voters, &voters) && p->voters.count == voters.count + promoted.count &&
           p->learners.count + promoted.count == learners.count;
}

/* Removes one of a host's two voters without waiting for the report of the promotion (decision 18). The
 * metadata still names every member afterwards. Returns true if the change has started. */
static bool remove_sibling(const struct cluster *c, const struct led_partition *p)
{
    if (p->meta->move == NULL || node_set_host_count(&p->voters) == p->voters.count ||
        !is_reported_but_for_roles(p))
        return false;
    struct move_step step = next_step(c, p);
    return step.kind == STEP_REMOVE && node_set_has(&p->voters, step.node_id) &&
           raft_group_change_member(p->group, MEMBER_REMOVE, step.node_id) == 0;
}

static void check(struct cluster *c, struct replica *replica)
{
    struct led_partition p;
    /* A report from a later term means that this node has been deposed. */
    if (!load(c, replica, &p) || p.meta->members_term > raft_group_term(p.group))
        return;
    bool may_step = is_reported(&p) || (env_sabotaged(cluster_env(c), SABOTAGE_STALE_MOVE) &&
                                        p.meta->move != NULL && next_step(c, &p).kind != STEP_WAIT);
    if (!may_step && remove_sibling(c, &p))
        check_later(c, replica);
    else if (!may_step)
        put(&mover_of(c)->unreported, replica);
    else if (p.meta->move != NULL)
        take_step(c, replica, &p);
}

void replica_mover_step(struct cluster *c)
{
    struct replica_mover *mover = mover_of(c);
    const struct metadata *m = cluster_metadata(c);
    while (!list_empty(&mover->due))
        check(c, take_first(&mover->due));
    if (!list_empty(&mover->unreported) && !mover->is_reporting &&
        metadata_version(m) >= mover->reported_version)
        send_report(c);
}

/* Serves the operations of reassign.h on the controller: validates them, chooses nodes for a new replication
 * factor, and proposes SetTargets. They pass through the placement queue, so the nodes' counts are current.
 */
#include "node/base/id_map.h"
#include "node/cluster/clock/cluster_time.h"
#include "node/cluster/controller/candidates.h"
#include "node/cluster/moves/reassign.h"
#include "node/env/limit_usage.h"
#include "proto/error.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct new_target {
    struct node_set nodes;
    enum move_reason reason;
    bool is_pinned;
    uint8_t own_factor;
    unsigned declared_factor; /* 0 leaves it as it is. */
    Flotilla__PartitionTarget record;
};

struct reassignment {
    struct controller_request *request;
    const struct metadata *metadata;
    struct candidates candidates;
    Flotilla__SetTargets command;
    struct new_target *targets; /* Storage for command.targets. */
};

static void reassignment_init(struct reassignment *a, struct controller_request *r, size_t capacity)
{
    *a = (struct reassignment){.request = r,
                               .metadata = cluster_metadata(r->cluster),
                               .candidates = candidates_list(r->cluster),
                               .command = FLOTILLA__SET_TARGETS__INIT,
                               .targets = memory_zalloc((capacity + 1) * sizeof *a->targets)};
    a->command.targets = memory_zalloc((capacity + 1) * sizeof *a->command.targets);
    a->command.time_ms = cluster_time_ms(r->cluster);
}

/* Proposes the command unless it is empty or the request is rejected, and frees the state. Returns true if
 * it did. */
static bool reassignment_finish(struct reassignment *a)
{
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_SET_TARGETS;
    command.set_targets = &a->command;
    bool is_proposed = false;
    if (a->request->reply.error == 0 && (a->command.n_targets > 0 || a->command.topic_id.len > 0))
        is_proposed = controller_propose(a->request, &command);
    else
        controller_respond(a->request);
    candidates_free(&a->candidates);
    free(a->command.targets);
    free(a->targets);
    return is_proposed;
}

/* Adds the target to the command, unless the partition has it already. */
static void add_target(struct reassignment *a, const struct partition_meta *p,
                       const struct new_target *target)
{
    struct node_set current = partition_target(p);
    if (target->is_pinned == p->is_pinned && target->own_factor == p->own_factor &&
        (target->declared_factor == 0 || target->declared_factor == partition_declared_factor(p)) &&
        target->nodes.count == current.count &&
        memcmp(target->nodes.ids, current.ids, current.count * sizeof *current.ids) == 0)
        return;
    struct new_target *stored = &a->targets[a->command.n_targets];
    *stored = *target;
    flotilla__partition_target__init(&stored->record);
    stored->record.raft_group_id = p->raft_group_id;
    stored->record.replicas = stored->nodes.ids;
    stored->record.n_replicas = stored->nodes.count;
    stored->record.reason = stored->reason;
    stored->record.pinned = stored->is_pinned;
    stored->record.own_factor = stored->own_factor;
    stored->record.declared_factor = stored->declared_factor;
    a->command.targets[a->command.n_targets++] = &stored->record;
    candidates_note_target(&a->candidates, &current, &stored->nodes);
}

static const struct topic_meta *find_topic(struct controller_request *r, ProtobufCBinaryData id)
{
    const struct metadata *m = cluster_metadata(r->cluster);
    const struct topic_meta *topic = id.len == TOPIC_ID_SIZE ? metadata_topic_by_id(m, id.data) : NULL;
    if (topic == NULL)
        (void)controller_reject(r, ERR_UNKNOWN_TOPIC, "%s", error_text(ERR_UNKNOWN_TOPIC));
    return topic;
}

/* A target that the partition has already, or that its voters have reached, needs no node to be up. */
static int check_majority(struct reassignment *a, const struct partition_meta *p,
                          const struct node_set *target)
{
    struct node_set current = partition_target(p), voters = partition_voters(p);
    if (node_set_equal(target, &current) || node_set_equal(target, &voters))
        return 0;
    return candidates_check_majority(a->request, target);
}

static bool is_audit_log(const struct topic_meta *topic)
{
    return topic->internal && strcmp(topic->name, AUDIT_TOPIC) == 0;
}

/* An operator must not be able to put the record of its own changes on a single disk. */
static unsigned least_replicas(const struct reassignment *a, const struct topic_meta *topic)
{
    return is_audit_log(topic) ? (unsigned)min_u64(INTERNAL_REPLICAS, candidates_count_hosts(&a->candidates))
                               : 1;
}

/* A topic may be created with fewer replicas than min.insync.replicas, so only a reduction is rejected. */
static int check_safety(struct reassignment *a, const struct topic_meta *topic,
                        const struct partition_meta *p, const struct node_set *target)
{
    const bool is_reduced = target->count < partition_target(p).count;
    if (is_reduced && target->count < least_replicas(a, topic))
        return controller_reject(a->request, ERR_UNSAFE,
                                 "the audit log keeps at least %u replicas; move them instead",
                                 least_replicas(a, topic));
    if (is_reduced && target->count < topic->config.min_insync_replicas)
        return controller_reject(a->request, ERR_UNSAFE,
                                 "a replication factor of %u is below min.insync.replicas=%" PRIu32
                                 "; lower that setting first",
                                 target->count, topic->config.min_insync_replicas);
    return check_majority(a, p, target);
}

/* ---- moving partitions ---- */

/* The present third replica stays if it can, so that a repeated request moves no data. Without a third host,
 * the partition grows when one joins. */
static void add_spare(struct reassignment *a, const struct node_set *current, struct new_target *target)
{
    if (current->count >= 3 && node_set_on_host(&target->nodes, current->ids[2]) == 0 &&
        candidates_find(&a->candidates, current->ids[2]) != NULL)
        node_set_add(&target->nodes, current->ids[2]);
    (void)placement_extend(a->candidates.nodes, a->candidates.count, &target->nodes, 3);
    target->own_factor = 3;
}

static int plan_move(struct reassignment *a, const struct topic_meta *topic, const struct partition_meta *p,
                     const Flotilla__PartitionChangePlan *change, struct new_target *target)
{
    struct controller_request *r = a->request;
    struct node_set current = partition_target(p);
    int rc = candidates_parse_target(
        r, &a->candidates, (struct replica_list){change->replicas, change->n_replicas, change->names_cores},
        p, &target->nodes);
    if (rc != 0)
        return rc;
    const bool has_spares = change->action == PARTITION_REASSIGN;
    const unsigned factor = has_spares ? partition_declared_factor(p) : current.count;
    if (r->request->move_partitions->keep_replication_factor && target->nodes.count != factor)
        return controller_reject(
            r, ERR_INVALID_REPLICATION,
            "the replication factor would change from %u to %u, which the request forbids", factor,
            target->nodes.count);
    target->reason = MOVE_REQUESTED;
    target->is_pinned = change->action != PARTITION_MOVE_UNPINNED;
    if (has_spares || target->nodes.count != factor)
        target->declared_factor = target->nodes.count;
    if (has_spares && target->nodes.count == 2)
        add_spare(a, &current, target);
    else if (target->nodes.count != factor)
        target->own_factor = (uint8_t)target->nodes.count;
    return check_safety(a, topic, p, &target->nodes);
}

/* Returns the target from before the move. A node that has given up its replica and cannot receive another is
 * replaced by one that the move added, or else left out. */
static struct node_set restorable_origin(const struct reassignment *a, const struct partition_meta *p)
{
    struct node_set restored = {0};
    const struct node_set *origin = &p->move->origin;
    for (unsigned i = 0; i < origin->count; i++)
        if (partition_has_replica(p, origin->ids[i]) ||
            candidates_find(&a->candidates, origin->ids[i]) != NULL)
            node_set_add(&restored, origin->ids[i]);
    for (unsigned i = 0; i < p->move->voters.count && restored.count < origin->count; i++)
        if (node_set_on_host(&restored, p->move->voters.ids[i]) == 0)
            node_set_add(&restored, p->move->voters.ids[i]);
    return restored;
}

static int plan_cancel(struct reassignment *a, const struct partition_meta *p, struct new_target *target)
{
    if (!partition_is_moving(a->metadata, p))
        return controller_reject(a->request, ERR_NO_MOVE, "%s", error_text(ERR_NO_MOVE));
    target->nodes = restorable_origin(a, p);
    target->reason = MOVE_CLEANUP;
    target->is_pinned = p->move->origin_is_pinned;
    target->own_factor = p->move->origin_own_factor;
    target->declared_factor = p->move->origin_declared_factor;
    return check_majority(a, p, &target->nodes);
}

static int plan_action(struct reassignment *a, const struct topic_meta *topic, const struct partition_meta *p,
                       const Flotilla__PartitionChangePlan *change, struct new_target *target)
{
    switch (change->action) {
    case PARTITION_MOVE:
    case PARTITION_MOVE_UNPINNED:
    case PARTITION_REASSIGN:
        return plan_move(a, topic, p, change, target);
    case PARTITION_CANCEL:
        return plan_cancel(a, p, target);
    case PARTITION_UNPIN:
        target->nodes = partition_target(p);
        target->reason = p->move != NULL ? p->move->reason : MOVE_CLEANUP;
        return 0;
    default:
        return controller_reject(a->request, ERR_UNSUPPORTED, "the controller does not know this action");
    }
}

/* `seen` has the Raft group ids of the batch's earlier changes. */
static int plan_change(struct reassignment *a, const Flotilla__PartitionChangePlan *change,
                       struct id_map *seen)
{
    const struct topic_meta *topic = find_topic(a->request, change->topic_id);
    if (topic == NULL)
        return ERR_UNKNOWN_TOPIC;
    if (change->partition >= topic->partition_count)
        return controller_reject(a->request, ERR_UNKNOWN_PARTITION,
                                 "there is no partition %" PRId32 "; the last one is %" PRIu32,
                                 (int32_t)change->partition, topic->partition_count - 1);
    const struct partition_meta *p = &topic->partitions[change->partition];
    if (id_map_find(seen, p->raft_group_id) != NULL)
        return controller_reject(a->request, ERR_INVALID_ARGUMENT, "the request names the partition twice");
    id_map_add(seen, p->raft_group_id, a);
    struct new_target target = {.own_factor = p->own_factor};
    int rc = plan_action(a, topic, p, change, &target);
    if (rc == 0)
        add_target(a, p, &target);
    return rc;
}

/* Turns the request's rejection into that of one change. The request frees it. */
static void reject_only_change(struct controller_request *r, size_t position)
{
    size_t size = strlen(r->error.message) + 1;
    Flotilla__RejectedChange *rejected = memory_alloc(sizeof *rejected + size);
    flotilla__rejected_change__init(rejected);
    rejected->position = (uint32_t)position;
    rejected->error = r->reply.error;
    rejected->message = memcpy(rejected + 1, r->error.message, size);
    r->reply.rejected_changes[r->reply.n_rejected_changes++] = rejected;
    r->reply.error = 0;
    error_clear(&r->error);
}

bool reassign_propose_moves(struct controller_request *r)
{
    const Flotilla__MovePartitionsPlan *plan = r->request->move_partitions;
    struct reassignment a;
    struct id_map seen = {0};
    reassignment_init(&a, r, plan->n_changes);
    r->reply.rejected_changes = memory_zalloc((plan->n_changes + 1) * sizeof *r->reply.rejected_changes);
    for (size_t i = 0; i < plan->n_changes; i++)
        if (plan_change(&a, plan->changes[i], &seen) != 0)
            reject_only_change(r, i);
    id_map_close(&seen);
    (void)snprintf(r->summary, sizeof r->summary, "change=move_partitions partitions=%zu",
                   a.command.n_targets);
    return reassignment_finish(&a);
}

/* ---- changing the replication factor ---- */

static bool shares_rack(const struct metadata *m, const struct node_set *nodes,
                        const Flotilla__NodeRecord *node)
{
    for (unsigned i = 0; i < nodes->count && node->rack != NULL && node->rack[0] != '\0'; i++) {
        const Flotilla__NodeRecord *other = metadata_node(m, nodes->ids[i]);
        if (other != NULL && other != node && other->rack != NULL && strcmp(other->rack, node->rack) == 0)
            return true;
    }
    return false;
}

/* Returns a number that is highest for the node that the target should lose first. */
static uint64_t dispensability(const struct reassignment *a, const struct partition_meta *p,
                               const struct node_set *target, uint32_t id)
{
    const struct cluster *c = a->request->cluster;
    const Flotilla__NodeRecord *node = metadata_node(a->metadata, id);
    if (node == NULL)
        return UINT64_MAX;
    const struct placement_node *candidate = candidates_find(&a->candidates, id);
    struct node_set voters = partition_voters(p), current = partition_target(p);
    const bool reasons[] = {
        /* In descending order of weight. */
        !cluster_node_alive(c, id),  node->state == NODE_LEAVING,
        !node_set_has(&voters, id),  id != cluster_leader(c, p->raft_group_id, NULL),
        !node_set_has(&current, id), shares_rack(a->metadata, target, node),
    };
    uint64_t weight = 0;
    for (size_t i = 0; i < sizeof reasons / sizeof reasons[0]; i++)
        weight = weight << 1 | reasons[i];
    return weight << 32 | (candidate != NULL ? candidate->replicas : 0);
}

static void drop_replica(const struct reassignment *a, const struct partition_meta *p,
                         struct node_set *target)
{
    uint32_t worst = 0;
    uint64_t highest = 0;
    for (unsigned i = 0; i < target->count; i++) {
        uint64_t value = dispensability(a, p, target, target->ids[i]);
        if (value >= highest) {
            worst = target->ids[i];
            highest = value;
        }
    }
    node_set_remove(target, worst);
}

/* The voters that a move is about to remove compete with the target's nodes, which may have no records yet.
 * They enter one at a time, because a set cannot hold them all. */
static void reduce_target(const struct reassignment *a, const struct partition_meta *p,
                          struct node_set *target, uint32_t replicas)
{
    struct node_set voters = partition_voters(p);
    struct node_set outgoing = node_set_minus(&voters, target);
    while (target->count > replicas)
        drop_replica(a, p, target);
    for (unsigned i = 0; i < outgoing.count; i++) {
        if (node_set_on_host(target, outgoing.ids[i]) != 0)
            continue;
        node_set_add(target, outgoing.ids[i]);
        drop_replica(a, p, target);
    }
}

static int plan_factor(struct reassignment *a, const struct topic_meta *topic, const struct partition_meta *p,
                       uint32_t replicas)
{
    struct new_target target = {.nodes = partition_target(p),
                                .reason = MOVE_REPLICATION_FACTOR,
                                .is_pinned = p->is_pinned,
                                .declared_factor = replicas};
    if (replicas == 2 && partition_has_spare(p))
        return 0; /* A repeated declaration must not remove the spare. */
    if (target.nodes.count > replicas)
        reduce_target(a, p, &target.nodes, replicas);
    if (!placement_extend(a->candidates.nodes, a->candidates.count, &target.nodes, replicas)) {
        limit_reached(cluster_env(a->request->cluster), LIMIT_REPLICAS);
        return controller_reject(a->request, ERR_INVALID_REPLICATION,
                                 "%" PRIu32
                                 " replicas do not fit: no node has capacity for partition %" PRIu32
                                 ". Delete topics, or raise the nodes' max-replicas",
                                 replicas, p->index);
    }
    int rc = check_safety(a, topic, p, &target.nodes);
    if (rc == 0)
        add_target(a, p, &target);
    return rc;
}

bool reassign_propose_factor(struct controller_request *r)
{
    const Flotilla__ReplicationFactorPlan *plan = r->request->set_replication_factor;
    const struct topic_meta *topic = find_topic(r, plan->topic_id);
    if (topic == NULL) {
        controller_respond(r);
        return false;
    }
    struct reassignment a;
    reassignment_init(&a, r, topic->partition_count);
    int rc = candidates_check_factor(r, &a.candidates, plan->replicas);
    for (uint32_t i = 0; i < topic->partition_count && rc == 0; i++)
        rc = plan_factor(&a, topic, &topic->partitions[i], plan->replicas);
    /* Without a wanted factor of its own, an internal topic would grow back to INTERNAL_REPLICAS. */
    const bool grows_back = !topic->internal || (is_audit_log(topic) && plan->replicas < INTERNAL_REPLICAS);
    a.command.wanted_replicas = grows_back ? 0 : plan->replicas;
    if (topic->wanted_replicas != a.command.wanted_replicas)
        a.command.topic_id = plan->topic_id;
    (void)snprintf(r->summary, sizeof r->summary, "change=set_replication_factor topic=%s replicas=%" PRIu32,
                   topic->name, plan->replicas);
    return reassignment_finish(&a);
}

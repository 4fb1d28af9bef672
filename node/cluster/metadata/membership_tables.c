/* The commands that add and retire nodes, and those that move partitions. */
#include "node/cluster/metadata/metadata_tables.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>

/* ---- nodes ---- */

bool metadata_node_is_retired(const struct metadata *m, uint32_t id)
{
    return id_set_has(&m->retired, host_of_node(id));
}

const uint32_t *metadata_retired_nodes(const struct metadata *m, size_t *count)
{
    *count = m->retired.count;
    return m->retired.ids;
}

uint32_t metadata_next_node_id(const struct metadata *m)
{
    size_t hosts = metadata_host_count(m);
    uint32_t highest = hosts > 0 ? m->nodes[hosts - 1]->id : 0;
    for (size_t i = 0; i < m->retired.count; i++)
        if (host_of_node(m->retired.ids[i]) > highest)
            highest = host_of_node(m->retired.ids[i]);
    return highest < m->recovery.first_node_id ? m->recovery.first_node_id : highest + 1;
}

static void retire_core(struct metadata *m, uint32_t id)
{
    tables_remove_node(m, id);
    id_set_add(&m->retired, id);
    clone_note_retired(m, id);
}

void tables_retire_node(struct metadata *m, uint32_t id)
{
    uint32_t host_id = host_of_node(id);
    for (uint32_t core = metadata_core_count(m, host_id); core > 1; core--)
        retire_core(m, node_id_of(host_id, core - 1));
    retire_core(m, host_id);
    id_set_add(&m->retired, id); /* A partition may name a core that has no record. */
}

int command_add_node(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    const Flotilla__NodeRecord *record = message->add_node->node;
    if (record == NULL || core_of_node(record->id) != 0 || metadata_node_is_retired(m, record->id))
        return ERR_INVALID_ARGUMENT;
    if (tables_node(m, record->id) != NULL)
        return ERR_EXISTS;
    bool retires = metadata_host(m, record->replaces) != NULL;
    if ((metadata_host_count(m) >= CLUSTER_HOSTS_MAX || m->node_count >= CLUSTER_NODES_MAX) && !retires)
        return ERR_TOO_LARGE;
    Flotilla__NodeRecord joining = *record;
    joining.state = NODE_JOINING;
    int rc = tables_put_node(m, &joining);
    if (rc == 0 && retires)
        tables_retire_node(m, record->replaces);
    if (rc == 0)
        hosts_derive_cores(m);
    return rc;
}

int command_readmit_node(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    const Flotilla__ReadmitNode *command = message->readmit_node;
    Flotilla__NodeRecord *node = tables_node(m, command->node_id);
    if (node == NULL || core_of_node(node->id) != 0)
        return ERR_NOT_FOUND;
    Flotilla__NodeRecord record = *node;
    record.peer_address = command->peer_address;
    record.address_version = command->address_version;
    record.directory_id = command->directory_id;
    record.min_feature_level = command->min_feature_level;
    record.max_feature_level = command->max_feature_level;
    return tables_put_node(m, &record);
}

int command_set_node_state(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    const Flotilla__SetNodeState *command = message->set_node_state;
    Flotilla__NodeRecord *node = tables_node(m, command->node_id);
    if (node == NULL || core_of_node(node->id) != 0)
        return ERR_NOT_FOUND;
    if (command->state >= NODE_STATES)
        return ERR_INVALID_ARGUMENT;
    if (command->expected_state != node->state)
        return ERR_CONFLICT;
    node->state = command->state;
    node->may_shrink = command->may_shrink && node->state == NODE_LEAVING;
    hosts_derive_cores(m);
    return 0;
}

struct node_search {
    uint32_t id;
    bool is_named;
};

static void find_replica(void *data, const struct topic_meta *topic)
{
    struct node_search *search = data;
    for (uint32_t i = 0; i < topic->partition_count && !search->is_named; i++) {
        const struct partition_meta *p = &topic->partitions[i];
        for (unsigned k = 0; k < p->replica_count; k++)
            search->is_named |= p->replicas[k] == search->id || host_of_node(p->replicas[k]) == search->id;
    }
}

bool metadata_node_is_vacated(const struct metadata *m, uint32_t id)
{
    const Flotilla__NodeRecord *node = metadata_node(m, id);
    struct node_search search = {.id = id};
    if (node == NULL || node->state != NODE_LEAVING)
        return false;
    metadata_each_stored_topic(m, find_replica, &search);
    return !search.is_named;
}

int command_retire_nodes(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    const Flotilla__RetireNodes *command = message->retire_nodes;
    for (size_t i = 0; i < command->n_node_ids; i++)
        if (metadata_host(m, command->node_ids[i]) == NULL &&
            !metadata_node_is_retired(m, command->node_ids[i]))
            return ERR_NOT_FOUND;
    for (size_t i = 0; command->only_if_vacated && i < command->n_node_ids; i++)
        if (!metadata_node_is_vacated(m, command->node_ids[i]))
            return ERR_CONFLICT;
    for (size_t i = 0; i < command->n_node_ids; i++)
        tables_retire_node(m, command->node_ids[i]);
    hosts_derive_cores(m); /* Other hosts may have waited for the space. */
    return 0;
}

/* ---- the replicas of a partition ---- */

/* Returns the partition's move, or one that changes nothing. */
static struct partition_move current_move(const struct partition_meta *p)
{
    struct node_set target = partition_target(p);
    if (p->move != NULL)
        return *p->move;
    return (struct partition_move){.target = target,
                                   .origin = target,
                                   .origin_is_pinned = p->is_pinned,
                                   .origin_own_factor = p->own_factor,
                                   .origin_declared_factor = (uint8_t)partition_declared_factor(p),
                                   .voters = target};
}

static void add_replicas(struct partition_meta *p, const struct node_set *nodes)
{
    for (unsigned i = 0; i < nodes->count; i++)
        if (!partition_has_replica(p, nodes->ids[i]))
            p->replicas[p->replica_count++] = nodes->ids[i];
}

/* Stores the move, or ends it if the members are the target, and derives the list of replicas. */
static void put_move(struct metadata *m, struct partition_meta *p, const struct partition_move *move)
{
    p->replica_count = 0;
    add_replicas(p, &move->target);
    add_replicas(p, &move->voters);
    add_replicas(p, &move->learners);
    tables_end_move(m, p);
    if (node_set_equal(&move->voters, &move->target) && move->learners.count == 0)
        return;
    p->move = memory_alloc(sizeof *p->move);
    *p->move = *move;
    m->move_count++;
}

void tables_end_move(struct metadata *m, struct partition_meta *p)
{
    m->move_count -= p->move != NULL;
    free(p->move);
    p->move = NULL;
}

size_t metadata_move_count(const struct metadata *m)
{
    return m->move_count;
}

/* ---- targets ---- */

/* Stores in `target` what the record asks for. A target may keep a retired node, but not gain one. */
static int parse_target(const struct metadata *m, const struct partition_meta *p,
                        const Flotilla__PartitionTarget *record, struct node_set *target)
{
    if (record->reason >= MOVE_REASONS || record->own_factor > PARTITION_REPLICAS_MAX)
        return ERR_INVALID_ARGUMENT;
    if (record->n_replicas == 0)
        *target = current_move(p).origin;
    else if (record->n_replicas > PARTITION_REPLICAS_MAX ||
             !node_set_parse(target, record->replicas, record->n_replicas) ||
             node_set_host_count(target) < target->count)
        return ERR_INVALID_REPLICATION;
    for (unsigned i = 0; i < target->count; i++)
        if (tables_node(m, target->ids[i]) == NULL && !partition_has_replica(p, target->ids[i]))
            return ERR_INVALID_REPLICATION;
    return 0;
}

static void set_target(struct metadata *m, const Flotilla__PartitionTarget *record, int64_t time_ms)
{
    struct topic_entry *topic;
    struct partition_meta *p = tables_partition(m, record->raft_group_id, &topic);
    if (p == NULL)
        return;
    struct partition_move move = current_move(p);
    if (parse_target(m, p, record, &move.target) != 0)
        return; /* An earlier record of the same command has changed the partition. */
    move.reason = (enum move_reason)record->reason;
    move.started_ms = time_ms;
    p->is_pinned = record->pinned;
    p->own_factor = (uint8_t)record->own_factor;
    if (record->declared_factor != 0)
        p->declared_factor = (uint8_t)record->declared_factor;
    put_move(m, p, &move);
    tables_note_partition_change(m, topic, p);
}

int command_set_targets(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    const Flotilla__SetTargets *command = message->set_targets;
    struct topic_entry *topic = tables_topic_by_id(m, command->topic_id.data, command->topic_id.len);
    if (command->wanted_replicas > PARTITION_REPLICAS_MAX)
        return ERR_INVALID_REPLICATION;
    for (size_t i = 0; i < command->n_targets; i++) {
        struct node_set target;
        const struct partition_meta *p = tables_partition(m, command->targets[i]->raft_group_id, NULL);
        int rc = p != NULL ? parse_target(m, p, command->targets[i], &target) : 0;
        if (rc != 0)
            return rc;
    }
    for (size_t i = 0; i < command->n_targets; i++)
        set_target(m, command->targets[i], command->time_ms);
    if (topic != NULL)
        topic->meta.wanted_replicas = command->wanted_replicas;
    return 0;
}

/* ---- members ---- */

static bool parse_members(struct partition_move *move, const uint32_t *voters, size_t voter_count,
                          const uint32_t *learners, size_t learner_count)
{
    return voter_count > 0 && voter_count + learner_count <= NODE_SET_MAX &&
           node_set_parse(&move->voters, voters, voter_count) &&
           node_set_parse(&move->learners, learners, learner_count) &&
           node_set_minus(&move->learners, &move->voters).count == learner_count;
}

static bool is_newer(const Flotilla__MembersRecord *record, const struct partition_meta *p)
{
    return record->term > p->members_term ||
           (record->term == p->members_term && record->index > p->members_index);
}

/* A member has no record only if a recovery has lost the command that added its node. Retiring that node
 * keeps the invariant that a partition names only current and retired nodes, and lets the balancer replace
 * it. A leader with old metadata may also have added a core that was removed since. Its host stays, so that
 * core is listed again. Returns false if that is impossible. */
static bool account_for_unknown(struct metadata *m, const struct node_set *members)
{
    for (const uint32_t *id = members->ids; id < members->ids + members->count; id++) {
        if (tables_node(m, *id) != NULL)
            continue;
        if (metadata_host(m, host_of_node(*id)) == NULL)
            tables_retire_node(m, *id);
        else if (!hosts_restore_core(m, *id))
            return false;
    }
    return true;
}

/* Skips a report that is outdated, invalid or about a deleted partition, because reports of unrelated
 * partitions share a command. */
static void put_members(struct metadata *m, const Flotilla__MembersRecord *record)
{
    struct topic_entry *topic;
    struct partition_meta *p = tables_partition(m, record->raft_group_id, &topic);
    if (p == NULL || !is_newer(record, p))
        return;
    struct partition_move move = current_move(p);
    if (!parse_members(&move, record->voters, record->n_voters, record->learners, record->n_learners) ||
        !account_for_unknown(m, &move.voters) || !account_for_unknown(m, &move.learners))
        return;
    p->members_term = record->term;
    p->members_index = record->index;
    put_move(m, p, &move);
    tables_note_partition_change(m, topic, p);
}

int command_report_members(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    for (size_t i = 0; i < message->report_members->n_partitions; i++)
        put_members(m, message->report_members->partitions[i]);
    hosts_derive_cores(m);
    return 0;
}

/* ---- the balancer ---- */

int command_pause_balancer(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    m->cluster->balancer_paused = message->pause_balancer->paused;
    return 0;
}

/* ---- snapshots ---- */

void membership_encode_partition(struct partition_meta *p, Flotilla__PartitionRecord *record)
{
    record->members_term = p->members_term;
    record->members_index = p->members_index;
    record->pinned = p->is_pinned;
    record->own_factor = p->own_factor;
    record->declared_factor = p->declared_factor;
    if (p->move == NULL)
        return;
    record->n_replicas = p->move->target.count;
    record->move = memory_alloc(sizeof *record->move);
    flotilla__move_record__init(record->move);
    record->move->n_origin = p->move->origin.count;
    record->move->origin = p->move->origin.ids;
    record->move->origin_pinned = p->move->origin_is_pinned;
    record->move->origin_own_factor = p->move->origin_own_factor;
    record->move->origin_declared_factor = p->move->origin_declared_factor;
    record->move->n_voters = p->move->voters.count;
    record->move->voters = p->move->voters.ids;
    record->move->n_learners = p->move->learners.count;
    record->move->learners = p->move->learners.ids;
    record->move->reason = p->move->reason;
    record->move->started_ms = p->move->started_ms;
}

int membership_decode_partition(struct metadata *m, const Flotilla__PartitionRecord *record)
{
    const Flotilla__MoveRecord *stored = record->move;
    struct partition_meta *p = tables_partition(m, record->raft_group_id, NULL);
    if (record->own_factor > PARTITION_REPLICAS_MAX)
        return ERR_CORRUPT;
    p->own_factor = (uint8_t)record->own_factor;
    p->members_term = record->members_term;
    p->members_index = record->members_index;
    if (stored == NULL)
        return 0;
    struct partition_move move = {.target = partition_target(p),
                                  .origin_is_pinned = stored->origin_pinned,
                                  .origin_own_factor = (uint8_t)stored->origin_own_factor,
                                  .origin_declared_factor = (uint8_t)stored->origin_declared_factor,
                                  .reason = (enum move_reason)stored->reason,
                                  .started_ms = stored->started_ms};
    if (stored->reason >= MOVE_REASONS || stored->n_origin == 0 ||
        stored->n_origin > PARTITION_REPLICAS_MAX || stored->origin_own_factor > PARTITION_REPLICAS_MAX ||
        !node_set_parse(&move.origin, stored->origin, stored->n_origin) ||
        !parse_members(&move, stored->voters, stored->n_voters, stored->learners, stored->n_learners))
        return ERR_CORRUPT;
    put_move(m, p, &move);
    return 0;
}

/* ---- the progress of a move ---- */

struct node_set partition_awaited(const struct metadata *m, const struct partition_meta *p)
{
    struct node_set awaited = {0};
    for (unsigned i = 0; p->move != NULL && i < p->move->target.count; i++) {
        uint32_t id = p->move->target.ids[i];
        if (node_set_has(&p->move->learners, id) ||
            (!node_set_has(&p->move->voters, id) && !metadata_node_is_retired(m, id)))
            node_set_add(&awaited, id);
    }
    return awaited;
}

bool partition_is_moving(const struct metadata *m, const struct partition_meta *p)
{
    return p->move != NULL && partition_awaited(m, p).count + partition_removing(p).count > 0;
}

struct node_set partition_adding(const struct metadata *m, const struct partition_meta *p)
{
    struct node_set adding = {0}, awaited = partition_awaited(m, p);
    if (!partition_is_moving(m, p))
        return adding;
    for (unsigned i = 0; i < p->move->target.count; i++) {
        uint32_t id = p->move->target.ids[i];
        if (node_set_has(&awaited, id) ||
            (node_set_has(&p->move->voters, id) && !node_set_has(&p->move->origin, id)))
            node_set_add(&adding, id);
    }
    return adding;
}

/* Derives the next step of a recovery from the survivors' responses. */
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "node/cluster/recovery/internal.h"
#include "node/env/sabotage.h"
#include "proto/node_id.h"
#include <inttypes.h>
#include <stdlib.h>

/* Each step syncs or commits something per partition, so one round does at most this many. */
enum { PARTITIONS_PER_ROUND = 1024 };

/* ---- the view ---- */

static void add_groups(void *data, const struct topic_meta *topic)
{
    struct majority_recovery *r = data;
    for (uint32_t i = 0; i < topic->partition_count; i++)
        r->groups[r->group_count++] = topic->partitions[i].raft_group_id;
}

static int compare_ids(const void *left, const void *right)
{
    uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;
    return (a > b) - (a < b);
}

int recovery_adopt_view(struct majority_recovery *r, struct metadata *view)
{
    size_t size = (metadata_partition_count(view) + 1) * sizeof *r->groups;
    metadata_destroy(r->view);
    r->view = view;
    if (metadata_node_count(view) == 0)
        return recovery_explain(r, ERR_UNSAFE, "node %" PRIu32 " has no metadata; use another survivor",
                                host_of_node(cluster_self(r->cluster)));
    /* A survivor that was unknown so far may have a higher log. */
    r->view_is_stale = poll_set_survivors(&r->poll, view, r->lost, r->lost_count);
    r->groups = memory_realloc(r->groups, size);
    r->frozen = memory_realloc(r->frozen, size);
    r->groups[0] = METADATA_GROUP_ID;
    r->group_count = 1;
    metadata_each_stored_topic(view, add_groups, r);
    qsort(r->groups, r->group_count, sizeof *r->groups, compare_ids);
    return recovery_explain(r, RECOVERY_CONTINUES, "the survivors are being polled");
}

static int fetch_view(struct majority_recovery *r, uint32_t node_id)
{
    const struct slice *packed = &poll_survivor(&r->poll, node_id)->metadata;
    if (packed->size == 0) {
        r->view_source = node_id;
        return recovery_explain(r, RECOVERY_CONTINUES, "node %s has not sent its metadata",
                                NODE_LABEL(node_id));
    }
    struct metadata *view = metadata_create();
    int rc = metadata_restore(view, packed->data, packed->size);
    if (rc == 0)
        return recovery_adopt_view(r, view);
    metadata_destroy(view);
    return recovery_explain(r, rc, "cannot read the metadata of node %s: %s", NODE_LABEL(node_id),
                            error_text(rc));
}

/* ---- one Raft group ---- */

/* `voters` stands in for the configuration of a replica that is not running. A check assumes that such a
 * replica is intact, because it may open only once the metadata log is recovered. */
static void add_replica(const struct majority_recovery *r, struct surviving_replicas *s,
                        const struct survivor *survivor, uint64_t raft_group_id, struct node_set voters)
{
    const Flotilla__Recovery__Replica *d = poll_replica(survivor, raft_group_id);
    struct surviving_replica *replica = &s->list[s->count++];
    *replica = (struct surviving_replica){.node_id = survivor->node_id, .has_state = d != NULL};
    replica->is_running =
        d != NULL && d->is_running && node_set_parse(&replica->voters, d->voters, d->n_voters);
    if (!replica->is_running) {
        replica->voters = voters;
        replica->position.end_offset = -1;
        replica->position.is_intact = replica->has_state && r->op->only_check;
        return;
    }
    replica->term = d->term;
    replica->position = (struct raft_group_position){.last_term = d->last_term,
                                                     .last_index = d->last_index,
                                                     .end_offset = d->end_offset,
                                                     .is_intact = d->is_intact,
                                                     .is_frozen = d->is_frozen};
}

/* Returns a replica that is not running, or NULL. A check ignores those that have never run. */
static const struct surviving_replica *find_stopped(const struct majority_recovery *r,
                                                    const struct surviving_replicas *s)
{
    for (unsigned i = 0; i < s->count; i++)
        if (!s->list[i].is_running && (s->list[i].has_state || !r->op->only_check))
            return &s->list[i];
    return NULL;
}

/* Makes the next round freeze the replicas. Returns true if they were all frozen in this one. */
static bool freeze(struct majority_recovery *r, uint64_t raft_group_id, const struct surviving_replicas *s)
{
    r->frozen[r->frozen_count++] = raft_group_id;
    for (unsigned i = 0; i < s->count; i++)
        if (!s->list[i].position.is_frozen)
            return false;
    return true;
}

static const struct surviving_replica *choose(const struct majority_recovery *r,
                                              const struct surviving_replicas *s)
{
    const struct surviving_replica *chosen = choice_highest_log(s);
    for (unsigned i = 0; env_sabotaged(cluster_env(r->cluster), SABOTAGE_SHORTEST_RECOVERED) && i < s->count;
         i++)
        if (s->list[i].position.last_index < chosen->position.last_index)
            chosen = &s->list[i];
    return chosen;
}

static void add_replicas(struct majority_recovery *r, struct surviving_replicas *s,
                         const struct partition_meta *p)
{
    for (unsigned i = 0; i < p->replica_count; i++) {
        const struct survivor *survivor = poll_survivor(&r->poll, p->replicas[i]);
        if (survivor != NULL)
            add_replica(r, s, survivor, p->raft_group_id, partition_voters(p));
    }
}

/* Spreads the partitions without a survivor over the active nodes. */
static uint32_t node_for_restart(const struct majority_recovery *r, const struct partition_meta *p)
{
    uint32_t node_id = 0;
    for (unsigned i = 0; i < r->poll.count; i++) {
        node_id = r->poll.survivors[(p->raft_group_id + i) % r->poll.count].node_id;
        if (metadata_node(r->view, node_id)->state == NODE_ACTIVE)
            break;
    }
    return node_id;
}

static void report_partition(struct majority_recovery *r, const struct partition_meta *p,
                             const struct surviving_replicas *s)
{
    uint32_t chosen = s->count == 0 ? node_for_restart(r, p) : choose(r, s)->node_id;
    bool is_certain = s->count <= 1 || find_stopped(r, s) == NULL;
    recovery_report_put(r->report, r->view, p->raft_group_id, s, is_certain ? chosen : 0);
}

/* Only a log's own leader can begin to move it, after it has stored that command of the metadata. Survivors
 * with intact metadata therefore know of every move away from them. `s` has the metadata's replicas. */
static bool spares_intact_logs(const struct surviving_replicas *s)
{
    for (unsigned i = 0; i < s->count; i++)
        if (!s->list[i].position.is_intact)
            return false;
    return true;
}

/* `p` is NULL for the metadata log. */
static void take_over(struct majority_recovery *r, const struct partition_meta *p,
                      const struct surviving_replicas *s, const struct surviving_replica *chosen)
{
    Flotilla__Recovery__Takeover takeover = FLOTILLA__RECOVERY__TAKEOVER__INIT;
    uint32_t learners[CLUSTER_NODES_MAX];
    uint64_t known_term;
    takeover.raft_group_id = p != NULL ? p->raft_group_id : METADATA_GROUP_ID;
    takeover.last_term = chosen->position.last_term;
    takeover.last_index = chosen->position.last_index;
    (void)consensus_leader_of(cluster_options(r->cluster)->consensus, takeover.raft_group_id, &known_term);
    takeover.term = choice_term(s, p != NULL && p->members_term > known_term ? p->members_term : known_term);
    takeover.spares_intact_logs = p == NULL && spares_intact_logs(s);
    takeover.learners = learners;
    for (unsigned i = 0; i < s->count && (p == NULL || takeover.n_learners + 1 < NODE_SET_MAX); i++)
        if (&s->list[i] != chosen)
            learners[takeover.n_learners++] = s->list[i].node_id;
    poll_add_takeover(poll_survivor(&r->poll, chosen->node_id), &takeover);
    recovery_report_put(r->report, r->view, takeover.raft_group_id, s, chosen->node_id);
}

/* ---- the metadata log ---- */

static int check_lost(struct majority_recovery *r)
{
    for (size_t i = 0; i < r->lost_count; i++)
        if (core_of_node(r->lost[i]) != 0 ||
            (metadata_node(r->view, r->lost[i]) == NULL && !metadata_node_is_retired(r->view, r->lost[i])))
            return recovery_explain(r, ERR_NOT_FOUND, "the surviving metadata has no node %" PRIu32,
                                    r->lost[i]);
    return RECOVERY_DONE;
}

/* Reports the logs whose floors the takeover of the metadata log raises. */
static void report_raised_floors(struct majority_recovery *r, bool spares_intact)
{
    for (size_t i = 1; i < r->group_count; i++) {
        const struct partition_meta *p;
        const struct topic_meta *topic = metadata_topic_by_group(r->view, r->groups[i], &p);
        if (spares_intact && loss_spares_log(r->view, topic, p, (struct lost_hosts){r->lost, r->lost_count}))
            continue;

        struct surviving_replica list[PARTITION_NODES_MAX];
        struct surviving_replicas s = {.list = list};
        add_replicas(r, &s, p);
        report_partition(r, p, &s);
    }
}

static int recover_metadata_log(struct majority_recovery *r, const struct surviving_replicas *s)
{
    const struct surviving_replica *chosen = choose(r, s);
    if (r->op->only_check) {
        recovery_report_put(r->report, r->view, METADATA_GROUP_ID, s, chosen->node_id);
        report_raised_floors(r, spares_intact_logs(s));
        return RECOVERY_DONE;
    }

    if (freeze(r, METADATA_GROUP_ID, s)) {
        take_over(r, NULL, s, chosen);
        report_raised_floors(r, spares_intact_logs(s));
        r->view_is_stale = true;
    }
    return recovery_explain(r, RECOVERY_CONTINUES, "the metadata log has no majority yet");
}

static int compare_metadata_logs(struct majority_recovery *r, struct surviving_replica *list)
{
    struct surviving_replicas s = {.list = list};
    for (unsigned i = 0; i < r->poll.count; i++) {
        add_replica(r, &s, &r->poll.survivors[i], METADATA_GROUP_ID, (struct node_set){0});
        if (!s.list[i].is_running)
            return recovery_explain(r, RECOVERY_CONTINUES,
                                    "the metadata replica of node %s is not running; read its log",
                                    NODE_LABEL(s.list[i].node_id));
    }
    const struct surviving_replica *highest = choice_highest_log(&s);
    if (highest == NULL || highest->position.last_index == 0)
        return recovery_explain(r, ERR_UNSAFE, "no survivor has the metadata");
    int rc = r->view_is_stale ? fetch_view(r, highest->node_id) : check_lost(r);
    return rc != RECOVERY_DONE || choice_has_majority(&s) ? rc : recover_metadata_log(r, &s);
}

static int step_metadata_log(struct majority_recovery *r)
{
    struct surviving_replica *list = memory_alloc((r->poll.count + 1) * sizeof *list);
    int rc = compare_metadata_logs(r, list);
    free(list);
    return rc;
}

static int retire_lost(struct majority_recovery *r)
{
    Flotilla__Recover command = FLOTILLA__RECOVER__INIT;
    for (size_t i = 0; i < r->lost_count && !r->op->only_check; i++)
        if (metadata_node(r->view, r->lost[i]) != NULL)
            return recovery_commit(r, &command);
    return RECOVERY_DONE;
}

/* ---- partitions ---- */

struct recovery_pass {
    unsigned started; /* The number of partitions that this round changes. */
    Flotilla__Recover command;
    Flotilla__ShortenedPartition records[PARTITIONS_PER_ROUND], *list[PARTITIONS_PER_ROUND];
};

static void shorten(struct recovery_pass *pass, const struct partition_meta *p, int64_t end_offset,
                    uint32_t restarts_on)
{
    Flotilla__ShortenedPartition *record = &pass->records[pass->command.n_partitions];
    flotilla__shortened_partition__init(record);
    record->raft_group_id = p->raft_group_id;
    record->end_offset = end_offset;
    record->restarts_on = restarts_on;
    pass->list[pass->command.n_partitions++] = record;
}

static void recover_partition(struct majority_recovery *r, struct recovery_pass *pass,
                              const struct partition_meta *p, const struct surviving_replicas *s)
{
    if (find_stopped(r, s) != NULL || !freeze(r, p->raft_group_id, s) ||
        pass->started == PARTITIONS_PER_ROUND)
        return;
    const struct surviving_replica *chosen = choose(r, s);
    pass->started++;
    if (chosen == NULL)
        shorten(pass, p, 0, node_for_restart(r, p));
    else if (!r->has_recorded || chosen->position.end_offset < p->start_offset)
        shorten(pass, p, chosen->position.end_offset, 0);
    else
        take_over(r, p, s, chosen);
}

static int explain_partition(struct majority_recovery *r, const struct topic_meta *topic,
                             const struct partition_meta *p, const struct surviving_replicas *s)
{
    const struct surviving_replica *stopped = find_stopped(r, s);
    if (stopped != NULL)
        return recovery_explain(r, RECOVERY_CONTINUES,
                                "the replica of %.80s/%" PRIu32 " on node %s is not running; read its log",
                                topic->name, p->index, NODE_LABEL(stopped->node_id));
    return recovery_explain(r, RECOVERY_CONTINUES, "%.80s/%" PRIu32 " has no majority yet", topic->name,
                            p->index);
}

static int step_partition(struct majority_recovery *r, struct recovery_pass *pass, uint64_t raft_group_id)
{
    const struct partition_meta *p;
    const struct topic_meta *topic = metadata_topic_by_group(r->view, raft_group_id, &p);
    struct surviving_replica list[PARTITION_NODES_MAX];
    struct surviving_replicas s = {.list = list};
    add_replicas(r, &s, p);
    if (s.count == p->replica_count || choice_has_majority(&s))
        return RECOVERY_DONE;
    if (r->op->only_check) {
        report_partition(r, p, &s);
        return RECOVERY_DONE;
    }
    /* The replica may have been moved or deleted since the view was fetched. */
    r->view_is_stale = r->view_is_stale || find_stopped(r, &s) != NULL;
    recover_partition(r, pass, p, &s);
    return explain_partition(r, topic, p, &s);
}

static int step_partitions(struct majority_recovery *r)
{
    struct recovery_pass *pass = memory_zalloc(sizeof *pass);
    int rc = RECOVERY_DONE;
    flotilla__recover__init(&pass->command);
    pass->command.partitions = pass->list;
    for (size_t i = 1; i < r->group_count; i++)
        if (step_partition(r, pass, r->groups[i]) != RECOVERY_DONE)
            rc = RECOVERY_CONTINUES;
    if (pass->command.n_partitions > 0)
        rc = recovery_commit(r, &pass->command);
    free(pass);
    return rc;
}

static int64_t common_offset_jump(const struct poll *poll)
{
    int64_t jump = 0;
    for (unsigned i = 0; i < poll->count; i++) {
        if (i > 0 && poll->survivors[i].response->offset_jump != jump)
            return 0;
        jump = poll->survivors[i].response->offset_jump;
    }
    return jump;
}

int recovery_step(struct majority_recovery *r)
{
    r->report->offset_jump = common_offset_jump(&r->poll);
    r->frozen_count = 0;
    r->view_source = 0;
    int rc = step_metadata_log(r);
    if (rc == RECOVERY_DONE)
        rc = retire_lost(r);
    return rc == RECOVERY_DONE ? step_partitions(r) : rc;
}

/* Builds protocol-neutral summaries and descriptions of consumer groups. */
#include "node/config/config.h"
#include "node/service/groups/coordinators.h"
#include "node/service/groups/group_op.h"
#include "node/service/groups/inspect.h"
#include "node/service/groups/share_members.h"
#include "node/service/groups/share_offsets.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

const char *group_phase_name(enum group_phase phase)
{
    static const char *const names[] = {[GROUP_PHASE_EMPTY] = "empty",
                                        [GROUP_PHASE_RECONCILING] = "reconciling",
                                        [GROUP_PHASE_PREPARING] = "preparing-rebalance",
                                        [GROUP_PHASE_COMPLETING] = "completing-rebalance",
                                        [GROUP_PHASE_STABLE] = "stable"};
    return names[phase];
}

static struct group_summary summarize_native(const struct group_info *info)
{
    static const enum group_phase phases[] = {[GROUP_STATE_EMPTY] = GROUP_PHASE_EMPTY,
                                              [GROUP_STATE_RECONCILING] = GROUP_PHASE_RECONCILING,
                                              [GROUP_STATE_STABLE] = GROUP_PHASE_STABLE};
    return (struct group_summary){.name = info->name,
                                  .kind = info->group != NULL ? GROUP_KIND_NATIVE : GROUP_KIND_OFFSETS_ONLY,
                                  .phase = phases[info->state],
                                  .protocol_type = info->protocol,
                                  .assignor = info->assignor,
                                  .epoch = info->epoch,
                                  .member_count = info->members};
}

static struct group_summary summarize_classic(const struct classic_view *view)
{
    static const enum group_phase phases[] = {[CLASSIC_EMPTY] = GROUP_PHASE_EMPTY,
                                              [CLASSIC_PREPARING] = GROUP_PHASE_PREPARING,
                                              [CLASSIC_COMPLETING] = GROUP_PHASE_COMPLETING,
                                              [CLASSIC_STABLE] = GROUP_PHASE_STABLE};
    return (struct group_summary){.name = view->group,
                                  .kind = GROUP_KIND_CLASSIC,
                                  .phase = phases[view->state],
                                  .protocol_type = view->protocol_type,
                                  .assignor = view->protocol,
                                  .epoch = view->generation,
                                  .member_count = view->member_count};
}

/* `g` is NULL if the group has only queues. */
static struct group_summary summarize_share(const char *name, const struct share_group *g)
{
    size_t members = g != NULL ? g->members.count : 0;
    return (struct group_summary){.name = name,
                                  .kind = GROUP_KIND_SHARE,
                                  .phase = members > 0 ? GROUP_PHASE_STABLE : GROUP_PHASE_EMPTY,
                                  .protocol_type = "share",
                                  .assignor = "simple",
                                  .epoch = members > 0 ? g->epoch : 0,
                                  .member_count = members};
}

static const struct classic *classic_groups(struct group_coordinator *coordinator)
{
    return classic_coordinator_groups(coordinator_classic(coordinator));
}

/* ---- list ---- */

struct enumeration {
    struct partition *replica;
    void (*each)(void *data, const struct group_summary *group);
    void *data;
};

static void visit_stored(void *data, const char *name)
{
    const struct enumeration *e = data;
    struct group_coordinator *coordinator = coordinator_of(e->replica);
    struct group_info native;
    struct classic_view classic;
    (void)coordinator_find_group(coordinator, name, &native);
    struct group_summary summary = summarize_native(&native);
    if (native.members == 0 && classic_get_view(classic_groups(coordinator), name, &classic)) {
        summary = summarize_classic(&classic);
        classic_view_close(&classic);
    }
    summary.replica = e->replica;
    e->each(e->data, &summary);
}

static void visit_share(void *data, const struct share_group *g)
{
    const struct enumeration *e = data;
    const struct group_summary summary = summarize_share(g->name, g);
    e->each(e->data, &summary);
}

void group_each_stored(struct partition *replica, void (*each)(void *data, const struct group_summary *group),
                       void *data)
{
    coordinator_each_group(coordinator_of(replica), visit_stored, &(struct enumeration){replica, each, data});
}

void group_each_local(const struct service *s, void (*each)(void *data, const struct group_summary *group),
                      void *data)
{
    const struct topic_meta *topic = metadata_topic(view_metadata(s), OFFSETS_TOPIC);
    if (topic == NULL || !view_is_loaded(s))
        return;
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        struct partition *replica = broker_partition(s->broker, topic->partitions[i].raft_group_id);
        if (replica != NULL && coordinator_of(replica) != NULL)
            group_each_stored(replica, each, data);
    }
    share_members_each_group(coordinators_share_members(s->coordinators), visit_share,
                             &(struct enumeration){NULL, each, data});
}

struct listing {
    const struct session *session;
    bool sees_all;
    void (*each)(void *data, const struct group_summary *group);
    void *data;
};

static void list_if_visible(void *data, const struct group_summary *group)
{
    const struct listing *listing = data;
    if (listing->sees_all || authorize_permits(listing->session, ACL_DESCRIBE, ACL_GROUP, group->name))
        listing->each(listing->data, group);
}

/* Returns true if the partition has a replica on this node and no coordinator anywhere. */
static bool lacks_coordinator(const struct service *s, const struct partition_meta *partition)
{
    if (view_leader(s, partition, NULL) == s->config->node_id) {
        /* A new leader has no coordinator until it has applied its log. */
        struct partition *replica = broker_partition(s->broker, partition->raft_group_id);
        return replica == NULL || coordinator_of(replica) == NULL;
    }
    for (unsigned i = 0; i < partition->replica_count; i++)
        if (partition->replicas[i] == s->config->node_id)
            return view_live_leader(s, partition) == 0;
    return false;
}

static int check_coordinators(const struct service *s)
{
    const struct topic_meta *topic = metadata_topic(view_metadata(s), OFFSETS_TOPIC);
    for (uint32_t i = 0; topic != NULL && i < topic->partition_count; i++)
        if (lacks_coordinator(s, &topic->partitions[i]))
            return ERR_LEADER_NOT_AVAILABLE;
    return view_is_loaded(s) ? 0 : ERR_LEADER_NOT_AVAILABLE;
}

int group_list_available(const struct session *session,
                         void (*each)(void *data, const struct group_summary *group), void *data)
{
    bool sees_all = authorize_permits(session, ACL_MONITOR, ACL_CLUSTER, ACL_CLUSTER_NAME);
    group_each_local(session->service, list_if_visible, &(struct listing){session, sees_all, each, data});
    return check_coordinators(session->service);
}

int group_list(const struct session *session, void (*each)(void *data, const struct group_summary *group),
               void *data)
{
    int error = check_coordinators(session->service);
    return error != 0 ? error : group_list_available(session, each, data);
}

uint32_t group_visible_coordinator(const struct session *session, const char *group)
{
    const struct partition_meta *partition = group_partition(session->service, group);
    bool is_visible = partition != NULL && authorize_permits(session, ACL_DESCRIBE, ACL_GROUP, group);
    return is_visible ? view_live_leader(session->service, partition) : 0;
}

/* ---- describe ---- */

/* Runs the callback with the description, and then frees `members`. The callback may free `req`. */
static void finish_description(struct group_read_req *req, struct group_summary summary,
                               struct group_member_view *members)
{
    summary.replica = summary.kind != GROUP_KIND_SHARE ? req->partition : NULL;
    const struct group_description description = {summary, members};
    req->description = &description;
    group_req_finish(&req->base, 0);
    free(members);
}

/* The topics and partitions of a native member that the session may describe. */
struct visible_share {
    const char **topics;
    struct partition_set assigned, target, revoking;
};

static void copy_visible(const struct session *session, const struct partition_set *from,
                         struct partition_set *to)
{
    for (size_t i = 0; i < from->count; i++)
        if (view_visible_topic_by_id(session, from->items[i].topic_id) != NULL)
            partition_set_append(to, from->items[i].topic_id, from->items[i].partition);
}

/* Makes `member` refer to filtered copies, which are stored in `share`. */
static void hide_topics(const struct session *session, struct group_member_view *member,
                        struct visible_share *share)
{
    size_t count = 0;
    share->topics = memory_alloc((member->topic_count + 1) * sizeof(share->topics[0]));
    for (size_t i = 0; i < member->topic_count; i++)
        if (authorize_permits(session, ACL_DESCRIBE, ACL_TOPIC, member->topics[i]))
            share->topics[count++] = member->topics[i];
    copy_visible(session, member->assigned, &share->assigned);
    copy_visible(session, member->target, &share->target);
    member->topics = share->topics;
    member->topic_count = count;
    member->assigned = &share->assigned;
    member->target = &share->target;
    if (member->revoking != NULL) {
        copy_visible(session, member->revoking, &share->revoking);
        member->revoking = &share->revoking;
    }
}

static void finish_native_description(struct group_read_req *req, struct group_summary summary,
                                      struct group_member_view *members)
{
    size_t count = authorize_is_enforced(&req->base.service->sessions) ? summary.member_count : 0;
    struct visible_share *shares = memory_zalloc((count + 1) * sizeof(*shares));
    for (size_t i = 0; i < count; i++)
        hide_topics(req->base.session, &members[i], &shares[i]);
    finish_description(req, summary, members);
    for (size_t i = 0; i < count; i++) {
        free(shares[i].topics);
        partition_set_close(&shares[i].assigned);
        partition_set_close(&shares[i].target);
        partition_set_close(&shares[i].revoking);
    }
    free(shares);
}

static void describe_native(struct group_read_req *req, const struct group_coordinator *coordinator,
                            const struct group_info *info)
{
    struct group_summary summary = summarize_native(info);
    struct group_member_view *members = memory_alloc((info->members + 1) * sizeof(*members));
    size_t count = 0;
    const struct consumer_member *m = info->group != NULL ? info->group->members : NULL;
    for (; m != NULL && count < info->members; m = m->hh.next) {
        if (m->value == NULL)
            continue;
        members[count++] = (struct group_member_view){
            .id = m->id,
            .instance_id = m->value->instance_id[0] != '\0' ? m->value->instance_id : NULL,
            .client_id = m->value->client_id,
            .host = m->value->host,
            .epoch = m->share.epoch,
            .heartbeat_age_ms = coordinator_heartbeat_age_ms(coordinator, info->name, m->id),
            .rack = m->value->rack,
            .topics = (const char *const *)m->value->topics,
            .topic_count = m->value->n_topics,
            .pattern = m->value->polls ? m->value->regex : m->value->pattern,
            .polls = m->value->polls,
            .is_classic = m->value->classic != NULL,
            .is_away = m->value->is_away,
            .assigned = &m->share.assigned,
            .target = &m->share.target,
            .revoking = &m->share.revoking};
    }
    summary.member_count = count;
    finish_native_description(req, summary, members);
}

static void describe_classic(struct group_read_req *req, const struct classic_view *view)
{
    uint64_t now_ms = env_clock_ns(req->base.service->env) / NS_PER_MS;
    struct group_member_view *members = memory_alloc((view->member_count + 1) * sizeof(*members));
    for (size_t i = 0; i < view->member_count; i++) {
        const struct classic_view_member *m = &view->members[i];
        members[i] = (struct group_member_view){.id = m->member_id,
                                                .instance_id = m->instance_id,
                                                .client_id = m->client_id,
                                                .host = m->client_host,
                                                .epoch = view->generation,
                                                .heartbeat_age_ms = now_ms - m->last_seen_ms,
                                                .subscription = m->subscription,
                                                .assignment = m->assignment};
    }
    finish_description(req, summarize_classic(view), members);
}

static void describe_share(struct group_read_req *req)
{
    const struct service *s = req->base.service;
    const struct share_group *g =
        share_members_find(coordinators_share_members(s->coordinators), req->base.group);
    struct group_summary summary = summarize_share(req->base.group, g);
    struct group_member_view *members = memory_alloc((summary.member_count + 1) * sizeof(*members));
    for (size_t i = 0; i < summary.member_count; i++) {
        const struct share_member *m = g->members.items[i];
        members[i] = (struct group_member_view){.id = m->id,
                                                .client_id = m->client_id,
                                                .host = m->host,
                                                .epoch = m->epoch,
                                                .heartbeat_age_ms = env_now_ms(s->env) - m->heartbeat_ms,
                                                .rack = m->rack,
                                                .topics = (const char *const *)m->topics.items,
                                                .topic_count = m->topics.count,
                                                .pattern = "",
                                                .assigned = &m->assigned,
                                                .target = &m->assigned};
    }
    finish_native_description(req, summary, members);
}

static void describe(struct group_read_req *req)
{
    struct group_coordinator *coordinator = coordinator_of(req->partition);
    struct group_info native;
    struct classic_view classic;
    bool is_native = coordinator_find_group(coordinator, req->base.group, &native);
    if (native.members == 0 && classic_get_view(classic_groups(coordinator), req->base.group, &classic)) {
        describe_classic(req, &classic);
        classic_view_close(&classic);
    } else if (is_native) {
        describe_native(req, coordinator, &native);
    } else if (share_group_exists(req->base.service, req->base.group)) {
        if (req->skips_offsets || req->positions != NULL)
            describe_share(req);
        else
            share_offsets_load(req);
    } else {
        group_req_finish(&req->base, ERR_UNKNOWN_GROUP);
    }
}

void group_describe(const struct session *session, struct group_read_req *req, group_cb cb)
{
    static const struct group_op op = {
        .operation = ACL_DESCRIBE, .name_rule = GROUP_NAME_MAY_BE_EMPTY, .run = group_confirm_read};
    req->read = describe;
    group_req_start(session, &req->base, &op, cb);
}

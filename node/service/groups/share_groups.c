/* Runs the heartbeats of share groups, and keeps their names apart from those of consumer groups. */
#include "node/service/groups/share_groups.h"
#include "node/env/limit_usage.h"
#include "node/service/groups/coordinators.h"
#include "node/service/groups/group_op.h"
#include "node/service/groups/member_rules.h"
#include "node/service/groups/share_members.h"
#include "node/service/groups/share_queues.h"
#include "node/service/groups/share_settings.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <string.h>

enum {
    CREATIONS_MAX = 16, /* Per heartbeat, so that the response arrives before the client's timeout. */
    INCOMPLETE_INTERVAL_MS = 500, /* The heartbeat interval while a subscribed topic has no queue. */
};

/* ---- names ---- */

bool share_group_has_members(const struct service *s, const char *group)
{
    const struct share_group *g = share_members_find(coordinators_share_members(s->coordinators), group);
    return g != NULL && g->members.count > 0;
}

bool share_group_exists(const struct service *s, const char *group)
{
    if (!share_group_has_members(s, group) && share_each_queue(s, group, NULL, NULL) == 0 &&
        metadata_group_setting(view_metadata(s), group, SHARE_KEPT_MARK) == NULL)
        return false;
    struct group_coordinator *coordinator = group_local_coordinator(s, group);
    return coordinator != NULL && !coordinator_knows_group(coordinator, group);
}

int share_group_check(struct group_req *req)
{
    struct group_coordinator *coordinator = group_local_coordinator(req->service, req->group);
    if (coordinator == NULL || !view_is_loaded(req->service))
        return ERR_LEADER_NOT_AVAILABLE;
    if (!coordinator_knows_group(coordinator, req->group))
        return 0;
    async_explain_text(&req->async, "the group is a consumer group, not a share group; use another group id");
    return ERR_UNKNOWN_GROUP;
}

/* ---- heartbeats ---- */

static void process_heartbeat(struct share_heartbeat_req *req);

/* A client whose join fails does not leave, so its member would block resets until the session ends. */
static void finish_heartbeat(struct share_heartbeat_req *req, int status)
{
    if (status != 0 && req->epoch == SHARE_JOIN)
        share_members_remove(coordinators_share_members(req->base.service->coordinators), req->base.group,
                             req->member_id);
    group_req_finish(&req->base, status);
}

static void on_queue_opened(struct definition_req *creation, int status)
{
    struct share_heartbeat_req *req = container_of(creation, struct share_heartbeat_req, creation);
    async_explain_with(&req->base.async, creation->error);
    if (status == 0 || status == ERR_UNKNOWN_TOPIC)
        status = group_req_authorize(&req->base);
    if (status == 0)
        process_heartbeat(req);
    else
        finish_heartbeat(req, status);
}

/* Starts to create a queue that the member lacks, and returns true if it did. */
static bool create_missing_queue(struct share_heartbeat_req *req, const struct share_member *m)
{
    const struct service *s = req->base.service;
    for (size_t i = 0; i < m->topics.count; i++) {
        const char *topic = m->topics.items[i];
        if (share_queue(s, req->base.group, topic) != NULL)
            continue;
        if (!req->interval_is_timeout && req->interval_ms > INCOMPLETE_INTERVAL_MS)
            req->interval_ms = INCOMPLETE_INTERVAL_MS;
        if (req->creations == CREATIONS_MAX ||
            view_visible_topic(req->base.session, topic, strlen(topic)) == NULL)
            continue;
        req->creations++;
        req->creator = *req->base.session;
        share_queue_open(&req->creator, &req->creation, req->base.group, topic, on_queue_opened);
        return true;
    }
    return false;
}

/* Runs again after each creation, during which the member or the coordinator may have changed. */
static void process_heartbeat(struct share_heartbeat_req *req)
{
    struct group_req *base = &req->base;
    struct share_members *table = coordinators_share_members(base->service->coordinators);
    struct share_member *m = NULL;
    int status = share_group_check(base);
    if (status == 0)
        status = share_members_renew(table, req, &m);
    if (status == 0 && !req->has_topics)
        status = member_authorize_topics(base->session, (char *const *)m->topics.items, m->topics.count);
    if (status == 0) {
        req->interval_ms = share_heartbeat_interval_ms(base->service, base->group);
        if (create_missing_queue(req, m))
            return;
        status = share_members_assign(table, base->group, m);
        if (status != 0)
            async_explain_text(&base->async, limit_message(base->service->env, LIMIT_SHARE_MEMBER_BYTES));
        req->new_epoch = m->epoch;
        /* An old epoch shows that the member has missed a response. */
        req->assigned = req->has_topics || req->epoch != m->epoch ? &m->assigned : NULL;
    }
    finish_heartbeat(req, status);
}

static void run_heartbeat(struct group_req *base, struct partition *partition,
                          struct group_coordinator *coordinator)
{
    struct share_heartbeat_req *req = container_of(base, struct share_heartbeat_req, base);
    (void)partition;
    (void)coordinator;
    if (req->epoch != SHARE_LEAVE) {
        process_heartbeat(req);
        return;
    }
    share_members_remove(coordinators_share_members(base->service->coordinators), base->group,
                         req->member_id);
    req->new_epoch = SHARE_LEAVE;
    group_req_finish(base, 0);
}

static int authorize_subscription(struct group_req *base)
{
    const struct share_heartbeat_req *req = container_of(base, struct share_heartbeat_req, base);
    return member_authorize_topics(base->session, req->topics, req->topic_count);
}

/* Returns an error message, or NULL if the heartbeat is valid. */
static const char *check_heartbeat(const struct share_heartbeat_req *req)
{
    if (!member_id_is_valid(req->member_id))
        return "the member id needs 1 to 64 printable characters";
    if (req->rack != NULL && strlen(req->rack) > MEMBER_LABEL_MAX_BYTES)
        return "a rack has at most 255 bytes";
    if (req->epoch < SHARE_LEAVE)
        return "the member epoch is invalid";
    if (req->epoch == SHARE_JOIN && !req->has_topics)
        return "a join must have a list of topics";
    return member_check_topics(req->topics, req->topic_count);
}

void share_heartbeat(const struct session *session, struct share_heartbeat_req *req, group_cb cb)
{
    static const struct group_op op = {.operation = ACL_READ,
                                       .authorize_topics = authorize_subscription,
                                       .defers_start = true,
                                       .run = run_heartbeat};
    const char *problem = check_heartbeat(req);
    if (problem != NULL)
        group_req_reject(session, &req->base, ERR_INVALID_ARGUMENT, problem, cb);
    else
        group_req_start(session, &req->base, &op, cb);
}

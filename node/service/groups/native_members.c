/* Validates the join, heartbeat and leave calls of native groups and runs them on the coordinator. */
#include "node/config/config.h"
#include "node/coordinator/native/assignor.h"
#include "node/service/groups/coordinators.h"
#include "node/service/groups/group_fair_share.h"
#include "node/service/groups/member_rules.h"
#include "node/service/groups/native_members.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <string.h>

enum {
    TIMEOUT_MIN_MS = 100,
    TIMEOUT_MAX_MS = 60 * 60 * 1000,
};

/* ---- channels ---- */

void member_channel_init(struct member_channel *channel, const struct session *session,
                         bool (*push)(struct member_channel *channel, const struct engine_push *assignment))
{
    channel->session = session;
    channel->push = push;
    engine_connection_init(&channel->connection);
}

void member_channel_close(struct member_channel *channel, struct service *s)
{
    groups_connection_lost(coordinators_groups(s->coordinators), &channel->connection);
}

bool native_members_push(void *data, struct engine_connection *connection, const struct engine_push *push)
{
    struct member_channel *channel = container_of(connection, struct member_channel, connection);
    (void)data;
    if (authorize_permits(channel->session, ACL_READ, ACL_GROUP, push->group))
        return channel->push(channel, push);
    const struct engine_push denial = {.status =
                                           authorize(channel->session, ACL_READ, ACL_GROUP, push->group),
                                       .group = push->group,
                                       .member_id = push->member_id};
    return channel->push(channel, &denial);
}

static void on_responded(struct group_req *base, int status, const char *message, int64_t epoch)
{
    struct member_req *req = container_of(base, struct member_req, base);
    async_explain_text(&req->base.async, message);
    req->epoch = epoch;
    group_req_finish(&req->base, status);
}

/* ---- join ---- */

static bool timeout_is_valid(uint32_t ms)
{
    return ms == 0 || (ms >= TIMEOUT_MIN_MS && ms <= TIMEOUT_MAX_MS);
}

/* Returns an error message, or NULL if the subscription is valid. */
static const char *check_subscription(const struct member_spec *spec)
{
    if (spec->topic_count == 0 && spec->pattern[0] == '\0')
        return "topics or a pattern must be given";
    if (strlen(spec->pattern) > TOPIC_NAME_MAX)
        return "a pattern has at most 249 bytes";
    for (size_t i = 0; i < spec->topic_count; i++)
        if (topic_name_check(spec->topics[i]) != 0)
            return "a topic's name is invalid";
    return member_check_topics(spec->topics, spec->topic_count);
}

/* Returns an error message, or NULL if the request is valid. */
static const char *check_join(const struct member_req *req)
{
    const struct member_spec *spec = &req->spec;
    if (!member_id_is_valid(req->member_id))
        return "member_id needs 1 to 64 printable characters";
    const char *problem = check_subscription(spec);
    if (problem != NULL)
        return problem;
    if (req->epoch < -1)
        return "member_epoch is below -1";
    if (strlen(spec->instance_id) > MEMBER_LABEL_MAX_BYTES || strlen(spec->rack) > MEMBER_LABEL_MAX_BYTES)
        return "instance_id and rack have at most 255 bytes";
    if (assignor_find(spec->assignor) == NULL)
        return "assignor must be sticky, range or round-robin";
    if (!timeout_is_valid(spec->session_timeout_ms) || !timeout_is_valid(spec->grace_ms) ||
        !timeout_is_valid(spec->revocation_timeout_ms))
        return "timeouts must be between 100 ms and one hour, or 0 for the node's default";
    return NULL;
}

/* Returns a heap copy of the member's record, or NULL as member_value_copy does. */
static Flotilla__MemberValue *create_member_value(const struct session *session,
                                                  const struct member_spec *spec)
{
    char host[SESSION_PEER_SIZE];
    session_peer_host(session, host);
    Flotilla__MemberValue value = FLOTILLA__MEMBER_VALUE__INIT;
    value.instance_id = (char *)(uintptr_t)spec->instance_id;
    value.client_id = (char *)(uintptr_t)session->client_id;
    value.host = host;
    if (session->is_authenticated)
        value.user = (char *)(uintptr_t)session->user;
    value.roles = (char *)(uintptr_t)session->roles;
    value.rack = (char *)(uintptr_t)spec->rack;
    value.topics = spec->topics;
    value.n_topics = spec->topic_count;
    value.pattern = (char *)(uintptr_t)spec->pattern;
    value.assignor = (char *)(uintptr_t)spec->assignor;
    value.session_timeout_ms = spec->session_timeout_ms;
    value.grace_ms = spec->grace_ms;
    value.revocation_timeout_ms = spec->revocation_timeout_ms;
    return member_value_copy(&value);
}

static void run_join(struct group_req *base, struct partition *partition,
                     struct group_coordinator *coordinator)
{
    struct member_req *req = container_of(base, struct member_req, base);
    size_t growth = coordinator_member_growth(coordinator, base->group, req->member_id, req->spec.topics,
                                              req->spec.topic_count);
    if (!group_req_may_grow(base, coordinator, SPACE_NATIVE_MEMBERS, growth))
        return;
    struct engine_join join = {.group = base->group,
                               .member_id = req->member_id,
                               .epoch = req->epoch,
                               .value = create_member_value(base->session, &req->spec),
                               .connection = &req->channel->connection,
                               .request = base};
    (void)partition;
    if (join.value == NULL) {
        async_explain_text(&base->async, "a string is not valid UTF-8");
        group_req_finish(base, ERR_INVALID_ARGUMENT);
        return;
    }
    partition_set_move(&join.owned, &req->owned);
    coordinator_join(coordinator, &join);
    partition_set_close(&join.owned);
}

/* Returns the configured heartbeat interval, lowered so at least three heartbeats fit into the session
 * timeout. */
static uint32_t heartbeat_interval_ms(const struct node_config *config, const struct member_spec *spec)
{
    uint64_t session_ms =
        spec->session_timeout_ms > 0 ? spec->session_timeout_ms : config->group_session_timeout_ms;
    uint64_t ms = config->group_heartbeat_ms < session_ms / 3 ? config->group_heartbeat_ms : session_ms / 3;
    return (uint32_t)(ms > 0 ? ms : 1);
}

static int authorize_subscription(struct group_req *base)
{
    const struct member_spec *spec = &container_of(base, struct member_req, base)->spec;
    return member_authorize_topics(base->session, spec->topics, spec->topic_count);
}

void group_join(const struct session *session, struct member_req *req, struct member_channel *channel,
                group_cb cb)
{
    static const struct group_op op = {.operation = ACL_READ,
                                       .authorize_topics = authorize_subscription,
                                       .creates_group = true,
                                       .run = run_join,
                                       .responded = on_responded};
    const char *problem = check_join(req);
    if (problem != NULL) {
        group_req_reject(session, &req->base, ERR_INVALID_ARGUMENT, problem, cb);
        return;
    }
    req->channel = channel;
    req->heartbeat_interval_ms = heartbeat_interval_ms(session->service->config, &req->spec);
    group_req_start(session, &req->base, &op, cb);
}

/* ---- heartbeat and leave ---- */

static void run_heartbeat(struct group_req *base, struct partition *partition,
                          struct group_coordinator *coordinator)
{
    struct member_req *req = container_of(base, struct member_req, base);
    (void)partition;
    group_req_finish(base, coordinator_heartbeat(coordinator, base->group, req->member_id, req->epoch,
                                                 req->reports_owned ? &req->owned : NULL));
}

void group_heartbeat(const struct session *session, struct member_req *req, group_cb cb)
{
    static const struct group_op op = {.operation = ACL_READ, .run = run_heartbeat};
    group_req_start(session, &req->base, &op, cb);
}

static void run_leave(struct group_req *base, struct partition *partition,
                      struct group_coordinator *coordinator)
{
    struct member_req *req = container_of(base, struct member_req, base);
    (void)partition;
    coordinator_leave(coordinator, base->group, req->member_id, req->spec.instance_id, base);
}

void group_leave(const struct session *session, struct member_req *req, group_cb cb)
{
    static const struct group_op op = {.operation = ACL_READ, .run = run_leave, .responded = on_responded};
    if (req->member_id[0] == '\0' && req->spec.instance_id[0] == '\0')
        group_req_reject(session, &req->base, ERR_INVALID_ARGUMENT, "member_id or instance_id must be given",
                         cb);
    else
        group_req_start(session, &req->base, &op, cb);
}

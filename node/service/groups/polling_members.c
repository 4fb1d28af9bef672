/* Validates the polls of members and runs them on the coordinator. */
#include "node/coordinator/native/topic_regex.h"
#include "node/service/groups/group_fair_share.h"
#include "node/service/groups/member_rules.h"
#include "node/service/groups/polling_members.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <string.h>

static struct group_poll_req *poll_req_of(struct group_req *base)
{
    return container_of(base, struct group_poll_req, read.base);
}

/* ---- validation ---- */

static bool label_is_valid(const char *label)
{
    return label == NULL || (label[0] != '\0' && strlen(label) <= MEMBER_LABEL_MAX_BYTES);
}

/* Returns an error message, or NULL if the poll is valid. */
static const char *check_poll(const struct engine_poll *poll)
{
    if (!member_id_is_valid(poll->member_id))
        return "the member id needs 1 to 64 printable characters";
    if (!label_is_valid(poll->instance_id) || !label_is_valid(poll->rack))
        return "an instance id or a rack needs 1 to 255 bytes";
    if (poll->epoch < POLL_STEP_AWAY)
        return "the member epoch is invalid";
    if (poll->epoch == POLL_STEP_AWAY && poll->instance_id == NULL)
        return "only a member with an instance id can leave temporarily";
    if (poll->epoch == POLL_JOIN && (!poll->has_owned || poll->owned.count > 0))
        return "a join must report an empty list of partitions";
    if (poll->epoch == POLL_JOIN && !poll->has_topics && poll->regex == NULL)
        return "a join must have a list of topics or a regular expression";
    return member_check_topics(poll->topics, poll->topic_count);
}

/* Returns false, with a message, if the regular expression is invalid. */
static bool check_regex(struct group_poll_req *req)
{
    struct error invalid;
    if (req->poll.regex == NULL)
        return true;
    struct topic_regex *regex = topic_regex_create(req->poll.regex, &invalid);
    if (regex == NULL) {
        async_explain(&req->read.base.async, "the regular expression is invalid: %s",
                      error_describe(&invalid));
        return false;
    }
    topic_regex_destroy(regex);
    return true;
}

/* ---- the call ---- */

static void send_rejection(struct group_read_req *read)
{
    group_req_finish(&read->base, poll_req_of(&read->base)->rejection);
}

/* Returns true if the status makes a client give up its partitions. */
static bool ends_membership(int status)
{
    return status == ERR_UNKNOWN_MEMBER || status == ERR_FENCED_EPOCH || status == ERR_FENCED_MEMBER;
}

void polling_members_polled(void *data, struct engine_poll *poll, int status, const char *message)
{
    struct group_poll_req *req = container_of(poll, struct group_poll_req, poll);
    struct group_req *base = &req->read.base;
    struct partition *partition = ends_membership(status) ? group_req_partition(base) : NULL;
    (void)data;
    async_explain_text(&base->async, message);
    if (partition == NULL) {
        group_req_finish(base, status);
        return;
    }
    /* A coordinator that was replaced without noticing lacks the newest members and epochs. */
    req->rejection = status;
    req->read.read = send_rejection;
    group_confirm_read(base, partition, coordinator_of(partition));
}

static void run_poll(struct group_req *base, struct partition *partition,
                     struct group_coordinator *coordinator)
{
    struct group_poll_req *req = poll_req_of(base);
    (void)partition;
    /* A member that leaves has a negative epoch. */
    size_t growth = req->poll.epoch < 0
                        ? 0
                        : coordinator_member_growth(coordinator, base->group, req->poll.member_id,
                                                    req->poll.topics, req->poll.topic_count);
    if (!group_req_may_grow(base, coordinator, SPACE_NATIVE_MEMBERS, growth))
        return;
    if (!check_regex(req)) {
        group_req_finish(base, ERR_INVALID_PATTERN);
    } else {
        /* The engine reads the client's identity only during this call. */
        const struct session *session = base->session;
        session_peer_host(session, req->host);
        req->poll.host = req->host;
        req->poll.client_id = session->client_id;
        req->poll.roles = session->roles;
        req->poll.user = session->is_authenticated ? session->user : "";
        coordinator_poll(coordinator, base->group, &req->poll);
    }
}

static int authorize_subscription(struct group_req *base)
{
    const struct engine_poll *poll = &poll_req_of(base)->poll;
    return member_authorize_topics(base->session, poll->topics, poll->topic_count);
}

void group_poll(const struct session *session, struct group_poll_req *req, group_cb cb)
{
    static const struct group_op op = {.operation = ACL_READ,
                                       .authorize_topics = authorize_subscription,
                                       .creates_group = true,
                                       .run = run_poll};
    const char *problem = check_poll(&req->poll);
    if (problem != NULL)
        group_req_reject(session, &req->read.base, ERR_INVALID_ARGUMENT, problem, cb);
    else
        group_req_start(session, &req->read.base, &op, cb);
}

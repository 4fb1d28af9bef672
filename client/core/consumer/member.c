/* Implements the group membership protocol: join, heartbeat and leave. After a lost connection or a
 * coordinator change, the member rejoins. Its partitions are interrupted only if that outlasts grace.ms. */
#include "client/core/consumer/member.h"
#include "proto/util/memory.h"

enum {
    /* After this long without a response, metadata is refreshed to detect a new coordinator. */
    STALL_MS = 300,
    LEAVE_TIMEOUT_MS = 5000,
};

static struct core *core_of(const struct core_member *m)
{
    return m->consumer->core;
}

static const struct client_settings *settings_of(const struct core_member *m)
{
    return &m->consumer->settings;
}

static void member_enter(struct core_member *m, enum core_member_state state)
{
    if (state == MEMBER_SUSPENDED || m->state == MEMBER_SUSPENDED)
        inbox_suspend(m->consumer->inbox, state == MEMBER_SUSPENDED);
    m->state = state;
}

/* ---- starting and ending a membership ---- */

/* Generates a random UUID (RFC 4122, version 4) as the member id. */
static void member_choose_id(struct core_member *m)
{
    uint64_t high = core_random(core_of(m)), low = core_random(core_of(m));

    snprintf(m->id, sizeof(m->id), "%08x-%04x-4%03x-%04x-%012llx", (unsigned)(high >> 32),
             (unsigned)(high >> 16) & 0xffff, (unsigned)high & 0xfff,
             ((unsigned)(low >> 48) & 0x3fff) | 0x8000, (unsigned long long)low & 0xffffffffffff);
}

void core_member_begin(struct core_member *m)
{
    /* A static member that has stopped polling may have a successor by now. It keeps its id, so that the
     * coordinator does not take the earlier membership for one. */
    if (m->state != MEMBER_POLL_EXPIRED || settings_of(m)->instance_id[0] == '\0') {
        member_choose_id(m);
        m->has_lost = false;
    }
    member_enter(m, MEMBER_JOINING);
    m->epoch = 0;
    m->target_count = 0; /* Discards the assignment of the previous membership. */
    m->targets_changed = m->is_stable = false;
    m->failing_since_ns = m->retry_ns = 0;
    m->access_error = 0;
    m->polled_ns = core_of(m)->now;
}

void core_member_detach(struct core_member *m)
{
    core_request_abandon(&m->join);
    core_request_abandon(&m->heartbeat);
    m->endpoint = NULL;
    if (m->state != MEMBER_IN)
        return;
    member_enter(m, MEMBER_JOINING);
    m->detached_ns = core_of(m)->now;
}

static void member_lose(struct core_member *m, const char *why)
{
    core_log(core_of(m), FLOTILLA_LOG_WARNING,
             "msg=\"membership lost\" group=%s member=%s epoch=%lld reason=\"%s\"", settings_of(m)->group,
             m->id, (long long)m->epoch, why);
    core_member_detach(m);
    m->has_lost |= m->epoch > 0;
    m->epoch = 0;
    m->is_stable = false;
    core_consumer_commits_fence(m->consumer);
    core_member_drop_partitions(m);
}

void core_member_leave_end(struct core_member *m, int status, const char *message)
{
    if (!m->is_leaving)
        return;
    m->is_leaving = false;
    if (m->leave.cb != NULL)
        m->leave.cb(m->leave.data, status, message);
}

/* Ends the membership with an error event. The member rejoins only if the application joins again. */
static void member_fail(struct core_member *m, int status, const char *why)
{
    struct error error;

    member_lose(m, why);
    member_enter(m, MEMBER_OUT);
    core_timer_clear(&core_of(m)->timers, &m->timer);
    (void)error_set(&error, status, "group %s: %s", settings_of(m)->group, why);
    core_consumer_push_group_error(m->consumer, status, error.message);
    core_member_leave_end(m, status, error.message);
}

/* ---- leaving ---- */

/* A LEAVE_GROUP call in flight. It may outlive the member. */
struct leave_call {
    struct core_leave leave;
    char group[OPTION_TEXT_SIZE];
    char member_id[CORE_MEMBER_ID_SIZE];
};

static void pack_leave(void *data, const uint8_t *topic_id, struct bytes *out)
{
    const struct leave_call *pending = data;
    Flotilla__LeaveGroupRequest m = FLOTILLA__LEAVE_GROUP_REQUEST__INIT;

    (void)topic_id;
    m.group = (char *)pending->group;
    m.member_id = (char *)pending->member_id;
    protobuf_c_message_pack(&m.base, bytes_extend(out, protobuf_c_message_get_packed_size(&m.base)));
}

static void on_leave(void *data, int status, const char *message, const uint8_t *header, size_t size,
                     bool maybe_applied)
{
    struct leave_call *pending = data;
    bool is_gone = status == ERR_UNKNOWN_MEMBER || status == ERR_FENCED_MEMBER || status == ERR_UNKNOWN_GROUP;

    (void)header, (void)size, (void)maybe_applied;
    if (pending->leave.cb != NULL)
        pending->leave.cb(pending->leave.data, is_gone ? 0 : status, is_gone ? "" : message);
    free(pending);
}

static void member_send_leave(struct core_member *m, const struct core_leave *leave)
{
    struct leave_call *pending = memory_zalloc(sizeof(*pending));
    struct core_call_options call = {
        .target = CORE_COORDINATOR,
        .group = settings_of(m)->group,
        .type = FRAME_LEAVE_GROUP,
        .timeout_ns = leave->timeout_ns,
        .pack = pack_leave,
        .cb = on_leave,
        .data = pending,
    };

    pending->leave = *leave;
    memcpy(pending->group, settings_of(m)->group, sizeof(pending->group));
    memcpy(pending->member_id, m->id, sizeof(pending->member_id));
    core_call_start(core_of(m), &call);
}

/* Leaves the group, once the member owns no partitions or the leave deadline has passed. */
static void member_finish_leave(struct core_member *m)
{
    bool was_known = m->epoch > 0 || m->endpoint != NULL;
    uint64_t now = core_of(m)->now;

    if (!core_member_owns_nothing(m))
        member_lose(m, "the application did not finish in time");
    core_member_detach(m);
    member_enter(m, MEMBER_OUT);
    m->epoch = 0;
    core_timer_clear(&core_of(m)->timers, &m->timer);
    if (!was_known || m->leave.keeps_assignment) {
        core_member_leave_end(m, 0, "");
        return;
    }
    m->is_leaving = false;
    m->leave.timeout_ns = m->leave_deadline_ns > now + LEAVE_TIMEOUT_MS * CORE_MS / 10
                              ? m->leave_deadline_ns - now
                              : LEAVE_TIMEOUT_MS * CORE_MS / 10;
    member_send_leave(m, &m->leave);
}

void core_consumer_leave(struct core_consumer *consumer, const struct core_leave *leave)
{
    struct core_member *m = consumer->member;
    struct core *core = consumer->core;

    if (m == NULL || m->state == MEMBER_OUT || m->state == MEMBER_POLL_EXPIRED) {
        if (m != NULL)
            member_enter(m, MEMBER_OUT);
        leave->cb(leave->data, 0, "");
        return;
    }
    core_member_leave_end(m, ERR_CANCELED, "superseded by another call to leave the group");
    m->is_leaving = true;
    m->leave = *leave;
    m->leave_deadline_ns = core->now + leave->timeout_ns;
    m->targets_changed = true;
    core_work_queue(core, &m->work);
    core_run(core);
}

/* ---- max.poll.interval.ms ---- */

static void member_on_poll_timeout(struct core_member *m)
{
    const struct core_leave leave = {.timeout_ns = LEAVE_TIMEOUT_MS * CORE_MS};
    char why[CORE_MESSAGE_SIZE];
    bool was_known = m->epoch > 0 || m->endpoint != NULL;

    snprintf(why, sizeof(why),
             "the application neither polled nor took a record for max.poll.interval.ms=%lld",
             (long long)settings_of(m)->max_poll_interval_ms);
    member_lose(m, why);
    member_enter(m, MEMBER_POLL_EXPIRED);
    if (was_known)
        member_send_leave(m, &leave);
    inbox_wake_on_poll(m->consumer->inbox);
}

static uint64_t member_poll_deadline(const struct core_member *m)
{
    return m->polled_ns + (uint64_t)settings_of(m)->max_poll_interval_ms * CORE_MS;
}

static void member_check_polls(struct core_member *m)
{
    struct core *core = core_of(m);

    if (inbox_was_polled(m->consumer->inbox) || m->is_leaving) {
        m->polled_ns = core->now;
        if (m->state == MEMBER_POLL_EXPIRED)
            core_member_begin(m);
    } else if (m->state != MEMBER_POLL_EXPIRED && core->now >= member_poll_deadline(m)) {
        member_on_poll_timeout(m);
    }
}

/* ---- errors ---- */

static void member_back_off(struct core_member *m, bool immediately)
{
    struct core *core = core_of(m);

    if (m->failing_since_ns == 0)
        m->failing_since_ns = core->now;
    m->retry_ns = immediately ? core->now : core->now + core_backoff_ns(core, m->failing_since_ns);
    m->rotation++;
    core_work_queue(core, &m->work);
}

/* Reports an access error once, and schedules the next attempt to join. */
static void member_await_access(struct core_member *m, int status, const char *why)
{
    struct error error;

    (void)error_set(&error, status, "group %s: %s", settings_of(m)->group, why);
    if (m->access_error != status)
        core_consumer_push_group_error(m->consumer, status, error.message);
    m->access_error = status;
    m->retry_ns = core_of(m)->now + CORE_DENIAL_MS * CORE_MS;
}

static void member_on_error(struct core_member *m, const Flotilla__Status *status)
{
    const char *why = status->message[0] != '\0' ? status->message : error_text(status->error);
    uint32_t from = m->endpoint != NULL ? m->endpoint->node_id : 0;

    if (status->error == ERR_FENCED_MEMBER && settings_of(m)->instance_id[0] != '\0') {
        member_fail(m, status->error, why);
    } else if (status->error == ERR_FENCED_MEMBER || status->error == ERR_UNKNOWN_MEMBER) {
        bool was_new = m->epoch == 0;
        member_lose(m, why);
        member_back_off(m, !was_new);
    } else if (core_error_is_denial(status->error)) {
        if (m->epoch > 0)
            member_lose(m, why);
        core_member_detach(m);
        member_await_access(m, status->error, why);
    } else if (core_error_is_retriable(status->error) ||
               core_awaits_primary(core_of(m), status->error, why)) {
        bool moved = m->coordinator != NULL &&
                     core_leader_learn(core_of(m), m->coordinator, m->coordinator_partition, from, status);
        core_member_detach(m);
        member_back_off(m, moved);
    } else {
        member_fail(m, status->error, why);
    }
}

/* Returns the Status of a failed response, or NULL if the response reports success. */
static const Flotilla__Status *response_error(struct core *core, const struct core_frame *frame)
{
    const Flotilla__Status *status = core_status_unpack(core, frame->header, frame->head.header_length);

    return status->error != 0 ? status : NULL;
}

/* ---- joining ---- */

/* Returns the time of the next heartbeat. It is rounded down to a multiple of an eighth of the interval, so
 * members of the same client tend to send their heartbeats together, in one write. */
static uint64_t member_next_heartbeat_ns(const struct core_member *m)
{
    uint64_t grid = m->interval_ns / 8 + 1;

    return (core_of(m)->now + m->interval_ns) / grid * grid;
}

static void member_join(struct core_member *m)
{
    struct core *core = core_of(m);
    const struct client_settings *s = settings_of(m);
    Flotilla__JoinGroupRequest join = FLOTILLA__JOIN_GROUP_REQUEST__INIT;
    Flotilla__GroupPartitions **owned = NULL;

    if (m->join.endpoint != NULL || core->now < m->retry_ns)
        return;
    struct core_endpoint *e = core_coordinator_endpoint(core, CORE_OFFSETS_TOPIC, s->group, m->rotation,
                                                        &m->coordinator, &m->coordinator_partition);
    if (e == NULL) {
        const char *why;
        int status = core_access_error(
            core, NULL, core_last_leader(core, m->coordinator, m->coordinator_partition), &why);
        if (status != 0)
            member_await_access(m, status, why);
        return;
    }
    join.group = (char *)s->group;
    join.member_id = m->id;
    /* A process that returns from a pause must not take its instance id back from its successor. */
    join.member_epoch = m->epoch == 0 && m->has_lost && s->instance_id[0] != '\0' ? -1 : m->epoch;
    join.instance_id = (char *)s->instance_id;
    join.rack = (char *)s->rack;
    join.topics = m->topics;
    join.n_topics = m->topic_count;
    join.pattern = m->pattern;
    join.assignor = (char *)client_settings_assignor(s);
    join.session_timeout_ms = (uint32_t)s->session_timeout_ms;
    join.grace_ms = (uint32_t)s->grace_ms;
    join.revocation_timeout_ms = (uint32_t)s->revocation_timeout_ms;
    if (m->epoch > 0)
        join.owned = owned = core_member_owned(m, &join.n_owned);
    m->endpoint = e;
    m->requested_ns = core->now;
    m->must_report_owned = false;
    core_endpoint_request(e, &m->join, FRAME_JOIN_GROUP, &join.base, NULL);
    free(owned);
}

static void on_join(struct core *core, struct core_request *request, int status,
                    const struct core_frame *frame)
{
    struct core_member *m = container_of(request, struct core_member, join);

    core_work_queue(core, &m->work);
    if (status != 0)
        return; /* The connection was lost, which member_check_coordinator handles. */
    Flotilla__JoinGroupResponse *response = flotilla__join_group_response__unpack(
        arena_allocator(&core->arena), frame->head.header_length, frame->header);
    const Flotilla__Status *error = response_error(core, frame);
    if (response == NULL) {
        core_endpoint_fail(m->endpoint, ERR_PROTOCOL, "malformed join response");
        return;
    }
    if (error != NULL) {
        member_on_error(m, error);
        return;
    }
    bool is_new = m->epoch == 0;
    if (is_new)
        m->epoch = response->member_epoch;
    member_enter(m, MEMBER_IN);
    m->access_error = 0;
    m->failing_since_ns = 0;
    m->lease_start_ns = m->requested_ns;
    m->interval_ns = response->heartbeat_interval_ms > 0
                         ? (uint64_t)response->heartbeat_interval_ms * CORE_MS
                         : (uint64_t)settings_of(m)->session_timeout_ms * CORE_MS / 4;
    m->heartbeat_ns = member_next_heartbeat_ns(m);
    core_log(core, FLOTILLA_LOG_INFO, "msg=\"%s\" group=%s member=%s epoch=%lld node=%u",
             is_new ? "joined" : "joined again", settings_of(m)->group, m->id, (long long)m->epoch,
             m->endpoint->node_id);
}

/* ---- heartbeats ---- */

static void member_send_heartbeat(struct core_member *m)
{
    struct core *core = core_of(m);
    Flotilla__GroupHeartbeatRequest heartbeat = FLOTILLA__GROUP_HEARTBEAT_REQUEST__INIT;
    Flotilla__GroupPartitions **owned = NULL;

    if (!m->must_report_owned && (core->now < m->heartbeat_ns || m->heartbeat.endpoint != NULL))
        return;
    /* An ownership report must not wait for the response to an earlier heartbeat. */
    core_request_abandon(&m->heartbeat);
    heartbeat.group = (char *)settings_of(m)->group;
    heartbeat.member_id = m->id;
    heartbeat.member_epoch = m->epoch;
    heartbeat.reports_owned = m->must_report_owned;
    if (m->must_report_owned)
        heartbeat.owned = owned = core_member_owned(m, &heartbeat.n_owned);
    m->must_report_owned = false;
    m->requested_ns = core->now;
    m->heartbeat_ns = member_next_heartbeat_ns(m);
    core_endpoint_request(m->endpoint, &m->heartbeat, FRAME_GROUP_HEARTBEAT, &heartbeat.base, NULL);
    free(owned);
}

static void on_heartbeat(struct core *core, struct core_request *request, int status,
                         const struct core_frame *frame)
{
    struct core_member *m = container_of(request, struct core_member, heartbeat);

    core_work_queue(core, &m->work);
    if (status != 0)
        return;
    const Flotilla__Status *error = response_error(core, frame);
    if (error != NULL)
        member_on_error(m, error);
    else
        m->lease_start_ns = m->requested_ns;
}

/* ---- assignments ---- */

static struct core_member *member_find(struct core *core, const char *group, const char *id)
{
    for (struct core_consumer *c = TAILQ_FIRST(&core->consumers); c != NULL; c = TAILQ_NEXT(c, link))
        if (c->member != NULL && strcmp(c->member->id, id) == 0 && strcmp(c->settings.group, group) == 0)
            return c->member;
    return NULL;
}

void core_member_on_assignment(struct core_endpoint *e, const struct core_frame *frame)
{
    struct core *core = e->core;
    Flotilla__GroupAssignment *push = flotilla__group_assignment__unpack(
        arena_allocator(&core->arena), frame->head.header_length, frame->header);

    if (push == NULL) {
        core_endpoint_fail(e, ERR_PROTOCOL, "malformed assignment");
        return;
    }
    struct core_member *m = member_find(core, push->group, push->member_id);
    if (m == NULL || m->endpoint != e)
        return;
    core_work_queue(core, &m->work);
    if (push->status != NULL && push->status->error != 0) {
        member_on_error(m, push->status);
        return;
    }
    /* The coordinator repeats the assignment after it has responded to the join. An earlier one may belong to
     * an abandoned join, and has no lease. */
    if (m->state != MEMBER_IN)
        return;
    m->epoch = push->member_epoch;
    m->is_stable = push->stable;
    core_member_set_targets(m, push->assigned, push->n_assigned);
}

/* ---- state machine ---- */

/* Drops the membership if no join or heartbeat has succeeded within the session timeout. The coordinator
 * expires the same lease independently. */
static void member_check_lease(struct core_member *m)
{
    char why[CORE_MESSAGE_SIZE];
    uint64_t elapsed_ns = core_of(m)->now - m->lease_start_ns;

    if (m->epoch == 0 || elapsed_ns < (uint64_t)settings_of(m)->session_timeout_ms * CORE_MS)
        return;
    snprintf(why, sizeof(why), "no contact with the coordinator for %llu ms (session.timeout.ms=%lld)",
             (unsigned long long)(elapsed_ns / CORE_MS), (long long)settings_of(m)->session_timeout_ms);
    member_lose(m, why);
}

/* Returns when the coordinator may remove a member that has lost its connection, or UINT64_MAX if the session
 * lease alone applies. The member does not know the node's default, so grace.ms=0 suspends it at once. */
static uint64_t member_grace_deadline(const struct core_member *m)
{
    if (m->state != MEMBER_JOINING || m->epoch == 0 || settings_of(m)->instance_id[0] != '\0')
        return UINT64_MAX;
    return m->detached_ns + (uint64_t)settings_of(m)->grace_ms * CORE_MS;
}

/* The member cannot tell a coordinator that has failed from one that has moved its partitions, so it neither
 * delivers their records nor gives them up. */
static void member_check_grace(struct core_member *m)
{
    if (core_of(m)->now < member_grace_deadline(m))
        return;
    core_log(core_of(m), FLOTILLA_LOG_WARNING,
             "msg=\"reading is suspended until the coordinator responds\" group=%s member=%s grace_ms=%lld",
             settings_of(m)->group, m->id, (long long)settings_of(m)->grace_ms);
    member_enter(m, MEMBER_SUSPENDED);
}

/* Detaches the member if its connection was lost or the coordinator has moved. The member then rejoins with
 * the same id. */
static void member_check_coordinator(struct core_member *m)
{
    struct core_endpoint *e = m->endpoint;
    const struct core_topic *t = m->coordinator;

    if (e == NULL)
        return;
    if (e->state == ENDPOINT_READY) {
        const struct core_leader *leader = t != NULL && m->coordinator_partition < t->partition_count
                                               ? &t->leaders[m->coordinator_partition]
                                               : NULL;
        if (leader == NULL || leader->node_id == 0 || leader->is_stale || leader->node_id == e->node_id)
            return;
    }
    core_member_detach(m);
}

static bool member_awaits_response(const struct core_member *m)
{
    return m->join.endpoint != NULL || m->heartbeat.endpoint != NULL;
}

static void member_check_stalled(struct core_member *m)
{
    if (member_awaits_response(m) && core_of(m)->now >= m->requested_ns + STALL_MS * CORE_MS)
        core_metadata_need(core_of(m));
}

static void earlier(uint64_t *next, uint64_t at)
{
    if (at < *next)
        *next = at;
}

static uint64_t member_next_deadline_ns(const struct core_member *m)
{
    uint64_t now = core_of(m)->now;
    uint64_t next = member_poll_deadline(m);

    if (m->state == MEMBER_POLL_EXPIRED)
        return UINT64_MAX;
    if (m->epoch > 0)
        earlier(&next, m->lease_start_ns + (uint64_t)settings_of(m)->session_timeout_ms * CORE_MS);
    earlier(&next, member_grace_deadline(m));
    if (m->is_leaving)
        earlier(&next, m->leave_deadline_ns);
    if (m->retry_ns > now)
        earlier(&next, m->retry_ns);
    if (member_awaits_response(m))
        earlier(&next, now + STALL_MS * CORE_MS);
    else if (m->state == MEMBER_IN)
        earlier(&next, m->heartbeat_ns);
    return next;
}

static void member_run(struct core *core, struct core_work *work)
{
    struct core_member *m = container_of(work, struct core_member, work);

    if (m->state == MEMBER_OUT)
        return;
    member_check_polls(m);
    member_check_lease(m);
    core_member_reconcile(m);
    if (m->is_leaving && (core_member_owns_nothing(m) || core->now >= m->leave_deadline_ns)) {
        member_finish_leave(m);
        return;
    }
    member_check_coordinator(m);
    member_check_grace(m);
    if (m->state == MEMBER_JOINING || m->state == MEMBER_SUSPENDED)
        member_join(m);
    if (m->state == MEMBER_IN)
        member_send_heartbeat(m);
    member_check_stalled(m);
    uint64_t next = member_next_deadline_ns(m);
    if (next == UINT64_MAX)
        core_timer_clear(&core->timers, &m->timer);
    else
        core_timer_set(&core->timers, &m->timer, next);
}

static void member_on_timer(struct core *core, struct core_timer *timer)
{
    struct core_member *m = container_of(timer, struct core_member, timer);

    core_work_queue(core, &m->work);
}

void core_member_init(struct core_member *m, struct core_consumer *consumer)
{
    m->consumer = consumer;
    m->work.run = member_run;
    m->timer.cb = member_on_timer;
    m->join.done = on_join;
    m->heartbeat.done = on_heartbeat;
    m->state = MEMBER_OUT;
}

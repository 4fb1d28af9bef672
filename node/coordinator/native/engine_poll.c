/* Serves the members that poll for their assignments (KIP-848).
 *
 * Such a member learns of an assignment only from a response, takes it up some time later, and reports its
 * partitions only when they change. The coordinator therefore tracks the partitions that the member may hold:
 * a response adds to them, and only a report removes from them. A revoked partition moves on as soon as it is
 * not among them, which is immediately if no response has named it.
 *
 * A transition decides by that set. No response is sent while a transition is in flight, because it could
 * name a partition that the transition gives to another member.
 *
 * One response either takes partitions away or adds some, as in Kafka. librdkafka may otherwise take up the
 * added ones after its application has unsubscribed. */
#include "node/base/assert.h"
#include "node/coordinator/native/engine_internal.h"
#include "node/coordinator/native/topic_regex.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <string.h>

enum {
    DEFAULT_INTERVAL_MS = 250,
    RECONCILING_INTERVAL_MS = 50, /* Until a member has its target assignment. */
    KAFKA_INTERVAL_MS = 5000,     /* Kafka's default. */
};

/* ---- the partitions that a member may hold ---- */

void poller_load(struct poller *p, const struct member_assignment *share)
{
    p->sent_epoch = share->epoch;
    partition_set_copy(&p->sent, &share->assigned);
    partition_set_copy(&p->may_hold, &share->assigned);
    partition_set_add(&p->may_hold, &share->revoking);
}

void poller_close(struct poller *p)
{
    partition_set_close(&p->sent);
    partition_set_close(&p->may_hold);
    partition_set_close(&p->report);
    *p = (struct poller){0};
}

bool poller_has_epoch(const Flotilla__MemberValue *value, const struct member_assignment *share,
                      int64_t epoch)
{
    return !value->is_away && epoch >= value->joined_epoch && epoch <= share->epoch;
}

/* Keeps only the partitions of the report that the member owns, which limits its size. */
static void store_report(struct poller *p, const struct member_assignment *share,
                         const struct partition_set *owned)
{
    struct partition_set revoking = {0};
    partition_set_close(&p->report);
    partition_set_common(&share->assigned, owned, &p->report);
    partition_set_common(&share->revoking, owned, &revoking);
    partition_set_add(&p->report, &revoking);
    partition_set_close(&revoking);
}

static void accept_report(struct poller *p, int64_t epoch)
{
    /* Until the last assignment has reached the member, it may take up any earlier one. */
    if (epoch < p->sent_epoch)
        return;
    partition_set_close(&p->may_hold);
    partition_set_copy(&p->may_hold, &p->report);
    partition_set_add(&p->may_hold, &p->sent);
}

/* Returns true if the member's last report should count again. A member that loses a partition before it has
 * taken it up sees no change, and sends no new report. A member that is only slow looks the same, so the
 * engine first waits for as long as it would wait for a silent member. */
static bool report_is_overdue(const struct member_session *s, const struct consumer_member *m,
                              uint64_t now_ms)
{
    uint64_t wait_ms = m->value->revocation_timeout_ms / 2;
    if (wait_ms > m->value->session_timeout_ms)
        wait_ms = m->value->session_timeout_ms;
    return m->share.revoking.count > 0 && now_ms >= s->revoking_since_ms + wait_ms;
}

static bool lacks_report(const struct member_session *s)
{
    return sm_is(&s->sm, MEMBER_SESSION_INHERITED);
}

static void record_heartbeat(struct member_session *s, const struct consumer_member *m,
                             const struct engine_poll *poll, uint64_t now_ms)
{
    struct poller *p = &s->poller;
    s->last_seen_ms = now_ms;
    if (poll->epoch < p->seen_epoch)
        return; /* A later heartbeat on another connection has overtaken this one. */
    p->seen_epoch = poll->epoch;

    if (poll->has_owned) {
        store_report(p, &m->share, &poll->owned);
        if (lacks_report(s))
            session_start_polling(s);
    }
    if (poll->has_owned || (!lacks_report(s) && report_is_overdue(s, m, now_ms)))
        accept_report(p, poll->epoch);
}

static bool has_released(const struct poller *p, const struct member_assignment *share)
{
    for (size_t i = 0; i < share->revoking.count; i++)
        if (!partition_set_has(&p->may_hold, &share->revoking.items[i]))
            return true;
    return false;
}

/* ---- responses ---- */

/* Returns true if the poll has all fields. A client sends those after an error, to get its assignment. */
static bool is_full(const struct engine_poll *poll)
{
    return poll->revocation_timeout_ms != 0 && (poll->has_topics || poll->regex != NULL) && poll->has_owned;
}

static void send_assignment(struct poller *p, const struct member_assignment *share, struct engine_poll *poll)
{
    poll->has_assignment = true;
    partition_set_copy(&poll->assigned, &share->assigned);
    if (partition_set_equal(&p->sent, &share->assigned))
        return;
    partition_set_close(&p->sent);
    partition_set_copy(&p->sent, &share->assigned);
    partition_set_add(&p->may_hold, &share->assigned);
    p->sent_epoch = share->epoch;
}

/* Short intervals make rebalances fast. But a client that uses the interval as a timeout closes its
 * connection to a slower coordinator again and again, and so fetches without ever committing. No response
 * reaches it then, so its interval must be long from the start (decision 30). */
static uint32_t interval_ms(const struct engine_settings *settings, const struct consumer_member *m,
                            const struct engine_poll *poll)
{
    uint64_t ms = settings->poll_interval_ms;
    if (ms == 0)
        ms = poll->interval_is_timeout ? KAFKA_INTERVAL_MS : DEFAULT_INTERVAL_MS;
    if (!poll->interval_is_timeout && !member_assignment_is_settled(&m->share))
        ms = min_u64(ms, RECONCILING_INTERVAL_MS);
    return (uint32_t)min_u64(ms, m->value->session_timeout_ms / 3);
}

static void respond_to_member(struct member_session *s, const struct consumer_member *m,
                              struct engine_poll *poll)
{
    const struct engine *e = s->group->engine;
    ASSERT(s->group->transition == NULL); /* It could give the partitions to another member. */

    if (pattern_is_too_complex(pattern_find(s->group, m->value))) {
        e->effects.polled(e->data, poll, ERR_INVALID_PATTERN, REGEX_UNDECIDED_MESSAGE);
    } else if (m->share.epoch > INT32_MAX) {
        e->effects.polled(e->data, poll, ERR_INVALID_GROUP,
                          "the group's epoch exceeds the 32 bits of Kafka's protocol; use a new group");
    } else {
        poll->new_epoch = (int32_t)m->share.epoch;
        poll->interval_ms = interval_ms(&e->settings, m, poll);
        if (poll->epoch != m->share.epoch || is_full(poll))
            send_assignment(&s->poller, &m->share, poll);
        e->effects.polled(e->data, poll, 0, NULL);
    }
}

void poll_complete(struct engine_group *g, const struct event *event, uint64_t now_ms)
{
    const struct engine *e = g->engine;
    const struct consumer_member *m = engine_find_member(e, g->name, event->member_id);
    struct member_session *s = session_find(g, event->member_id);
    event->poll->new_epoch = event->poll->epoch;
    if (event->status != 0 || event->poll->epoch < 0) {
        e->effects.polled(e->data, event->poll, event->status, event->message);
    } else if (m == NULL || s == NULL) { /* The same transition removed the member. */
        e->effects.polled(e->data, event->poll, ERR_UNKNOWN_MEMBER, NULL);
    } else {
        s->last_seen_ms = now_ms;
        respond_to_member(s, m, event->poll);
    }
}

/* ---- requests ---- */

static void update_text(char **field, const char *text)
{
    if (text != NULL)
        *field = (char *)(uintptr_t)text;
}

/* Returns `value` with the poll's changes. The result points into both arguments. */
static Flotilla__MemberValue updated(Flotilla__MemberValue value, const struct engine_poll *poll)
{
    update_text(&value.client_id, poll->client_id);
    update_text(&value.host, poll->host);
    update_text(&value.user, poll->user);
    update_text(&value.roles, poll->roles);
    update_text(&value.rack, poll->rack);
    update_text(&value.regex, poll->regex);
    update_text(&value.assignor, poll->assignor);
    if (poll->revocation_timeout_ms != 0)
        value.revocation_timeout_ms = poll->revocation_timeout_ms;
    if (poll->has_topics) {
        value.topics = poll->topics;
        value.n_topics = poll->topic_count;
    }
    value.is_away = poll->epoch == POLL_STEP_AWAY;
    return value;
}

/* Returns false if the poll cannot change the member's value, which spares most heartbeats a comparison. */
static bool may_update(const Flotilla__MemberValue *value, const struct engine_poll *poll)
{
    return poll->rack != NULL || poll->regex != NULL || poll->assignor != NULL || poll->has_topics ||
           poll->revocation_timeout_ms != 0 || poll->epoch == POLL_STEP_AWAY ||
           strcmp(poll->user, value->user) != 0 || strcmp(poll->roles, value->roles) != 0 ||
           strcmp(poll->host, value->host) != 0;
}

static Flotilla__MemberValue value_of_join(const struct engine_settings *settings,
                                           const struct engine_poll *poll)
{
    Flotilla__MemberValue value = FLOTILLA__MEMBER_VALUE__INIT;
    value.polls = true;
    value.session_timeout_ms = settings->poll_session_timeout_ms;
    value.revocation_timeout_ms = settings->revocation_timeout_ms;
    update_text(&value.instance_id, poll->instance_id);
    return updated(value, poll);
}

static enum event_kind kind_of(const struct engine_poll *poll)
{
    if (poll->epoch == POLL_JOIN)
        return EVENT_JOIN;
    return poll->epoch == POLL_LEAVE ? EVENT_LEAVE : EVENT_HEARTBEAT;
}

/* Queues the poll for the next transition. `value` is the member's new value, or NULL. */
static bool queue(struct engine *e, const char *group, struct engine_poll *poll,
                  const Flotilla__MemberValue *value, uint64_t now_ms)
{
    Flotilla__MemberValue *copy = value != NULL ? member_value_copy(value) : NULL;
    if (value != NULL && copy == NULL) {
        e->effects.polled(e->data, poll, ERR_INVALID_ARGUMENT, "a string is not valid UTF-8");
        return false;
    }

    enum event_kind kind = kind_of(poll);
    struct event *event = engine_add_event(e, group, kind, poll->member_id,
                                           now_ms + (kind == EVENT_JOIN ? ENGINE_BATCH_MS : 0));
    event->poll = poll;
    event->value = copy;
    return true;
}

/* Returns the sender of a heartbeat or POLL_STEP_AWAY, or NULL if the transition must find an error. */
static const struct consumer_member *find_sender(const struct engine *e, const char *group,
                                                 const struct engine_poll *poll)
{
    const struct consumer_member *m = engine_find_member(e, group, poll->member_id);
    if (m == NULL || !member_uses_kip_848(m->value) ||
        (poll->instance_id != NULL && strcmp(poll->instance_id, m->value->instance_id) != 0))
        return NULL;
    return poll->epoch == POLL_STEP_AWAY || poller_has_epoch(m->value, &m->share, poll->epoch) ? m : NULL;
}

bool engine_poll(struct engine *e, const char *group, struct engine_poll *poll, struct engine_time time)
{
    if (poll->epoch == POLL_JOIN) {
        const Flotilla__MemberValue value = value_of_join(&e->settings, poll);
        return queue(e, group, poll, &value, time.now_ms);
    }
    const struct consumer_member *m = find_sender(e, group, poll);
    struct engine_group *g = engine_group_find(e, group);
    struct member_session *s = m != NULL && g != NULL ? session_find(g, m->id) : NULL;
    if (s == NULL)
        return queue(e, group, poll, NULL, time.now_ms);

    record_heartbeat(s, m, poll, time.now_ms);
    if (poll->epoch > 0 && lacks_report(s) && report_is_overdue(s, m, time.now_ms)) {
        /* The member did not notice that its coordinator restarted. An error makes it repeat its report. */
        e->effects.polled(e->data, poll, ERR_COORDINATOR_LOADING, NULL);
        return false;
    }
    const Flotilla__MemberValue value = updated(*m->value, poll);
    bool has_fields = may_update(m->value, poll);
    if (poll->epoch == POLL_STEP_AWAY || g->transition != NULL || !list_empty(&g->events) ||
        has_released(&s->poller, &m->share) || (has_fields && !member_value_equal(&value, m->value)))
        return queue(e, group, poll, has_fields ? &value : NULL, time.now_ms);
    respond_to_member(s, m, poll);
    return false;
}

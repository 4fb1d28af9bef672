/* Routes departures and assigns their sequence numbers.
 *
 * A queue can have millions of departures, and the table holds only a window of them. Each queue therefore
 * has a sweep, a cursor that visits its departures in offset order. The sweep waits at a message whose target
 * has no capacity. If that target has stalled, the sweep passes over its messages to reach those of other
 * targets, and the target gets no new legs until the sweep has restarted. Both rules keep messages in order.
 *
 * New departures can appear behind a sweep, so it restarts after reaching the end. It first pauses in
 * proportion to the messages that it visited in vain, which limits the CPU time that a stalled target costs.
 */
#include "node/queue/move/mover_internal.h"

#include "node/cluster/metadata/queues/policies.h"
#include "node/cluster/metadata/queues/subscription.h"
#include "node/env/sabotage.h"
#include "node/security/access_policy.h"
#include "proto/amqp/policy.h"
#include "proto/partitioner.h"
#include "proto/queue/policy.h"
#include "proto/queue/profile.h"
#include "proto/queue/stream_record.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum {
    VISITS_PER_PLAN = 4096,
    VISITS_PER_SWEEP = 1024, /* In one plan. */
    PAUSE_PER_VISIT_US = 20,
    STALL_MS = 1000,
    UNPAID_COST_MAX = 100 * 1000, /* As in pace.h. */
    LEG_COST = 500,
    PARSE_BYTE_COST = 20,
    POSTPONED_RETRY_MS = 1000,
    WARNING_INTERVAL_MS = 60 * 1000,
    /* Once the table has this many legs, each target is limited to its reserve, so stalled targets cannot
     * stop the others. */
    SHARED_LEGS_MAX = 8192,
    TARGET_LEGS_RESERVED = 64,
    TABLE_LEGS_MAX = 32768,
    /* Messages without a key go to the same partition in runs of this length, which makes larger batches. */
    KEYLESS_RUN = 64,
};

struct sweep {
    uint64_t queue_id;
    int64_t offset;
    uint64_t futile_visits;
    uint64_t restart_ms; /* 0 until the sweep has reached the end. */
    bool awaits_dead_letter_queue;
    struct {
        int64_t offset;
        enum queue_obstacle obstacle;
        uint64_t target_queue_id;
    } left_behind; /* The first departure that the sweep could not route. */
    UT_hash_handle hh;
};

enum visit { VISIT_ROUTED, VISIT_PASSED_OVER, VISIT_POSTPONED, VISIT_WAIT };

/* The message that is being routed. */
struct routed {
    struct sweep *sweep;
    const struct departure *departure;
    const struct queue_meta *source;
    const struct move *move; /* Not NULL if the message is routed again. */
    struct slice envelope;
    bool is_dropped; /* The queue keeps no such dead letter. */
};

static bool lacks_route(const struct mover *m, struct move_key key)
{
    struct departure departure;
    const struct move *move = move_table_move(&m->ahead, key);
    return (move == NULL || move->needs_route) && mover_find_departure(m, key, &departure);
}

static bool has_left_behind(const struct mover *m, const struct sweep *sweep)
{
    return sweep->left_behind.obstacle != OBSTACLE_NONE &&
           lacks_route(m, (struct move_key){sweep->queue_id, sweep->left_behind.offset});
}

/* Records why the message cannot be routed now. `target_queue_id` may be 0. */
static void leave_behind(const struct mover *m, const struct routed *r, enum queue_obstacle obstacle,
                         uint64_t target_queue_id)
{
    struct sweep *sweep = r->sweep;
    if (sweep->left_behind.offset < r->departure->offset && has_left_behind(m, sweep))
        return;
    sweep->left_behind.offset = r->departure->offset;
    sweep->left_behind.obstacle = obstacle;
    sweep->left_behind.target_queue_id = target_queue_id;
}

static enum visit postpone(const struct mover *m, const struct routed *r, enum queue_obstacle obstacle,
                           uint64_t target_queue_id)
{
    leave_behind(m, r, obstacle, target_queue_id);
    return VISIT_POSTPONED;
}

/* ---- choosing the targets ---- */

static struct leg_assignment *chosen_legs(const struct mover *m)
{
    return (struct leg_assignment *)(void *)m->legs.data;
}

static size_t chosen_count(const struct mover *m)
{
    return m->legs.size / sizeof(struct leg_assignment);
}

static uint64_t input_log(const struct mover *m, const struct queue_meta *q, uint32_t partition)
{
    return env_sabotaged(m->log->env, SABOTAGE_REDRIVEN_TO_TOPIC)
               ? queue_log_id(mover_metadata(m), q, partition)
               : queue_input_log_id(mover_metadata(m), q, partition);
}

static uint64_t choose_log(const struct mover *m, const struct queue_meta *q)
{
    const struct record *record = &m->letter.record;
    uint32_t count = queue_partition_count(mover_metadata(m), q);
    return input_log(m, q,
                     record->key != NULL
                         ? partition_for_key(record->key, record->key_size, count)
                         : (uint32_t)(((uint64_t)record->offset / KEYLESS_RUN + m->log->partition) % count));
}

/* Returns true if a leg from an earlier routing reaches the log. */
static bool has_leg_to(const struct routed *r, uint64_t log_id, bool is_advisory)
{
    for (const struct leg *leg = r->move != NULL ? r->move->legs : NULL; leg != NULL; leg = leg->next)
        if (leg->target->log_id == log_id && leg->is_advisory == is_advisory)
            return true;
    return false;
}

bool mover_may_warn(struct mover *m)
{
    if (mover_now_ms(m) < m->next_warning_ms)
        return false;
    m->next_warning_ms = mover_now_ms(m) + WARNING_INTERVAL_MS;
    return true;
}

/* Compaction would delete a letter without a key. */
static bool lacks_key_for(struct mover *m, const struct routed *r, const struct queue_meta *q)
{
    char queue[2 * QUEUE_NAME_MAX], stream[2 * QUEUE_NAME_MAX];
    if (q->storage != QUEUE_STREAM || m->letter.record.key != NULL ||
        !topic_config_compacts(&metadata_topic_by_id(mover_metadata(m), q->topic_id)->config))
        return false;
    if (mover_may_warn(m))
        LOG(m->runtime->logger, LOG_WARN, "a dead letter waits because a compacted stream needs a key",
            "queue=%s offset=%lld stream=%s", logger_quote(queue, sizeof(queue), r->source->name),
            (long long)r->departure->offset, logger_quote(stream, sizeof(stream), q->name));
    return true;
}

/* The stream would reject the letter forever, or remove it together with all its other messages. */
static bool is_too_large_for(struct mover *m, const struct routed *r, const struct queue_meta *q)
{
    char queue[2 * QUEUE_NAME_MAX], stream[2 * QUEUE_NAME_MAX];
    if (q->storage != QUEUE_STREAM)
        return false;
    const struct topic_meta *topic = metadata_topic_by_id(mover_metadata(m), q->topic_id);
    if (!topic_config_is_indexed(&topic->config) || topic->config.retention_bytes < 0)
        return false;
    struct stream_record letter;
    stream_record_of(&m->letter.record, topic->name, &letter);
    uint32_t size = stream_record_size(&letter, topic->config.counts_as_memory);
    if (size < topic->config.retention_bytes)
        return false;
    if (mover_may_warn(m))
        LOG(m->runtime->logger, LOG_WARN,
            "a dead letter waits because it exceeds its stream's retention.bytes",
            "queue=%s offset=%lld stream=%s bytes=%u", logger_quote(queue, sizeof(queue), r->source->name),
            (long long)r->departure->offset, logger_quote(stream, sizeof(stream), q->name), size);
    return true;
}

/* The client that sent a dead letter is unknown, so only a denial for clients with TLS can apply. `topic` is
 * the SNS topic on whose behalf the letter moves, or NULL. */
static bool denies(struct mover *m, const struct queue_meta *q, enum acl_operation operation,
                   const char *topic)
{
    const struct access_policy policy = {ACCESS_POLICY_QUEUE, q->name, q->settings.access_policy};
    if (policy.text == NULL)
        return false;
    m->unpaid_cost += strlen(policy.text) * PARSE_BYTE_COST;
    const struct access_policy_caller caller = {.is_encrypted = true, .source_topic = topic};
    return (access_policy_denied(&policy, &caller) & 1u << operation) != 0;
}

/* The settings that take the message out may be older than the Policy, or even than the queue. */
static bool is_kept_by_source(struct mover *m, const struct routed *r)
{
    char queue[2 * QUEUE_NAME_MAX];
    if (r->departure->reason == 0 || !denies(m, r->source, ACL_READ, NULL))
        return false;
    if (mover_may_warn(m))
        LOG(m->runtime->logger, LOG_WARN, "a dead letter waits because its queue denies reading",
            "queue=%s offset=%lld", logger_quote(queue, sizeof(queue), r->source->name),
            (long long)r->departure->offset);
    return true;
}

/* A definition that names the queue is rejected, but its policies may be newer, and anybody who may write to
 * an exchange reaches its queues. The queue of an HTTP subscription sends as its topic. */
static bool is_rejected_by(struct mover *m, const struct routed *r, const struct queue_meta *q)
{
    char queue[2 * QUEUE_NAME_MAX], target[2 * QUEUE_NAME_MAX];
    if (r->departure->reason == 0)
        return false;
    const char *sources = q->settings.redrive_allow_policy;
    m->unpaid_cost += sources != NULL ? strlen(sources) * PARSE_BYTE_COST : 0;
    const char *topic = r->source->settings.subscription_of;
    bool is_from_topic =
        topic != NULL && r->envelope.size == 0 &&
        metadata_subscription(mover_metadata(m), r->source->vhost, topic, r->source->name) != NULL;
    if (redrive_policy_allows(sources, r->source->name) &&
        (is_from_topic || !denies(m, q, ACL_WRITE, NULL)) &&
        (topic == NULL || !denies(m, q, ACL_WRITE, topic)))
        return false;
    if (mover_may_warn(m))
        LOG(m->runtime->logger, LOG_WARN, "a dead letter waits because its target does not allow the source",
            "queue=%s offset=%lld target=%s", logger_quote(queue, sizeof(queue), r->source->name),
            (long long)r->departure->offset, logger_quote(target, sizeof(target), q->name));
    return true;
}

/* Reports a letter that loses its subject. Returns true if it must wait, because such letters share the
 * stream's name, and the limit of that subject would delete the earlier ones. */
static bool lacks_subject_for(struct mover *m, const struct routed *r, const struct queue_meta *q)
{
    char queue[2 * QUEUE_NAME_MAX], stream[2 * QUEUE_NAME_MAX];
    if (q->storage != QUEUE_STREAM || message_header(&m->letter.record, HEADER_ROUTING_KEY) == NULL)
        return false;
    const struct topic_meta *topic = metadata_topic_by_id(mover_metadata(m), q->topic_id);
    if (mover_target_of(m, topic->partitions[0].raft_group_id) != LETTER_TO_GUARDED_SUBJECTS)
        return false;
    bool must_wait = topic->config.retention_subject_messages > 0;
    if (must_wait && mover_may_warn(m))
        LOG(m->runtime->logger, LOG_WARN, "a dead letter waits because its stream limits each subject",
            "queue=%s offset=%lld stream=%s", logger_quote(queue, sizeof(queue), r->source->name),
            (long long)r->departure->offset, logger_quote(stream, sizeof(stream), q->name));
    if (!must_wait && mover_may_warn(m))
        LOG(m->runtime->logger, LOG_WARN, "a dead letter enters a stream without its subject",
            "queue=%s offset=%lld stream=%s", logger_quote(queue, sizeof(queue), r->source->name),
            (long long)r->departure->offset, logger_quote(stream, sizeof(stream), q->name));
    return must_wait;
}

static bool is_withheld(const struct mover *m, const struct queue_meta *source,
                        const struct queue_meta *target)
{
    struct forwarding own = {source->dead_letter_author, source->vhost, source, .to_queue = target},
                      inherited = own;
    inherited.author = policy_author(source->policy);
    return guard_stops(m->runtime->guard, &own) || guard_stops(m->runtime->guard, &inherited);
}

struct vhost_view {
    const struct metadata *metadata;
    const char *vhost;
};

static bool readmits_exhausted(const void *data, const char *queue)
{
    const struct vhost_view *view = data;
    const struct queue_meta *q = metadata_queue(view->metadata, view->vhost, queue);
    return q == NULL || !queue_profile_of(&q->management, &q->settings).bars_exhausted;
}

/* Returns VISIT_ROUTED, unless the queue cannot take the message yet. */
static enum visit choose_queue(struct mover *m, const struct routed *r, const struct queue_meta *q)
{
    if (r->departure->reason != 0 &&
        letter_completes_cycle(&m->letter, q->name, readmits_exhausted,
                               &(struct vhost_view){mover_metadata(m), q->vhost}))
        return VISIT_ROUTED;
    /* The cluster trusts what is in its own queues, and a right on all names does not cover them. */
    if (r->departure->reason != 0 && queue_name_is_internal(q->name) &&
        !queue_name_is_internal(r->source->name))
        return VISIT_ROUTED;
    if (r->departure->reason != 0 && is_withheld(m, r->source, q))
        return postpone(m, r, OBSTACLE_SOURCE_DENIES, 0);
    if (queue_inbox_breaks_order(q, &m->letter.record))
        return postpone(m, r, OBSTACLE_TARGET_ORDERS_KEYS, q->id);
    if (lacks_key_for(m, r, q))
        return postpone(m, r, OBSTACLE_TARGET_NEEDS_KEY, q->id);
    if (is_too_large_for(m, r, q))
        return postpone(m, r, OBSTACLE_TARGET_TOO_SMALL, q->id);
    if (is_rejected_by(m, r, q))
        return postpone(m, r, OBSTACLE_TARGET_DENIES, q->id);
    if (lacks_subject_for(m, r, q))
        return postpone(m, r, OBSTACLE_TARGET_NEEDS_SUBJECT, q->id);
    struct leg_assignment leg = {.log_id = choose_log(m, q)};
    if (leg.log_id == 0) {
        m->runtime->create_inbox(m->runtime->data, q->id);
        leave_behind(m, r, OBSTACLE_TARGET_MISSING, q->id);
        return VISIT_WAIT;
    }
    if (!has_leg_to(r, leg.log_id, false))
        bytes_append(&m->legs, &leg, sizeof(leg));
    return VISIT_ROUTED;
}

/* Keeps a message whose routing exceeds the limit, until its bindings have become simpler. */
static enum visit pass_over_costly(struct mover *m, const struct routed *r)
{
    char queue[2 * QUEUE_NAME_MAX], exchange[2 * QUEUE_NAME_MAX];
    if (mover_may_warn(m))
        LOG(m->runtime->logger, LOG_WARN, "a dead letter waits because routing it takes too long",
            "queue=%s offset=%lld exchange=%s", logger_quote(queue, sizeof(queue), r->source->name),
            (long long)r->departure->offset, logger_quote(exchange, sizeof(exchange), m->letter.exchange));
    return postpone(m, r, OBSTACLE_ROUTE_TOO_COSTLY, 0);
}

/* Only a publish gets the envelopes of an SNS topic, and the checks of its policies (decision 147). */
static enum visit pass_over_topic(struct mover *m, const struct routed *r)
{
    char queue[2 * QUEUE_NAME_MAX], exchange[2 * QUEUE_NAME_MAX];
    if (mover_may_warn(m))
        LOG(m->runtime->logger, LOG_WARN, "a dead letter waits because its route has a notification exchange",
            "queue=%s offset=%lld exchange=%s", logger_quote(queue, sizeof(queue), r->source->name),
            (long long)r->departure->offset, logger_quote(exchange, sizeof(exchange), m->letter.exchange));
    return postpone(m, r, OBSTACLE_ROUTE_TO_SUBSCRIPTION, 0);
}

/* Lets a letter that reaches no queue be dropped, unless its source asks to keep it. */
static enum visit visit_unroutable(struct mover *m, const struct routed *r)
{
    char queue[2 * QUEUE_NAME_MAX], exchange[2 * QUEUE_NAME_MAX];
    const struct queue_meta *q = r->source;
    if (!rabbitmq_keeps_unroutable(&q->settings, q->declaration.data, q->declaration.size, q->policy))
        return VISIT_ROUTED;
    if (mover_may_warn(m))
        LOG(m->runtime->logger, LOG_WARN, "a dead letter waits because it has no route, or only a cycle",
            "queue=%s offset=%lld exchange=%s", logger_quote(queue, sizeof(queue), q->name),
            (long long)r->departure->offset, logger_quote(exchange, sizeof(exchange), m->letter.exchange));
    return postpone(m, r, OBSTACLE_ROUTE_MISSING, 0);
}

/* Returns VISIT_ROUTED if it has chosen all queues. */
static enum visit choose_by_exchange(struct mover *m, const struct routed *r)
{
    struct routing_input input = {.vhost = r->source->vhost,
                                  .exchange = m->letter.exchange,
                                  .routing_keys = m->letter.routing_keys,
                                  .routing_key_count = m->letter.routing_key_count,
                                  .record = &m->letter.record};
    enum visit result = VISIT_ROUTED;
    m->routing.guard = m->runtime->guard;
    int status = metadata_route(mover_metadata(m), &input, &m->routing);
    m->unpaid_cost += m->routing.cost + m->routing.count * (LEG_COST + m->letter.record.header_count * 10);
    if (status == ERR_TOO_LARGE || m->routing.undecided_count > 0)
        return pass_over_costly(m, r);
    if (m->routing.subscription_count + m->routing.filtered_count > 0)
        return pass_over_topic(m, r);
    for (size_t i = 0; i < m->routing.count; i++) {
        enum visit visit = choose_queue(m, r, m->routing.queues[i]);
        result = visit != VISIT_ROUTED ? visit : result;
    }
    bool has_target = chosen_count(m) > 0 || r->move != NULL;
    return result == VISIT_ROUTED && !has_target ? visit_unroutable(m, r) : result;
}

/* Adds the last leg. */
static void choose_advisory(struct mover *m, const struct routed *r)
{
    struct leg_assignment leg = {move_advisory_target(m, r->departure, r->source), .is_advisory = true};
    if (leg.log_id != 0 && !has_leg_to(r, leg.log_id, true))
        bytes_append(&m->legs, &leg, sizeof(leg));
}

/* ---- assigning sequence numbers ---- */

/* Returns VISIT_ROUTED if all chosen targets can take another leg. */
static enum visit check_capacity(struct mover *m, const struct routed *r)
{
    size_t limit = m->ahead.leg_count < SHARED_LEGS_MAX ? TARGET_LEGS_MAX : TARGET_LEGS_RESERVED;
    enum visit visit = m->ahead.leg_count < TABLE_LEGS_MAX ? VISIT_ROUTED : VISIT_WAIT;
    for (size_t i = 0; i < chosen_count(m); i++) {
        struct move_target *target = move_table_target(&m->ahead, chosen_legs(m)[i].log_id);
        if (target == NULL || (target->unconfirmed_count < limit && !target->progress.is_passed_over))
            continue;
        if (target->progress.is_passed_over || mover_now_ms(m) - target->progress.progress_ms >= STALL_MS) {
            uint64_t target_queue_id;
            enum queue_obstacle obstacle = move_waits_obstacle(m, target, &target_queue_id);
            leave_behind(m, r, obstacle, target_queue_id);
            target->progress.is_passed_over = true;
            return VISIT_PASSED_OVER;
        }
        visit = VISIT_WAIT;
    }
    return visit;
}

static void assign(struct mover *m, const struct routed *r, struct move_key key)
{
    struct leg_assignment *legs = chosen_legs(m);
    size_t count = chosen_count(m);
    if (count > MOVE_LEGS_MAX) {
        LOG(m->runtime->logger, LOG_WARN, "dead letter matches too many queues; the others get no copy",
            "log=%s offset=%lld queues=%zu limit=%d", m->log->name, (long long)key.offset, count,
            MOVE_LEGS_MAX);
        count = MOVE_LEGS_MAX;
    }
    for (size_t i = 0; i < count; i++) {
        const struct move_target *target = move_table_target(&m->ahead, legs[i].log_id);
        if (target != NULL && target->last_sequence > m->sequence_base)
            legs[i].sequence = target->last_sequence + 1;
        else
            legs[i].sequence = m->sequence_base + 1;
        for (size_t k = 0; legs[i].is_advisory && k < i; k++) /* That log may get the message too. */
            legs[i].sequence += legs[k].log_id == legs[i].log_id;
    }
    move_put_assign(&m->operations, key, &r->envelope, legs, count);
    mover_apply_ahead(m);
    for (size_t i = 0; i < count; i++) {
        struct move_target *target = move_table_target(&m->ahead, legs[i].log_id);
        if (LIST_ITEM(list_first(&target->unconfirmed), struct leg, node)->sequence == legs[i].sequence)
            target->progress.progress_ms = mover_now_ms(m);
    }
}

/* ---- visiting a departure ---- */

static enum visit finish(struct mover *m, const struct departure *departure, enum move_result result)
{
    mover_finish(m, (struct move_key){departure->queue_id, departure->offset}, result);
    return VISIT_ROUTED;
}

/* Chooses `target`, or the queues of the envelope if that is NULL. It chooses none if the record is gone. */
static enum visit choose_queues(struct mover *m, const struct routed *r, const struct queue_meta *target)
{
    int status = mover_compose(
        m,
        (struct letter_input){.departure = r->departure, .queue = r->source->name, .envelope = &r->envelope});
    if (status != 0)
        return status == RECORD_LOADING ? VISIT_WAIT : VISIT_ROUTED;
    m->unpaid_cost += m->letter.record.header_count * 100;
    if (is_kept_by_source(m, r))
        return postpone(m, r, OBSTACLE_SOURCE_DENIES, 0);
    return target != NULL         ? choose_queue(m, r, target)
           : r->envelope.size > 0 ? choose_by_exchange(m, r)
                                  : VISIT_ROUTED;
}

static enum visit route(struct mover *m, const struct routed *r, const struct queue_meta *target)
{
    bytes_clear(&m->legs);
    enum visit visit = r->is_dropped ? VISIT_ROUTED : choose_queues(m, r, target);
    if (visit != VISIT_ROUTED)
        return visit;
    choose_advisory(m, r);
    if (chosen_count(m) == 0 && r->move == NULL)
        return finish(m, r->departure, r->is_dropped ? MOVE_DISCARDED : MOVE_DROPPED);
    visit = check_capacity(m, r);
    if (visit == VISIT_ROUTED)
        assign(m, r, (struct move_key){r->departure->queue_id, r->departure->offset});
    return visit;
}

static enum visit route_to_attached(struct mover *m, const struct routed *r, const struct queue_meta *target)
{
    const struct departure *d = r->departure;
    int status = mover_compose(m, (struct letter_input){.departure = d,
                                                        .queue = r->source->name,
                                                        .envelope = &r->envelope,
                                                        .target = LETTER_TO_REOPEN});
    if (status != 0)
        return status == RECORD_LOADING ? VISIT_WAIT : finish(m, d, MOVE_DROPPED);
    const struct redrive_route way = redrive_route_of(mover_metadata(m), target, &m->letter.record);
    if (way.rejection != NULL) /* The scan had older metadata. */
        return finish(m, d, MOVE_RETURNED);
    if (way.reopening_log_id == 0)
        return route(m, r, target);
    const struct leg_assignment leg = {way.reopening_log_id, .reopens = true};
    bytes_clear(&m->legs);
    bytes_append(&m->legs, &leg, sizeof(leg));
    enum visit visit = check_capacity(m, r);
    if (visit == VISIT_ROUTED)
        assign(m, r, (struct move_key){d->queue_id, d->offset});
    return visit;
}

static enum visit route_redrive(struct mover *m, const struct routed *r)
{
    uint64_t id = r->departure->target_queue_id;
    const struct queue_meta *target = metadata_queue_by_id(mover_metadata(m), id);
    if (target != NULL)
        return target->storage == QUEUE_ATTACHED ? route_to_attached(m, r, target) : route(m, r, target);
    /* Unless the queue was deleted, this node's metadata is behind that of the previous leader or the client.
     */
    return m->runtime->queue_was_deleted(m->runtime->data, id) ? finish(m, r->departure, MOVE_RETURNED)
                                                               : VISIT_WAIT;
}

static const struct queue_meta *dead_letter_queue_of(const struct mover *m, const struct queue_meta *source)
{
    char name[QUEUE_NAME_MAX + 1];
    queue_dead_letter_name(source->name, &source->settings, name);
    return metadata_queue(mover_metadata(m), source->vhost, name);
}

bool queue_drops_dead(const struct queue_settings *s, enum death_reason reason)
{
    bool is_kept = s->dead_letter_on == DEAD_LETTER_ON_ALL || reason == DEATH_DELIVERY_LIMIT ||
                   (s->dead_letter_on == DEAD_LETTER_ON_FAILED && reason == DEATH_REJECTED);
    return s->dead_letter == DEAD_LETTER_DROP || !is_kept;
}

static bool has_attempts_left(const struct departure *d, const struct queue_settings *s)
{
    return d->reason == DEATH_DELIVERY_LIMIT &&
           (s->max_attempts == QUEUE_NO_LIMIT || d->failures < s->max_attempts);
}

static enum visit route_dead_letter(struct mover *m, struct routed r)
{
    unsigned char envelope[ENVELOPE_MAX];
    const struct queue_settings *s = &r.source->settings;
    /* The leader leaves a drop to the mover while its settings may be outdated. */
    r.is_dropped = queue_drops_dead(s, r.departure->reason);
    if (r.is_dropped)
        return has_attempts_left(r.departure, s) ? finish(m, r.departure, MOVE_RETURNED) : route(m, &r, NULL);
    r.envelope = envelope_of(s, envelope);
    if (s->dead_letter != DEAD_LETTER_QUEUE)
        return route(m, &r, NULL);
    const struct queue_meta *target = dead_letter_queue_of(m, r.source);
    if (target != NULL)
        return route(m, &r, target);
    if (!r.sweep->awaits_dead_letter_queue)
        m->runtime->create_dead_letter_queue(m->runtime->data, r.source->id);
    r.sweep->awaits_dead_letter_queue = true;
    leave_behind(m, &r, OBSTACLE_TARGET_MISSING, 0);
    return VISIT_PASSED_OVER;
}

static enum visit visit_departure(struct mover *m, struct sweep *sweep, const struct queue_meta *source,
                                  const struct departure *departure)
{
    struct routed r = {.sweep = sweep, .departure = departure, .source = source};
    r.move = move_table_move(&m->ahead, (struct move_key){departure->queue_id, departure->offset});
    if (r.move == NULL)
        return departure->reason == 0 ? route_redrive(m, &r) : route_dead_letter(m, r);
    if (!r.move->needs_route)
        return VISIT_PASSED_OVER;
    if (r.move->envelope.size == 0) /* It had an advisory and one more leg. */
        return route_dead_letter(m, r);
    r.envelope = r.move->envelope;
    return route(m, &r, NULL);
}

/* ---- sweeps ---- */

static void restart(struct sweep *sweep)
{
    sweep->offset = 0;
    sweep->futile_visits = 0;
    sweep->restart_ms = 0;
    sweep->awaits_dead_letter_queue = false;
}

static bool should_restart(const struct mover *m, const struct sweep *sweep, const struct queue_meta *source)
{
    if (sweep->restart_ms != 0 && mover_now_ms(m) + 1 >= sweep->restart_ms)
        return true;
    return sweep->awaits_dead_letter_queue &&
           (source->settings.dead_letter != DEAD_LETTER_QUEUE || dead_letter_queue_of(m, source) != NULL);
}

static void on_turn(struct pace *pace)
{
    struct mover *m = container_of(pace, struct mover, pace);
    if (pace_spend(m->log->env, pace, m->unpaid_cost, on_turn))
        m->unpaid_cost = 0;
    mover_wake(m);
}

/* Returns true if the mover may visit another departure. Otherwise its turn schedules a plan. */
static bool pay(struct mover *m)
{
    m->pace.owner = m->log->turn_owner;
    if (m->unpaid_cost > UNPAID_COST_MAX && pace_spend(m->log->env, &m->pace, m->unpaid_cost, on_turn))
        m->unpaid_cost = 0;
    return m->unpaid_cost <= UNPAID_COST_MAX;
}

/* Returns the number of departures that the sweep has visited. */
static unsigned advance(struct mover *m, struct sweep *sweep)
{
    /* Without a definition, either the metadata is behind or the engine is about to drop the queue. */
    const struct queue_meta *source = metadata_queue_by_id(mover_metadata(m), sweep->queue_id);
    if (source == NULL)
        return 0;
    if (should_restart(m, sweep, source))
        restart(sweep);

    unsigned visits = 0;
    for (; visits < VISITS_PER_SWEEP && mover_has_capacity(m); visits++) {
        struct departure departure;
        if (!m->engine.next_departure(m->engine.data, sweep->queue_id, sweep->offset, &departure) ||
            departure.queue_id != sweep->queue_id) {
            if (sweep->restart_ms == 0)
                sweep->restart_ms = mover_now_ms(m) + 1 + sweep->futile_visits * PAUSE_PER_VISIT_US / 1000;
            return visits;
        }
        enum visit visit = pay(m) ? visit_departure(m, sweep, source, &departure) : VISIT_WAIT;
        if (visit == VISIT_WAIT)
            return visits;
        sweep->futile_visits += visit == VISIT_PASSED_OVER;
        sweep->futile_visits += visit == VISIT_POSTPONED ? POSTPONED_RETRY_MS * 1000 / PAUSE_PER_VISIT_US : 0;
        sweep->offset = departure.offset + 1;
    }
    mover_wake(m);
    return visits;
}

static void add_sweeps(struct mover *m)
{
    struct departure departure;
    for (uint64_t id = 0; m->engine.next_departure(m->engine.data, id, 0, &departure); id++) {
        id = departure.queue_id;
        struct sweep *sweep;
        HASH_FIND(hh, m->sweeps, &id, sizeof(id), sweep);
        if (sweep == NULL) {
            sweep = memory_zalloc(sizeof(*sweep));
            sweep->queue_id = id;
            HASH_ADD(hh, m->sweeps, queue_id, sizeof(id), sweep);
        }
    }
}

static bool has_departures(const struct mover *m, uint64_t queue_id)
{
    struct departure departure;
    return m->engine.next_departure(m->engine.data, queue_id, 0, &departure) &&
           departure.queue_id == queue_id;
}

/* Lets a target that was passed over take legs again once it has caught up. */
static void readmit_targets(struct mover *m)
{
    for (struct move_target *target = m->ahead.targets; target != NULL; target = target->hh.next) {
        if (target->progress.is_passed_over && target->unconfirmed_count <= TARGET_LEGS_RESERVED / 2) {
            target->progress.is_passed_over = false;
            move_route_restart(m);
        }
    }
}

void move_route_plan(struct mover *m)
{
    add_sweeps(m);
    if (m->sweeps == NULL || !mover_check_lease(m))
        return;
    readmit_targets(m);

    /* A sweep that has made progress moves to the end, so the queues take turns. */
    unsigned visits = 0;
    struct sweep *next = m->sweeps;
    for (unsigned left = HASH_COUNT(m->sweeps); left > 0; left--) {
        struct sweep *sweep = next;
        next = sweep->hh.next;
        if (visits >= VISITS_PER_PLAN) {
            mover_wake(m);
            break;
        }
        unsigned sweep_visits = advance(m, sweep);
        visits += sweep_visits;
        if (!has_departures(m, sweep->queue_id)) {
            HASH_DEL(m->sweeps, sweep);
            free(sweep);
        } else if (sweep_visits > 0 && next != NULL) {
            HASH_DEL(m->sweeps, sweep);
            HASH_ADD(hh, m->sweeps, queue_id, sizeof(sweep->queue_id), sweep);
        }
    }
}

void move_route_restart(struct mover *m)
{
    for (struct sweep *sweep = m->sweeps; sweep != NULL; sweep = sweep->hh.next)
        restart(sweep);
}

enum queue_obstacle move_route_obstacle(const struct mover *m, uint64_t queue_id, uint64_t *target_queue_id)
{
    const struct sweep *sweep;
    HASH_FIND(hh, m->sweeps, &queue_id, sizeof(queue_id), sweep);
    if (sweep == NULL || !has_left_behind(m, sweep))
        return OBSTACLE_NOT_ROUTED;
    *target_queue_id = sweep->left_behind.target_queue_id;
    return sweep->left_behind.obstacle;
}

void move_route_stop(struct mover *m)
{
    while (m->sweeps != NULL) {
        struct sweep *sweep = m->sweeps;
        HASH_DEL(m->sweeps, sweep);
        free(sweep);
    }
    pace_stop(m->log->env, &m->pace);
    routing_close(&m->routing);
    m->routing = (struct routing){0};
    bytes_close(&m->legs);
}

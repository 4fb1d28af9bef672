/* Chooses the queues and logs that get a copy of a departure. */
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

enum {
    LEG_COST = 500,
    PARSE_BYTE_COST = 20,
    /* Messages without a key go to the same partition in runs of this length, which makes larger batches. */
    KEYLESS_RUN = 64,
};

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

/* Compaction would delete a letter without a key. */
static bool lacks_key_for(struct mover *m, const struct target_request *r, const struct queue_meta *q)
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
static bool is_too_large_for(struct mover *m, const struct target_request *r, const struct queue_meta *q)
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
static bool is_kept_by_source(struct mover *m, const struct target_request *r)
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
static bool is_rejected_by(struct mover *m, const struct target_request *r, const struct queue_meta *q)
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
static bool lacks_subject_for(struct mover *m, const struct target_request *r, const struct queue_meta *q)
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

static enum queue_obstacle obstacle_of(struct mover *m, const struct target_request *r,
                                       const struct queue_meta *q)
{
    if (r->departure->reason != 0 && is_withheld(m, r->source, q))
        return OBSTACLE_SOURCE_DENIES;
    if (queue_inbox_breaks_order(q, &m->letter.record))
        return OBSTACLE_TARGET_ORDERS_KEYS;
    if (lacks_key_for(m, r, q))
        return OBSTACLE_TARGET_NEEDS_KEY;
    if (is_too_large_for(m, r, q))
        return OBSTACLE_TARGET_TOO_SMALL;
    if (is_rejected_by(m, r, q))
        return OBSTACLE_TARGET_DENIES;
    return lacks_subject_for(m, r, q) ? OBSTACLE_TARGET_NEEDS_SUBJECT : OBSTACLE_NONE;
}

static void choose_queue(struct mover *m, const struct target_request *r, const struct queue_meta *q)
{
    if (r->departure->reason != 0 &&
        letter_completes_cycle(&m->letter, q->name, readmits_exhausted,
                               &(struct vhost_view){mover_metadata(m), q->vhost}))
        return;
    /* The cluster trusts what is in its own queues, and a right on all names does not cover them. */
    if (r->departure->reason != 0 && queue_name_is_internal(q->name) &&
        !queue_name_is_internal(r->source->name))
        return;
    struct chosen_target target = {q->id, choose_log(m, q), .obstacle = obstacle_of(m, r, q)};
    if (target.obstacle == OBSTACLE_NONE && target.log_id == 0) {
        m->runtime->create_inbox(m->runtime->data, q->id);
        target.obstacle = OBSTACLE_TARGET_MISSING;
    }
    target.verdict = target.obstacle == OBSTACLE_NONE ? TARGET_ACCEPTS : TARGET_WAITS;
    bytes_append(&m->chosen, &target, sizeof(target));
}

/* Keeps a message whose routing exceeds the limit, until its bindings have become simpler. */
static enum queue_obstacle keep_costly(struct mover *m, const struct target_request *r)
{
    char queue[2 * QUEUE_NAME_MAX], exchange[2 * QUEUE_NAME_MAX];
    if (mover_may_warn(m))
        LOG(m->runtime->logger, LOG_WARN, "a dead letter waits because routing it takes too long",
            "queue=%s offset=%lld exchange=%s", logger_quote(queue, sizeof(queue), r->source->name),
            (long long)r->departure->offset, logger_quote(exchange, sizeof(exchange), m->letter.exchange));
    return OBSTACLE_ROUTE_TOO_COSTLY;
}

/* Only a publish gets the envelopes of an SNS topic, and the checks of its policies (decision 147). */
static enum queue_obstacle keep_for_topic(struct mover *m, const struct target_request *r)
{
    char queue[2 * QUEUE_NAME_MAX], exchange[2 * QUEUE_NAME_MAX];
    if (mover_may_warn(m))
        LOG(m->runtime->logger, LOG_WARN, "a dead letter waits because its route has a notification exchange",
            "queue=%s offset=%lld exchange=%s", logger_quote(queue, sizeof(queue), r->source->name),
            (long long)r->departure->offset, logger_quote(exchange, sizeof(exchange), m->letter.exchange));
    return OBSTACLE_ROUTE_TO_SUBSCRIPTION;
}

/* Lets a letter that reaches no queue be dropped, unless its source asks to keep it. */
static enum queue_obstacle keep_unroutable(struct mover *m, const struct target_request *r)
{
    char queue[2 * QUEUE_NAME_MAX], exchange[2 * QUEUE_NAME_MAX];
    const struct queue_meta *q = r->source;
    if (!rabbitmq_keeps_unroutable(&q->settings, q->declaration.data, q->declaration.size, q->policy))
        return OBSTACLE_NONE;
    if (mover_may_warn(m))
        LOG(m->runtime->logger, LOG_WARN, "a dead letter waits because it has no route, or only a cycle",
            "queue=%s offset=%lld exchange=%s", logger_quote(queue, sizeof(queue), q->name),
            (long long)r->departure->offset, logger_quote(exchange, sizeof(exchange), m->letter.exchange));
    return OBSTACLE_ROUTE_MISSING;
}

static enum queue_obstacle choose_by_exchange(struct mover *m, const struct target_request *r)
{
    struct routing_input input = {.vhost = r->source->vhost,
                                  .exchange = m->letter.exchange,
                                  .routing_keys = m->letter.routing_keys,
                                  .routing_key_count = m->letter.routing_key_count,
                                  .record = &m->letter.record};
    m->routing.guard = m->runtime->guard;
    int status = metadata_route(mover_metadata(m), &input, &m->routing);
    m->unpaid_cost += m->routing.cost + m->routing.count * (LEG_COST + m->letter.record.header_count * 10);
    if (status == ERR_TOO_LARGE || m->routing.undecided_count > 0)
        return keep_costly(m, r);
    if (m->routing.subscription_count + m->routing.filtered_count > 0)
        return keep_for_topic(m, r);
    for (size_t i = 0; i < m->routing.count; i++)
        choose_queue(m, r, m->routing.queues[i]);
    return m->chosen.size > 0 || r->has_copies ? OBSTACLE_NONE : keep_unroutable(m, r);
}

struct target_choice move_targets_choose(struct mover *m, const struct target_request *r)
{
    bytes_clear(&m->chosen);
    int status = mover_compose(
        m,
        (struct letter_input){.departure = r->departure, .queue = r->source->name, .envelope = &r->envelope});
    if (status != 0)
        return (struct target_choice){.result =
                                          status == RECORD_LOADING ? CHOICE_LOADING : CHOICE_RECORD_GONE};
    m->unpaid_cost += m->letter.record.header_count * 100;
    enum queue_obstacle obstacle = OBSTACLE_NONE;
    if (is_kept_by_source(m, r))
        obstacle = OBSTACLE_SOURCE_DENIES;
    else if (r->target != NULL)
        choose_queue(m, r, r->target);
    else if (r->envelope.size > 0)
        obstacle = choose_by_exchange(m, r);
    if (obstacle != OBSTACLE_NONE)
        return (struct target_choice){.result = CHOICE_WAITS, .obstacle = obstacle};
    return (struct target_choice){.result = CHOICE_MADE,
                                  .targets = (const struct chosen_target *)(void *)m->chosen.data,
                                  .count = m->chosen.size / sizeof(struct chosen_target)};
}

void move_targets_decided(struct mover *m, const struct departure *d, const struct chosen_target *target)
{
    (void)m, (void)d, (void)target;
}

void move_targets_stop(struct mover *m)
{
    routing_close(&m->routing);
    m->routing = (struct routing){0};
    bytes_close(&m->chosen);
}

/* Chooses the log of a queue or a topic for a message, and checks that its settings admit the message. */
#include "node/service/queues/publish/placement_internal.h"

#include "node/env/sabotage.h"
#include "node/service/data/admission.h"
#include "node/service/queues/publish/publish_check.h"
#include "proto/partitioner.h"
#include <inttypes.h>

/* Messages without a key go to one partition for a loop iteration, or until they fill this many bytes. */
enum { STICKY_BYTES = 64 * 1024 };

/* The choice is random, because a counter would send a client that alternates between two queues to the same
 * partitions forever. */
static uint32_t sticky_partition(struct placer *p, uint32_t partitions)
{
    uint64_t now_ns = env_now_ns(p->router->env);
    if (p->sticky_ns != now_ns || p->sticky_bytes >= STICKY_BYTES) {
        p->sticky = (uint32_t)env_random(p->router->env);
        p->sticky_ns = now_ns;
        p->sticky_bytes = 0;
    }
    return p->sticky % partitions;
}

uint32_t attempt_choose_partition(struct placement_attempt *a, uint32_t partitions, bool drops_duplicates)
{
    const struct record *record = &a->placement->record;
    if (partitions == 1)
        return 0;
    if (record->key != NULL)
        return partition_for_key(record->key, record->key_size, partitions);
    const struct record_header *id = drops_duplicates ? message_dedup_id(record) : NULL;
    if (id != NULL)
        return partition_for_key(id->value, id->value_size, partitions);
    return sticky_partition(a->placer, partitions);
}

static bool is_delayed(const struct record *record)
{
    int64_t due_ms;
    return message_header_number(message_header(record, HEADER_DUE), &due_ms) &&
           due_ms > record->timestamp_ms;
}

int attempt_fit_to_topic(struct placement_attempt *a, const struct topic_meta *topic,
                         struct append_target *target)
{
    const struct record *record = &a->placement->record;
    size_t size = BATCH_HEADER_SIZE + a->placement->size;
    target->max_batch_bytes = topic->config.max_message_bytes;
    if (topic->internal)
        return attempt_reject(a, ERR_INVALID_TOPIC, "only the nodes write to the internal topic '%s'",
                              topic->name);
    if (record->key == NULL && topic_config_compacts(&topic->config))
        return attempt_reject(a, ERR_INVALID_ARGUMENT, "the message needs a key for the compacted topic '%s'",
                              topic->name);
    if (size > target->max_batch_bytes)
        return attempt_reject(a, ERR_TOO_LARGE,
                              "a message of %zu bytes is over max.message.bytes=%zu of topic '%s'", size,
                              target->max_batch_bytes, topic->name);
    if (topic->config.dedup_window_ms > 0 && message_dedup_id(record) != NULL)
        target->dedup_window_ms = topic->config.dedup_window_ms;
    if (a->history->is_transactional &&
        (target->dedup_window_ms > 0 || !stream_conditions_are_empty(&target->conditions)))
        return attempt_reject(
            a, ERR_INVALID_ARGUMENT,
            "a topic checks neither ids nor conditions within a transaction; send the message outside it");
    a->last_error = admission_authorize_subjects(a->session, topic, record, a->publication->topic.is_captured,
                                                 a->placer->error, sizeof a->placer->error);
    return a->last_error;
}

static int64_t default_delay_ms(const struct placement_attempt *a, const struct queue_meta *q)
{
    if (q->settings.delay_ms == 0 || a->publication->has_delay ||
        env_sabotaged(a->placer->router->env, SABOTAGE_QUEUE_DELAY_IGNORED))
        return 0;
    return message_header(&a->placement->record, HEADER_DUE) == NULL ? q->settings.delay_ms : 0;
}

int attempt_add_contract(struct placement_attempt *a, const struct contract_owner *owner)
{
    bytes_append(&a->placer->contracts, owner, sizeof *owner);
    a->placement->contracts = (const struct contract_owner *)a->placer->contracts.data;
    a->placement->contract_count++;
    const char *violation = verdict_violation(a->history->verdict, owner);
    return violation != NULL ? attempt_reject(a, ERR_CONTRACT_VIOLATED, "%s", violation) : 0;
}

static int imply_window(struct placement_attempt *a, const struct queue_meta *q, struct append_target *target)
{
    if (!a->placement->needs_dedup || target->dedup_window_ms > 0)
        return 0;
    if (q->storage == QUEUE_STREAM)
        return attempt_reject(
            a, ERR_UNSUPPORTED,
            "stream '%s' cannot check the message's duplicate id; set dedup.window.ms on its topic", q->name);
    target->is_window_implied = true;
    target->dedup_window_ms = q->storage == QUEUE_TRANSIENT ? IMPLIED_TRANSIENT_WINDOW_MS : IMPLIED_WINDOW_MS;
    return 0;
}

int attempt_add_target(struct placement_attempt *a, const struct queue_meta *q)
{
    const bool is_held =
        a->exchange_delay_ms > 0 && !env_sabotaged(a->placer->router->env, SABOTAGE_EXCHANGE_DELAY_SKIPPED);
    if (q->settings.ordered_by_key && (is_held || is_delayed(&a->placement->record)))
        return attempt_reject(a, ERR_INVALID_ARGUMENT,
                              "queue '%s' is ordered by key, so it does not accept delayed messages",
                              q->name);
    if (queue_inbox_breaks_order(q, &a->placement->record))
        return attempt_reject(
            a, ERR_INVALID_ARGUMENT,
            "queue '%s' keeps the order of keys in its topic '%s'; publish messages with a key to that topic",
            q->name, q->settings.topic);
    if (q->storage == QUEUE_STREAM && (is_held || is_delayed(&a->placement->record)))
        return attempt_reject(a, ERR_INVALID_ARGUMENT,
                              "queue '%s' is a stream, so it does not accept delayed messages", q->name);
    size_t body_size = a->placement->record.value_size;
    if (q->settings.max_message_bytes != QUEUE_NO_LIMIT && (int64_t)body_size > q->settings.max_message_bytes)
        return attempt_reject(a, ERR_TOO_LARGE,
                              "a body of %zu bytes is over max-message-bytes=%" PRId64 " of queue '%s'",
                              body_size, q->settings.max_message_bytes, q->name);
    uint32_t partition =
        attempt_choose_partition(a, queue_partition_count(a->metadata, q),
                                 q->settings.dedup_window_ms != QUEUE_NO_LIMIT || a->placement->needs_dedup);
    bool is_attached = q->storage == QUEUE_ATTACHED;
    struct append_target target = {.log_id = queue_input_log_id(a->metadata, q, partition),
                                   .queue_id = q->id,
                                   .partition = is_attached ? 0 : partition,
                                   .first_offset = is_attached ? INBOX_FIRST_OFFSET : 0,
                                   .max_batch_bytes = BATCH_MAX_SIZE,
                                   .delay_ms = is_held ? a->exchange_delay_ms : default_delay_ms(a, q),
                                   .is_exchange_delay = is_held,
                                   .is_screened = queue_settings_screen_publishes(&q->settings)};
    if (q->settings.dedup_window_ms != QUEUE_NO_LIMIT && message_dedup_id(&a->placement->record) != NULL)
        target.dedup_window_ms = q->settings.dedup_window_ms;
    if (env_sabotaged(a->placer->router->env, SABOTAGE_REDRIVEN_TO_TOPIC))
        target.log_id = queue_log_id(a->metadata, q, partition);
    if (target.log_id == 0 && a->history->inbox_errors != NULL && a->placement->is_for_subscribers) {
        const char *error = id_map_find(a->history->inbox_errors, subscriber_owner(a->session, q));
        if (error != NULL)
            return attempt_reject(a, ERR_LIMIT_REACHED, "queue '%s' cannot get an inbox: %s", q->name, error);
    }
    if (q->storage == QUEUE_STREAM) {
        target.is_for_all_queues = true;
        int status = attempt_fit_to_topic(a, metadata_topic_by_id(a->metadata, q->topic_id), &target);
        if (status != 0)
            return status;
    }
    struct contract_owner owner;
    int status = imply_window(a, q, &target);
    if (status == 0 && contract_of_queue(a->metadata, q, &owner))
        status = attempt_add_contract(a, &owner);
    if (status != 0)
        return status;
    if (target.log_id == 0)
        a->placement->lacks_inbox = q;
    bytes_append(&a->placer->targets, &target, sizeof target);
    return 0;
}

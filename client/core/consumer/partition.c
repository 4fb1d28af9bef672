/* Implements the state machine of one consumed partition. It finds the start offset, subscribes at the
 * leader, and subscribes again after each leader change. */
#include "client/core/consumer/consumer.h"
#include "proto/util/memory.h"

enum { FIND_TIMEOUT_MS = 60000 };

static void partition_run(struct core *core, struct core_work *work);

static struct core *core_of(const struct core_consumer_partition *p)
{
    return p->consumer->core;
}

/* ---- events for the application ---- */

static void push_error(struct core_consumer *consumer, struct inbox_partition *shared, int status,
                       const char *why)
{
    struct error error;
    struct flotilla_batch *batch = inbox_batch_create(INBOX_ERROR, NULL);

    if (inbox_partition_topic(shared)[0] == '\0')
        (void)error_set(&error, status, "%s", why);
    else if (inbox_partition_index(shared) >= 0)
        (void)error_set(&error, status, "%s/%d: %s", inbox_partition_topic(shared),
                        inbox_partition_index(shared), why);
    else
        (void)error_set(&error, status, "%s: %s", inbox_partition_topic(shared), why);
    batch->status = status;
    batch->message = memory_strdup(error.message);
    inbox_push(consumer->inbox, shared, batch);
}

static void find_detach(struct core_consumer_partition *p)
{
    if (p->find != NULL)
        p->find->partition = NULL;
    p->find = NULL;
}

void core_consumer_partition_stop(struct core_consumer_partition *p, int status, const char *why)
{
    core_consumer_stream_end(p, true);
    find_detach(p);
    p->state = CONSUMER_STOPPED;
    core_timer_clear(&core_of(p)->timers, &p->timer);
    core_log(core_of(p), FLOTILLA_LOG_ERROR, "msg=\"reading stopped\" partition=%s/%u error=%s reason=\"%s\"",
             p->topic->name, p->index, error_name(status), why);
    push_error(p->consumer, p->shared, status, why);
}

/* ---- retries ---- */

static void partition_back_off(struct core_consumer_partition *p, bool immediately)
{
    struct core *core = core_of(p);

    if (p->failing_since_ns == 0)
        p->failing_since_ns = core->now;
    p->retry_ns = immediately ? core->now : core->now + core_backoff_ns(core, p->failing_since_ns);
    core_work_queue(core, &p->work);
}

/* Handles an error that is not retriable. An access error is reported once, and the partition tries again at
 * intervals. Any other error stops the partition. */
static void partition_fail(struct core_consumer_partition *p, int status, const char *why)
{
    struct core *core = core_of(p);

    if (!core_error_is_access(status)) {
        core_consumer_partition_stop(p, status, why);
        return;
    }
    if (p->access_error != status)
        push_error(p->consumer, p->shared, status, why);
    p->access_error = status;
    p->retry_ns = core->now + CORE_DENIAL_MS * CORE_MS;
    core_timer_set(&core->timers, &p->timer, p->retry_ns);
}

/* Returns false after handling an access error that prevents the partition from reaching its leader. */
static bool partition_check_access(struct core *core, struct core_consumer_partition *p)
{
    const char *message;
    int status = core_access_error(core, p->topic, core_last_leader(core, p->topic, p->index), &message);

    if (status != 0)
        partition_fail(p, status, message);
    return status == 0;
}

/* Applies offset.reset. It is called if the position is out of range, or if the group has no committed
 * offset. */
static void partition_reset_position(struct core_consumer_partition *p, const char *why)
{
    if (p->consumer->settings.reset == RESET_ERROR) {
        core_consumer_partition_stop(p, ERR_OFFSET_OUT_OF_RANGE, why);
        return;
    }
    bool to_end = p->consumer->settings.reset == RESET_LATEST;
    core_log(core_of(p), FLOTILLA_LOG_WARNING, "msg=\"offset reset\" partition=%s/%u to=%s reason=\"%s\"",
             p->topic->name, p->index, to_end ? "latest" : "earliest", why);
    p->state = CONSUMER_FINDING;
    p->start = to_end ? FLOTILLA_START_END : FLOTILLA_START_BEGINNING;
    core_work_queue(core_of(p), &p->work);
}

/* The partition retries without reporting an error, so only the log can explain the wait. */
static void partition_warn_about_bucket(struct core_consumer_partition *p, const char *why)
{
    enum { INTERVAL_MS = 60000 };
    struct core *core = core_of(p);

    if (core->now < p->next_bucket_warning_ns)
        return;
    p->next_bucket_warning_ns = core->now + INTERVAL_MS * CORE_MS;
    core_log(core, FLOTILLA_LOG_WARNING, "msg=\"waiting for the bucket\" partition=%s/%u reason=\"%s\"",
             p->topic->name, p->index, why);
}

void core_consumer_partition_on_error(struct core_consumer_partition *p, uint32_t from_node,
                                      const Flotilla__Status *status, int64_t log_start_offset)
{
    const char *message = status->message[0] != '\0' ? status->message : error_text(status->error);
    bool moved = false;

    core_log(core_of(p), FLOTILLA_LOG_DEBUG,
             "msg=\"subscription ended\" partition=%s/%u error=%s reason=\"%s\"", p->topic->name, p->index,
             error_name(status->error), message);
    if (status->error == ERR_REMOTE_UNAVAILABLE)
        partition_warn_about_bucket(p, message);
    if (status->error == ERR_OFFSET_OUT_OF_RANGE) {
        p->is_before_log_start = p->position < log_start_offset;
        partition_reset_position(p, message);
        return;
    }
    if (!core_response_is_retriable(status->error) &&
        !core_awaits_primary(core_of(p), status->error, message)) {
        partition_fail(p, status->error, message);
        return;
    }
    if (status->error == ERR_REMOTE_UNAVAILABLE) {
        /* The leader is the right one. It accepts each subscription, which must not restart the backoff. */
        if (p->unavailable_since_ns == 0)
            p->unavailable_since_ns = core_of(p)->now;
        p->failing_since_ns = p->unavailable_since_ns;
    } else if (status->error == ERR_UNKNOWN_TOPIC || status->error == ERR_LEADER_NOT_AVAILABLE ||
               status->error == ERR_NOT_PRIMARY) {
        core_metadata_need(core_of(p));
    } else {
        moved = core_leader_learn(core_of(p), p->topic, p->index, from_node, status);
    }
    partition_back_off(p, moved);
}

/* ---- finding the start offset ---- */

/* Reports the records that offset.reset passes on the way to `offset`. The next commit passes them too, even
 * if no record follows, so that the group is told once. */
static void partition_pass_missed(struct core_consumer_partition *p, int64_t offset)
{
    const int64_t count = inbox_add_missed(p->consumer->inbox, p->shared, p->position, offset);
    if (count > 0)
        core_log(core_of(p), FLOTILLA_LOG_WARNING,
                 "msg=\"missed records\" partition=%s/%u count=%lld from=%lld to=%lld "
                 "reason=\"retention or a trim has overtaken the consumer\"",
                 p->topic->name, p->index, (long long)count, (long long)p->position, (long long)offset);
    inbox_push_hole(p->consumer->inbox, p->shared, p->position, offset);
}

static void partition_found(struct core_consumer_partition *p, int64_t offset)
{
    /* A leader with a full disk may delete records early, while the next leader still has them. The new log
     * start offset may then be below the position, which must not move backwards. */
    if (p->is_before_log_start && offset < p->position)
        offset = p->position;
    if (p->is_before_log_start && offset > p->position)
        partition_pass_missed(p, offset);
    p->is_before_log_start = false;
    /* The inbox is reset only when reading starts. If offset.reset is applied later, the queued batches
     * remain valid. */
    if (p->position < 0) {
        inbox_partition_reset(p->consumer->inbox, p->shared, offset);
        /* Commits the start offset even if no record arrives, so the group later resumes here. */
        if (p->is_new_to_group)
            inbox_partition_finish_before(p->consumer->inbox, p->shared, offset);
    }
    p->position = offset;
    p->delivered_end = 0;
    memcpy(p->log_id, p->topic->id, CORE_TOPIC_ID_SIZE);
    p->state = CONSUMER_SUBSCRIBING;
    core_work_queue(core_of(p), &p->work);
}

static void pack_list_offset(void *data, const uint8_t *topic_id, struct bytes *out)
{
    const struct core_consumer_find *find = data;
    Flotilla__ListOffsetRequest m = FLOTILLA__LIST_OFFSET_REQUEST__INIT;

    m.topic_id.data = (uint8_t *)topic_id;
    m.topic_id.len = CORE_TOPIC_ID_SIZE;
    m.partition = find->index;
    m.timestamp_ms = find->timestamp_ms;
    m.read_uncommitted = find->read_uncommitted;
    protobuf_c_message_pack(&m.base, bytes_extend(out, protobuf_c_message_get_packed_size(&m.base)));
}

static void on_list_offset(void *data, int status, const char *message, const uint8_t *header, size_t size,
                           bool maybe_applied)
{
    struct core_consumer_find *find = data;
    struct core_consumer_partition *p = find->partition;
    Flotilla__ListOffsetResponse *m = NULL;

    (void)maybe_applied;
    bool was_time = find->timestamp_ms >= 0;
    free(find);
    if (p == NULL)
        return;
    p->find = NULL;
    if (status == 0)
        m = flotilla__list_offset_response__unpack(arena_allocator(&core_of(p)->arena), size, header);
    if (m != NULL && m->offset >= 0) {
        partition_found(p, m->offset);
        /* All records are older than the timestamp, so reading starts at the end of the log. */
    } else if (m != NULL && was_time && m->end_offset >= 0) {
        partition_found(p, m->end_offset);
    } else if (core_error_is_retriable(status) || core_awaits_primary(core_of(p), status, message)) {
        partition_back_off(p, false);
    } else {
        partition_fail(p, status != 0 ? status : ERR_PROTOCOL, status != 0 ? message : "malformed offset");
    }
}

static void partition_list_offset(struct core_consumer_partition *p, int64_t timestamp_ms)
{
    struct core_consumer_find *find = memory_zalloc(sizeof(*find));
    struct core_call_options call = {
        .target = CORE_LEADER,
        .topic = p->topic->name,
        .partition = p->index,
        .type = FRAME_LIST_OFFSET,
        .timeout_ns = FIND_TIMEOUT_MS * CORE_MS,
        .pack = pack_list_offset,
        .cb = on_list_offset,
        .data = find,
    };

    find->partition = p;
    find->index = p->index;
    find->timestamp_ms = timestamp_ms;
    find->read_uncommitted = p->consumer->settings.read_uncommitted;
    p->find = find;
    core_call_start(core_of(p), &call);
}

void core_consumer_committed_found(struct core_consumer_partition *p, int64_t offset)
{
    if (p->state != CONSUMER_FINDING || p->start != FLOTILLA_START_COMMITTED)
        return;
    if (offset < 0) {
        p->is_new_to_group = true;
        partition_reset_position(p, "the group has no committed offset for this partition");
        return;
    }
    p->retry_ns = 0;
    partition_found(p, offset);
    inbox_set_committed(p->consumer->inbox, p->shared, offset);
}

void core_consumer_committed_unstable(struct core_consumer_partition *p)
{
    if (p->state == CONSUMER_FINDING && p->start == FLOTILLA_START_COMMITTED)
        partition_back_off(p, false);
}

void core_consumer_stop_committed(struct core_consumer_partition *p, int status, const char *why)
{
    if (p->state != CONSUMER_FINDING || p->start != FLOTILLA_START_COMMITTED)
        return;
    if (core_awaits_primary(core_of(p), status, why))
        partition_back_off(p, false);
    else
        partition_fail(p, status, why);
}

static void partition_find(struct core_consumer_partition *p)
{
    if (p->find != NULL)
        return;
    switch (p->start) {
    case FLOTILLA_START_OFFSET:
        partition_found(p, p->value);
        break;
    case FLOTILLA_START_BEGINNING:
        partition_list_offset(p, FLOTILLA_OFFSET_BEGINNING);
        break;
    case FLOTILLA_START_END:
        partition_list_offset(p, FLOTILLA_OFFSET_END);
        break;
    case FLOTILLA_START_TIME:
        partition_list_offset(p, p->value);
        break;
    case FLOTILLA_START_COMMITTED:
        core_consumer_find_committed(p->consumer, p->topic);
        break;
    }
}

/* ---- state machine ---- */

static bool partition_topic_is_usable(struct core *core, struct core_consumer_partition *p)
{
    int missing = core_topic_missing(core, p->topic);

    if (missing != 0 && !core_awaits_primary(core, missing, p->topic->missing.message)) {
        core_consumer_partition_stop(p, missing,
                                     missing == ERR_UNKNOWN_TOPIC ? "no such topic" : error_text(missing));
        return false;
    }
    if (!p->topic->known && !partition_check_access(core, p))
        return false;
    /* A group's coordinator may assign a new partition before it appears in this client's metadata. */
    bool is_new = p->index >= p->topic->partition_count && p->hold != HOLD_NONE;
    if (p->topic->missing_since_ns != 0 || !p->topic->known || is_new) {
        core_metadata_need(core);
        return false;
    }
    missing = core_partition_missing(core, p->topic, p->index, p->begun_ns);
    if (missing == ERR_UNKNOWN_PARTITION)
        core_consumer_partition_stop(p, missing, "no such partition");
    return missing == 0;
}

/* Restarts the partition and returns false if its topic was deleted and re-created, because the position
 * refers to the old topic. Otherwise returns true. */
static bool partition_check_topic(struct core_consumer_partition *p)
{
    if (p->state == CONSUMER_STOPPED || p->position < 0 ||
        memcmp(p->log_id, p->topic->id, CORE_TOPIC_ID_SIZE) == 0)
        return true;
    bool of_group = p->hold != HOLD_NONE || p->start == FLOTILLA_START_COMMITTED || p->is_new_to_group;
    core_consumer_partition_begin(p, of_group ? FLOTILLA_START_COMMITTED : FLOTILLA_START_BEGINNING, 0);
    inbox_set_committed(p->consumer->inbox, p->shared, -1);
    return false;
}

/* Ends the subscription if its connection was lost or another leader is known, so the partition subscribes
 * again. */
static void partition_check_stream(struct core_consumer_partition *p)
{
    bool lost = p->endpoint == NULL || p->endpoint->state != ENDPOINT_READY;
    struct core_leader none = {0};
    const struct core_leader *leader =
        p->index < p->topic->partition_count ? &p->topic->leaders[p->index] : &none;

    if (!lost && (leader->node_id == 0 || leader->is_stale || leader->node_id == p->endpoint->node_id))
        return;
    core_consumer_stream_end(p, true);
    p->state = CONSUMER_SUBSCRIBING;
}

static void partition_run(struct core *core, struct core_work *work)
{
    struct core_consumer_partition *p = container_of(work, struct core_consumer_partition, work);

    if (!partition_check_topic(p))
        return;
    if (p->state == CONSUMER_STREAMING)
        partition_check_stream(p);
    if (p->state == CONSUMER_STREAMING)
        core_consumer_give_credit(p);
    if (p->state == CONSUMER_STREAMING || p->state == CONSUMER_STOPPED || !partition_topic_is_usable(core, p))
        return;
    if (core->now < p->retry_ns) {
        core_timer_set(&core->timers, &p->timer, p->retry_ns);
        return;
    }
    if (p->state == CONSUMER_FINDING) {
        partition_find(p);
        return;
    }
    struct core_endpoint *e = core_leader_endpoint(core, p->topic, p->index);
    if (e != NULL)
        core_consumer_stream_begin(p, e);
    else
        partition_check_access(core, p);
}

static void partition_on_timer(struct core *core, struct core_timer *timer)
{
    struct core_consumer_partition *p = container_of(timer, struct core_consumer_partition, timer);

    core_work_queue(core, &p->work);
}

static void partition_on_redelivery(struct core *core, struct core_timer *timer)
{
    struct core_consumer_partition *p = container_of(timer, struct core_consumer_partition, redelivery);

    (void)core;
    inbox_partition_withhold(p->consumer->inbox, p->shared, 0);
}

/* ---- partition lifecycle ---- */

struct core_consumer_partition *core_consumer_partition_create(struct core_consumer *consumer,
                                                               struct core_topic *topic, uint32_t index)
{
    struct core_consumer_partition *p = memory_zalloc(sizeof(*p));

    p->work.run = partition_run;
    p->timer.cb = partition_on_timer;
    p->redelivery.cb = partition_on_redelivery;
    p->request.done = core_consumer_on_subscribe;
    p->unsubscribe.done = core_request_ignore;
    p->consumer = consumer;
    p->topic = topic;
    p->index = index;
    p->state = CONSUMER_STOPPED;
    p->shared = inbox_partition_get(consumer->inbox, topic->name, (int32_t)index);
    return p;
}

void core_consumer_partition_begin(struct core_consumer_partition *p, enum flotilla_start start,
                                   int64_t value)
{
    core_consumer_partition_end(p);
    p->start = start;
    p->value = value;
    p->begun_ns = core_of(p)->now;
    p->state = CONSUMER_FINDING;
    p->position = -1;
    p->high_watermark = -1;
    p->end_reported_at = -1;
    p->fetch_number = 0;
    p->corrupt = 0;
    p->access_error = 0;
    p->is_before_log_start = false;
    p->is_new_to_group = false;
    p->failing_since_ns = 0;
    p->retry_ns = 0;
    inbox_partition_set_owner(p->consumer->inbox, p->shared, p);
    core_work_queue(core_of(p), &p->work);
}

bool core_consumer_redeliver(struct core_consumer *consumer, struct flotilla_batch *batch, int status,
                             const char *message)
{
    if (core_error_is_retriable(status) || !inbox_batch_is_current(batch))
        return false;
    struct core_topic *topic = core_topic_get(consumer->core, inbox_partition_topic(batch->partition));
    struct core_consumer_partition *p =
        core_consumer_partition_find(consumer, topic, (uint32_t)inbox_partition_index(batch->partition));
    /* A fenced member joins again by itself, and reports its partitions as lost. */
    bool is_fenced = p->hold != HOLD_NONE && error_class_of(status) == ERROR_FENCED;
    struct error error;

    inbox_partition_withhold(consumer->inbox, p->shared, status);
    if (is_fenced || core_error_is_access(status))
        core_timer_set(&consumer->core->timers, &p->redelivery,
                       consumer->core->now + CORE_DENIAL_MS * CORE_MS);
    (void)error_set(&error, status, "%s/%u: cannot commit: %s", topic->name, p->index, message);
    if (!is_fenced)
        core_consumer_push_group_error(consumer, status, error.message);
    core_run(consumer->core);
    return true;
}

static void partition_halt(struct core_consumer_partition *p)
{
    core_consumer_stream_end(p, true);
    find_detach(p);
    p->state = CONSUMER_STOPPED;
    core_timer_clear(&core_of(p)->timers, &p->timer);
    core_timer_clear(&core_of(p)->timers, &p->redelivery);
    core_work_cancel(core_of(p), &p->work);
}

void core_consumer_partition_rewind(struct core_consumer_partition *p, int64_t offset)
{
    struct inbox_progress progress;

    partition_halt(p);
    inbox_partition_reset(p->consumer->inbox, p->shared, offset);
    if (p->is_new_to_group &&
        inbox_progress(p->consumer->inbox, p->topic->name, (int32_t)p->index, &progress) &&
        progress.committed < 0)
        inbox_partition_finish_before(p->consumer->inbox, p->shared, offset);
    p->position = offset;
    p->delivered_end = 0;
    p->end_reported_at = -1;
    p->is_before_log_start = false;
    p->state = CONSUMER_SUBSCRIBING;
    core_work_queue(core_of(p), &p->work);
}

void core_consumer_partition_drain(struct core_consumer_partition *p)
{
    partition_halt(p);
    inbox_partition_drain(p->consumer->inbox, p->shared);
}

void core_consumer_partition_end(struct core_consumer_partition *p)
{
    partition_halt(p);
    inbox_partition_set_owner(p->consumer->inbox, p->shared, NULL);
    inbox_partition_reset(p->consumer->inbox, p->shared, -1);
}

void core_consumer_partition_destroy(struct core_consumer_partition *p)
{
    core_consumer_partition_end(p);
    core_request_abandon(&p->unsubscribe);
    free(p);
}

void core_consumer_push_topic_error(struct core_consumer *consumer, const char *topic, int status,
                                    const char *why)
{
    push_error(consumer, inbox_partition_get(consumer->inbox, topic, -1), status, why);
}

void core_consumer_push_group_error(struct core_consumer *consumer, int status, const char *message)
{
    push_error(consumer, inbox_partition_get(consumer->inbox, "", -1), status, message);
}

/* Appends records to batches and passes the batches to the client core; see accumulator.h. */
#include "client/core/producer/accumulator_internal.h"
#include "proto/util/memory.h"
#include <stdarg.h>

enum {
    MAX_RECORD_SIZE = FRAME_MAX_SIZE - 1024 * 1024, /* Leaves space for the frame and batch headers. */
    STICKY_BYTES = 16 * 1024, /* Small enough to spread a burst of records over several consumers. */
};

struct accumulator *accumulator_create(const struct client_settings *settings,
                                       const struct accumulator_hooks *hooks, flotilla_delivery_cb cb,
                                       void *cb_data, uint64_t seed)
{
    struct accumulator *a = memory_zalloc(sizeof(*a));

    a->settings = *settings;
    a->hooks = *hooks;
    a->cb = cb;
    a->cb_data = cb_data;
    a->random = seed | 1;
    pthread_mutex_init(&a->lock, NULL);
    wait_condition_init(&a->changed);
    TAILQ_INIT(&a->topics);
    TAILQ_INIT(&a->dirty);
    TAILQ_INIT(&a->pending_batches);
    TAILQ_INIT(&a->done);
    TAILQ_INIT(&a->spare);
    return a;
}

void accumulator_batch_free(struct core_batch *batch)
{
    for (int32_t i = 0; batch->rejections != NULL && i < core_batch_records(batch); i++)
        free(batch->rejections[i]);
    free(batch->rejections);
    batch_builder_close(&batch->builder);
    core_wire_unref(batch->wire);
    free(batch->opaques);
    free(batch);
}

static void batches_free(struct core_batch_list *list)
{
    struct core_batch *batch;

    while ((batch = TAILQ_FIRST(list)) != NULL) {
        TAILQ_REMOVE(list, batch, link);
        accumulator_batch_free(batch);
    }
}

void accumulator_destroy(struct accumulator *a)
{
    struct accumulator_topic *topic;

    while ((topic = TAILQ_FIRST(&a->topics)) != NULL) {
        TAILQ_REMOVE(&a->topics, topic, link);
        for (uint32_t i = 0; i < topic->partitions_allocated; i++) {
            batches_free(&topic->partitions[i]->full);
            if (topic->partitions[i]->open != NULL)
                accumulator_batch_free(topic->partitions[i]->open);
            free(topic->partitions[i]);
        }
        free(topic->partitions);
        free(topic);
    }
    batches_free(&a->done);
    batches_free(&a->spare);
    notify_close(&a->notify);
    pthread_cond_destroy(&a->changed);
    pthread_mutex_destroy(&a->lock);
    free(a);
}

/* ---- appending ---- */

static void topic_request_metadata(struct accumulator *a, struct accumulator_topic *topic)
{
    topic->requested = false;
    a->has_topic_requests = true;
}

static struct accumulator_topic *topic_find(struct accumulator *a, const char *name)
{
    struct accumulator_topic *topic = a->last;

    if (topic != NULL && strcmp(topic->name, name) == 0)
        return topic;
    for (topic = TAILQ_FIRST(&a->topics); topic != NULL; topic = TAILQ_NEXT(topic, link))
        if (strcmp(topic->name, name) == 0)
            break;
    return topic;
}

static struct accumulator_topic *topic_get(struct accumulator *a, const char *name)
{
    struct accumulator_topic *topic = topic_find(a, name);

    if (topic == NULL) {
        topic = memory_zalloc(sizeof(*topic));
        snprintf(topic->name, sizeof(topic->name), "%s", name);
        topic->sticky = UINT32_MAX;
        TAILQ_INSERT_TAIL(&a->topics, topic, link);
        topic_request_metadata(a, topic);
    }
    a->last = topic;
    return topic;
}

static int fail_append(struct accumulator *a, int status, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
static int fail_append(struct accumulator *a, int status, const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    (void)error_vset(&a->append_failure, status, format, arguments);
    va_end(arguments);
    return status;
}

static int fail_unknown_partition(struct accumulator *a, const struct accumulator_topic *topic,
                                  int32_t partition)
{
    return fail_append(a, ERR_UNKNOWN_PARTITION, "topic %s has no partition %d: it has %u", topic->name,
                       partition, topic->partition_count);
}

static bool topic_has(const struct accumulator_topic *topic, int32_t partition)
{
    return partition < 0 ? topic->partition_count > 0 : (uint32_t)partition < topic->partition_count;
}

/* Records that a thread is waiting for `partition` to appear in the metadata. Returns true if the core must
 * be woken to request metadata. */
static bool topic_want(struct accumulator *a, struct accumulator_topic *topic, int32_t partition)
{
    if (partition < 0 || (uint32_t)partition < topic->wanted)
        return false;
    topic->wanted = (uint32_t)partition + 1;
    topic_request_metadata(a, topic);
    return true;
}

/* Waits until the topic's metadata includes `partition`, or until the topic, partition or producer has
 * failed. A missing partition does not fail immediately, because the metadata may be outdated. Returns false
 * on timeout. */
static bool await_metadata(struct accumulator *a, struct accumulator_topic *topic, int32_t partition,
                           const struct wait_deadline *deadline)
{
    bool woken = false;

    while (topic->error.code == 0 && !topic->is_count_confirmed && !topic_has(topic, partition) &&
           a->fatal == 0) {
        if (topic_want(a, topic, partition) || !woken) {
            woken = true;
            unlock_and_wake(a, true);
            pthread_mutex_lock(&a->lock);
        } else if (a->settings.block_ms == 0 || !wait_changed(a, deadline)) {
            return false;
        }
    }
    return true;
}

/* Clears a topic's error once all waiting threads have seen it. The next append then requests metadata again,
 * because the topic or partition may have been created. */
static void topic_clear_error(struct accumulator *a, struct accumulator_topic *topic)
{
    if (topic->waiting > 0)
        return;
    if (topic->error.code != 0)
        topic_request_metadata(a, topic);
    topic->error.code = 0; /* The caller still reads the message. */
    topic->is_count_confirmed = false;
    topic->wanted = 0;
}

static int await_topic(struct accumulator *a, struct accumulator_topic *topic, int32_t partition,
                       const struct wait_deadline *deadline)
{
    topic->waiting++;
    bool in_time = await_metadata(a, topic, partition, deadline);
    topic->waiting--;
    int status = topic->error.code;
    if (!in_time)
        return fail_append(a, ERR_OVERLOADED, "topic %s: no metadata received yet: %s", topic->name,
                           a->unreachable.code != 0 ? error_describe(&a->unreachable)
                                                    : "the request has not been sent yet");
    if (status == 0 && (topic_has(topic, partition) || a->fatal != 0))
        return a->fatal;
    topic_clear_error(a, topic);
    if (status != 0)
        return fail_append(a, status, "%s", topic->error.message);
    return fail_unknown_partition(a, topic, partition);
}

static int await_buffer_space(struct accumulator *a, size_t size, const struct wait_deadline *deadline)
{
    size_t limit = (size_t)a->settings.buffer_bytes;

    if (size > limit || size > MAX_RECORD_SIZE)
        return fail_append(a, ERR_TOO_LARGE, "a record of %zu bytes is larger than buffer.bytes or a frame",
                           size);
    while (a->buffered_bytes + size > limit && a->fatal == 0) {
        if (accumulator_deliver(a) > 0)
            continue;
        if (a->settings.block_ms == 0 || !wait_changed(a, deadline))
            return fail_append(a, ERR_OVERLOADED, "%zu bytes of at most %zu wait for delivery",
                               a->buffered_bytes, limit);
    }
    return a->fatal;
}

static bool mark_dirty(struct accumulator *a, struct accumulator_partition *p)
{
    if (p->dirty)
        return false;
    p->dirty = true;
    TAILQ_INSERT_TAIL(&a->dirty, p, dirty_link);
    return true;
}

static void seal_open(struct accumulator_partition *p)
{
    TAILQ_INSERT_TAIL(&p->full, p->open, link);
    p->open = NULL;
}

static bool batch_has_space(const struct accumulator *a, const struct core_batch *batch, size_t max_size)
{
    return batch_builder_size(&batch->builder) + max_size <= (size_t)a->settings.batch_bytes;
}

/* Returns true if records without a key should stay on the current partition. They stay while its open batch
 * has space. If there is no open batch, they stay only while a batch is in flight and fewer than STICKY_BYTES
 * have been appended.
 *
 * At a low rate, this spreads records evenly. Under load it fills batches, which matters because every batch
 * costs each replica a sync. */
static bool sticky_should_stay(const struct accumulator *a, const struct accumulator_topic *topic,
                               const struct accumulator_partition *p, size_t max_size)
{
    if (p->open != NULL)
        return batch_has_space(a, p->open, max_size);
    return p->taken > 0 && topic->sticky_bytes < STICKY_BYTES;
}

/* Returns the partition for a record without a key. Partitions are used round-robin, starting at a random
 * one. */
static struct accumulator_partition *sticky_partition(struct accumulator *a, struct accumulator_topic *topic,
                                                      size_t max_size, bool *wake)
{
    struct accumulator_partition *p =
        topic->sticky < topic->partition_count ? topic->partitions[topic->sticky] : NULL;

    if (p == NULL) {
        a->random = a->random * 6364136223846793005u + 1442695040888963407u;
        topic->sticky = (uint32_t)(a->random >> 33);
    }
    if (p == NULL || !sticky_should_stay(a, topic, p, max_size)) {
        if (p != NULL && p->open != NULL) {
            seal_open(p);
            *wake |= mark_dirty(a, p);
        }
        topic->sticky = (topic->sticky + 1) % topic->partition_count;
        topic->sticky_bytes = 0;
    }
    topic->sticky_bytes += max_size;
    return topic->partitions[topic->sticky];
}

/* Returns the partition that the custom partitioner or the key's hash selects, or FLOTILLA_PARTITION_ANY if
 * neither applies. */
static int32_t partition_by_rule(const struct accumulator *a, const struct accumulator_topic *topic,
                                 const struct accumulator_record *r)
{
    int32_t count = (int32_t)topic->partition_count;
    int32_t chosen = FLOTILLA_PARTITION_ANY;

    if (a->settings.partitioner_cb != NULL)
        chosen =
            a->settings.partitioner_cb(a->settings.partitioner_data, topic->name, r->key, r->key_size, count);
    if (chosen == FLOTILLA_PARTITION_ANY && r->key != NULL)
        chosen = flotilla_partition_for_key(r->key, r->key_size, count);
    return chosen;
}

static struct core_batch *batch_create(struct accumulator *a, struct accumulator_partition *p)
{
    struct core_batch *batch = TAILQ_FIRST(&a->spare);

    if (batch != NULL) {
        TAILQ_REMOVE(&a->spare, batch, link);
        a->spare_count--;
    } else {
        batch = memory_zalloc(sizeof(*batch));
        batch_builder_init(&batch->builder);
    }
    batch->number = ++a->batches;
    TAILQ_INSERT_TAIL(&a->pending_batches, batch, pending_link);
    batch->partition = p;
    batch->charged_bytes = 0;
    batch->created_ns = a->hooks.now_ns(a->hooks.data);
    batch->producer_id = -1;
    batch->is_sent = false;
    batch->is_unknown = false;
    batch->status = 0;
    batch->base_offset = -1;
    batch->append_time_ms = -1;
    batch->waiters = NULL;
    batch->sent_to = NULL;
    batch->message[0] = '\0';
    return batch;
}

static void batch_keep_opaque(struct core_batch *batch, void *opaque)
{
    size_t index = (size_t)batch->builder.count;

    if (index == batch->opaque_capacity) {
        batch->opaque_capacity = index != 0 ? 2 * index : 64;
        batch->opaques = memory_realloc(batch->opaques, batch->opaque_capacity * sizeof(void *));
    }
    batch->opaques[index] = opaque;
}

/* Appends a record to the partition's open batch. Returns true if the core must be woken. */
static bool append_record(struct accumulator *a, struct accumulator_partition *p,
                          const struct accumulator_record *r, size_t max_size)
{
    size_t charge = max_size + (a->cb != NULL ? REPORT_CHARGE : 0);
    bool wake = false;

    if (p->open != NULL && !batch_has_space(a, p->open, max_size))
        seal_open(p);
    if (p->open == NULL) {
        p->open = batch_create(a, p);
        wake = mark_dirty(a, p);
    }
    if (a->cb != NULL)
        batch_keep_opaque(p->open, r->waiter != NULL ? (void *)(uintptr_t)accumulator_awaited : r->opaque);
    if (r->waiter != NULL) {
        r->waiter->index = p->open->builder.count;
        r->waiter->next = p->open->waiters;
        p->open->waiters = r->waiter;
    }
    batch_builder_add(&p->open->builder, r->timestamp_ms, r->key, r->key_size, r->value, r->value_size,
                      r->headers, r->header_count);
    p->open->charged_bytes += charge;
    a->buffered_bytes += charge;
    atomic_fetch_add_explicit(&a->pending, 1, memory_order_relaxed);
    if (batch_builder_size(&p->open->builder) >= (size_t)a->settings.batch_bytes) {
        seal_open(p);
        wake |= mark_dirty(a, p);
    }
    return wake;
}

static int append_locked(struct accumulator *a, const struct accumulator_record *r, size_t max_size,
                         bool *wake)
{
    struct wait_deadline deadline;
    struct accumulator_topic *topic = topic_get(a, r->topic);
    bool is_full = a->buffered_bytes + max_size + REPORT_CHARGE > (size_t)a->settings.buffer_bytes;
    int rc = a->fatal;

    if (rc == 0 && (!topic_has(topic, r->partition) || topic->error.code != 0 || is_full ||
                    max_size > MAX_RECORD_SIZE)) {
        deadline = wait_deadline_after(a->settings.block_ms);
        rc = await_topic(a, topic, r->partition, &deadline);
        if (rc == 0)
            rc = await_buffer_space(a, max_size + REPORT_CHARGE, &deadline);
    }
    if (rc != 0)
        return rc;
    int32_t chosen = r->partition != FLOTILLA_PARTITION_ANY ? r->partition : partition_by_rule(a, topic, r);
    if (chosen == FLOTILLA_PARTITION_ANY)
        *wake |= append_record(a, sticky_partition(a, topic, max_size, wake), r, max_size);
    else if (chosen >= 0 && (uint32_t)chosen < topic->partition_count)
        *wake |= append_record(a, topic->partitions[chosen], r, max_size);
    else
        return fail_unknown_partition(a, topic, chosen);
    return 0;
}

int accumulator_append(struct accumulator *a, const struct accumulator_record *record)
{
    size_t max_size =
        batch_record_size_bound(record->key_size, record->value_size, record->headers, record->header_count);
    bool wake = false;

    pthread_mutex_lock(&a->lock);
    int rc = append_locked(a, record, max_size, &wake);
    /* Copies the message under the lock, before another thread's error overwrites it. */
    if (rc != 0)
        (void)error_set(record->error, rc, "%s", a->append_failure.message);
    unlock_and_wake(a, wake);
    return rc;
}

/* ---- functions for the client core ---- */

void accumulator_collect(struct accumulator *a,
                         void (*topic_cb)(void *data, const char *name, uint32_t partitions),
                         void (*partition_cb)(void *data, struct accumulator_partition *p), void *data)
{
    struct accumulator_topic *topic = NULL;
    struct accumulator_partition *p;

    pthread_mutex_lock(&a->lock);
    while ((p = TAILQ_FIRST(&a->dirty)) != NULL) {
        TAILQ_REMOVE(&a->dirty, p, dirty_link);
        p->dirty = false;
        partition_cb(data, p);
    }
    if (a->has_topic_requests)
        topic = TAILQ_FIRST(&a->topics);
    a->has_topic_requests = false;
    for (; topic != NULL; topic = TAILQ_NEXT(topic, link)) {
        if (!topic->requested)
            topic_cb(data, topic->name, topic->wanted);
        topic->requested = true;
    }
    pthread_mutex_unlock(&a->lock);
}

static void topic_make_partitions(struct accumulator_topic *topic, uint32_t count)
{
    if (count <= topic->partitions_allocated)
        return;
    topic->partitions = memory_realloc(topic->partitions, count * sizeof(struct accumulator_partition *));
    for (; topic->partitions_allocated < count; topic->partitions_allocated++) {
        struct accumulator_partition *p = memory_zalloc(sizeof(*p));
        p->topic = topic;
        p->index = topic->partitions_allocated;
        TAILQ_INIT(&p->full);
        topic->partitions[topic->partitions_allocated] = p;
    }
}

/* Sets the partition count. It shrinks if the topic was re-created with fewer partitions. */
static void topic_resize(struct accumulator_topic *topic, uint32_t count)
{
    if (count == 0 || count == topic->partition_count)
        return;
    topic_make_partitions(topic, count);
    topic->partition_count = count;
    topic->is_count_confirmed = false;
}

void accumulator_set_topic(struct accumulator *a, const char *name, uint32_t partition_count, int status,
                           const char *message)
{
    pthread_mutex_lock(&a->lock);
    struct accumulator_topic *topic = topic_find(a, name);
    if (topic != NULL) {
        topic_resize(topic, partition_count);
        if (status == ERR_UNKNOWN_PARTITION) {
            topic->is_count_confirmed = true;
        } else {
            (void)error_set(&topic->error, status, "%s", message);
        }
        broadcast_changed(a);
    }
    pthread_mutex_unlock(&a->lock);
}

void accumulator_set_unreachable_reason(struct accumulator *a, const struct error *cause)
{
    pthread_mutex_lock(&a->lock);
    (void)error_copy(&a->unreachable, cause);
    pthread_mutex_unlock(&a->lock);
}

const char *accumulator_topic_name(const struct accumulator_topic *t)
{
    return t->name;
}

static enum accumulator_waiting open_batch_waiting(const struct core_batch *batch)
{
    if (batch->waiters != NULL)
        return WAITING_AWAITED;
    return batch->builder.count == 1 ? WAITING_SINGLE_RECORD : WAITING_OPEN;
}

enum accumulator_waiting accumulator_peek(struct accumulator *a, struct accumulator_partition *p,
                                          uint64_t *created_ns)
{
    enum accumulator_waiting waiting = WAITING_NONE;

    pthread_mutex_lock(&a->lock);
    const struct core_batch *first = TAILQ_FIRST(&p->full);
    if (first != NULL)
        waiting = WAITING_FULL;
    else if ((first = p->open) != NULL)
        waiting = open_batch_waiting(first);
    if (first != NULL)
        *created_ns = first->created_ns;
    pthread_mutex_unlock(&a->lock);
    return waiting;
}

struct core_batch *accumulator_take(struct accumulator *a, struct accumulator_partition *p)
{
    pthread_mutex_lock(&a->lock);
    struct core_batch *batch = TAILQ_FIRST(&p->full);
    if (batch != NULL) {
        TAILQ_REMOVE(&p->full, batch, link);
    } else {
        batch = p->open;
        p->open = NULL;
    }
    p->taken += batch != NULL;
    pthread_mutex_unlock(&a->lock);
    return batch;
}

bool accumulator_is_flushing(struct accumulator *a)
{
    pthread_mutex_lock(&a->lock);
    bool flushing = a->flushing > 0;
    pthread_mutex_unlock(&a->lock);
    return flushing;
}

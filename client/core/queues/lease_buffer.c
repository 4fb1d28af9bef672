/* Tracks a receiver's messages and settlements; see lease_buffer.h. */
#include "client/core/queues/lease_buffer.h"
#include "client/core/base/notify.h"
#include "client/core/base/state.h"
#include "client/core/base/wait.h"
#include "proto/util/memory.h"

/* The shares of its lease that a prefetched message may wait before it is returned, and before the lease is
 * restarted for the application (docs/decisions/0033-leases.md). */
enum { RETURN_AFTER_ONE_IN = 2, RESTART_AFTER_ONE_IN = 10 };

enum lease_state {
    LEASE_VALID,
    LEASE_ENDED,    /* The node has reported its end, and still expects a settlement. */
    LEASE_DETACHED, /* The node has closed the receiver that held it. */
};

struct lease {
    struct flotilla_message message; /* First, because the application gets a pointer to it. */
    TAILQ_ENTRY(lease) link;
    struct lease_buffer *owner;
    enum lease_state state;
    uint64_t received_ns;
    max_align_t data[];
};
TAILQ_HEAD(lease_list, lease);

struct lease_buffer {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    struct notify notify;
    struct queue_hooks hooks;
    char queue[QUEUE_NAME_MAX + 1];
    struct lease_list prefetched;
    struct lease_list held;
    uint64_t return_at_ns;    /* No prefetched message has to be returned before this time. */
    struct bytes settlements; /* An array of struct settlement. */
    uint32_t remaining;       /* As in struct lease_demand. */
    uint64_t flushes_requested;
    uint64_t flushes_completed;
    bool has_losses; /* A lease of the application was lost since the last flush. */
    bool has_opened;
    bool is_stopped;
    bool is_closing;
    struct error end; /* Its code is not 0 once the receiver has ended. */
};

struct lease_buffer *lease_buffer_create(const char *queue, const struct client_settings *settings,
                                         const struct queue_hooks *hooks)
{
    struct lease_buffer *l = memory_zalloc(sizeof(*l));

    pthread_mutex_init(&l->lock, NULL);
    wait_condition_init(&l->changed);
    l->hooks = *hooks;
    snprintf(l->queue, sizeof(l->queue), "%s", queue);
    TAILQ_INIT(&l->prefetched);
    TAILQ_INIT(&l->held);
    l->return_at_ns = UINT64_MAX;
    l->remaining = (uint32_t)settings->max_messages;
    return l;
}

static void free_leases(struct lease_list *list)
{
    struct lease *lease;

    while ((lease = TAILQ_FIRST(list)) != NULL) {
        TAILQ_REMOVE(list, lease, link);
        free(lease);
    }
}

static void discard_settlements(struct lease_buffer *l)
{
    struct settlement *settlements = (void *)l->settlements.data;

    for (size_t i = 0; i < l->settlements.size / sizeof(*settlements); i++)
        free(settlements[i].error);
    bytes_close(&l->settlements);
}

void lease_buffer_destroy(struct lease_buffer *l)
{
    free_leases(&l->prefetched);
    free_leases(&l->held);
    discard_settlements(l);
    notify_close(&l->notify);
    pthread_cond_destroy(&l->changed);
    pthread_mutex_destroy(&l->lock);
    free(l);
}

const char *lease_buffer_queue(const struct lease_buffer *l)
{
    return l->queue;
}

/* ---- with the lock held ---- */

static bool can_take(const struct lease_buffer *l)
{
    return !TAILQ_EMPTY(&l->prefetched) || l->is_stopped || l->end.code != 0;
}

static void announce(struct lease_buffer *l)
{
    notify_set(&l->notify, can_take(l));
    pthread_cond_broadcast(&l->changed);
}

static struct message_ref ref_of(const struct lease *lease)
{
    return (struct message_ref){lease->message.partition, lease->message.deliveries, lease->message.offset};
}

static void add_settlement(struct lease_buffer *l, const struct lease *lease, enum message_outcome outcome,
                           int64_t delay_ms, const char *error)
{
    const struct settlement s = {ref_of(lease), outcome, delay_ms,
                                 error != NULL ? strndup(error, MESSAGE_ERROR_MAX) : NULL};

    if (l->settlements.size == 0)
        l->hooks.wake(l->hooks.data);
    bytes_append(&l->settlements, &s, sizeof(s));
}

static void return_unseen(struct lease_buffer *l, struct lease *lease)
{
    add_settlement(l, lease, OUTCOME_UNSENT, -1, NULL);
    TAILQ_REMOVE(&l->prefetched, lease, link);
    free(lease);
}

/* Returns all prefetched messages together, so that they arrive again in their order. */
static void return_prefetched(struct lease_buffer *l)
{
    while (!TAILQ_EMPTY(&l->prefetched))
        return_unseen(l, TAILQ_FIRST(&l->prefetched));
    l->return_at_ns = UINT64_MAX;
    notify_set(&l->notify, can_take(l));
}

static void stop(struct lease_buffer *l)
{
    l->is_stopped = true;
    return_prefetched(l);
    announce(l);
    l->hooks.wake(l->hooks.data);
}

/* Returns the time at which the message has waited for this share of its lease. */
static uint64_t waited_at_ns(const struct lease *lease, unsigned one_in)
{
    if (lease->message.lease_ms == 0)
        return UINT64_MAX;
    return lease->received_ns + (uint64_t)lease->message.lease_ms * CORE_MS / one_in;
}

static const struct flotilla_message *hand_out(struct lease_buffer *l)
{
    struct lease *lease = TAILQ_FIRST(&l->prefetched);

    TAILQ_REMOVE(&l->prefetched, lease, link);
    TAILQ_INSERT_TAIL(&l->held, lease, link);
    if (l->hooks.now_ns(l->hooks.data) > waited_at_ns(lease, RESTART_AFTER_ONE_IN))
        add_settlement(l, lease, OUTCOME_EXTEND, -1, NULL);
    if (l->remaining > 0 && --l->remaining == 0)
        stop(l);
    notify_set(&l->notify, can_take(l));
    return &lease->message;
}

/* ---- the application's side ---- */

int lease_buffer_await_open(struct lease_buffer *l, struct error *error)
{
    pthread_mutex_lock(&l->lock);
    while (!l->has_opened && l->end.code == 0)
        pthread_cond_wait(&l->changed, &l->lock);
    int rc = l->has_opened ? 0 : error_copy(error, &l->end);
    pthread_mutex_unlock(&l->lock);
    return rc;
}

int lease_buffer_take(struct lease_buffer *l, int timeout_ms, const struct flotilla_message **out,
                      struct error *error)
{
    int rc = 0;

    *out = NULL;
    pthread_mutex_lock(&l->lock);
    if (!can_take(l) && timeout_ms != 0) {
        struct wait_deadline deadline = wait_deadline_after(timeout_ms);
        while (!can_take(l) && wait_until(&l->changed, &l->lock, &deadline))
            continue;
    }
    if (!TAILQ_EMPTY(&l->prefetched)) {
        *out = hand_out(l);
    } else if (l->is_stopped) {
        rc = error_set(error, ERR_CLOSED, "the receiver of queue '%s' has stopped", l->queue);
    } else if (l->end.code != 0) {
        rc = error_copy(error, &l->end);
    } else {
        rc = error_set(error, ERR_TIMED_OUT, "queue '%s' delivered no message within %d ms", l->queue,
                       timeout_ms);
    }
    pthread_mutex_unlock(&l->lock);
    return rc;
}

static struct lease *lease_of(const struct flotilla_message *message)
{
    return (struct lease *)(uintptr_t)message;
}

void *lease_buffer_data_of(const struct flotilla_message *message)
{
    return lease_of(message)->owner->hooks.data;
}

int lease_buffer_settle(const struct flotilla_message *message, enum message_outcome outcome,
                        int64_t delay_ms, const char *error)
{
    struct lease *lease = lease_of(message);
    struct lease_buffer *l = lease->owner;
    bool is_final = outcome != OUTCOME_EXTEND;

    pthread_mutex_lock(&l->lock);
    bool is_lost = lease->state != LEASE_VALID;
    l->has_losses |= is_lost;
    if (lease->state == LEASE_VALID || (lease->state == LEASE_ENDED && is_final))
        add_settlement(l, lease, outcome, delay_ms < 0 ? -1 : delay_ms, error);
    if (is_final)
        TAILQ_REMOVE(&l->held, lease, link);
    pthread_mutex_unlock(&l->lock);
    if (is_final)
        free(lease);
    return is_lost ? ERR_LEASE_LOST : 0;
}

void lease_buffer_stop(struct lease_buffer *l)
{
    pthread_mutex_lock(&l->lock);
    stop(l);
    pthread_mutex_unlock(&l->lock);
}

int lease_buffer_fd(struct lease_buffer *l)
{
    pthread_mutex_lock(&l->lock);
    int fd = notify_open(&l->notify);
    notify_set(&l->notify, can_take(l));
    pthread_mutex_unlock(&l->lock);
    return fd;
}

int lease_buffer_flush(struct lease_buffer *l, int timeout_ms, struct error *error)
{
    struct wait_deadline deadline = wait_deadline_after(timeout_ms);
    int rc = 0;

    pthread_mutex_lock(&l->lock);
    uint64_t flush = ++l->flushes_requested;
    l->hooks.wake(l->hooks.data);
    while (l->flushes_completed < flush && l->end.code == 0 && wait_until(&l->changed, &l->lock, &deadline))
        continue;
    if (l->flushes_completed < flush && l->end.code == 0) {
        rc = error_set(error, ERR_TIMED_OUT, "queue '%s' has not committed the settlements after %d ms",
                       l->queue, timeout_ms);
    } else if (l->has_losses) {
        l->has_losses = false;
        rc = error_set(
            error, ERR_LEASE_LOST,
            "a lease in queue '%s' timed out or lost its connection, so its message may be delivered again",
            l->queue);
    }
    pthread_mutex_unlock(&l->lock);
    return rc;
}

bool lease_buffer_close(struct lease_buffer *l, int timeout_ms)
{
    struct wait_deadline deadline = wait_deadline_after(timeout_ms);

    pthread_mutex_lock(&l->lock);
    l->is_closing = true;
    stop(l);
    while (l->end.code == 0 && wait_until(&l->changed, &l->lock, &deadline))
        continue;
    bool has_ended = l->end.code != 0;
    pthread_mutex_unlock(&l->lock);
    return has_ended;
}

/* ---- the core's side ---- */

struct lease_demand lease_buffer_drain(struct lease_buffer *l, struct bytes *settlements)
{
    pthread_mutex_lock(&l->lock);
    const struct lease_demand demand = {
        .is_stopped = l->is_stopped,
        .is_closing = l->is_closing,
        .flush = l->flushes_requested > l->flushes_completed ? l->flushes_requested : 0,
        .remaining = l->remaining,
    };
    bytes_append(settlements, l->settlements.data, l->settlements.size);
    bytes_clear(&l->settlements);
    pthread_mutex_unlock(&l->lock);
    return demand;
}

uint64_t lease_buffer_expire(struct lease_buffer *l, uint64_t now_ns)
{
    pthread_mutex_lock(&l->lock);
    /* The message that set `return_at_ns` may have been taken since, so the time is computed again. */
    if (l->return_at_ns <= now_ns) {
        l->return_at_ns = UINT64_MAX;
        for (struct lease *lease = TAILQ_FIRST(&l->prefetched); lease != NULL;
             lease = TAILQ_NEXT(lease, link))
            if (waited_at_ns(lease, RETURN_AFTER_ONE_IN) < l->return_at_ns)
                l->return_at_ns = waited_at_ns(lease, RETURN_AFTER_ONE_IN);
    }
    if (l->return_at_ns <= now_ns)
        return_prefetched(l);
    uint64_t next_ns = l->return_at_ns;
    pthread_mutex_unlock(&l->lock);
    return next_ns;
}

/* Returns NULL instead of aborting if memory is exhausted, because a peer controls the size. */
static struct lease *lease_create(struct lease_buffer *l, const struct flotilla_message *message,
                                  int64_t lease_ms, uint64_t now_ns)
{
    struct lease *lease = malloc(sizeof(*lease) + message_data_size(message));

    if (lease == NULL)
        return NULL;
    *lease = (struct lease){.message = *message, .owner = l, .received_ns = now_ns};
    lease->message.queue = l->queue;
    lease->message.lease_ms = lease_ms;
    message_relocate(&lease->message, lease->data);
    return lease;
}

int lease_buffer_add(struct lease_buffer *l, struct message_reader *reader, int64_t lease_ms, uint64_t now_ns)
{
    struct lease_list added = TAILQ_HEAD_INITIALIZER(added);
    struct flotilla_message message;
    struct lease *lease = NULL;
    int rc, count = 0;

    while ((rc = message_reader_next(reader, &message)) == 1 &&
           (lease = lease_create(l, &message, lease_ms, now_ns)) != NULL) {
        TAILQ_INSERT_TAIL(&added, lease, link);
        count++;
    }
    if (rc != 0 || lease == NULL) {
        free_leases(&added);
        return ERR_PROTOCOL;
    }
    pthread_mutex_lock(&l->lock);
    if (waited_at_ns(lease, RETURN_AFTER_ONE_IN) < l->return_at_ns)
        l->return_at_ns = waited_at_ns(lease, RETURN_AFTER_ONE_IN);
    TAILQ_CONCAT(&l->prefetched, &added, link);
    if (l->is_stopped)
        return_prefetched(l);
    announce(l);
    pthread_mutex_unlock(&l->lock);
    return count;
}

static int compare_refs(const void *left, const void *right)
{
    const struct message_ref *a = left, *b = right;

    if (a->offset != b->offset)
        return a->offset < b->offset ? -1 : 1;
    if (a->partition != b->partition)
        return a->partition < b->partition ? -1 : 1;
    return (a->delivery > b->delivery) - (a->delivery < b->delivery);
}

static bool is_among(const struct lease *lease, const struct message_ref *sorted, size_t count)
{
    const struct message_ref ref = ref_of(lease);

    return bsearch(&ref, sorted, count, sizeof(ref), compare_refs) != NULL;
}

void lease_buffer_on_lost(struct lease_buffer *l, const Flotilla__Queues__Refs *refs)
{
    size_t count = refs->n_offsets, unseen = 0;
    struct message_ref *sorted = memory_zalloc((count + 1) * sizeof(*sorted));
    struct lease *next;

    for (size_t i = 0; i < count; i++)
        sorted[i] = (struct message_ref){refs->partitions[i], refs->deliveries[i], refs->offsets[i]};
    qsort(sorted, count, sizeof(*sorted), compare_refs);
    pthread_mutex_lock(&l->lock);
    for (struct lease *lease = TAILQ_FIRST(&l->prefetched); lease != NULL; lease = next) {
        next = TAILQ_NEXT(lease, link);
        if (is_among(lease, sorted, count)) {
            return_unseen(l, lease);
            unseen++;
        }
    }
    for (struct lease *lease = TAILQ_FIRST(&l->held); lease != NULL; lease = TAILQ_NEXT(lease, link))
        if (lease->state == LEASE_VALID && is_among(lease, sorted, count))
            lease->state = LEASE_ENDED;
    l->has_losses |= unseen < count;
    notify_set(&l->notify, can_take(l));
    pthread_mutex_unlock(&l->lock);
    free(sorted);
}

void lease_buffer_on_detached(struct lease_buffer *l, bool has_uncommitted)
{
    pthread_mutex_lock(&l->lock);
    const struct settlement *settlements = (const void *)l->settlements.data;
    l->has_losses |= has_uncommitted;
    for (size_t i = 0; i < l->settlements.size / sizeof(*settlements); i++)
        l->has_losses |= settlements[i].outcome != OUTCOME_UNSENT;
    discard_settlements(l);
    free_leases(&l->prefetched);
    for (struct lease *lease = TAILQ_FIRST(&l->held); lease != NULL; lease = TAILQ_NEXT(lease, link))
        lease->state = LEASE_DETACHED;
    notify_set(&l->notify, can_take(l));
    pthread_mutex_unlock(&l->lock);
}

void lease_buffer_on_opened(struct lease_buffer *l)
{
    pthread_mutex_lock(&l->lock);
    l->has_opened = true;
    announce(l);
    pthread_mutex_unlock(&l->lock);
}

void lease_buffer_on_flushed(struct lease_buffer *l, uint64_t flush)
{
    pthread_mutex_lock(&l->lock);
    l->flushes_completed = flush;
    announce(l);
    pthread_mutex_unlock(&l->lock);
}

void lease_buffer_on_ended(struct lease_buffer *l, int status, const char *message)
{
    pthread_mutex_lock(&l->lock);
    (void)error_set(&l->end, status, "%s", message);
    announce(l);
    pthread_mutex_unlock(&l->lock);
}

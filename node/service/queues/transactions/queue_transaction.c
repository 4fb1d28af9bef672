/* Collects a client's messages and outcomes. At the commit, a publisher checks and routes the messages
 * without storing them, and commit.c does the rest. */
#include "node/service/queues/transactions/queue_transaction.h"

#include "node/base/assert.h"
#include "node/base/feature_level.h"
#include "node/cluster/role/role.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/service/queues/consume/pauses.h"
#include "node/service/queues/consume/receiver_internal.h"
#include "node/service/queues/publish/diversion.h"
#include "node/service/queues/transactions/commit.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

enum {
    ROUTING_TIMEOUT_MS = 30000,
    STEP_MESSAGES = 1024,
    OUTCOMES_MAX = 4 * (PREFETCH_MAX + 1),
    OUTCOME_BYTES = 256, /* An estimate that includes the frontend's record. */
};

struct planned_message {
    struct publication *publication;
    bool has_no_route;
};

/* It names the holder, because the receiver can be closed and freed at any time. */
struct planned_outcome {
    uint64_t holder_id, queue_id;
    struct message_ref ref;
    enum message_outcome outcome;
};

/* One holder's planned deliveries, so that none is planned twice. */
struct planned_leases {
    uint64_t holder_id;
    struct lease_set leases;
    UT_hash_handle hh;
};

struct queue_transaction {
    struct queue_router *router;
    const struct session *session;
    struct queue_transaction_options options;
    char *vhost;
    struct publisher *publisher; /* NULL before the first message is routed. */
    struct env_task task;

    struct bytes messages, outcomes; /* Of struct planned_message and struct planned_outcome. */
    struct planned_leases *planned;
    size_t bytes; /* Of the messages. */
    struct fair_hold memory;
    struct transaction_scope *scope;
    int status;          /* The first error, which fails the commit. */
    struct error *cause; /* Explains that error. NULL without one. */

    struct commit *commit; /* NULL unless a commit is pending. */
    size_t sent, routed;
    uint64_t earlier_sent; /* What the publisher has got in earlier commits. */
    bool has_started;      /* The messages are routed. */
    bool *is_destroyed;    /* Set while a callback runs. */
};

static size_t message_count(const struct queue_transaction *t)
{
    return t->messages.size / sizeof(struct planned_message);
}

static struct planned_message *message_at(const struct queue_transaction *t, size_t index)
{
    return (struct planned_message *)t->messages.data + index;
}

static int fail(struct queue_transaction *t, int status, const char *text)
{
    if (t->status == 0) {
        t->cause = memory_realloc(t->cause, sizeof *t->cause);
        t->status = error_set(t->cause, status, "%s", text);
    }
    return status;
}

static struct receiver *receiver_of(const struct receiver_holder *h)
{
    return container_of(h->owner, struct receiver, owner);
}

static struct receiver_holder *find_holder(const struct queue_transaction *t, uint64_t id)
{
    struct receiver_holder *h;
    HASH_FIND(hh, t->router->holders, &id, sizeof id, h);
    return h;
}

static bool charge(struct queue_transaction *t, size_t size)
{
    struct fair_hold more = {0};
    if (!session_take(t->session, POOL_CLIENT_STATE_BYTES, size, &more))
        return false;
    fair_hold_set(&more, size + t->memory.amount);
    fair_hold_close(&t->memory);
    t->memory = more;
    return true;
}

static void clear(struct queue_transaction *t)
{
    for (size_t i = 0; i < message_count(t); i++)
        free(message_at(t, i)->publication);
    bytes_close(&t->messages);
    bytes_close(&t->outcomes);
    t->messages = t->outcomes = (struct bytes){0};
    while (t->planned != NULL) {
        struct planned_leases *p = t->planned;
        const struct receiver_holder *h = find_holder(t, p->holder_id);
        if (h != NULL)
            receiver_of(h)->planned -= p->leases.size;
        HASH_DEL(t->planned, p);
        lease_set_clear(&p->leases);
        free(p);
    }
    fair_hold_close(&t->memory);
    t->earlier_sent += t->sent;
    t->bytes = t->sent = t->routed = 0;
    t->status = 0;
    free(t->cause);
    t->cause = NULL;
}

/* ---- outcomes ---- */

static bool is_atomic(const struct queue_transaction *t, enum message_outcome outcome)
{
    return outcome == OUTCOME_DONE ||
           (outcome == OUTCOME_DEAD &&
            metadata_feature_level(router_metadata(t->router)) >= FEATURE_LEVEL_1_1 &&
            !env_sabotaged(t->router->env, SABOTAGE_QUEUE_TXN_REJECTS_LATE));
}

static void add_acknowledgements(struct queue_transaction *t)
{
    const struct planned_outcome *o = (const struct planned_outcome *)t->outcomes.data;
    for (size_t left = t->outcomes.size / sizeof *o; left > 0; left--, o++) {
        const struct receiver_holder *h = find_holder(t, o->holder_id);
        if (!is_atomic(t, o->outcome) ||
            metadata_queue_by_id(router_metadata(t->router), o->queue_id) == NULL)
            continue;
        if (h != NULL && receiver_of(h)->goal != HOLDER_LEAVE &&
            lease_set_overlaps(&h->held, (struct lease_range){o->ref.offset, 1, o->ref.delivery}))
            commit_add_acknowledgement(t->commit, h, o->ref, o->outcome == OUTCOME_DEAD);
        else
            fail(t, ERR_LEASE_LOST, "a settled message has returned to its queue before the commit");
    }
}

/* The leaders of durable queues have the acknowledgements already, or will get them with a marker. */
static void apply_outcomes(struct queue_transaction *t)
{
    const struct planned_outcome *o = (const struct planned_outcome *)t->outcomes.data;
    for (size_t left = t->outcomes.size / sizeof *o; left > 0; left--, o++) {
        const struct receiver_holder *h = find_holder(t, o->holder_id);
        if (h == NULL)
            continue;
        pauses_note_commit(receiver_of(h));
        (void)receiver_settle(receiver_of(h), o->ref, o->outcome, -1, NULL);
    }
}

const char *queue_transaction_limit_text(int status)
{
    _Static_assert(PREFETCH_MAX == 65535, "the text has the limits");
    if (status == ERR_TOO_LARGE)
        return "open transactions can settle 65534 messages of a consumer, and each 262144 in all; commit "
               "more often";
    return status == ERR_OVERLOADED
               ? "the memory for open transactions is used up; commit more often, or retry later"
               : NULL;
}

static int plan_outcome(struct queue_transaction *t, struct receiver *r, struct message_ref ref,
                        enum message_outcome outcome)
{
    uint32_t index;
    if (outcome < OUTCOME_DONE || outcome > OUTCOME_UNSENT || outcome == OUTCOME_EXTEND ||
        r->options.settles_on_delivery || ref.offset < 0 || ref.offset == INT64_MAX ||
        !queue_logs_find(&r->logs, ref.partition, ref.offset, &index))
        return ERR_INVALID_ARGUMENT;
    const struct receiver_holder *h = r->holders[index];
    const struct lease_range range = {ref.offset, 1, ref.delivery};
    struct planned_leases *p;
    HASH_FIND(hh, t->planned, &h->id, sizeof h->id, p);
    if (p != NULL && lease_set_overlaps(&p->leases, range))
        return ERR_INVALID_ARGUMENT;
    if (!lease_set_overlaps(&h->held, range) && !lease_set_overlaps(&h->lost, range)) {
        if (r->goal != HOLDER_LEAVE)
            return ERR_INVALID_ARGUMENT;
        if (is_atomic(t, outcome) && r->end_status != ERR_UNKNOWN_QUEUE)
            fail(t, ERR_LEASE_LOST, "the consumer of an acknowledged message has ended before the commit");
        return 0;
    }
    /* At PREFETCH_MAX, the receiver would deliver nothing more. */
    if (r->planned + 1 >= PREFETCH_MAX || t->outcomes.size == OUTCOMES_MAX * sizeof(struct planned_outcome))
        return ERR_TOO_LARGE;
    if (!charge(t, OUTCOME_BYTES))
        return ERR_OVERLOADED;
    pauses_note_progress(r);
    r->planned++;
    if (p == NULL) {
        p = memory_zalloc(sizeof *p);
        p->holder_id = h->id;
        HASH_ADD(hh, t->planned, holder_id, sizeof p->holder_id, p);
    }
    lease_set_add(&p->leases, range);
    const struct planned_outcome planned = {h->id, r->options.queue_id, ref, outcome};
    bytes_append(&t->outcomes, &planned, sizeof planned);
    return 0;
}

int queue_transaction_settle(struct queue_transaction *t, struct receiver *r, struct message_ref ref,
                             enum message_outcome outcome)
{
    ASSERT(t->commit == NULL);
    int status = plan_outcome(t, r, ref, outcome);
    if (queue_transaction_limit_text(status) != NULL)
        fail(t, status, queue_transaction_limit_text(status));
    else if (status != 0 && is_atomic(t, outcome))
        fail(t, ERR_LEASE_LOST, "an acknowledgement names a message that its consumer does not hold");
    return status;
}

/* ---- the commit ---- */

/* Returns false if a callback has destroyed the transaction. */
static bool report_returned(struct queue_transaction *t)
{
    bool is_destroyed = false;
    struct bytes messages = t->messages;
    const struct planned_message *m = (const struct planned_message *)messages.data;
    t->messages = (struct bytes){0};
    t->is_destroyed = &is_destroyed;
    for (size_t left = messages.size / sizeof *m; left > 0; left--, m++) {
        if (m->has_no_route && !is_destroyed)
            t->options.returned(t->options.data, m->publication);
        free(m->publication);
    }
    bytes_close(&messages);
    if (!is_destroyed)
        t->is_destroyed = NULL;
    return !is_destroyed;
}

static void on_committed(void *data, int status, const char *message, bool is_decided)
{
    struct queue_transaction *t = data;
    t->commit = NULL;
    t->router->counters.commits += status == 0;
    t->router->counters.failed_commits += status != 0 && status != ERR_OUTCOME_UNKNOWN;
    if (is_decided)
        apply_outcomes(t);
    if (status == 0 && !report_returned(t))
        return;
    clear(t);
    t->options.committed(t->options.data, status, message);
}

static void on_task(struct env_task *task);

static void wake(void *data)
{
    struct queue_transaction *t = data;
    if (t->commit != NULL && !t->has_started)
        env_defer(t->router->env, &t->task, on_task);
}

static void on_placed(void *data, uint64_t sequence, const struct placement *placement)
{
    struct queue_transaction *t = data;
    const struct publication *publication = message_at(t, sequence - t->earlier_sent - 1)->publication;
    const char *error;
    int status =
        t->status == 0 ? commit_add_message(t->commit, publication->routing_key, placement, &error) : 0;
    if (status != 0)
        fail(t, status, error);
}

static void on_routed(void *data, const struct publish_result *result)
{
    struct queue_transaction *t = data;
    struct planned_message *m = message_at(t, t->routed++);
    m->has_no_route = result->status == ERR_NO_ROUTE && t->options.returned != NULL;
    if (result->status == ERR_TIMED_OUT)
        fail(t, ERR_TRANSACTION_FAILED, "a message could not be routed in time; check the cluster's health");
    else if (result->status != 0 && !m->has_no_route)
        fail(t, result->status, result->message);
    wake(t);
}

/* Returns true if the publisher has reported all messages that it will get. */
static bool route(struct queue_transaction *t)
{
    if (t->publisher == NULL && message_count(t) > 0) {
        t->publisher =
            publisher_create(t->session, &(struct publisher_options){.vhost = t->vhost,
                                                                     .timeout_ms = ROUTING_TIMEOUT_MS,
                                                                     .is_transactional = true,
                                                                     .data = t,
                                                                     .completed = on_routed,
                                                                     .writable = wake});
        publisher_divert(t->publisher, on_placed);
    }
    while (t->status == 0 && t->sent < message_count(t) && t->sent - t->routed < STEP_MESSAGES &&
           (t->router->is_stopped || publisher_may_send(t->publisher)))
        publisher_send(t->publisher, message_at(t, t->sent++)->publication);
    return t->routed == t->sent && (t->status != 0 || t->sent == message_count(t));
}

/* A sender may rely on one duplicate id for the entire transaction. If a repetition committed, the queues
 * would drop only the messages with ids, and store the others twice. */
static void check_duplicate_ids(struct queue_transaction *t)
{
    size_t with_id = 0;
    for (size_t i = 0; i < message_count(t); i++)
        with_id += message_at(t, i)->publication->needs_dedup;
    if (with_id > 0 && with_id < message_count(t) && !commit_detects_repetition(t->commit))
        fail(t, ERR_UNSUPPORTED,
             "a repetition of this transaction could not be detected, because no duplicate id goes to a "
             "durable queue; give each message a duplicate id");
}

static void on_task(struct env_task *task)
{
    struct queue_transaction *t = container_of(task, struct queue_transaction, task);
    if (commit_awaits_memory(t->commit) || !route(t))
        return;
    const char *rejection = t->router->is_stopped || (message_count(t) == 0 && t->outcomes.size == 0)
                                ? NULL
                                : cluster_write_rejection(t->router->service->cluster);
    if (rejection != NULL)
        fail(t, ERR_NOT_PRIMARY, rejection);
    if (t->router->is_stopped)
        fail(t, ERR_SHUTTING_DOWN, error_text(ERR_SHUTTING_DOWN));
    if (t->status == 0)
        check_duplicate_ids(t);
    if (t->status == 0)
        add_acknowledgements(t);
    if (t->status == 0) {
        t->has_started = true;
        commit_start(t->commit, on_committed, t);
        return;
    }

    struct error cause; /* The transaction frees its own before it calls back. */
    (void)error_copy(&cause, t->cause);
    commit_release(t->commit);
    on_committed(t, t->status, cause.message, false);
}

void queue_transaction_commit(struct queue_transaction *t)
{
    ASSERT(t->commit == NULL);
    t->commit = commit_create(t->router);
    t->has_started = false;
    if (t->status == 0 && message_count(t) > 0)
        commit_reserve(t->commit, session_pool_user(t->session), t->bytes, &t->task, on_task);
    else
        wake(t);
}

/* ---- the other calls ---- */

int queue_transaction_send(struct queue_transaction *t, const struct publication *publication)
{
    ASSERT(t->commit == NULL);
    size_t size = sizeof(struct planned_message) + publication_size(publication);
    if (!limit_admits(t->session->service->env, LIMIT_QUEUE_TRANSACTION_BYTES, t->bytes + size))
        return fail(t, ERR_TOO_LARGE, limit_message(t->session->service->env, LIMIT_QUEUE_TRANSACTION_BYTES));
    if (!charge(t, size))
        return fail(t, ERR_OVERLOADED, limit_message(t->session->service->env, LIMIT_CLIENT_STATE_BYTES));
    t->bytes += size;
    const struct planned_message planned = {.publication = publication_copy(publication)};
    bytes_append(&t->messages, &planned, sizeof planned);
    return 0;
}

void queue_transaction_rollback(struct queue_transaction *t)
{
    ASSERT(t->commit == NULL);
    t->router->counters.rollbacks += t->messages.size + t->outcomes.size > 0;
    clear(t);
}

struct queue_transaction *queue_transaction_create(const struct session *session,
                                                   const struct queue_transaction_options *options)
{
    struct queue_transaction *t = memory_zalloc(sizeof *t);
    t->router = session->service->queue_router;
    t->session = session;
    t->options = *options;
    t->scope = pauses_enter(session, options->channel);
    t->vhost = memory_strdup(options->vhost);
    return t;
}

void queue_transaction_destroy(struct queue_transaction *t)
{
    if (t->is_destroyed != NULL)
        *t->is_destroyed = true;
    if (t->publisher != NULL)
        publisher_destroy(t->publisher);
    if (t->commit != NULL)
        commit_release(t->commit);
    env_task_stop(t->router->env, &t->task);
    clear(t);
    pauses_leave(t->router, t->scope);
    free(t->vhost);
    free(t);
}

static bool is_blameless(int status)
{
    return error_class_of(status) == ERROR_RETRIABLE || status == ERR_TRANSACTION_FAILED ||
           status == ERR_STORAGE_QUOTA_EXCEEDED || status == ERR_NOT_PRIMARY || status == ERR_MIGRATING ||
           status == ERR_OUTCOME_UNKNOWN || status == ERR_LIMIT_REACHED;
}

bool queue_transaction_excuses(const struct receiver *r, struct message_ref ref, int status)
{
    uint32_t index;
    return is_blameless(status) && queue_logs_find(&r->logs, ref.partition, ref.offset, &index) &&
           lease_set_overlaps(&r->holders[index]->uncounted,
                              (struct lease_range){ref.offset, 1, ref.delivery});
}

void queue_transaction_excuse(struct receiver *r, int status)
{
    r->is_excused |= status != 0 && is_blameless(status);
}

#include "tests/sim/transactions/transactors.h"
#include "node/base/assert.h"
#include "node/base/feature_level.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/transactions/queue_transaction.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/queues/replay.h"
#include "tests/sim/queues/sessions.h"
#include <inttypes.h>
#include <stdio.h>

enum { HELD_MAX = 4, SENDS_MAX = 3, PAUSE_MAX_MS = 120, BODY_MAX = 64, PENDING = 1 };

struct tracked_transaction {
    struct message_origin source;
    struct tracked_transaction *previous;
    struct tracked_message *messages[SENDS_MAX];
    bool is_transient[SENDS_MAX];
    int status; /* PENDING until the client has the result. */
    bool has_effect, is_checked;
    const struct definition *lost_in; /* The queue of a lease that has ended unacknowledged, or NULL. */
};

struct held {
    struct message_ref ref;
    struct bytes body; /* The records of other workloads can exceed MESSAGE_BODY_SIZE_MAX. */
};

struct transactor {
    struct publishing *all;
    struct queue_verifier *verifier;
    struct sim_node *node;
    struct env *env;
    struct env_timer timer;
    struct session session;
    struct queue_transaction *transaction;
    struct tracked_transaction *committing; /* NULL unless a commit is pending. */

    struct receiver *receiver; /* May be NULL. */
    char queue[SIM_QUEUE_NAME_SIZE];
    uint64_t queue_id;
    struct held held[HELD_MAX];
    unsigned held_count, planned; /* The first `planned` are in the transaction. */
};

static unsigned draw(const struct transactor *t, size_t limit)
{
    return (unsigned)sim_random(t->all->plan->sim, limit);
}

/* ---- the checks ---- */

static void check(struct queue_verifier *v, const struct tracked_transaction *t)
{
    if (!t->has_effect || v->is_stopped)
        return;
    if (t->status != PENDING && t->status != 0 && t->status != ERR_OUTCOME_UNKNOWN)
        VERIFIER_FAIL(v, "queue transaction %u has taken effect, although it has failed: %s",
                      t->source.number, error_text(t->status));
    catalog_read_all(&v->catalog);
    if (t->lost_in != NULL && !t->lost_in->is_deleted)
        VERIFIER_FAIL(v, "queue transaction %u has taken effect without one of its settlements",
                      t->source.number);
}

void transactors_note_effect(struct queue_verifier *v, struct tracked_transaction *t)
{
    t->has_effect = true;
    check(v, t);
}

void transactors_note_lost_lease(struct queue_verifier *v, struct tracked_transaction *t,
                                 const struct definition *queue)
{
    t->lost_in = queue;
    check(v, t);
}

void transactors_check_messages(struct queue_verifier *v)
{
    for (struct tracked_transaction *t = v->last_transaction; t != NULL; t = t->previous) {
        if (t->is_checked || (!t->has_effect && t->status != 0))
            continue;
        t->is_checked = true;
        verifier_count(v, "queue_transactions_committed_unreported", t->status != 0);
        for (unsigned i = 0; i < t->source.sent; i++)
            if (!t->is_transient[i] || t->status == 0)
                messages_confirmed(v, t->messages[i], 0, false);
    }
}

/* ---- the receiver ---- */

static struct receipt receipt_of(const struct transactor *t, const struct held *h)
{
    return (struct receipt){t->queue, h->ref, h->body.data, h->body.size, NULL};
}

static void on_delivery(void *data, const struct delivery *delivery)
{
    struct transactor *t = data;
    ASSERT(t->held_count < HELD_MAX);
    struct held *h = &t->held[t->held_count++];
    *h = (struct held){.ref = delivery->ref};
    bytes_append(&h->body, delivery->record.value, delivery->record.value_size);
    struct receipt receipt = receipt_of(t, h);
    if (!t->verifier->is_stopped)
        deliveries_received(t->verifier, &receipt);
}

static void drop_planned(struct transactor *t)
{
    for (unsigned i = 0; i < t->planned; i++)
        bytes_close(&t->held[i].body);
    t->held_count -= t->planned;
    memmove(t->held, t->held + t->planned, t->held_count * sizeof t->held[0]);
    t->planned = 0;
}

static void close_receiver(struct transactor *t)
{
    if (t->receiver != NULL)
        receiver_close(t->receiver, NULL, NULL);
    t->receiver = NULL;
    t->planned = t->held_count;
    drop_planned(t);
}

static void on_ended(void *data, int status, const char *message)
{
    (void)status;
    (void)message;
    close_receiver(data);
}

/* The checkers of the producers' topics expect no markers. */
static void open_receiver(struct transactor *t)
{
    const struct slot *s = &t->all->plan->slots[draw(t, t->all->plan->count)];
    const struct queue_meta *q = metadata_queue(view_metadata(t->session.service), VHOST_DEFAULT, s->name);
    if (q == NULL || s->kind == SLOT_READER)
        return;
    memcpy(t->queue, s->name, sizeof t->queue);
    t->queue_id = q->id;
    t->receiver = receiver_open(&t->session, &(struct receiver_options){.queue_id = q->id,
                                                                        .is_consumer = true,
                                                                        .prefetch = 1 + draw(t, HELD_MAX),
                                                                        .data = t,
                                                                        .deliver = on_delivery,
                                                                        .ended = on_ended});
}

/* ---- transactions ---- */

static void end(struct transactor *t, struct tracked_transaction *tracked, int status)
{
    tracked->status = status;
    check(t->verifier, tracked);
    verifier_count(t->verifier,
                   status == 0                     ? "queue_transactions_committed"
                   : status == ERR_OUTCOME_UNKNOWN ? "queue_transactions_unknown"
                                                   : "queue_transactions_failed",
                   1);
    if (status == ERR_OUTCOME_UNKNOWN) {
        close_receiver(t);
    } else if (status == 0) {
        drop_planned(t);
    } else if (status == ERR_LEASE_LOST || draw(t, 2) == 0) { /* Otherwise the next transaction has them. */
        for (unsigned i = 0; i < t->planned; i++)
            (void)receiver_settle(t->receiver, t->held[i].ref, OUTCOME_RETRY, 0, NULL);
        drop_planned(t);
    }
    t->planned = 0;
}

static void on_committed(void *data, int status, const char *message)
{
    (void)message;
    struct transactor *t = data;
    end(t, t->committing, status);
    t->committing = NULL;
}

static void send_message(struct transactor *t, struct tracked_transaction *tracked)
{
    const struct slot *s = plan_any_target(t->all->plan);
    struct destination to = {.exchange = BY_NAME};
    memcpy(to.queue, s->name, sizeof to.queue);
    unsigned index = tracked->source.sent;
    struct tracked_message *m = messages_add(t->verifier, &tracked->source, &to, NULL);
    tracked->messages[index] = m;
    tracked->is_transient[index] = s->kind == SLOT_TRANSIENT;

    unsigned char body[BODY_MAX], key[] = {'k', 'e', 'y', (unsigned char)('0' + draw(t, 6))};
    unsigned char priority = (unsigned char)('0' + draw(t, 4));
    char id[24];
    size_t size = sizeof m->id + draw(t, sizeof body - sizeof m->id);
    message_write_body(m, body, size);
    struct record_header headers[] = {{HEADER_MESSAGE_ID, strlen(HEADER_MESSAGE_ID), (unsigned char *)id,
                                       (size_t)snprintf(id, sizeof id, "%" PRIu64, m->id)},
                                      {HEADER_PRIORITY, strlen(HEADER_PRIORITY), &priority, 1}};
    const struct publication publication = {"", to.queue,
                                            .record = {.key = key,
                                                       .key_size = sizeof key,
                                                       .value = body,
                                                       .value_size = size,
                                                       .headers = headers,
                                                       .header_count = 2},
                                            .delay_ms = draw(t, 8) == 0 ? 1 + draw(t, 1000) : 0};
    (void)queue_transaction_send(t->transaction, &publication);
}

/* A breaker would return the message instead, which the model could not tell from a lost rejection. */
static bool may_reject(const struct transactor *t)
{
    const struct metadata *m = view_metadata(t->session.service);
    const struct definition *d = catalog_find(&t->verifier->catalog, t->queue_id);
    return d != NULL && d->settings.breaker_percent == QUEUE_NO_LIMIT &&
           d->settings.max_attempts != QUEUE_NO_LIMIT && metadata_feature_level(m) >= FEATURE_LEVEL_1_1;
}

static void run_transaction(struct transactor *t)
{
    struct queue_verifier *v = t->verifier;
    struct tracked_transaction *tracked = memory_alloc(sizeof *tracked);
    *tracked = (struct tracked_transaction){
        .source = {.number = ++t->all->created, .node = t->node, .transaction = tracked},
        .previous = v->last_transaction,
        .status = PENDING};
    v->last_transaction = tracked;
    t->planned = draw(t, t->held_count + 1);
    for (unsigned i = 0; i < t->planned; i++) {
        struct receipt receipt = receipt_of(t, &t->held[i]);
        const bool rejects = may_reject(t) && draw(t, 4) == 0;
        if (!v->is_stopped)
            deliveries_planned(v, &receipt, tracked, rejects);
        if (queue_transaction_settle(t->transaction, t->receiver, receipt.ref,
                                     rejects ? OUTCOME_DEAD : OUTCOME_DONE) != 0)
            VERIFIER_FAIL(v, "a queue transaction rejects the acknowledgement of a delivery");
    }
    for (unsigned left = draw(t, SENDS_MAX + 1); left > 0; left--)
        send_message(t, tracked);
    if (draw(t, 10) == 0) {
        queue_transaction_rollback(t->transaction);
        end(t, tracked, ERR_CANCELED);
    } else {
        t->committing = tracked;
        queue_transaction_commit(t->transaction);
    }
}

/* ---- the life cycle ---- */

static void connect_client(struct transactor *t)
{
    t->transaction = queue_transaction_create(
        &t->session, &(struct queue_transaction_options){VHOST_DEFAULT, t, .committed = on_committed});
}

static void disconnect_client(struct transactor *t)
{
    queue_transaction_destroy(t->transaction);
    close_receiver(t);
    t->committing = NULL;
}

/* The pause is sometimes so short that the client disconnects during its commit. */
static void on_timer(struct env_timer *timer)
{
    struct transactor *t = container_of(timer, struct transactor, timer);
    if (draw(t, t->committing != NULL ? 8 : 30) == 0) {
        verifier_count(t->verifier, "queue_transactions_abandoned", t->committing != NULL);
        disconnect_client(t);
        connect_client(t);
    }
    if (t->committing == NULL && t->all->has_ended) {
        close_receiver(t);
        return;
    }
    if (t->committing == NULL && t->receiver == NULL)
        open_receiver(t);
    if (t->committing == NULL)
        run_transaction(t);
    env_timer_start(t->env, timer, 1 + draw(t, (draw(t, 2) == 0 ? 10 : PAUSE_MAX_MS) * NS_PER_MS), on_timer);
}

struct transactor *transactors_add(struct publishing *all, struct sim_node *n)
{
    struct session session;
    if (!sessions_open(n, &session))
        return NULL;
    struct transactor *t = memory_zalloc(sizeof *t);
    t->all = all;
    t->verifier = all->verifier;
    t->node = n;
    t->env = n->node->env;
    t->session = session;
    connect_client(t);
    env_timer_start(t->env, &t->timer, 0, on_timer);
    return t;
}

void transactors_close(struct transactor *t)
{
    env_timer_stop(t->env, &t->timer);
    disconnect_client(t);
}

bool transactors_is_committing(const struct transactor *t)
{
    return t->committing != NULL;
}

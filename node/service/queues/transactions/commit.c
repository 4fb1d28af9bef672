/* One task advances a commit through its stages. The callbacks only record their results and schedule it.
 *
 *    INITIALIZING -> WRITING -> ENDING -> AWAITING_MARKERS -> FOLLOWING -> REPORTED
 *
 * A commit with a single write needs no coordinator, and goes from WRITING to FOLLOWING. FOLLOWING stores the
 * messages that cannot be part of a transaction, and has the declined ones counted. */
#include "node/service/queues/transactions/commit.h"
#include "node/env/limit_table.h"
#include "node/env/limit_usage.h"
#include "node/service/queues/transactions/events.h"

#include "node/base/assert.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/partition/producers/own_id.h"
#include "node/service/data/record_copy.h"
#include "node/service/queue_router/declines.h"
#include "node/service/queues/transactions/producers.h"
#include "node/transaction/own_call.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum {
    COPIES_BYTES_MAX = 128 * 1024 * 1024,
    SMALL_BYTES = 4 * 1024 * 1024,
    /* The coordinator's timeouts. They limit how long a dead node's commit holds up its queues. */
    SMALL_TIMEOUT_MS = 10000,
    LARGE_TIMEOUT_MS = 60000,
    STAGE_TIMEOUT_MS = 30000,
    RETRY_MS = 20,
    ALONE_RANGES_MAX = 8192, /* The limit of a QueuePrepare without a transactional id. */
    STEP_COPIES = 4096,
};

enum stage { COLLECTING, INITIALIZING, WRITING, ENDING, AWAITING_MARKERS, FOLLOWING, REPORTED };

/* One message for one log, or for a reply address. */
struct copy {
    struct list node;
    struct append_target target;
    const char *reply_address; /* NULL unless it is a reply. */
    bool is_required;          /* It is the only copy of a mandatory message. */
    struct declinable *message; /* NULL unless its queue may decline it. */
    struct copy *previous; /* Of its subscriber. */
    struct record record;
    size_t size;
    _Alignas(struct record_header) unsigned char memory[];
};

/* A message that its queues may decline. */
struct declinable {
    struct append_req append;
    struct commit *commit;
    struct declinable *next;
    size_t declines_left; /* One more would leave it without the queue that it needs. */
    bool is_publish_subscribe;
};

/* Another user, whose queues get copies through exchanges. It is used only until the commit starts. */
struct subscriber {
    uint64_t owner;
    size_t bytes, logs;
    bool is_trimmed; /* It has had a large fan-out, which the declines may hide. */
    struct copy *last;
    UT_hash_handle hh;
};

struct declined {
    uint64_t queue_id;
    uint32_t count;
    UT_hash_handle hh;
};

/* The acknowledgements of one holder. */
struct acknowledgements {
    struct commit *commit;
    uint64_t holder_id, queue_id, log_id;
    struct lease_set leases; /* With the log's own offsets. */
    struct log_client client;
    struct log_request request;
    bool was_sent, is_done;
    UT_hash_handle hh;
};

struct writer {
    uint64_t log_id;
    struct appender *appender;
    UT_hash_handle hh;
};

struct commit {
    struct queue_router *router;
    struct list node;
    struct list waiting_node; /* It waits for memory, or later for a transactional id. */
    struct env_task task;
    struct env_timer deadline, retry;
    void (*done)(void *data, int status, const char *message, bool is_decided);
    void *data;

    struct list copies, followers; /* Of struct copy: those that are atomic, and the others. */
    size_t copy_count, bytes;
    size_t single_bytes;        /* What one copy of each message takes. */
    struct id_map first_copies; /* Of the atomic ones, by log id, until the commit starts. */
    struct subscriber *subscribers;
    struct declined *declined;
    struct fair_hold memory; /* The larger of `bytes` and the reservation. */
    struct fair_hold id_share; /* 1 while it has a transactional id. */
    struct {
        size_t bytes;
        struct env_task *task;
        void (*run)(struct env_task *task);
    } reservation;
    struct acknowledgements *acknowledgements;
    struct writer *writers;
    struct append_req append, required_append; /* For the copies that cannot be declined. */
    struct declinable *declinables;
    size_t pending_appends, pending_acknowledgements;

    enum stage stage;
    bool is_single, is_late, has_written, is_decided;
    int status; /* The first error. */
    char message[320];

    struct own_producer *producer; /* NULL unless it is in use. */
    struct own_call call;
    bool is_calling, has_result;
    int result;
};

static void on_task(struct env_task *task);

static void wake(struct commit *c)
{
    env_defer(c->router->env, &c->task, on_task);
}

static void fail(struct commit *c, int status, const char *text)
{
    if (c->status == 0)
        snprintf(c->message, sizeof c->message, "%.*s", (int)sizeof c->message - 1, text);
    c->status = c->status != 0 ? c->status : status;
    wake(c);
}

static void on_deadline(struct env_timer *timer)
{
    struct commit *c = container_of(timer, struct commit, deadline);
    c->is_late = true;
    wake(c);
}

static int32_t timeout_ms(const struct commit *c)
{
    return (int32_t)min_u64(c->bytes <= SMALL_BYTES ? SMALL_TIMEOUT_MS : LARGE_TIMEOUT_MS,
                            c->router->service->config->transaction_max_timeout_ms);
}

static void enter(struct commit *c, enum stage stage)
{
    int32_t limit_ms = stage == WRITING && !c->is_single ? timeout_ms(c) : STAGE_TIMEOUT_MS;
    c->stage = stage;
    c->is_late = c->has_result = false;
    c->call.attempts = 0;
    env_timer_stop(c->router->env, &c->retry);
    env_timer_start(c->router->env, &c->deadline, (uint64_t)limit_ms * NS_PER_MS, on_deadline);
    wake(c);
}

/* ---- memory ---- */

/* A commit waits only before it holds any memory, so that two cannot wait for each other. */
static bool admit(struct list *node, void *data)
{
    struct commit *c = LIST_ITEM(node, struct commit, waiting_node);
    struct queue_router *r = data;
    const struct fair_pool *pool = &r->transactions.pool;
    if (!r->is_stopped && fair_hold_must_wait(&c->memory, 0, pool->used >= fair_pool_capacity(pool)))
        return false;
    list_remove(node);
    fair_hold_set(&c->memory, c->reservation.bytes);
    env_defer(r->env, c->reservation.task, c->reservation.run);
    return true;
}

static void admit_waiting(struct queue_router *r)
{
    fair_pool_resize(&r->transactions.pool, r->service->config->queue_publish_bytes);
    (void)fair_pool_serve(&r->transactions.pool, admit, r);
}

void commit_reserve(struct commit *c, const char *user, size_t bytes, struct env_task *task,
                    void (*run)(struct env_task *task))
{
    c->reservation.bytes = bytes;
    c->reservation.task = task;
    c->reservation.run = run;
    fair_hold_open(&c->memory, &c->router->transactions.pool, user);
    fair_table_open(&c->id_share, c->router->env, LIMIT_QUEUE_COMMITS, NULL, user);
    fair_hold_enqueue(&c->memory, &c->waiting_node);
    admit_waiting(c->router);
}

bool commit_awaits_memory(const struct commit *c)
{
    return c->stage == COLLECTING && !list_empty(&c->waiting_node);
}

/* The copies for several queues are not reserved. They fail the commit if the others are far above the limit.
 */
static bool may_grow(const struct commit *c, size_t bytes)
{
    const struct fair_pool *pool = &c->router->transactions.pool;
    return c->bytes + bytes <= c->memory.amount ||
           pool->used - c->memory.amount <= 2 * fair_pool_capacity(pool) ||
           !fair_hold_must_wait(&c->memory, bytes, true);
}

/* Returns the first commit in `waiting` whose user may take another transactional id, or NULL. */
static struct commit *next_to_serve(struct list *waiting)
{
    LIST_FOR_EACH (node, waiting) {
        struct commit *c = LIST_ITEM(node, struct commit, waiting_node);
        if (fair_table_admits(&c->id_share, 1))
            return c;
    }
    return NULL;
}

/* ---- collecting ---- */

static bool is_transient(uint64_t log_id)
{
    return (log_id & QUEUE_LOG_TRANSIENT) != 0;
}

static struct copy *add_copy(struct commit *c, const struct append_target *target, const char *reply_address,
                             const struct record *record, size_t size, bool is_required)
{
    size_t record_size = record_copy_size(record);
    size_t address_size = reply_address != NULL ? strlen(reply_address) + 1 : 0;
    struct copy *copy = memory_alloc(sizeof *copy + record_size + address_size);
    *copy = (struct copy){.target = *target, .size = size};
    copy->record = record_copy(record, (void *)copy->memory);
    if (reply_address != NULL)
        copy->reply_address = memcpy(copy->memory + record_size, reply_address, address_size);
    bool follows = reply_address != NULL || is_transient(target->log_id);
    copy->is_required = is_required && !follows;
    list_push(follows ? &c->followers : &c->copies, &copy->node);
    c->copy_count += !follows;
    c->bytes += sizeof *copy + size;
    if (!follows && id_map_find(&c->first_copies, target->log_id) == NULL)
        id_map_add(&c->first_copies, target->log_id, copy);
    return copy;
}

static void note_declined(struct commit *c, uint64_t queue_id)
{
    struct declined *d;
    HASH_FIND(hh, c->declined, &queue_id, sizeof queue_id, d);
    if (d == NULL) {
        d = memory_zalloc(sizeof *d);
        d->queue_id = queue_id;
        HASH_ADD(hh, c->declined, queue_id, sizeof queue_id, d);
    }
    d->count++;
}

static void charge_subscriber(struct commit *c, const struct session *session, struct copy *copy)
{
    uint64_t owner =
        subscriber_owner(session, metadata_queue_by_id(router_metadata(c->router), copy->target.queue_id));
    if (owner == 0)
        return;
    struct subscriber *s;
    HASH_FIND(hh, c->subscribers, &owner, sizeof owner, s);
    if (s == NULL) {
        s = memory_zalloc(sizeof *s);
        s->owner = owner;
        HASH_ADD(hh, c->subscribers, owner, sizeof owner, s);
    }
    copy->previous = s->last;
    s->last = copy;
    s->bytes += sizeof *copy + copy->size;
    s->logs += id_map_find(&c->first_copies, copy->target.log_id) == copy;
}

static void decline_last_copy(struct commit *c, struct subscriber *s)
{
    struct copy *copy = s->last;
    s->last = copy->previous;
    copy->message->declines_left--;
    s->bytes -= sizeof *copy + copy->size;
    c->bytes -= sizeof *copy + copy->size;
    c->copy_count -= !is_transient(copy->target.log_id);
    if (id_map_find(&c->first_copies, copy->target.log_id) == copy) {
        id_map_remove(&c->first_copies, copy->target.log_id);
        s->logs--;
    }
    declines_log(c->router, copy->target.queue_id,
                 "the copies for this user's queues exceed the limits of a transaction; bind fewer queues");
    note_declined(c, copy->target.queue_id);
    list_remove(&copy->node);
    free(copy);
}

/* Declines copies of the subscriber that has the most, until the bytes or the logs fit. If no subscriber has
 * a large fan-out, the transaction itself is too large, and must fail instead. */
static void trim_subscribers(struct commit *c, bool by_logs, size_t limit)
{
    enum { ORDINARY_FAN_OUT = 4 };
    while ((by_logs ? c->first_copies.count + HASH_COUNT(c->acknowledgements) : c->bytes) > limit) {
        struct subscriber *largest = NULL;
        size_t most = by_logs ? limit / 4 + 1 : ORDINARY_FAN_OUT * c->single_bytes;
        for (struct subscriber *s = c->subscribers; s != NULL; s = s->hh.next) {
            if (s->last == NULL || s->last->message->declines_left == 0)
                continue;
            size_t amount = by_logs ? s->logs : s->bytes;
            if (amount > most || (s->is_trimmed && amount > 0 && largest == NULL)) {
                largest = s;
                most = max_size(most, amount);
            }
        }
        if (largest == NULL)
            return;
        largest->is_trimmed = true;
        decline_last_copy(c, largest);
    }
}

static void on_subscriber_appended(struct append_req *req, const struct append_outcome *outcome);

static struct declinable *add_declinable(struct commit *c, const struct placement *placement)
{
    if (placement->target_count == 0 || !placement_allows_declines(placement))
        return NULL;
    struct declinable *m = memory_alloc(sizeof *m);
    *m = (struct declinable){{.done = on_subscriber_appended},
                             c,
                             c->declinables,
                             placement->target_count - placement->needs_queue,
                             placement->is_publish_subscribe};
    c->declinables = m;
    c->bytes += sizeof *m;
    return m;
}

int commit_add_message(struct commit *c, const char *routing_key, const struct placement *placement,
                       const char **error)
{
    size_t bytes = (sizeof(struct copy) + placement->size) * placement->target_count;
    struct queue_router *r = c->router;
    if (!may_grow(c, bytes)) {
        *error = limit_message(c->router->env, LIMIT_COMMIT_BYTES);
        return ERR_OVERLOADED;
    }
    struct declinable *message = add_declinable(c, placement);
    c->single_bytes += sizeof(struct copy) + placement->size;
    if (placement->is_reply)
        add_copy(c, &(struct append_target){0}, routing_key, &placement->record, placement->size, false);
    for (size_t i = 0; i < placement->target_count && c->bytes <= COPIES_BYTES_MAX; i++) {
        const struct append_target *target = &placement->targets[i];
        size_t size;
        const struct record *record = placer_copy_for(r->placer, placement, target, &size);
        struct copy *copy =
            add_copy(c, target, NULL, record, size, placement->is_mandatory && placement->target_count == 1);
        copy->message = message;
        if (message != NULL)
            charge_subscriber(c, placement->session, copy);
        trim_subscribers(c, false, COPIES_BYTES_MAX);
    }
    fair_hold_set(&c->memory, max_u64(c->memory.amount, c->bytes));
    *error =
        "the copies of the transaction's messages for all their queues exceed 128 MiB; commit more often";
    if (c->bytes > COPIES_BYTES_MAX)
        return ERR_TOO_LARGE;
    for (size_t i = 0; i < placement->decline_count; i++)
        note_declined(c, placement->declines[i].queue_id);
    placer_count(r->placer, placement);
    return 0;
}

void commit_add_acknowledgement(struct commit *c, const struct receiver_holder *h, struct message_ref ref)
{
    if (is_transient(h->client.log_id))
        return;
    struct acknowledgements *a;
    HASH_FIND(hh, c->acknowledgements, &h->id, sizeof h->id, a);
    if (a == NULL) {
        a = memory_alloc(sizeof *a);
        *a = (struct acknowledgements){c, h->id, h->owner->queue_id, .log_id = h->client.log_id};
        HASH_ADD(hh, c->acknowledgements, holder_id, sizeof a->holder_id, a);
    }
    lease_set_add(&a->leases, (struct lease_range){ref.offset - h->first_offset, 1, ref.delivery});
}

/* ---- acknowledgements ---- */

static void finish_acknowledgements(struct acknowledgements *a)
{
    a->is_done = true;
    a->commit->pending_acknowledgements--;
    wake(a->commit);
}

static void on_prepared(struct log_request *req, const Flotilla__QueueResult *result,
                        const struct slice *payload)
{
    (void)payload;
    struct acknowledgements *a = container_of(req, struct acknowledgements, request);
    if (result->error != 0 && log_error_is_temporary(result->error)) {
        log_client_retry(&a->client);
        return;
    }
    a->commit->has_written |= result->error == 0;
    if (result->error == ERR_LEASE_LOST)
        fail(a->commit, ERR_LEASE_LOST,
             "an acknowledged message has returned to its queue before the commit");
    else if (result->error == ERR_TOO_LARGE) /* The limit is no fault of the acknowledged messages. */
        fail(a->commit, ERR_LIMIT_REACHED, "the limit transaction_partitions is reached; commit more often");
    else if (result->error != 0 && result->error != ERR_UNKNOWN_QUEUE)
        fail(a->commit, result->error, log_result_text(result));
    finish_acknowledgements(a);
}

static void send_prepare(struct log_client *client)
{
    struct acknowledgements *a = container_of(client, struct acknowledgements, client);
    const struct own_producer *producer = a->commit->producer;
    if (a->is_done)
        return;
    Flotilla__QueuePrepare prepare = FLOTILLA__QUEUE_PREPARE__INIT;
    prepare.ranges = lease_set_encode(&a->leases, 0);
    prepare.n_ranges = a->leases.range_count;
    prepare.is_repeated = a->was_sent;
    if (producer != NULL) {
        prepare.transactional_id = (char *)(uintptr_t)producer->claim.transactional_id;
        prepare.producer_id = producer->claim.producer_id;
        prepare.producer_epoch = producer->claim.producer_epoch;
    }
    Flotilla__QueueSettle settle = FLOTILLA__QUEUE_SETTLE__INIT;
    settle.prepare = &prepare;
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    frame.queue_id = a->queue_id;
    frame.holder = a->holder_id;
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_SETTLE;
    frame.settle = &settle;
    a->was_sent = true;
    log_client_request(client, &a->request, &frame, NULL, on_prepared);
    free(prepare.ranges);
}

/* ---- messages ---- */

static void on_appended(struct append_req *req, const struct append_outcome *outcome)
{
    struct commit *c = container_of(req, struct commit, append);
    c->has_written |= outcome->status == 0 && outcome->offset >= 0 && !outcome->is_duplicate;
    /* Only a write outside the coordinator's transaction can end like this. No rollback could undo it. */
    if (outcome->is_dead_letter)
        fail(c, ERR_OUTCOME_UNKNOWN,
             "the queue has reached its length limit, and has dead-lettered the message");
    else if (outcome->status != 0 && outcome->status != ERR_CANCELED)
        fail(c, outcome->status, outcome->text);
    if (--c->pending_appends == 0)
        wake(c);
}

/* The queue may have been deleted as empty, which cannot have followed the commit. */
static void fail_for_deleted_queue(struct commit *c)
{
    fail(c, ERR_UNKNOWN_QUEUE, "the queue of a message was deleted during the commit");
}

static void on_required_appended(struct append_req *req, const struct append_outcome *outcome)
{
    struct commit *c = container_of(req, struct commit, required_append);
    if (outcome->is_log_deleted)
        fail_for_deleted_queue(c);
    on_appended(&c->append, outcome);
}

static void on_subscriber_appended(struct append_req *req, const struct append_outcome *outcome)
{
    struct declinable *m = container_of(req, struct declinable, append);
    struct commit *c = m->commit;
    bool is_declined =
        outcome->declined_by != 0 && m->declines_left > 0 &&
        declines_may_hide(c->router, outcome, fair_hold_user(&c->memory), m->is_publish_subscribe);
    if (is_declined) {
        m->declines_left--;
        declines_log(c->router, outcome->declined_by, outcome->text);
        note_declined(c, outcome->declined_by);
    }
    on_appended(&c->append, is_declined ? &(struct append_outcome){.offset = -1} : outcome);
}

/* Takes all declines, and has them counted if `counts`. Returns true if nothing is pending. */
static bool take_declines(struct commit *c, bool counts)
{
    while (c->declined != NULL) {
        struct declined *d = c->declined;
        c->pending_appends += counts && declines_add(c->router, d->queue_id, d->count, &c->append);
        HASH_DEL(c->declined, d);
        free(d);
    }
    return c->pending_appends == 0;
}

static struct appender *appender_of(struct commit *c, uint64_t log_id)
{
    struct writer *w;
    HASH_FIND(hh, c->writers, &log_id, sizeof log_id, w);
    if (w == NULL) {
        w = memory_alloc(sizeof *w);
        *w = (struct writer){log_id, .appender = appender_open(c->router, log_id, &c->producer->claim)};
        HASH_ADD(hh, c->writers, log_id, sizeof w->log_id, w);
    }
    return w->appender;
}

static struct copy *pop_copy(struct list *copies)
{
    if (list_empty(copies))
        return NULL;
    struct copy *copy = LIST_ITEM(list_first(copies), struct copy, node);
    list_remove(&copy->node);
    return copy;
}

/* Passes some of the copies to their appenders. Returns true if all have their outcome. */
static bool store(struct commit *c, struct list *copies)
{
    struct queue_router *r = c->router;
    size_t bytes = 0;
    struct copy *copy;
    for (unsigned n = 0; n < STEP_COPIES && bytes < SMALL_BYTES && (copy = pop_copy(copies)) != NULL; n++) {
        const struct append_target *target = &copy->target;
        bytes += copy->size;
        if (copy->reply_address != NULL) {
            replies_send(r, fair_hold_user(&c->memory), copy->reply_address, &copy->record);
        } else if (!metadata_queue_log_was_deleted(router_metadata(r), target->log_id)) {
            struct append_req *req = copy->is_required       ? &c->required_append
                                     : copy->message != NULL ? &copy->message->append
                                                             : &c->append;
            c->pending_appends++;
            if (c->producer != NULL)
                appender_add_to(appender_of(c, target->log_id), target, &copy->record, copy->size, req);
            else
                appender_add(r, target, &copy->record, copy->size, req);
        } else if (copy->is_required) {
            fail_for_deleted_queue(c);
        }
        free(copy);
    }
    if (!list_empty(copies))
        wake(c);
    return list_empty(copies) && c->pending_appends == 0;
}

static void close_writer(struct commit *c, struct writer *w, int status)
{
    HASH_DEL(c->writers, w);
    appender_close(w->appender, status);
    free(w);
}

static void stop_writing(struct commit *c)
{
    while (c->writers != NULL)
        close_writer(c, c->writers, ERR_CANCELED);
    for (struct acknowledgements *a = c->acknowledgements; a != NULL; a = a->hh.next)
        log_client_close(&a->client);
}

/* The parts for a deleted queue succeed, except for required copies. */
static void skip_deleted_logs(struct commit *c)
{
    const struct metadata *m = router_metadata(c->router);
    struct writer *w, *next;
    HASH_ITER (hh, c->writers, w, next) {
        if (metadata_queue_log_was_deleted(m, w->log_id))
            close_writer(c, w, 0);
    }
    for (struct acknowledgements *a = c->acknowledgements; a != NULL; a = a->hh.next) {
        if (!a->is_done && metadata_queue_log_was_deleted(m, a->log_id)) {
            log_client_close(&a->client);
            finish_acknowledgements(a);
        }
    }
}

/* ---- the coordinator ---- */

static void on_called(struct transaction_question *question, int status)
{
    struct commit *c = container_of(question, struct commit, call.question);
    c->is_calling = false;
    c->has_result = true;
    c->result = status;
    if (status == 0)
        c->producer->claim = question->claim;
    wake(c);
}

static void on_retry(struct env_timer *timer)
{
    wake(container_of(timer, struct commit, retry));
}

/* Makes the stage's call. Returns true once `result` is set. That is ERR_TRANSACTION_UNVERIFIED if no
 * coordinator has responded to one call or, with `repeats`, until the deadline. */
static bool call(struct commit *c, enum own_call_kind kind, bool repeats)
{
    struct transaction_runtime *host = c->router->service->transaction_runtime;
    if (c->is_calling || env_timer_running(&c->retry))
        return false;
    if (!c->has_result && transaction_runtime_is_stopped(host)) {
        c->result = ERR_TRANSACTION_UNVERIFIED;
        return true;
    }
    if (c->has_result && (c->result != ERR_TRANSACTION_UNVERIFIED || !repeats || c->is_late))
        return true;
    if (c->has_result) {
        c->has_result = false;
        env_timer_start(c->router->env, &c->retry, RETRY_MS * NS_PER_MS, on_retry);
        return false;
    }
    c->call.question = (struct transaction_question){.claim = c->producer->claim, .done = on_called};
    c->call.kind = kind;
    c->call.timeout_ms = timeout_ms(c);
    c->is_calling = true;
    own_call_start(host, &c->call);
    return false;
}

static void return_producer(struct commit *c, bool is_clean)
{
    struct list *waiting = &c->router->transactions.waiting;
    if (c->is_calling)
        own_call_stop(&c->call);
    c->is_calling = false;
    list_remove(&c->waiting_node);
    if (c->producer != NULL)
        own_producer_return(c->router, c->producer, is_clean);
    c->producer = NULL;
    fair_hold_set(&c->id_share, 0);
    struct commit *next = next_to_serve(waiting);
    if (next != NULL)
        wake(next);
}

/* The commits get their ids in the order of their arrival. */
static bool take_producer(struct commit *c)
{
    struct list *waiting = &c->router->transactions.waiting;
    if (list_empty(&c->waiting_node))
        list_push(waiting, &c->waiting_node);
    if (next_to_serve(waiting) != c || (c->producer = own_producer_take(c->router)) == NULL)
        return false;
    list_remove(&c->waiting_node);
    fair_hold_set(&c->id_share, 1);
    struct commit *next = next_to_serve(waiting);
    if (next != NULL)
        wake(next);
    return true;
}

/* ---- the stages ---- */

static void report(struct commit *c)
{
    struct router_counters *counters = &c->router->counters;
    stop_writing(c);
    return_producer(c, false);
    env_timer_stop(c->router->env, &c->deadline);
    env_timer_stop(c->router->env, &c->retry);
    async_watch_end(c->router->env, c);
    c->stage = REPORTED;
    c->append.is_abandoned = c->required_append.is_abandoned = true;
    for (struct declinable *m = c->declinables; m != NULL; m = m->next)
        m->append.is_abandoned = true;
    counters->unknown_commits += c->status == ERR_OUTCOME_UNKNOWN;
    wake(c);
    if (c->done != NULL)
        c->done(c->data, c->status, c->message, c->is_decided);
}

static void report_unknown(struct commit *c, const char *text)
{
    c->status = 0;
    fail(c, ERR_OUTCOME_UNKNOWN, text);
    report(c);
}

static void begin_writing(struct commit *c)
{
    static const struct log_client_callbacks callbacks = {.connected = send_prepare};
    for (struct acknowledgements *a = c->acknowledgements; a != NULL; a = a->hh.next) {
        log_client_open(&a->client, c->router, a->log_id, &callbacks);
        c->pending_acknowledgements++;
    }
    enter(c, WRITING);
    skip_deleted_logs(c);
}

/* An id that has been idle may have expired, or have been fenced by a restore. The writes would notice that
 * too late. */
static bool is_usable(const struct commit *c)
{
    const struct own_producer *p = c->producer;
    const struct metadata *m = router_metadata(c->router);
    uint64_t idle_ms = (env_now_ns(c->router->env) - p->used_ns) / NS_PER_MS;
    return producer_serial(p->claim.producer_id) >=
               max_i64(metadata_recovered_producer_id(m), metadata_restored_producer_id(m)) &&
           p->timeout_ms == timeout_ms(c) &&
           idle_ms < c->router->service->config->transactional_id_expiry_ms / 2;
}

static void initialize(struct commit *c)
{
    if (c->is_late) {
        fail(c, ERR_TRANSACTION_FAILED,
             "no transaction coordinator has responded; check the cluster's health");
        report(c);
        return;
    }
    if (c->producer == NULL) {
        if (!take_producer(c))
            return;
        if (is_usable(c)) {
            begin_writing(c);
            return;
        }
        c->producer->claim.producer_id = c->producer->claim.producer_epoch = -1;
    }
    if (!call(c, OWN_CALL_INIT, false))
        return;
    if (c->result == 0) {
        c->producer->timeout_ms = timeout_ms(c);
        begin_writing(c);
        return;
    }
    if (c->result == ERR_TOO_MANY_TRANSACTIONS) {
        fail(c, ERR_LIMIT_REACHED,
             "the commit needs a transactional id, but max-transactional-ids or their share of memory-bytes "
             "is reached; raise that");
        report(c);
        return;
    }
    /* Another id may have another coordinator, and no marker to wait for. */
    enum { INIT_RETRY_MS = 500 };
    c->has_result = false;
    return_producer(c, false);
    env_timer_start(c->router->env, &c->retry, INIT_RETRY_MS * NS_PER_MS, on_retry);
}

static bool is_uncertain(int status)
{
    return error_class_of(status) == ERROR_OUTCOME_UNKNOWN || status == ERR_SHUTTING_DOWN;
}

static const char *cause_of_delay(const struct commit *c)
{
    for (const struct writer *w = c->writers; w != NULL; w = w->hh.next)
        if (appender_rejection(w->appender) != NULL)
            return appender_rejection(w->appender);
    for (const struct acknowledgements *a = c->acknowledgements; a != NULL; a = a->hh.next)
        if (a->client.rejection != NULL)
            return a->client.rejection;
    return "a queue has not responded in time; check the cluster's health";
}

static void write_parts(struct commit *c)
{
    if (c->is_late)
        fail(c, ERR_TIMED_OUT, cause_of_delay(c));
    if (c->status == 0 && !(store(c, &c->copies) && c->pending_acknowledgements == 0))
        return;
    if (c->is_single && c->status != 0) {
        c->status = is_uncertain(c->status) ? ERR_OUTCOME_UNKNOWN : c->status;
        report(c);
        return;
    }
    stop_writing(c);
    if (c->status != 0 && (is_uncertain(c->status) || error_class_of(c->status) == ERROR_FENCED))
        c->status = ERR_TRANSACTION_FAILED;
    c->is_decided = c->is_single;
    enter(c, c->is_single ? FOLLOWING : ENDING);
}

/* A transaction that has written nothing has not begun at the coordinator, which would reject its commit. */
static void end(struct commit *c)
{
    bool commits = c->status == 0 && c->has_written;
    if (!call(c, commits ? OWN_CALL_COMMIT : OWN_CALL_ABORT, commits))
        return;
    /* After a lost response, a rejection does not prove that the first attempt has failed. */
    if (commits && c->result != 0 && (c->call.attempts > 1 || c->result == ERR_TRANSACTION_UNVERIFIED)) {
        report_unknown(c, "the transaction coordinator has not confirmed the commit, which takes effect "
                          "completely or not at all");
        return;
    }
    if (commits && c->result != 0)
        fail(c, ERR_TRANSACTION_FAILED, "the coordinator has aborted the transaction before its commit");
    c->is_decided = c->status == 0;
    if (c->result != 0)
        return_producer(c, false);
    enter(c, c->result == 0 ? AWAITING_MARKERS : FOLLOWING);
}

/* The outcome is final. The wait only lets the client's next request see it. */
static void await_markers(struct commit *c)
{
    if (!call(c, OWN_CALL_AWAIT_MARKERS, false))
        return;
    c->producer->used_ns = env_now_ns(c->router->env);
    return_producer(c, c->result == ERR_INVALID_TRANSACTION_STATE);
    enter(c, FOLLOWING);
}

static void follow(struct commit *c)
{
    if (c->is_late)
        fail(c, ERR_TIMED_OUT, "it has not responded in time");
    if (c->status == 0 && !(store(c, &c->followers) && take_declines(c, true)))
        return;
    if (c->status == 0 || !c->is_decided) {
        report(c);
        return;
    }
    char text[2 * sizeof c->message];
    snprintf(text, sizeof text,
             "the transaction is committed, but a transient queue may lack a message, or a declined one may "
             "be uncounted: %s",
             c->message);
    report_unknown(c, text);
}

static void destroy(struct commit *c)
{
    for (struct copy *copy;
         (copy = pop_copy(&c->copies)) != NULL || (copy = pop_copy(&c->followers)) != NULL;)
        free(copy);
    take_declines(c, false);
    while (c->declinables != NULL) {
        struct declinable *m = c->declinables;
        c->declinables = m->next;
        free(m);
    }
    id_map_close(&c->first_copies);
    while (c->subscribers != NULL) {
        struct subscriber *s = c->subscribers;
        HASH_DEL(c->subscribers, s);
        free(s);
    }
    while (c->acknowledgements != NULL) {
        struct acknowledgements *a = c->acknowledgements;
        HASH_DEL(c->acknowledgements, a);
        lease_set_clear(&a->leases);
        free(a);
    }
    list_remove(&c->waiting_node);
    async_watch_end(c->router->env, c);
    fair_hold_close(&c->memory);
    fair_hold_close(&c->id_share);
    admit_waiting(c->router);
    env_task_stop(c->router->env, &c->task);
    list_remove(&c->node);
    free(c);
}

/* The coordinator aborts an open transaction at its timeout, or when this node uses the id again. */
static void stop(struct commit *c)
{
    bool may_have_effect = c->status == 0 && (c->stage >= ENDING || (c->stage == WRITING && c->is_single));
    c->is_decided |= c->stage == AWAITING_MARKERS && c->status == 0;
    if (c->is_decided && c->status == 0 && list_empty(&c->followers) && c->declined == NULL &&
        c->pending_appends == 0) {
        report(c);
    } else if (may_have_effect || c->is_decided || (c->is_single && is_uncertain(c->status))) {
        report_unknown(c, "the node has stopped during the commit");
    } else {
        fail(c, ERR_SHUTTING_DOWN, error_text(ERR_SHUTTING_DOWN));
        report(c);
    }
}

static void on_task(struct env_task *task)
{
    static void (*const stages[])(struct commit *) = {[INITIALIZING] = initialize,
                                                      [WRITING] = write_parts,
                                                      [ENDING] = end,
                                                      [AWAITING_MARKERS] = await_markers,
                                                      [FOLLOWING] = follow};
    struct commit *c = container_of(task, struct commit, task);
    if (c->stage == REPORTED) {
        if (c->pending_appends == 0)
            destroy(c);
    } else if (c->router->is_stopped) {
        stop(c);
    } else if (c->stage != INITIALIZING || !env_timer_running(&c->retry)) {
        stages[c->stage](c);
    }
}

/* ---- the interface ---- */

struct commit *commit_create(struct queue_router *r)
{
    struct commit *c = memory_zalloc(sizeof *c);
    c->router = r;
    async_watch_begin(r->env, c);
    c->append.done = on_appended;
    c->required_append.done = on_required_appended;
    list_init(&c->copies);
    list_init(&c->followers);
    list_init(&c->waiting_node);
    list_push(&r->transactions.commits, &c->node);
    return c;
}

/* A queue that screens its publishes may dead-letter a message that it rejects. Repeated acknowledgements
 * succeed even if another consumer has settled their messages, so no send may depend on them. */
static bool is_single(const struct commit *c)
{
    const struct acknowledgements *a = c->acknowledgements;
    if (a != NULL)
        return c->copy_count == 0 && list_empty(&c->followers) && a->hh.next == NULL &&
               a->leases.range_count <= ALONE_RANGES_MAX;
    return c->copy_count == 0 ||
           (c->copy_count == 1 && !LIST_ITEM(list_first(&c->copies), struct copy, node)->target.is_screened);
}

void commit_start(struct commit *c,
                  void (*done)(void *data, int status, const char *message, bool is_decided), void *data)
{
    c->done = done;
    c->data = data;
    trim_subscribers(c, true, limit_value(c->router->env, LIMIT_TRANSACTION_PARTITIONS));
    c->is_single = is_single(c);
    /* The only message of a transaction has an exact outcome, even in a transient queue. */
    if (c->is_single && c->acknowledgements == NULL && c->copy_count == 0 && !list_empty(&c->followers) &&
        list_first(&c->followers) == list_last(&c->followers))
        list_push(&c->copies, &pop_copy(&c->followers)->node);
    c->router->counters.coordinated_commits += !c->is_single;
    if (c->is_single && !c->router->is_stopped)
        begin_writing(c);
    else
        enter(c, INITIALIZING);
}

void commit_release(struct commit *c)
{
    c->done = NULL;
    if (c->stage == COLLECTING)
        destroy(c);
}

void commits_check_logs(struct queue_router *r)
{
    LIST_FOR_EACH (node, &r->transactions.commits) {
        struct commit *c = LIST_ITEM(node, struct commit, node);
        if (c->stage == WRITING)
            skip_deleted_logs(c);
    }
}

void commits_stop(struct queue_router *r)
{
    admit_waiting(r);
    LIST_FOR_EACH (node, &r->transactions.commits) {
        struct commit *c = LIST_ITEM(node, struct commit, node);
        stop_writing(c);
        return_producer(c, false);
        if (c->stage != COLLECTING)
            wake(c);
    }
}

void commits_destroy(struct queue_router *r)
{
    while (!list_empty(&r->transactions.commits)) {
        struct commit *c = LIST_ITEM(list_first(&r->transactions.commits), struct commit, node);
        ASSERT(c->stage != COLLECTING && c->pending_appends == 0);
        on_task(&c->task);
    }
    own_producers_destroy(r);
    fair_pool_close(&r->transactions.pool);
}

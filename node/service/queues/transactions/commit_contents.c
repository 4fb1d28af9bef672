/* Collects the copies and acknowledgements of a commit, within its limits on memory and logs. */
#include "node/env/limit_usage.h"
#include "node/service/data/record_copy.h"
#include "node/service/queue_router/declines.h"
#include "node/service/queues/transactions/commit_internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum { COPIES_BYTES_MAX = 128 * 1024 * 1024 };

/* Another user, whose queues get copies through exchanges. It is used only until the commit starts. */
struct commit_subscriber {
    uint64_t owner;
    size_t bytes, logs;
    bool is_trimmed; /* It has had a large fan-out, which the declines may hide. */
    struct commit_copy *last;
    UT_hash_handle hh;
};

struct declined {
    uint64_t queue_id;
    uint32_t count, kept;
    UT_hash_handle hh;
};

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

void commits_admit_waiting(struct queue_router *r)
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
    commits_admit_waiting(c->router);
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

/* ---- collecting ---- */

static bool is_transient(uint64_t log_id)
{
    return (log_id & QUEUE_LOG_TRANSIENT) != 0;
}

static struct commit_copy *add_copy(struct commit *c, const struct append_target *target,
                                    const char *reply_address, const struct record *record, size_t size,
                                    bool is_required)
{
    size_t record_size = record_copy_size(record);
    size_t address_size = reply_address != NULL ? strlen(reply_address) + 1 : 0;
    struct commit_copy *copy = memory_alloc(sizeof *copy + record_size + address_size);
    *copy = (struct commit_copy){.target = *target, .size = size};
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

void commit_note_declined(struct commit *c, uint64_t queue_id, bool is_kept)
{
    struct declined *d;
    HASH_FIND(hh, c->declined, &queue_id, sizeof queue_id, d);
    if (d == NULL) {
        d = memory_zalloc(sizeof *d);
        d->queue_id = queue_id;
        HASH_ADD(hh, c->declined, queue_id, sizeof queue_id, d);
    }
    d->count++;
    d->kept += is_kept;
}

static void charge_subscriber(struct commit *c, const struct session *session, struct commit_copy *copy)
{
    uint64_t owner =
        subscriber_owner(session, metadata_queue_by_id(router_metadata(c->router), copy->target.queue_id));
    if (owner == 0)
        return;
    struct commit_subscriber *s;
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

static void decline_last_copy(struct commit *c, struct commit_subscriber *s)
{
    struct commit_copy *copy = s->last;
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
    commit_note_declined(c, copy->target.queue_id, false);
    list_remove(&copy->node);
    free(copy);
}

/* Declines copies of the subscriber that has the most, until the bytes or the logs fit. If no subscriber has
 * a large fan-out, the transaction itself is too large, and must fail instead. */
static void trim_subscribers(struct commit *c, bool by_logs, size_t limit)
{
    enum { ORDINARY_FAN_OUT = 4 };
    while ((by_logs ? c->first_copies.count + HASH_COUNT(c->acknowledgements) : c->bytes) > limit) {
        struct commit_subscriber *largest = NULL;
        size_t most = by_logs ? limit / 4 + 1 : ORDINARY_FAN_OUT * c->single_bytes;
        for (struct commit_subscriber *s = c->subscribers; s != NULL; s = s->hh.next) {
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

void commit_trim_logs(struct commit *c)
{
    trim_subscribers(c, true, limit_value(c->router->env, LIMIT_TRANSACTION_PARTITIONS));
}

/* It covers `count` of the placement's copies, of which one must be stored if `needs_queue`. */
static struct declinable *add_declinable(struct commit *c, const struct placement *placement, size_t count,
                                         bool needs_queue)
{
    if (count == 0 || !placement_allows_declines(placement))
        return NULL;
    struct declinable *m = memory_alloc(sizeof *m);
    *m = (struct declinable){.commit = c,
                             .next = c->declinables,
                             .declines_left = count - needs_queue,
                             .is_publish_subscribe = placement->is_publish_subscribe};
    c->declinables = m;
    c->bytes += sizeof *m;
    return m;
}

int commit_add_message(struct commit *c, const char *routing_key, const struct placement *placement,
                       const char **error)
{
    size_t bytes = (sizeof(struct commit_copy) + placement->size) * placement->target_count;
    struct queue_router *r = c->router;
    if (!may_grow(c, bytes)) {
        *error = limit_message(c->router->env, LIMIT_COMMIT_BYTES);
        return ERR_OVERLOADED;
    }
    struct declinable *message = add_declinable(
        c, placement, placement->target_count - placement->letter_count, placement->needs_queue);
    struct declinable *letters = add_declinable(c, placement, placement->letter_count, false);
    c->single_bytes += sizeof(struct commit_copy) + placement->size;
    /* One copy of each message was admitted with the open transaction. */
    const size_t max_bytes =
        min_u64(c->single_bytes + r->service->config->memory_bytes / 4, COPIES_BYTES_MAX);
    if (placement->is_reply)
        add_copy(c, &(struct append_target){0}, routing_key, &placement->record, placement->size, false);
    for (size_t i = 0; i < placement->target_count && c->bytes <= max_bytes; i++) {
        const struct append_target *target = &placement->targets[i];
        size_t size;
        const struct record *record = placer_copy_for(r->placer, placement, target, &size);
        struct commit_copy *copy =
            add_copy(c, target, NULL, record, size, placement->is_mandatory && placement->target_count == 1);
        copy->message = target->letter.is_letter ? letters : message;
        copy->must_be_new = placement->needs_dedup && !is_transient(target->log_id);
        if (copy->message != NULL)
            charge_subscriber(c, placement->session, copy);
        trim_subscribers(c, false, max_bytes);
    }
    fair_hold_set(&c->memory, max_u64(c->memory.amount, c->bytes));
    *error = "the copies of the transaction's messages for all their queues exceed a quarter of "
             "memory-bytes or 128 MiB; commit more often";
    if (c->bytes > max_bytes)
        return ERR_TOO_LARGE;
    for (size_t i = 0; i < placement->decline_count; i++)
        commit_note_declined(c, placement->declines[i].queue_id, placement->declines[i].is_kept);
    placer_count(r->placer, placement);
    return 0;
}

bool commit_detects_repetition(const struct commit *c)
{
    LIST_FOR_EACH (node, &c->copies)
        if (LIST_ITEM(node, struct commit_copy, node)->must_be_new)
            return true;
    return false;
}

void commit_add_acknowledgement(struct commit *c, const struct receiver_holder *h, struct message_ref ref,
                                bool rejects)
{
    if (is_transient(h->client.log_id))
        return;
    struct acknowledgements *a;
    const uint64_t key = 2 * h->id + rejects;
    HASH_FIND(hh, c->acknowledgements, &key, sizeof key, a);
    if (a == NULL) {
        a = memory_alloc(sizeof *a);
        *a =
            (struct acknowledgements){c, key, h->id, rejects, h->owner->queue_id, .log_id = h->client.log_id};
        HASH_ADD(hh, c->acknowledgements, key, sizeof key, a);
    }
    lease_set_add(&a->leases, (struct lease_range){ref.offset - h->first_offset, 1, ref.delivery});
}

/* ---- removing ---- */

bool commit_take_declines(struct commit *c, bool counts)
{
    while (c->declined != NULL) {
        struct declined *d = c->declined;
        c->pending_appends += counts && declines_add(c->router, d->queue_id, d->count, d->kept, &c->append);
        HASH_DEL(c->declined, d);
        free(d);
    }
    return c->pending_appends == 0;
}

struct commit_copy *commit_pop_copy(struct list *copies)
{
    if (list_empty(copies))
        return NULL;
    struct commit_copy *copy = LIST_ITEM(list_first(copies), struct commit_copy, node);
    list_remove(&copy->node);
    return copy;
}

void commit_free_contents(struct commit *c)
{
    for (struct commit_copy *copy;
         (copy = commit_pop_copy(&c->copies)) != NULL || (copy = commit_pop_copy(&c->followers)) != NULL;)
        free(copy);
    commit_take_declines(c, false);
    while (c->declinables != NULL) {
        struct declinable *m = c->declinables;
        c->declinables = m->next;
        free(m);
    }
    while (c->unique_appends != NULL) {
        struct unique_append *u = c->unique_appends;
        c->unique_appends = u->next;
        free(u);
    }
    id_map_close(&c->first_copies);
    while (c->subscribers != NULL) {
        struct commit_subscriber *s = c->subscribers;
        HASH_DEL(c->subscribers, s);
        free(s);
    }
    while (c->acknowledgements != NULL) {
        struct acknowledgements *a = c->acknowledgements;
        HASH_DEL(c->acknowledgements, a);
        lease_set_clear(&a->leases);
        free(a);
    }
}

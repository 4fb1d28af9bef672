#include "node/service/queues/publish/fan_out.h"
#include "node/base/log_limit.h"
#include "node/cluster/cluster.h"
#include "node/cluster/queue_changes.h"
#include "node/env/sabotage.h"
#include "node/queue/routing/held_copies.h"
#include "node/security/access_policy.h"
#include "node/security/user_tag.h"
#include "node/service/forwarding.h"
#include "node/service/queue_access.h"
#include "node/service/queues/definitions/notifications.h"
#include "node/service/queues/publish/placement_internal.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    WRAPPED_BODY_MAX = 1024 * 1024, /* The envelope is written on the event loop. */
    ADDED_HEADER_BYTES = 128,
    ENVELOPE_BYTE_COST = 10,
    ENVELOPE_HEADER_COST = 1000,
    CREATION_INTERVAL_MS = 100, /* Between the creations of held queues for dead letters. */
};

/* The recipients are stored, as a sorted array. Each is a subscription's id, and then the id of the queue for
 * its copy, or 0, in big-endian order. */
enum { RECIPIENT_KEY_SIZE = SUBSCRIPTION_ID_SIZE - 1, RECIPIENT_SIZE = RECIPIENT_KEY_SIZE + 8 };
#define RECIPIENT_IS_HELD ((uint64_t)1 << 63) /* Marks the id of a held queue. */

struct fan_out {
    struct service *service;
    struct log_limit drop_log;
    uint64_t next_creation_ms;

    /* Of the last placement. */
    size_t counts[NOTIFICATION_RESULTS];
    const struct subscription *dropped;
    struct bytes recipients;
    struct bytes declines; /* The indexes, as size_t, of the dropped copies that may become dead letters. */
    bool is_measured;
    struct bytes scoped_id, scoped_headers;
    struct record scoped;
};

struct placing {
    struct fan_out *f;
    struct placement *placement;
    struct placement_attempt *attempt;
};

/* ---- deduplication ids ---- */

static const struct record *with_scoped_id(struct fan_out *f, const struct record *message)
{
    const struct record_header id = {HEADER_DEDUP_ID, strlen(HEADER_DEDUP_ID), f->scoped_id.data,
                                     f->scoped_id.size};
    bytes_clear(&f->scoped_headers);
    for (size_t i = 0; i < message->header_count; i++)
        if (!message_header_has_name(&message->headers[i], HEADER_DEDUP_ID))
            bytes_append(&f->scoped_headers, &message->headers[i], sizeof id);
    bytes_append(&f->scoped_headers, &id, sizeof id);
    f->scoped = *message;
    f->scoped.headers = (const struct record_header *)f->scoped_headers.data;
    f->scoped.header_count = f->scoped_headers.size / sizeof id;
    return &f->scoped;
}

const struct record *fan_out_scope_id(struct fan_out *f, const struct record *message)
{
    const struct record_header *exchange = message_header(message, HEADER_EXCHANGE),
                               *id = message_header(message, HEADER_DEDUP_ID);
    char time[24];
    bytes_clear(&f->scoped_id);
    bytes_append(&f->scoped_id, exchange->value, exchange->value_size);
    bytes_append(&f->scoped_id, time,
                 (size_t)snprintf(time, sizeof time, ":%" PRId64 " ", message->timestamp_ms));
    bytes_append(&f->scoped_id, id->value, id->value_size);
    return with_scoped_id(f, message);
}

const struct record *fan_out_redriven_id(struct fan_out *f, const struct record *message, const char *origin)
{
    const struct record_header *id = message_dedup_id(message);
    if (id == NULL)
        return message;
    bytes_clear(&f->scoped_id);
    bytes_append(&f->scoped_id, id->value, id->value_size);
    bytes_put_u8(&f->scoped_id, ':');
    bytes_append(&f->scoped_id, origin, strlen(origin));
    return with_scoped_id(f, message);
}

/* ---- targets ---- */

/* A period in a topic's name begins ".fifo". */
static bool is_fifo(const char *topic)
{
    return strchr(topic, '.') != NULL;
}

bool fan_out_has_fifo_id(const char *topic, const struct record *message)
{
    const struct record_header *id = is_fifo(topic) ? message_header(message, HEADER_DEDUP_ID) : NULL;
    return id != NULL && id->value_size > 0;
}

bool fan_out_needs_claim(const char *topic, const struct record *message)
{
    return fan_out_has_fifo_id(topic, message) || (is_fifo(topic) && message->key != NULL);
}

size_t fan_out_copy_count(const struct bytes *recipients)
{
    size_t count = 0;
    for (size_t at = 0; at + RECIPIENT_SIZE <= recipients->size; at += RECIPIENT_SIZE)
        count += load_be64(recipients->data + at + RECIPIENT_KEY_SIZE) != 0;
    return count;
}

static bool is_dead_letter_queue_of(const struct subscription *s, const struct queue_meta *q)
{
    return strcmp(q->name, s->queue) != 0 && !queue_holds_copies(q);
}

/* The fan-out of an original can be repeated, so a queue must remember an id as long as the topic. */
static int add_copy(struct placing *p, const struct subscription *s, const struct queue_meta *q,
                    size_t envelope_bytes)
{
    bool has_id = fan_out_has_fifo_id(s->topic, &p->placement->record),
         has_window = q->settings.dedup_window_ms != QUEUE_NO_LIMIT;
    /* A standard dead-letter queue takes the duplicates, because it is there to keep the message. */
    bool is_redriven = is_dead_letter_queue_of(s, q),
         needs_window = q->settings.ordered_by_key || !is_redriven;
    if (has_id && needs_window && (!has_window || q->settings.dedup_window_ms < FIFO_TOPIC_WINDOW_MS))
        return attempt_reject(
            p->attempt, ERR_INVALID_ARGUMENT,
            "queue '%s' cannot detect the duplicates of topic '%s'; set its dedup-window to at least 5m",
            q->name, s->topic);
    int status = attempt_add_queue(p->attempt, q);
    if (status == 0) {
        struct bytes *targets = &p->attempt->placer->targets;
        struct append_target *target = (struct append_target *)(targets->data + targets->size) - 1;
        target->envelope_bytes = envelope_bytes;
        target->is_for_subscription = true;
        target->wrapped_for = s->is_raw ? NULL : s;
        /* As in SQS, a FIFO queue has one set of ids for all its senders. */
        target->scopes_id = has_id && has_window && !q->settings.ordered_by_key && !is_redriven;
        target->redriven_for = is_redriven && (has_window || target->dedup_window_ms > 0) ? s : NULL;
    }
    return status;
}

/* Returns why the queue cannot get the message in an envelope, or NULL. */
static const char *check_wrapping(const struct service *service, const struct queue_meta *q, size_t body_size)
{
    struct contract_owner owner;
    if (contract_of_queue(cluster_metadata(service->cluster), q, &owner))
        return "the queue has a contract";
    return body_size > WRAPPED_BODY_MAX ? "the body is larger than 1 MiB" : NULL;
}

size_t fan_out_envelope_bytes(struct placement_attempt *a, const struct subscription *s)
{
    struct fan_out *f = a->placer->fan_out;
    struct notifier *n = f->service->extensions.notifier;
    const size_t wrapped_size = n->measure(n, &a->placement->record, s, !f->is_measured);
    f->is_measured = true;
    return wrapped_size - a->placement->record.value_size + ADDED_HEADER_BYTES;
}

static int add_wrapped(struct placing *p, const struct subscription *s, const struct queue_meta *q)
{
    struct placement *placement = p->placement;
    const size_t body_size = placement->record.value_size, size = placement->size;
    const char *reason = check_wrapping(p->f->service, q, body_size);
    if (reason != NULL)
        return attempt_reject(p->attempt, ERR_INVALID_ARGUMENT,
                              "%s, so the subscription of queue '%s' to topic '%s' needs RawMessageDelivery",
                              reason, q->name, s->topic);
    if (!p->f->is_measured)
        placement->routing_cost +=
            ENVELOPE_BYTE_COST * size + ENVELOPE_HEADER_COST * placement->record.header_count;
    const size_t growth = fan_out_envelope_bytes(p->attempt, s);
    placement->record.value_size = body_size + growth - ADDED_HEADER_BYTES;
    placement->size = size + growth;
    int status = add_copy(p, s, q, growth);
    placement->record.value_size = body_size;
    placement->size = size;
    placement->envelope_bytes += status == 0 ? growth : 0;
    return status;
}

/* `q` is NULL for a missing queue, which leaves the placer's error as it is. */
static int add_queue(struct placing *p, const struct subscription *s, const struct queue_meta *q)
{
    const struct service *service = p->f->service;
    if (q == NULL)
        return ERR_NO_ROUTE;
    p->placement->routing_cost += policy_rules_cost(q->access_rules);
    if (!subscription_policies_admit(service, s, q))
        return attempt_reject(p->attempt, ERR_QUEUE_DENIED,
                              "a Policy keeps the messages of topic '%s' from queue '%s'", s->topic, q->name);
    return s->is_raw ? add_copy(p, s, q, 0) : add_wrapped(p, s, q);
}

/* `q` is the queue that gets the subscription's copy, or NULL. */
static void note_recipient(struct placing *p, const struct subscription *s, const struct queue_meta *q)
{
    struct fan_out *f = p->f;
    if (q == NULL)
        f->counts[NOTIFICATION_DROPPED]++;
    else
        f->counts[is_dead_letter_queue_of(s, q) ? NOTIFICATION_REDRIVEN : NOTIFICATION_ROUTED]++;

    const struct queue_meta *own =
        q == NULL ? metadata_queue(p->attempt->metadata, s->vhost, s->queue) : NULL;
    if (own != NULL)
        attempt_decline(p->attempt, own);
    else if (q == NULL)
        f->dropped = s;
    if (p->placement->needs_claim) {
        bytes_append(&f->recipients, s->id, RECIPIENT_KEY_SIZE);
        bytes_put_u64(&f->recipients,
                      q == NULL ? 0 : q->id | (queue_holds_copies(q) ? RECIPIENT_IS_HELD : 0));
    }
}

/* Follows the note_recipient for a copy that the subscription's own queue has rejected with `status`. */
static void owe_letter(struct placing *p, const struct subscription *s, const struct queue_meta *own,
                       int status)
{
    const bool is_wrapped =
        !s->is_raw && check_wrapping(p->f->service, own, p->placement->record.value_size) == NULL;
    attempt_owe_letter(p->attempt, status, is_wrapped ? s : NULL);
    bytes_append(&p->f->declines, &(size_t){p->placement->decline_count - 1}, sizeof(size_t));
}

/* The subscription's own queue checks the copy when it is released. A policy applies now as well. */
static void add_held_copy(struct placing *p, const struct subscription *s, bool is_undecided)
{
    struct placement_attempt *a = p->attempt;
    const struct queue_meta *own = metadata_queue(a->metadata, s->vhost, s->queue),
                            *held = metadata_held_queue(a->metadata, s);
    const char *refusal = held == NULL && a->history->inbox_errors != NULL
                              ? id_map_find(a->history->inbox_errors, fan_out_held_queue_key(s))
                              : NULL;
    int status = 0;
    if (is_undecided)
        status = attempt_reject_undecided(a);
    else if (!subscription_policies_admit(p->f->service, s, own))
        status = add_queue(p, s, own); /* It fails with the reason. */
    else if (refusal != NULL)
        status = attempt_reject(a, ERR_LIMIT_REACHED, "the stopped subscription cannot hold its messages: %s",
                                refusal);
    else if (held == NULL)
        p->placement->lacks_held_queue = s;
    else
        status = add_queue(p, s, held);
    if (status != 0 || held != NULL)
        note_recipient(p, s, status == 0 ? held : NULL);
}

/* After an adoption, the messages of a FIFO topic pass through the held queue for as long as that exists. */
static bool follows_held_copies(const struct placing *p, const struct subscription *s,
                                const struct queue_meta *own)
{
    return p->placement->needs_claim && metadata_held_queue(p->attempt->metadata, s) != NULL &&
           subscription_policies_admit(p->f->service, s, own);
}

static void add_subscription(struct placing *p, const struct subscription *s, bool is_undecided)
{
    if (subscription_is_held(p->f->service, s)) {
        add_held_copy(p, s, is_undecided);
        return;
    }
    if (subscription_withholds(p->f->service, s)) /* Its dead-letter queue must not get the message either. */
        return;
    const struct metadata *m = p->attempt->metadata;
    const struct queue_meta *q = metadata_queue(m, s->vhost, s->queue);
    if (q != NULL && !is_undecided && follows_held_copies(p, s, q)) {
        add_held_copy(p, s, false);
        return;
    }
    const int status = is_undecided ? attempt_reject_undecided(p->attempt) : add_queue(p, s, q);
    const struct queue_meta *taker = status == 0 ? q : NULL;
    if (status != 0 && s->dead_letter_queue != NULL) {
        const struct queue_meta *dead = metadata_queue(m, s->vhost, s->dead_letter_queue);
        taker = add_queue(p, s, dead) == 0 ? dead : NULL;
    }
    note_recipient(p, s, taker);
    if (taker == NULL && q != NULL && !is_undecided)
        owe_letter(p, s, q, status);
}

static int compare_recipients(const void *a, const void *b)
{
    return memcmp(a, b, RECIPIENT_KEY_SIZE);
}

/* Works like add_queue, but adds no target. */
static int try_queue(struct placing *p, const struct subscription *s, const struct queue_meta *q)
{
    struct bytes *targets = &p->attempt->placer->targets;
    const size_t size = targets->size, envelope_bytes = p->placement->envelope_bytes;
    const int status = add_queue(p, s, q);
    targets->size = size;
    p->placement->envelope_bytes = envelope_bytes;
    return status;
}

/* Only the queue that was chosen for the original knows whether it has its copy. */
static void add_if_claimed(struct placing *p, const struct subscription *s, const struct bytes *claimed,
                           bool is_undecided)
{
    const unsigned char *recipient = claimed->size > 0
                                         ? bsearch(s->id, claimed->data, claimed->size / RECIPIENT_SIZE,
                                                   RECIPIENT_SIZE, compare_recipients)
                                         : NULL;
    if (recipient == NULL ||
        (!subscription_is_held(p->f->service, s) && subscription_withholds(p->f->service, s)))
        return;
    const struct metadata *m = p->attempt->metadata;
    const uint64_t chosen = load_be64(recipient + RECIPIENT_KEY_SIZE), id = chosen & ~RECIPIENT_IS_HELD;
    /* A held queue is deleted only after it has stored nothing for longer than a fan-out is repeated. */
    if (chosen != id && metadata_queue_was_deleted(m, id)) {
        add_subscription(p, s, false);
        return;
    }
    const struct queue_meta *q = metadata_queue_by_id(m, id), *own = metadata_queue(m, s->vhost, s->queue);
    /* The recipients do not record why no queue was chosen, so the subscription's own is asked again. */
    const bool asks_own = id == 0 && own != NULL && !is_undecided && !subscription_is_held(p->f->service, s);
    const int status = asks_own ? try_queue(p, s, own) : add_queue(p, s, q);
    if (q == NULL && (!asks_own || status == 0))
        (void)attempt_reject(p->attempt, ERR_NO_ROUTE,
                             "the queue did not take the message of FIFO topic '%s'; check its size limit, "
                             "contract, Policy, filter and dedup-window",
                             s->topic);
    note_recipient(p, s, status == 0 ? q : NULL);
    if (status != 0 && own != NULL && (asks_own || q == own))
        owe_letter(p, s, own, status);
}

/* The right to write to an exchange covers the topics behind it, but does not override their policies. */
static int check_topic(struct placement_attempt *a, const struct subscription *s)
{
    if (!topic_policy_permits(a->session, s->vhost, s->topic, ACL_WRITE))
        return attempt_reject(a, ERR_EXCHANGE_DENIED, "the Policy of exchange '%s' denies the right to write",
                              s->topic);
    if (!a->placement->needs_claim && a->claimed == NULL &&
        fan_out_needs_claim(s->topic, &a->placement->record))
        return attempt_reject(
            a, ERR_INVALID_ARGUMENT,
            "a message with a key or a deduplication id must be published directly to FIFO topic '%s'",
            s->topic);
    return 0;
}

int fan_out_place(struct placement_attempt *a)
{
    struct fan_out *f = a->placer->fan_out;
    const struct routing *routing = &a->placer->route.walk;
    struct placing p = {f, a->placement, a};
    size_t count = routing->subscription_count;
    if (f->service->extensions.notifier == NULL)
        return attempt_reject(a, ERR_UNSUPPORTED, "the message is for a subscription, but " NOTIFIER_MISSING);
    a->placement->size += NOTIFIER_ID_BYTES + a->placement->record.key_size;
    f->dropped = NULL;
    memset(f->counts, 0, sizeof f->counts);
    f->counts[NOTIFICATION_FILTERED] = routing->filtered_count;
    f->is_measured = false;
    bytes_clear(&f->recipients);
    bytes_clear(&f->declines);
    if (count > 1 && env_sabotaged(f->service->env, SABOTAGE_SUBSCRIPTION_SKIPPED))
        count--;
    int topic_status = 0;
    for (size_t i = 0; i < count; i++) {
        const struct subscription *s = routing->subscriptions[i];
        a->exchange_delay_ms = routing_subscription_delay_ms(routing, i);
        if (i == 0 || strcmp(s->topic, routing->subscriptions[i - 1]->topic) != 0)
            topic_status = check_topic(a, s);
        bool is_undecided = i >= routing->subscription_count - routing->undecided_subscriptions;
        if (topic_status != 0)
            note_recipient(&p, s, NULL);
        else if (a->claimed != NULL)
            add_if_claimed(&p, s, a->claimed, is_undecided);
        else if (is_undecided && attempt_owns(a, metadata_queue(a->metadata, s->vhost, s->queue)))
            return attempt_reject_undecided(a);
        else
            add_subscription(&p, s, is_undecided);
    }
    if (f->recipients.size > 0)
        qsort(f->recipients.data, f->recipients.size / RECIPIENT_SIZE, RECIPIENT_SIZE, compare_recipients);
    a->placement->recipients = f->recipients;
    return 0;
}

/* ---- the queues of held copies ---- */

uint64_t fan_out_held_queue_key(const struct subscription *s)
{
    return ~user_tag(s->author->user); /* It differs from every subscriber_owner. */
}

/* The queue counts towards the shares and the quota of the deleted user, and thus of its scope. */
void fan_out_create_held_queue(struct service *service, struct cluster_op *op,
                               char account[USER_NAME_MAX + 1], const struct subscription *s,
                               void (*cb)(struct cluster_op *op))
{
    static const struct queue_setting settings[] = {
        {"dead-letter", "drop"}, {"dedup-window", "5m"}, {"order", "key"}};
    const struct queue_setting attributes[] = {{HELD_QUEUE_ATTRIBUTE, s->queue},
                                               {HELD_TOPIC_ATTRIBUTE, s->topic}};
    char name[QUEUE_NAME_MAX + 1];
    held_queue_name(s, name);
    snprintf(account, USER_NAME_MAX + 1, "%s", sessions_account(&service->sessions, s->author->user));
    op->requester = account;
    const struct queue_spec spec = {s->vhost,
                                    name,
                                    settings,
                                    is_fifo(s->topic) ? 3 : 1,
                                    .user = s->author->user,
                                    .management = {.attributes = attributes, .attribute_count = 2}};
    cluster_create_queue(service->cluster, op, &spec, cb);
}

struct unattended_creation {
    struct cluster_op op;
    char account[USER_NAME_MAX + 1];
};

static void on_created(struct cluster_op *op)
{
    free(container_of(op, struct unattended_creation, op));
}

/* The letter waits, and asks again if this fails. */
static void create_for_letter(struct fan_out *f, const struct subscription *s)
{
    uint64_t now_ms = env_now_ms(f->service->env);
    if (now_ms < f->next_creation_ms || metadata_held_queue(cluster_metadata(f->service->cluster), s) != NULL)
        return;
    f->next_creation_ms = now_ms + CREATION_INTERVAL_MS;
    struct unattended_creation *c = memory_zalloc(sizeof *c);
    fan_out_create_held_queue(f->service, &c->op, c->account, s, on_created);
}

/* ---- dead letters ---- */

/* Returns true if the subscription passes its copies to this queue now. */
static bool may_receive(struct service *service, const struct subscription *s, const struct queue_meta *q)
{
    if (!subscription_is_held(service, s))
        return !subscription_withholds(service, s) && subscription_policies_admit(service, s, q);
    create_for_letter(service->queue_router->placer->fan_out, s);
    return queue_holds_copies(q) &&
           subscription_policies_admit(
               service, s, metadata_queue(cluster_metadata(service->cluster), s->vhost, s->queue));
}

const struct record *fan_out_letter(struct service *service, const struct subscription *s,
                                    const struct queue_meta *q, const struct record *letter,
                                    bool *has_envelope)
{
    struct notifier *n = service->extensions.notifier;
    if (n == NULL)
        return NULL;
    if (q != NULL && (!may_receive(service, s, q) || fan_out_needs_claim(s->topic, letter) ||
                      (!s->is_raw && check_wrapping(service, q, letter->value_size) != NULL)))
        return NULL;
    if (q != NULL && s->is_raw)
        return letter;
    if (!*has_envelope)
        n->measure(n, letter, s, true);
    *has_envelope = true;
    return n->wrap(n, letter, s);
}

void fan_out_count(struct fan_out *f, const struct placement *placement)
{
    char queue[2 * QUEUE_NAME_MAX];
    for (size_t i = 0; i < f->declines.size / sizeof(size_t); i++) {
        const bool is_kept = placement->declines[((const size_t *)f->declines.data)[i]].is_kept;
        f->counts[NOTIFICATION_DROPPED] -= is_kept;
        f->counts[NOTIFICATION_REDRIVEN] += is_kept;
    }
    for (size_t i = 0; i < NOTIFICATION_RESULTS; i++)
        f->service->extensions.notifier->totals[i] += f->counts[i];
    if (f->dropped != NULL)
        LOG_LIMITED(&f->drop_log, env_now_ms(f->service->env), f->dropped->id, f->service->logger, LOG_WARN,
                    "dropped a subscription's message, because its queue is missing", "topic=%s queue=%s",
                    f->dropped->topic, logger_quote(queue, sizeof queue, f->dropped->queue));
}

struct fan_out *fan_out_create(struct service *s)
{
    struct fan_out *f = memory_zalloc(sizeof *f);
    f->service = s;
    return f;
}

void fan_out_destroy(struct fan_out *f)
{
    bytes_close(&f->recipients);
    bytes_close(&f->declines);
    bytes_close(&f->scoped_id);
    bytes_close(&f->scoped_headers);
    free(f);
}

#include "node/base/log_limit.h"
#include "node/cluster/cluster.h"
#include "node/env/sabotage.h"
#include "node/service/queue_access.h"
#include "node/service/queues/definitions/notifications.h"
#include "node/service/queues/publish/fan_out.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    WRAPPED_BODY_MAX = 1024 * 1024, /* The envelope is written on the event loop. */
    ADDED_HEADER_BYTES = 128,
    ENVELOPE_BYTE_COST = 10,
    ENVELOPE_HEADER_COST = 1000,
};

/* The recipients are stored, as a sorted array. Each is a subscription's id, and then the id of the queue for
 * its copy, or 0, in big-endian order. */
enum { RECIPIENT_KEY_SIZE = SUBSCRIPTION_ID_SIZE - 1, RECIPIENT_SIZE = RECIPIENT_KEY_SIZE + 8 };

struct fan_out {
    struct service *service;
    struct log_limit drop_log;

    /* Of the last placement. */
    size_t counts[NOTIFICATION_RESULTS];
    const struct subscription *dropped;
    struct bytes recipients;
    bool is_measured;
    struct bytes scoped_id, scoped_headers;
    struct record scoped;
};

struct placing {
    struct fan_out *f;
    struct placement *placement;
    fan_out_add add;
    void *data;
    char *error;
    size_t error_size;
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

const struct record *fan_out_redriven_id(struct fan_out *f, const struct record *message,
                                         const struct subscription *s)
{
    const struct record_header *id = message_dedup_id(message);
    if (id == NULL)
        return message;
    bytes_clear(&f->scoped_id);
    bytes_append(&f->scoped_id, id->value, id->value_size);
    bytes_put_u8(&f->scoped_id, ':');
    bytes_append(&f->scoped_id, s->id, strlen(s->id));
    return with_scoped_id(f, message);
}

/* ---- targets ---- */

bool fan_out_has_fifo_id(const char *topic, const struct record *message)
{
    /* A period in a topic's name begins ".fifo". */
    const struct record_header *id =
        strchr(topic, '.') != NULL ? message_header(message, HEADER_DEDUP_ID) : NULL;
    return id != NULL && id->value_size > 0;
}

/* Each duplicate repeats the fan-out of its original, so a queue must remember an id as long as the topic. */
static int add_copy(struct placing *p, const struct subscription *s, const struct queue_meta *q)
{
    bool has_id = fan_out_has_fifo_id(s->topic, &p->placement->record),
         has_window = q->settings.dedup_window_ms != QUEUE_NO_LIMIT;
    /* A standard dead-letter queue takes the duplicates, because it is there to keep the publish from
     * failing. */
    bool is_redriven = strcmp(q->name, s->queue) != 0,
         needs_window = q->settings.ordered_by_key || !is_redriven;
    if (has_id && needs_window && (!has_window || q->settings.dedup_window_ms < FIFO_TOPIC_WINDOW_MS)) {
        snprintf(p->error, p->error_size,
                 "queue '%s' cannot detect the duplicates of topic '%s'; set its dedup-window to at least 5m",
                 q->name, s->topic);
        return ERR_INVALID_ARGUMENT;
    }
    struct append_target *target;
    int status = p->add(p->data, q, &target);
    if (status == 0) {
        target->wrapped_for = s->is_raw ? NULL : s;
        /* As in SQS, a FIFO queue has one set of ids for all its senders. */
        target->scopes_id = has_id && has_window && !q->settings.ordered_by_key && !is_redriven;
        target->redriven_for = is_redriven && (has_window || target->dedup_window_ms > 0) ? s : NULL;
    }
    return status;
}

static int add_wrapped(struct placing *p, const struct subscription *s, const struct queue_meta *q)
{
    struct placement *placement = p->placement;
    const size_t body_size = placement->record.value_size, size = placement->size;
    struct contract_owner owner;
    bool has_contract = contract_of_queue(cluster_metadata(p->f->service->cluster), q, &owner);
    if (has_contract || body_size > WRAPPED_BODY_MAX) {
        snprintf(p->error, p->error_size,
                 "%s, so the subscription of queue '%s' to topic '%s' needs RawMessageDelivery",
                 has_contract ? "the queue has a contract" : "the body is larger than 1 MiB", q->name,
                 s->topic);
        return has_contract ? ERR_INVALID_ARGUMENT : ERR_TOO_LARGE;
    }
    if (!p->f->is_measured)
        placement->routing_cost +=
            ENVELOPE_BYTE_COST * size + ENVELOPE_HEADER_COST * placement->record.header_count;
    struct notifier *n = p->f->service->extensions.notifier;
    size_t wrapped_size = n->measure(n, &placement->record, s, !p->f->is_measured);
    p->f->is_measured = true;
    size_t growth = wrapped_size - body_size + ADDED_HEADER_BYTES;
    placement->record.value_size = wrapped_size;
    placement->size = size + growth;
    int status = add_copy(p, s, q);
    placement->record.value_size = body_size;
    placement->size = size;
    placement->envelope_bytes += status == 0 ? growth : 0;
    return status;
}

/* Returns ERR_NO_ROUTE if the queue is missing, or if a policy keeps the topic's messages from it. */
static int add_queue(struct placing *p, const struct subscription *s, const struct queue_meta *q)
{
    const struct service *service = p->f->service;
    if (q == NULL || !queue_admits_topic(service, q, s->topic) ||
        !topic_admits_receiver(service, s->vhost, s->topic, true))
        return ERR_NO_ROUTE;
    return s->is_raw ? add_copy(p, s, q) : add_wrapped(p, s, q);
}

/* `q` is the queue that gets the subscription's copy, or NULL. */
static void note_recipient(struct placing *p, const struct subscription *s, const struct queue_meta *q)
{
    struct fan_out *f = p->f;
    f->counts[q == NULL                        ? NOTIFICATION_DROPPED
              : strcmp(q->name, s->queue) == 0 ? NOTIFICATION_ROUTED
                                               : NOTIFICATION_REDRIVEN]++;
    f->dropped = q == NULL ? s : f->dropped;
    if (p->placement->needs_claim) {
        bytes_append(&f->recipients, s->id, RECIPIENT_KEY_SIZE);
        bytes_put_u64(&f->recipients, q != NULL ? q->id : 0);
    }
}

static int add_subscription(struct placing *p, const struct subscription *s)
{
    const struct metadata *m = cluster_metadata(p->f->service->cluster);
    const struct queue_meta *q = metadata_queue(m, s->vhost, s->queue);
    int status = add_queue(p, s, q);
    if (status != 0) {
        q = s->dead_letter_queue != NULL ? metadata_queue(m, s->vhost, s->dead_letter_queue) : NULL;
        int second = add_queue(p, s, q);
        if (second != 0 && (second != ERR_NO_ROUTE || status != ERR_NO_ROUTE))
            return second != ERR_NO_ROUTE ? second : status;
        status = second;
    }
    note_recipient(p, s, status == 0 ? q : NULL);
    return 0;
}

static int compare_recipients(const void *a, const void *b)
{
    return memcmp(a, b, RECIPIENT_KEY_SIZE);
}

/* Only the queue that was chosen for the original knows whether it has its copy. */
static int add_if_claimed(struct placing *p, const struct subscription *s, const struct bytes *claimed)
{
    const unsigned char *recipient = claimed->size > 0
                                         ? bsearch(s->id, claimed->data, claimed->size / RECIPIENT_SIZE,
                                                   RECIPIENT_SIZE, compare_recipients)
                                         : NULL;
    if (recipient == NULL)
        return 0;
    const struct queue_meta *q = metadata_queue_by_id(cluster_metadata(p->f->service->cluster),
                                                      load_be64(recipient + RECIPIENT_KEY_SIZE));
    int status = add_queue(p, s, q);
    if (status != 0 && status != ERR_NO_ROUTE)
        return status;
    note_recipient(p, s, status == 0 ? q : NULL);
    return 0;
}

/* The right to write to an exchange covers the topics behind it, but does not override their policies. */
static int check_topics(struct placing *p, const struct session *session, const struct routing *routing,
                        bool is_claimed)
{
    for (size_t i = 0; i < routing->subscription_count; i++) {
        const struct subscription *s = routing->subscriptions[i];
        if ((i == 0 || strcmp(s->topic, routing->subscriptions[i - 1]->topic) != 0) &&
            !topic_policy_permits(session, s->vhost, s->topic, ACL_WRITE)) {
            snprintf(p->error, p->error_size, "the Policy of exchange '%s' denies the right to write",
                     s->topic);
            return ERR_EXCHANGE_DENIED;
        }
        if (!p->placement->needs_claim && !is_claimed &&
            fan_out_has_fifo_id(s->topic, &p->placement->record)) {
            snprintf(p->error, p->error_size,
                     "a message with a deduplication id must be published directly to FIFO topic '%s'",
                     s->topic);
            return ERR_INVALID_ARGUMENT;
        }
    }
    return 0;
}

int fan_out_place(struct fan_out *f, const struct session *session, const struct routing *routing,
                  const struct bytes *claimed, struct placement *placement, fan_out_add add, void *data,
                  char *error, size_t error_size)
{
    struct placing p = {f, placement, add, data, error, error_size};
    size_t count = routing->subscription_count;
    if (f->service->extensions.notifier == NULL) {
        snprintf(error, error_size, "the message is for a subscription, but " NOTIFIER_MISSING);
        return ERR_UNSUPPORTED;
    }
    memset(f->counts, 0, sizeof f->counts);
    f->counts[NOTIFICATION_FILTERED] = routing->filtered_count;
    f->is_measured = false;
    bytes_clear(&f->recipients);
    if (count > 1 && env_sabotaged(f->service->env, SABOTAGE_SUBSCRIPTION_SKIPPED))
        count--;
    int status = check_topics(&p, session, routing, claimed != NULL);
    for (size_t i = 0; i < count && status == 0; i++)
        status = claimed != NULL ? add_if_claimed(&p, routing->subscriptions[i], claimed)
                                 : add_subscription(&p, routing->subscriptions[i]);
    if (f->recipients.size > 0)
        qsort(f->recipients.data, f->recipients.size / RECIPIENT_SIZE, RECIPIENT_SIZE, compare_recipients);
    placement->recipients = f->recipients;
    return status;
}

void fan_out_count(struct fan_out *f)
{
    char queue[2 * QUEUE_NAME_MAX];
    for (size_t i = 0; i < NOTIFICATION_RESULTS; i++)
        f->service->extensions.notifier->totals[i] += f->counts[i];
    if (f->counts[NOTIFICATION_DROPPED] > 0)
        LOG_LIMITED(&f->drop_log, env_now_ms(f->service->env), f->dropped->id, f->service->logger, LOG_WARN,
                    "dropped a subscription's message, because its queue is missing or a Policy denies it",
                    "topic=%s queue=%s", f->dropped->topic,
                    logger_quote(queue, sizeof queue, f->dropped->queue));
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
    bytes_close(&f->scoped_id);
    bytes_close(&f->scoped_headers);
    free(f);
}

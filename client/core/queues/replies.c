/* Matches replies to requests; see replies.h. */
#include "client/core/queues/replies.h"
#include "proto/queue/message.h"

void replies_init(struct replies *replies, struct core *core)
{
    replies->core = core;
    for (size_t i = 0; i < REPLY_BUCKETS; i++)
        TAILQ_INIT(&replies->buckets[i]);
}

static struct pending_reply_list *bucket_of(struct replies *replies, uint64_t id)
{
    return &replies->buckets[id % REPLY_BUCKETS];
}

static struct pending_reply *find(struct replies *replies, uint64_t id)
{
    struct pending_reply *p = TAILQ_FIRST(bucket_of(replies, id));

    while (p != NULL && p->id != id)
        p = TAILQ_NEXT(p, link);
    return p;
}

static void finish(struct pending_reply *p, int status, const char *message,
                   const struct flotilla_message *reply)
{
    struct replies *replies = p->owner;

    TAILQ_REMOVE(bucket_of(replies, p->id), p, link);
    replies->count--;
    core_timer_clear(&replies->core->timers, &p->timer);
    p->cb(p->data, status, message, reply);
    free(p);
}

static void on_timeout(struct core *core, struct core_timer *timer)
{
    struct pending_reply *p = container_of(timer, struct pending_reply, timer);
    struct error error;

    (void)core;
    (void)error_set(&error, ERR_TIMED_OUT, "no reply within %llu ms: %s",
                    (unsigned long long)((p->deadline_ns - p->created_ns) / CORE_MS),
                    p->is_confirmed ? "the request was stored; check that a responder receives from its queue"
                                    : "the cluster has not confirmed the request yet");
    finish(p, error.code, error.message, NULL);
}

void replies_add(struct replies *replies, struct pending_reply_list *added)
{
    struct pending_reply *p;

    while ((p = TAILQ_FIRST(added)) != NULL) {
        TAILQ_REMOVE(added, p, link);
        TAILQ_INSERT_TAIL(bucket_of(replies, p->id), p, link);
        replies->count++;
        p->owner = replies;
        p->timer.cb = on_timeout;
        core_timer_set(&replies->core->timers, &p->timer, p->deadline_ns);
    }
}

void replies_on_sent(struct replies *replies, uint64_t id, int status, const char *message)
{
    struct pending_reply *p = find(replies, id);

    if (p != NULL && status != 0)
        finish(p, status, message, NULL);
    else if (p != NULL)
        p->is_confirmed = true;
}

void replies_on_reply(struct replies *replies, const struct flotilla_message *reply)
{
    const struct flotilla_header *h = flotilla_message_header(reply, HEADER_CORRELATION_ID);
    int64_t id;

    if (h == NULL ||
        !message_header_number(&(struct record_header){h->key, h->key_size, h->value, h->value_size}, &id))
        return;
    struct pending_reply *p = find(replies, (uint64_t)id);
    if (p != NULL)
        finish(p, 0, "", reply);
}

void replies_fail(struct replies *replies, bool includes_unconfirmed, int status, const char *message)
{
    for (size_t i = 0; i < REPLY_BUCKETS; i++) {
        struct pending_reply *next;
        for (struct pending_reply *p = TAILQ_FIRST(&replies->buckets[i]); p != NULL; p = next) {
            next = TAILQ_NEXT(p, link);
            if (p->is_confirmed || includes_unconfirmed)
                finish(p, status, message, NULL);
        }
    }
}

/* Keeps a consumer from opening while a seek of one of its siblings is pending. *Siblings* have the same
 * user, name and subscription, like the parts of a client's consumer of several partitions or topics.
 *
 * They may be connected to different nodes, so each pending seek has a marker among the saved cursors. The
 * markers of siblings differ only in the low bits of their keys. A marker stays until its consumer subscribes
 * again, which shows that the client has read the response. */
#include "node/frontend/pulsar/subscriptions/consumer.h"
#include "node/service/metadata_view.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

/* A failed node leaves its markers behind, and clients give up a subscribe after 30 seconds. */
enum { MARKER_LIFETIME_MS = 25000 };
enum { RECONNECT_MS = 5000 }; /* The lifetime after the response, because the client may close instead. */
#define OWN_BITS UINT64_C(0xffffff)

struct pending_seek {
    struct topic_consumer *consumer;
    Flotilla__SavedCursor marker;
    struct cluster_op op;
    bool has_succeeded;
    unsigned references; /* One for the seek, and one while the marker is being stored. */
};

static Flotilla__SavedCursor marker_of(const struct topic_consumer *c)
{
    Flotilla__SavedCursor marker = FLOTILLA__SAVED_CURSOR__INIT;
    marker.user = c->saved_cursor.record.user;
    marker.consumer = (c->siblings.hash & ~OWN_BITS) | (c->saved_cursor.record.consumer & OWN_BITS);
    return marker;
}

static struct pending_seek *create(struct topic_consumer *c, uint64_t version)
{
    struct pending_seek *p = memory_alloc(sizeof *p);
    *p = (struct pending_seek){c, marker_of(c), .references = 1};
    p->marker.version = version;
    c->references++;
    return p;
}

static void on_released(struct cluster_op *op)
{
    struct pending_seek *p = container_of(op, struct pending_seek, op);
    topic_consumer_unref(p->consumer);
    free(p);
}

static void release(struct pending_seek *p)
{
    if (--p->references > 0)
        return;
    if (p->consumer->session.service->is_stopped)
        on_released(&p->op);
    else
        saved_cursors_store(&p->consumer->session, &p->op, &p->marker, p->marker.version,
                            p->has_succeeded ? RECONNECT_MS : 0, on_released);
}

void pending_seek_end(struct pending_seek *p, bool has_succeeded)
{
    p->has_succeeded = has_succeeded;
    release(p);
}

/* After a timeout, the marker may exist all the same. */
static void on_stored(struct cluster_op *op)
{
    release(container_of(op, struct pending_seek, op));
}

struct pending_seek *pending_seek_begin(struct topic_consumer *c, uint64_t request_id)
{
    struct pending_seek *p = create(c, env_random(c->session.service->env) | 1);
    p->marker.request_id = request_id;
    p->references++;
    saved_cursors_store(&c->session, &p->op, &p->marker, 0, MARKER_LIFETIME_MS, on_stored);
    return p;
}

/* Counts the markers of the client's requests up to `request_id`, and stops at `limit`. */
static uint32_t count_markers(const struct topic_consumer *c, uint64_t request_id, uint32_t limit)
{
    const struct service *s = c->session.service;
    const int64_t now_ms = service_time_ms(s);
    Flotilla__SavedCursor first = marker_of(c);
    first.consumer &= ~OWN_BITS;
    uint32_t count = 0;
    for (size_t i = 0; count < limit; i++) {
        const Flotilla__SavedCursor *m = view_saved_cursor_from(s, &first, i);
        if (m == NULL || m->user != first.user || m->consumer > (first.consumer | OWN_BITS))
            break;
        count += m->expires_ms > now_ms && request_id - m->request_id <= UINT32_MAX;
    }
    return count;
}

bool pending_seeks_cover_topic(const struct topic_consumer *c, uint64_t request_id)
{
    const struct topic_meta *topic =
        view_visible_topic(&c->session, c->options.topic, strlen(c->options.topic));
    return topic == NULL ||
           count_markers(c, request_id + INT32_MAX, topic->partition_count) == topic->partition_count;
}

/* A later seek does not count, because it waits for this consumer. The number of polls limits the wait,
 * whatever the clock of a marker's node says. */
static void on_poll(struct env_timer *timer)
{
    struct topic_consumer *c = container_of(timer, struct topic_consumer, siblings.timer);
    if (count_markers(c, c->options.request_id, 1) > 0 &&
        c->siblings.polls++ < MARKER_LIFETIME_MS / SEEK_POLL_MS)
        env_timer_start(c->session.service->env, timer, SEEK_POLL_MS * NS_PER_MS, on_poll);
    else
        topic_consumer_start(c);
}

static void on_caught_up(struct cluster_op *op)
{
    struct topic_consumer *c = container_of(op, struct topic_consumer, siblings.op);
    if (!c->is_finished && !c->session.service->is_stopped) {
        /* A client that subscribes again no longer waits for that consumer's seek. */
        const Flotilla__SavedCursor key = marker_of(c), *own = view_saved_cursor(c->session.service, &key);
        if (own != NULL)
            release(create(c, own->version));
        on_poll(&c->siblings.timer);
    }
    topic_consumer_unref(c);
}

void pending_seeks_await(struct topic_consumer *c)
{
    c->references++;
    saved_cursors_catch_up(c->session.service, &c->siblings.op, on_caught_up);
}

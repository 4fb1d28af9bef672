/* Attaches senders and receivers to a node; see stream.h. */
#include "client/core/queues/stream.h"
#include "client/core/queues/queues.h"

static void on_timer(struct core *core, struct core_timer *timer)
{
    core_work_queue(core, &container_of(timer, struct core_stream, timer)->work);
}

void core_stream_init(struct core_stream *stream, struct core *core, uint16_t push_type,
                      void (*run)(struct core *core, struct core_work *work))
{
    *stream =
        (struct core_stream){.core = core, .push_type = push_type, .work.run = run, .timer.cb = on_timer};
    TAILQ_INSERT_TAIL(&core->streams, stream, link);
}

void core_stream_close(struct core_stream *stream)
{
    struct core *core = stream->core;

    core_stream_detach(stream);
    core_work_cancel(core, &stream->work);
    core_timer_clear(&core->timers, &stream->timer);
    TAILQ_REMOVE(&core->streams, stream, link);
}

void core_stream_attach_to(struct core_stream *stream, struct core_endpoint *e)
{
    stream->endpoint = e;
    stream->connection = e->connection;
    stream->id = ++stream->core->subscriptions_made;
}

bool core_stream_attach(struct core_stream *stream)
{
    struct core_endpoint *e = core_any_endpoint(stream->core, stream->core->rotation++);

    if (e != NULL)
        core_stream_attach_to(stream, e);
    return e != NULL;
}

static bool is_other_node(const struct core_stream *stream, const struct core_endpoint *e)
{
    return e->listed && e != stream->endpoint &&
           (e->node_id == 0 || !nodes_share_host(e->node_id, stream->endpoint->node_id));
}

/* The liveness in the metadata is ignored, because it can come from a node that is cut off. */
void core_stream_seek_other_nodes(struct core_stream *stream)
{
    struct core *core = stream->core;

    for (uint32_t i = 0; i < core->endpoint_count; i++)
        if (core->endpoints[i]->is_contact && is_other_node(stream, core->endpoints[i]))
            core_endpoint_want(core->endpoints[i]);
}

struct core_endpoint *core_stream_other_node(const struct core_stream *stream)
{
    const struct core *core = stream->core;

    for (uint32_t i = 1; i < core->endpoint_count; i++) {
        struct core_endpoint *e = core->endpoints[(stream->endpoint->number + i) % core->endpoint_count];
        if (e->state == ENDPOINT_READY && is_other_node(stream, e))
            return e;
    }
    return NULL;
}

static bool is_connected(const struct core_stream *stream)
{
    const struct core_endpoint *e = stream->endpoint;

    return e != NULL && e->state == ENDPOINT_READY && e->connection == stream->connection;
}

bool core_stream_is_lost(const struct core_stream *stream)
{
    return stream->endpoint != NULL && !is_connected(stream);
}

void core_stream_detach(struct core_stream *stream)
{
    core_stream_watch(stream, false);
    stream->endpoint = NULL;
}

void core_stream_watch(struct core_stream *stream, bool is_watching)
{
    if (is_connected(stream) && is_watching && !stream->is_watching) {
        stream->endpoint->subscriptions++;
        core_endpoint_watch_liveness(stream->endpoint);
    } else if (is_connected(stream) && !is_watching && stream->is_watching) {
        stream->endpoint->subscriptions--;
    }
    stream->is_watching = is_watching && is_connected(stream);
}

void core_stream_notify(struct core_stream *stream, uint16_t type, const ProtobufCMessage *message)
{
    struct core_request request = {0};

    if (!is_connected(stream))
        return;
    core_endpoint_request(stream->endpoint, &request, type, message, NULL);
    core_request_abandon(&request);
}

void core_stream_wake_at(struct core_stream *stream, uint64_t at_ns)
{
    if (at_ns == UINT64_MAX)
        core_timer_clear(&stream->core->timers, &stream->timer);
    else
        core_timer_set(&stream->core->timers, &stream->timer, at_ns);
}

struct core_stream *core_stream_find(struct core_endpoint *e, uint16_t push_type, uint64_t id)
{
    for (struct core_stream *s = TAILQ_FIRST(&e->core->streams); s != NULL; s = TAILQ_NEXT(s, link))
        if (s->id == id && s->push_type == push_type && s->endpoint == e && is_connected(s))
            return s;
    return NULL;
}

static void wake_all(struct core *core)
{
    for (struct core_stream *s = TAILQ_FIRST(&core->streams); s != NULL; s = TAILQ_NEXT(s, link))
        core_work_queue(core, &s->work);
}

static bool on_frame(struct core_endpoint *e, const struct core_frame *frame)
{
    switch (frame->head.type) {
    case FRAME_QUEUE_DELIVER:
        core_receiver_on_deliver(e, frame);
        return true;
    case FRAME_QUEUE_REPLY:
        core_sender_on_reply(e, frame);
        return true;
    default:
        return false;
    }
}

const struct core_feature core_queues_feature = {.wake = wake_all, .on_frame = on_frame};

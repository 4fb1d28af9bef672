#include "node/frontend/common/server.h"
#include "node/frontend/nats/jetstream/streams/republish.h"
#include "node/frontend/nats/nats_frontend.h"
#include "node/frontend/nats/subjects/subjects.h"

static void start(struct server *s, void *state)
{
    (void)state;
    subjects_open(s->service);
}

static void stop(struct server *s, void *state)
{
    (void)state;
    subjects_close(s->service);
}

static bool republish(struct server *s, const struct stored_message *stored)
{
    return js_republish(s->service, stored);
}

extern const struct protocol nats_listening;

const struct frontend nats_descriptor = {
    .protocol = &nats_listening,
    .connections = &nats_protocol,

    .start = start,
    .stop = stop,
    .republish = republish,
};

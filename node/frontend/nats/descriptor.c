#include "node/frontend/common/server.h"
#include "node/frontend/nats/jetstream/republish.h"

static bool republish(struct server *s, const struct stored_message *stored)
{
    return js_republish(s->service, stored);
}

const struct frontend nats_descriptor = {
    .protocol = {.name = "nats"},

    .republish = republish,
};

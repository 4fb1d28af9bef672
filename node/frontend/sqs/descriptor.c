#include "node/frontend/common/server.h"
#include "node/frontend/sqs/server.h"
#include "node/frontend/sqs/sns/notifier.h"

static void start(struct server *s, void *state)
{
    sns_notifier_start(s->service);
    sqs_server_start(state, s->service);
}

static void stop(struct server *s, void *state)
{
    sqs_server_stop(state);
    sns_notifier_stop(s->service);
}

const struct frontend sqs_descriptor = {
    .protocol = {.name = "sqs"},

    .state_size = sizeof(struct sqs_server),
    .start = start,
    .stop = stop,
};

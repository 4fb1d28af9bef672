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

static void configure_http(struct server *s, void *state, struct http_options *options)
{
    struct sqs_server *sqs = state;
    sqs->connections_max = options->connections_max;
    options->handler = sqs_server_handle;
    options->admit_body = sqs_server_admit_body;
    options->reject = sqs_server_reject;
    options->data = sqs;
    options->is_writable = http_is_any_path;
    options->body_max_bytes = SQS_REQUEST_MAX_BYTES;
    options->metrics = s->metrics;
}

extern const struct protocol sqs_listening;

const struct frontend sqs_descriptor = {
    .protocol = &sqs_listening,
    .configure_http = configure_http,

    .state_size = sizeof(struct sqs_server),
    .start = start,
    .stop = stop,
};

#include "node/frontend/common/frontend.h"
#include "node/frontend/common/server.h"
#include "node/frontend/http/endpoints.h"

static void configure_http(struct server *s, void *state, struct http_options *options)
{
    (void)s;
    options->handler = endpoints_handle;
    options->admit_body = endpoints_admit_body;
    options->reject = endpoints_reject;
    options->data = state;
    options->is_writable = endpoints_is_writable;
    options->normalize_path = endpoints_normalize_path;
}

static void init(struct server *s, void *state)
{
    *(struct endpoints *)state = (struct endpoints){.metrics = s->metrics,
                                                    .keyring = s->keyring,
                                                    .access_control = s->config->security.access_control,
                                                    .logins = &s->http_logins,
                                                    .api = &s->api,
                                                    .console = s->config->console};
}

static void start(struct server *s, void *state)
{
    ((struct endpoints *)state)->service = s->service;
}

static void announce_stop(void *state)
{
    ((struct endpoints *)state)->stopping = true;
}

static void stop(struct server *s, void *state)
{
    (void)s;
    ((struct endpoints *)state)->service = NULL;
}

extern const struct protocol http_listening;

const struct frontend http_descriptor = {
    .protocol = &http_listening,
    .configure_http = configure_http,

    .state_size = sizeof(struct endpoints),
    .init = init,
    .start = start,
    .announce_stop = announce_stop,
    .stop = stop,
};

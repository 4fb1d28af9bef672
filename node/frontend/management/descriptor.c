#include "node/config/document.h"
#include "node/frontend/common/frontend.h"
#include "node/frontend/common/server.h"
#include "node/frontend/management/management.h"

static void configure_http(struct server *s, void *state, struct http_options *options)
{
    (void)state;
    options->handler = management_handle;
    options->admit_body = management_admit_body;
    options->reject = management_reject;
    options->data = &s->api;
    options->is_writable = http_is_any_path;
    options->normalize_path = management_normalize_path;
    options->body_max_bytes = DOCUMENT_BYTES_MAX;
}

extern const struct protocol management_listening;

const struct frontend management_descriptor = {
    .protocol = &management_listening,
    .configure_http = configure_http,
};

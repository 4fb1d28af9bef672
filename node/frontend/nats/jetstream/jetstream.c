#include "node/frontend/nats/jetstream/jetstream.h"

#include "node/env/limit_usage.h"
#include "node/frontend/nats/jetstream/consumers/consumers.h"
#include "node/frontend/nats/jetstream/consumers/push.h"
#include "node/frontend/nats/jetstream/requests/request.h"
#include "node/frontend/nats/jetstream/streams/captures.h"
#include "node/frontend/nats/jetstream/streams/publish.h"
#include "proto/util/memory.h"

#define PUBLISHES "flotilla_jetstream_publishes_total", "Messages that streams have captured, by outcome."

static const struct {
    const char *name, *help, *labels;
} counters[JS_COUNTERS] = {
    [JS_REQUESTS] = {"flotilla_jetstream_requests_total", "JetStream API requests, without pulls.", NULL},
    [JS_REQUEST_ERRORS] = {"flotilla_jetstream_request_errors_total", "JetStream API requests that failed.",
                           NULL},
    [JS_STORED] = {PUBLISHES, "outcome=\"stored\""},
    [JS_DUPLICATES] = {PUBLISHES, "outcome=\"duplicate\""},
    [JS_REJECTED] = {PUBLISHES, "outcome=\"failed\""},
    [JS_IGNORED_HEADERS] =
        {"flotilla_jetstream_ignored_headers_total",
         "Publishes without a response whose headers for servers after NATS 2.10 had no effect.", NULL},
};

static void on_announcer_writable(void *data)
{
    (void)data;
}

struct jetstream *jetstream_create(struct service *s)
{
    struct jetstream *js = memory_zalloc(sizeof *js);
    js->service = s;
    js->request_pool = pools_add(&s->sessions, (struct pool_spec){.limit = LIMIT_JETSTREAM_REQUESTS});
    js->pull_pool = pools_add(&s->sessions, (struct pool_spec){.limit = LIMIT_JETSTREAM_PULLS});
    js->ack_pool = pools_add(&s->sessions, (struct pool_spec){.limit = LIMIT_JETSTREAM_ACKS});
    js->captures = captures_create(s);
    js->pulls = js_pulls_create(s);
    js->pushers = js_pushers_create(s);
    js->acks = js_acks_create(s);
    list_init(&js->requests);
    session_init_internal(&js->session, &s->sessions);
    js->announcer = jetstream_client_create(js, &js->session, on_announcer_writable, NULL);
    for (unsigned i = 0; i < JS_COUNTERS; i++)
        metrics_add_counter(s->metrics, &js->metrics[i], counters[i].name, counters[i].help,
                            counters[i].labels, &js->counters[i]);
    return js;
}

void jetstream_destroy(struct jetstream *js)
{
    for (unsigned i = 0; i < JS_COUNTERS; i++)
        metrics_remove(&js->metrics[i]);
    jetstream_client_destroy(js->announcer);
    js_requests_leave_node(js);
    js_acks_destroy(js->acks);
    js_pushers_destroy(js->pushers);
    js_pulls_destroy(js->pulls);
    captures_destroy(js->captures);
    bytes_close(&js->record_headers);
    free(js);
}

static void on_wake(struct env_task *task)
{
    struct jetstream_client *client = container_of(task, struct jetstream_client, wake_task);
    if (!jetstream_client_is_full(client))
        client->writable(client->data);
}

struct jetstream_client *jetstream_client_create(struct jetstream *js, const struct session *session,
                                                 void (*writable)(void *data), void *data)
{
    struct jetstream_client *client = memory_alloc(sizeof *client);
    *client = (struct jetstream_client){
        .js = js, .session = session, .writable = writable, .data = data, .on_wake = on_wake};
    list_init(&client->pulls);
    js_pushers_start(js->pushers);
    return client;
}

void jetstream_client_destroy(struct jetstream_client *client)
{
    js_requests_leave_client(client);
    js_pulls_end(client);
    js_publisher_destroy(client->publisher);
    env_task_stop(client->js->service->env, &client->wake_task);
    free(client);
}

bool jetstream_client_is_full(const struct jetstream_client *client)
{
    return !limit_admits(client->js->service->env, LIMIT_CONNECTION_JETSTREAM_REQUESTS,
                         client->request_count + 1) ||
           js_publisher_is_full(client->publisher);
}

void jetstream_client_pause(struct jetstream_client *client, bool paused)
{
    bool resumes = client->is_paused && !paused;
    client->is_paused = paused;
    if (resumes)
        js_pulls_wake(client);
}

void jetstream_client_announce_stop(struct jetstream_client *client)
{
    js_pulls_announce_stop(client);
}

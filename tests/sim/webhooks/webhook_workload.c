#include "tests/sim/webhooks/webhook_workload.h"
#include "node/service/queues/publish/publisher.h"
#include "node/service/requests/requests.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/queues/sessions.h"
#include "tests/sim/webhooks/endpoint.h"
#include <stdlib.h>
#include <string.h>

#define QUEUE        "hooked"
#define WEBHOOK_URL  "http://" CLUSTER_WEBHOOK_HOST "/work"
#define CALLBACK_URL "http://" CLUSTER_WEBHOOK_HOST "/done"

enum { JOBS_MAX = 100, ROUND_MS = 100, TIMEOUT_MS = 2000, WAIT_MS = 500 };

/* A job's calls, in order. Only the first job of a site declares the queue. A failed call is repeated, except
 * for a submission without an idempotency key, which ends the job. */
enum stage { DECLARING, SUBMITTING, REPLYING, FETCHING, FETCHED, ABANDONED };

struct job {
    struct webhook_workload *workload;
    unsigned char number; /* The body of the request and of its reply. */
    enum stage stage;
    bool awaits_callback;
    uint64_t submitted_ns;
    char key[4];                   /* The idempotency key, or empty. */
    char id[ENDPOINT_HEADER_SIZE]; /* The request's id, as the endpoint has received it. */
    char webhook_id[ENDPOINT_HEADER_SIZE];
    char reply_to[ENDPOINT_HEADER_SIZE]; /* Empty until the endpoint has processed the request. */

    struct sim_node *node; /* The node of the pending call, or NULL. */
    unsigned incarnation;
    struct session session;
    struct definition_req definition;
    struct submit_req submit;
    struct publisher *publisher;
    struct result_req fetch;
};

struct webhook_workload {
    struct sim_cluster *cluster;
    struct history *history;
    struct sim_endpoint endpoint;
    struct job jobs[JOBS_MAX];
    unsigned char count;
    uint64_t round_ns;
    bool has_ended;
};

/* ---- the endpoint ---- */

/* Callbacks have the default back-off, which after more failures could outlast the run. */
static bool may_fail(struct sim_endpoint *e, const struct http_outbound *post)
{
    enum { CALLBACK_FAILURES_MAX = 5 };
    char attempt[ENDPOINT_HEADER_SIZE];
    sim_endpoint_header(post, "flotilla-attempt", attempt);
    return !container_of(e, struct webhook_workload, endpoint)->has_ended &&
           (strcmp(post->url, CALLBACK_URL) != 0 || atoi(attempt) <= CALLBACK_FAILURES_MAX);
}

static void on_attempted(struct sim_endpoint *e, const struct http_outbound *post, bool is_processed)
{
    struct webhook_workload *w = container_of(e, struct webhook_workload, endpoint);
    struct job *j = &w->jobs[*(const unsigned char *)post->body];
    char id[ENDPOINT_HEADER_SIZE];
    sim_endpoint_header(post, "webhook-id", id);
    if (strcmp(post->url, CALLBACK_URL) == 0) {
        if (strcmp(id, j->id) != 0)
            history_fail(w->history, "the callback of request %u has the foreign id %s", j->number, id);
        j->awaits_callback &= !is_processed;
        counters_add(w->cluster->counters, "webhook_callbacks", is_processed);
        return;
    }
    for (const struct job *other = w->jobs; other < w->jobs + w->count; other++)
        if (other->webhook_id[0] != '\0' && (strcmp(other->webhook_id, id) == 0) != (other == j))
            history_fail(w->history, "request %u has the webhook-id %s, and request %u had %s", j->number, id,
                         other->number, other->webhook_id);
    counters_add(w->cluster->counters, "webhook_retries", j->webhook_id[0] != '\0');
    strcpy(j->webhook_id, id);
    sim_endpoint_header(post, "flotilla-header-" HEADER_CORRELATION_ID, j->id);
    if (is_processed)
        sim_endpoint_header(post, "flotilla-header-" HEADER_REPLY_TO, j->reply_to);
}

/* ---- calls ---- */

static void end_call(struct job *j, bool has_succeeded)
{
    j->node = NULL;
    if (has_succeeded)
        j->stage++;
    else if (j->stage == SUBMITTING && j->key[0] == '\0')
        j->stage = ABANDONED;
}

static void on_declared(struct definition_req *req, int status)
{
    end_call(container_of(req, struct job, definition), status == 0);
}

static void declare(struct job *j)
{
    static const struct queue_setting settings[] = {
        {"webhook-url", WEBHOOK_URL},
        {"webhook-timeout", "200ms"},
        {"callback-secret", "whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"},
        {"partitions", "2"},
        {"dedup-window", "36500d"},
        {"max-attempts", "none"},
        {"backoff-min", "20ms"},
        {"backoff-max", "500ms"}};
    static const struct queue_declaration d = {VHOST_DEFAULT, QUEUE, settings,
                                               .setting_count = sizeof(settings) / sizeof(settings[0])};
    j->definition = (struct definition_req){0}; /* A node that was killed has left it pending. */
    queue_declare(&j->session, &j->definition, &d, on_declared);
}

static void on_submitted(struct submit_req *req, int status)
{
    struct job *j = container_of(req, struct job, submit);
    bool is_response_lost = req->idempotency_key != NULL && sim_random(j->workload->cluster->sim, 3) == 0;
    counters_add(j->workload->cluster->counters, "webhook_requests_repeated", req->is_duplicate);
    j->submitted_ns = sim_now_ns(j->workload->cluster->sim);
    end_call(j, status == 0 && !is_response_lost);
}

static void submit(struct job *j)
{
    j->awaits_callback = j->number % 2 == 1;
    if (j->number % 3 != 0)
        snprintf(j->key, sizeof(j->key), "%u", j->number);
    j->submit = (struct submit_req){.vhost = VHOST_DEFAULT,
                                    .queue = QUEUE,
                                    .record = {.value = &j->number, .value_size = 1},
                                    .callback_url = j->awaits_callback ? CALLBACK_URL : NULL,
                                    .idempotency_key = j->key[0] != '\0' ? j->key : NULL,
                                    .result_ttl_ms = RESULT_TTL_MAX_MS,
                                    .timeout_ms = TIMEOUT_MS};
    request_submit(&j->session, &j->submit, on_submitted);
}

static void on_replied(void *data, const struct publish_result *result)
{
    struct job *j = data;
    end_call(j, result->status == 0);
    publisher_destroy(j->publisher);
}

static void on_writable(void *data)
{
    (void)data;
}

static void reply(struct job *j)
{
    const struct publisher_options options = {VHOST_DEFAULT, TIMEOUT_MS, .data = j, .completed = on_replied,
                                              .writable = on_writable};
    j->publisher = publisher_create(&j->session, &options);
    publisher_send(j->publisher, &(struct publication){"", j->reply_to, .record = j->submit.record});
}

static void on_found(struct result_req *req, const struct record *result)
{
    struct job *j = container_of(req, struct job, fetch);
    if (result->value_size != 1 || result->value[0] != j->number)
        history_fail(j->workload->history, "request %u has the result of another one", j->number);
    counters_add(j->workload->cluster->counters, "webhook_results_fetched", 1);
    j->stage = FETCHED;
}

static void on_fetched(struct result_req *req, int status)
{
    (void)status;
    container_of(req, struct job, fetch)->node = NULL;
}

static void fetch(struct job *j)
{
    j->fetch = (struct result_req){
        .ticket = j->submit.ticket, .wait_ms = WAIT_MS, .timeout_ms = TIMEOUT_MS, .found = on_found};
    result_fetch(&j->session, &j->fetch, on_fetched);
}

static void advance(struct job *j)
{
    static void (*const calls[])(struct job *) = {declare, submit, reply, fetch};
    struct sim_cluster *c = j->workload->cluster;
    if (j->node != NULL && (j->node->node == NULL || j->node->incarnation != j->incarnation))
        end_call(j, false);
    if (j->node != NULL || j->stage >= FETCHED || (j->stage == REPLYING && j->reply_to[0] == '\0'))
        return;
    struct sim_node *host = cluster_draw_node(c, cluster_members(c));
    struct sim_node *n = host != NULL ? cluster_draw_core(host) : NULL;
    if (n == NULL || !sessions_open(n, &j->session))
        return;
    j->node = n;
    j->incarnation = n->incarnation;
    calls[j->stage](j);
}

/* ---- phases ---- */

static void on_node_started(void *data, struct sim_node *n)
{
    sim_endpoint_connect(&((struct webhook_workload *)data)->endpoint, n);
}

/* Cancels the long polls, as the HTTP frontend does. */
static void on_node_stopping(void *data, struct sim_node *n)
{
    struct webhook_workload *w = data;
    for (struct job *j = w->jobs; j < w->jobs + w->count; j++)
        if (j->node == n && j->incarnation == n->incarnation && j->stage == FETCHING)
            async_cancel(&j->fetch.async);
}

struct webhook_workload *webhook_workload_create(struct sim_cluster *cluster, struct history *history)
{
    struct webhook_workload *w = memory_zalloc(sizeof(*w));
    w->cluster = cluster;
    w->history = history;
    w->endpoint = (struct sim_endpoint){may_fail, on_attempted};
    cluster->observer = (struct cluster_observer){w, on_node_started, on_node_stopping};
    CLUSTER_FOR_EACH_NODE (n, cluster)
        if (n->node != NULL)
            on_node_started(w, n);
    return w;
}

void webhook_workload_start(struct webhook_workload *w)
{
    if (w != NULL)
        w->jobs[w->count++].workload = w;
}

void webhook_workload_step(struct webhook_workload *w)
{
    if (w == NULL || sim_now_ns(w->cluster->sim) < w->round_ns)
        return;
    w->round_ns = sim_now_ns(w->cluster->sim) + sim_random(w->cluster->sim, 2 * ROUND_MS * NS_PER_MS);
    if (!w->has_ended && w->count > 0 && w->count < JOBS_MAX && w->jobs[w->count - 1].stage != DECLARING) {
        w->jobs[w->count] = (struct job){.workload = w, .number = w->count, .stage = SUBMITTING};
        w->count++;
    }
    for (struct job *j = w->jobs; j < w->jobs + w->count; j++)
        advance(j);
}

void webhook_workload_end(struct webhook_workload *w)
{
    if (w != NULL)
        w->has_ended = true;
}

bool webhook_workload_is_settled(const struct webhook_workload *w, char *why, size_t why_size)
{
    static const char *const missing[] = {"queue", "confirmation", "delivery or reply", "result", "callback"};
    for (unsigned i = 0; w != NULL && i < w->count; i++) {
        const struct job *j = &w->jobs[i];
        if (j->stage < FETCHED || (j->stage == FETCHED && j->awaits_callback)) {
            snprintf(why, why_size, "the webhook's request %u has no %s", i, missing[j->stage]);
            return false;
        }
    }
    return true;
}

void webhook_workload_roll_back(struct webhook_workload *w, uint64_t instant_ns)
{
    if (w == NULL)
        return;
    for (struct job *j = w->jobs; j < w->jobs + w->count; j++)
        j->stage = j->stage > SUBMITTING && j->stage != ABANDONED && j->submitted_ns < instant_ns ? REPLYING
                                                                                                  : ABANDONED;
    if (w->count < JOBS_MAX) {
        w->jobs[w->count] = (struct job){.workload = w, .number = w->count, .stage = DECLARING};
        w->count++;
    }
}

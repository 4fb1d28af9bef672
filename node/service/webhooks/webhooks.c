#include "node/service/webhooks/webhooks.h"
#include "node/base/hash.h"
#include "node/cluster/cluster.h"
#include "node/cluster/role/role.h"
#include "node/cluster/secrets.h"
#include "node/config/config.h"
#include "node/config/webhook_hosts.h"
#include "node/env/sabotage.h"
#include "node/queue/runtime.h"
#include "node/service/forwarding.h"
#include "node/service/queue_access.h"
#include "node/service/queues/consume/receiver.h"
#include "node/service/queues/definitions/delivery_policy.h"
#include "node/service/queues/definitions/notifications.h"
#include "node/service/queues/publish/callback_queues.h"
#include "node/service/queues/result_address.h"
#include "node/service/webhooks/mapping.h"
#include "node/session/access.h"
#include "node/session/pools.h"
#include "proto/queue/attempts.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

enum {
    REVIEW_DELAY_MS = 50, /* A review visits every queue, so a burst of elections shares one. */
    REOPEN_DELAY_MS = 1000,
    LEASE_MARGIN_MS = 10000, /* The time to commit a settlement after the request's timeout. */
    KEY_WAIT_MS = 5000,      /* The delay of a message whose secret cannot be decrypted. */
    ID_SIZE = 112,
};

enum result { RESULT_DELIVERED, RESULT_FAILED, RESULT_REJECTED, RESULTS };

struct webhooks {
    struct service *service;
    const struct listener_list *listeners;
    struct session session;
    struct prefetch_pool *pool;
    struct hook *hooks; /* By queue id. */
    struct env_timer review;
    struct log_limit failure_log, denial_log;
    size_t in_flight;
    uint64_t results[RESULTS];
    struct histogram durations_ns;
    struct metric result_metrics[RESULTS], duration_metric, in_flight_metric;
};

struct hook {
    struct webhooks *owner;
    uint64_t queue_id;
    uint32_t concurrency; /* The settings with which the receiver was opened. */
    int64_t timeout_ms;
    struct receiver *receiver;
    struct list attempts;
    bool is_retiring; /* True if the hook takes no more messages, and closes after its last attempt. */
    /* The delivery policy of the queue's subscription, as of this metadata_queues_version. */
    struct delivery_policy policy;
    uint64_t policy_version;
    UT_hash_handle hh;
    char queue[QUEUE_NAME_MAX + 1];
};

/* The delivery policy of an SNS subscription replaces the queue's attempts and back-off. */
struct retry_rule {
    bool applies;
    int64_t delay_ms;     /* -1 after the last attempt. */
    bool is_confirmation; /* It is no message of the topic, so it does not become a dead letter. */
};

/* A request in flight. */
struct attempt {
    struct hook *hook;
    struct list node;
    struct message_ref ref;
    struct http_transfer *transfer;
    uint64_t started_ns;
    struct retry_rule retry;
};

static void on_review(struct env_timer *timer);

static const struct queue_meta *find_queue(const struct webhooks *w, uint64_t id)
{
    return metadata_queue_by_id(cluster_metadata(w->service->cluster), id);
}

static bool has_webhook(const struct queue_meta *q)
{
    return q != NULL && (q->settings.webhook_url != NULL || queue_holds_callbacks(q));
}

/* The clear settings of a queue's webhook. Each is NULL if it is not set. */
struct target {
    const char *url, *secrets;
    char texts[2][SECRET_TEXT_SIZE];
};

/* Returns false if this node cannot decrypt one of them. */
static bool read_target(const struct webhooks *w, const struct queue_meta *q, struct target *t)
{
    t->url = cluster_queue_setting(w->service->cluster, q, "webhook-url", t->texts[0]);
    t->secrets = cluster_queue_setting(w->service->cluster, q, "webhook-secret", t->texts[1]);
    return (t->url != NULL || q->settings.webhook_url == NULL) &&
           (t->secrets != NULL || q->settings.webhook_secret == NULL);
}

static bool is_denied(const struct webhooks *w, const struct queue_meta *q)
{
    return webhook_stop_cause(w->service, q) != STOP_NONE;
}

/* ---- attempts ---- */

static void settle(struct hook *h, struct message_ref ref, struct webhook_settlement *s,
                   struct retry_rule retry)
{
    struct webhooks *w = h->owner;
    char queue[QUEUE_NAME_MAX + 3], reason[sizeof(s->error) + 2];
    if (s->outcome == OUTCOME_DONE) {
        w->results[RESULT_DELIVERED]++;
        receiver_settle(h->receiver, ref, OUTCOME_DONE, -1, NULL);
        return;
    }
    w->results[s->outcome == OUTCOME_RETRY ? RESULT_FAILED : RESULT_REJECTED]++;
    if (retry.applies && s->outcome == OUTCOME_RETRY) {
        s->outcome = retry.delay_ms >= 0 ? OUTCOME_RETRY : OUTCOME_DEAD;
        s->delay_ms = retry.delay_ms;
    }
    if (retry.is_confirmation && s->outcome == OUTCOME_DEAD)
        receiver_settle(h->receiver, ref, OUTCOME_DONE, -1, NULL);
    else
        receiver_settle(h->receiver, ref,
                        s->is_unresponsive && s->outcome == OUTCOME_RETRY ? OUTCOME_UNRESPONSIVE : s->outcome,
                        s->delay_ms, s->error);
    LOG_LIMITED(&w->failure_log, env_now_ms(w->service->env), h->queue, w->service->logger, LOG_WARN,
                "a webhook has failed", "queue=%s reason=%s", logger_quote(queue, sizeof(queue), h->queue),
                logger_quote(reason, sizeof(reason), s->error));
}

static void fail(struct hook *h, struct message_ref ref, enum message_outcome outcome, const char *reason)
{
    struct webhook_settlement s = {outcome, -1, "", false};
    snprintf(s.error, sizeof(s.error), "%s", reason);
    settle(h, ref, &s, (struct retry_rule){0});
}

static void attempt_destroy(struct attempt *a)
{
    a->hook->owner->in_flight--;
    list_remove(&a->node);
    free(a);
}

static void on_response(void *data, const struct http_outcome *response)
{
    struct attempt *a = data;
    struct hook *h = a->hook;
    struct env *env = h->owner->service->env;
    struct webhook_settlement settlement = webhook_settlement_of(response);
    if (response->status == 0 && env_sabotaged(env, SABOTAGE_WEBHOOK_UNCONFIRMED))
        settlement.outcome = OUTCOME_DONE;
    if (response->status == 408 && a->retry.applies) /* SNS retries no client error but 429. */
        settlement.outcome = OUTCOME_DEAD;
    histogram_record(&h->owner->durations_ns, env_now_ns(env) - a->started_ns);
    settle(h, a->ref, &settlement, a->retry);
    attempt_destroy(a);
    if (h->is_retiring)
        webhooks_review(h->owner);
}

static void add_host(struct bytes *hosts, const char *host)
{
    bytes_append(hosts, host, strlen(host));
    bytes_put_u8(hosts, '\n');
}

/* Appends the text for http_outbound.cluster_hosts. Of another node, only the advertised ports are known. It
 * probably binds the same ports as this one, which differ from those behind a port mapping. */
static void list_cluster_hosts(const struct webhooks *w, uint16_t port, struct bytes *hosts)
{
    const struct service *s = w->service;
    bool is_own = rpc_port(s->rpc) == port;
    for (unsigned i = 0; i < w->listeners->count; i++)
        is_own |= w->listeners->items[i].bind.port == port;
    if (is_own)
        add_host(hosts, "127.0.0.1");
    for (unsigned i = 0; i < cluster_peer_count(s->cluster); i++) {
        struct cluster_peer peer = cluster_peer_at(s->cluster, i);
        const Flotilla__NodeRecord *node = metadata_node(cluster_metadata(s->cluster), peer.id);
        bool has_port = is_own || peer.port == port;
        for (unsigned k = 0; node != NULL && k < node->n_listeners; k++) {
            if (node->listeners[k]->port == port) {
                add_host(hosts, node->listeners[k]->host);
                has_port = true;
            }
        }
        if (has_port)
            add_host(hosts, peer.host);
    }
    bytes_put_u8(hosts, '\0');
}

static void post(struct hook *h, struct message_ref ref, const char *url, struct webhook_message message,
                 struct retry_rule retry)
{
    struct service *s = h->owner->service;
    struct url_verdict verdict;
    struct error url_error;
    /* The node that accepted the URL may have had another list. */
    if (!webhook_hosts_allow(s->config->webhook_hosts, url, &verdict, &url_error)) {
        struct webhook_settlement rejection = {OUTCOME_RETRY, -1, "", false};
        snprintf(rejection.error, sizeof(rejection.error), "%.*s", (int)sizeof(rejection.error) - 1,
                 error_describe(&url_error));
        settle(h, ref, &rejection, retry);
        return;
    }
    struct bytes headers = {0}, cluster_hosts = {0};
    list_cluster_hosts(h->owner, verdict.port, &cluster_hosts);
    message.now_ms = cluster_wall_ms(s->cluster);
    message.attempt = ref.delivery;
    message.cluster_id = s->config->cluster_id;
    webhook_write_headers(&message, &headers);
    struct attempt *a = memory_alloc(sizeof(*a));
    *a = (struct attempt){.hook = h, .ref = ref, .started_ns = env_now_ns(s->env), .retry = retry};
    const struct http_outbound request = {.method = "POST",
                                          .url = url,
                                          .headers = (const char *)headers.data,
                                          .body = message.record->value,
                                          .body_size = message.record->value_size,
                                          .timeout_ms = (uint64_t)h->timeout_ms,
                                          .ca_file = s->config->webhook_ca_file,
                                          .needs_public_address = verdict.needs_public_address,
                                          .cluster_hosts = (const char *)cluster_hosts.data,
                                          .done = on_response,
                                          .data = a};
    a->transfer = env_http_send(s->env, &request);
    list_push(&h->attempts, &a->node);
    h->owner->in_flight++;
    bytes_close(&cluster_hosts);
    bytes_close(&headers);
}

/* The topic's random id keeps the ids of different clusters apart. The timestamp distinguishes the messages
 * of two clusters that run on copies of the same disks. */
static void post_message(struct hook *h, const struct queue_meta *q, const struct target *t,
                         const struct delivery *d)
{
    char topic[2 * TOPIC_ID_SIZE + 1], id[ID_SIZE];
    snprintf(id, sizeof(id), "msg_%s_%" PRIu64 "_%" PRIu32 "_%" PRId64 "_%" PRId64,
             sodium_bin2hex(topic, sizeof(topic), q->topic_id, TOPIC_ID_SIZE), q->id, d->ref.partition,
             d->ref.offset, d->record.timestamp_ms);
    struct webhook_message message = {id, q->name, t->secrets, .record = &d->record};
    struct retry_rule retry = {0};
    struct delivery_policy policy;
    const struct metadata *m = cluster_metadata(h->owner->service->cluster);
    const char *exchange = q->settings.subscription_of;
    message.subscription = exchange != NULL ? metadata_subscription(m, q->vhost, exchange, q->name) : NULL;
    if (message.subscription != NULL) {
        if (h->policy_version != metadata_queues_version(m))
            h->policy =
                delivery_policy_in_effect(metadata_exchange(m, q->vhost, exchange), message.subscription);
        h->policy_version = metadata_queues_version(m);
        policy = h->policy;
        message.notifier = h->owner->service->extensions.notifier;
        if (message.notifier == NULL) {
            struct webhook_settlement wait = {
                OUTCOME_RELEASE, KEY_WAIT_MS,
                .error = "the queue belongs to a subscription, but " NOTIFIER_MISSING};
            settle(h, d->ref, &wait, retry);
            return;
        }
        message.content_type = policy.content_type;
        retry = (struct retry_rule){true, delivery_policy_delay_ms(&policy, d->ref.delivery),
                                    message.notifier->is_confirmation(&d->record)};
    }
    post(h, d->ref, t->url, message, retry);
}

static void post_callback(struct hook *h, const struct delivery *d)
{
    struct result_address address;
    if (!result_address_parse(d->record.key, d->record.key_size, &address)) {
        fail(h, d->ref, OUTCOME_DEAD, "the message is not the reply to a request");
        return;
    }
    const struct queue_meta *q = find_queue(h->owner, address.queue_id);
    struct record reply = d->record;
    struct bytes headers = {0};
    char decrypted[SECRET_TEXT_SIZE];
    const char *secrets =
        q != NULL ? cluster_queue_setting(h->owner->service->cluster, q, "callback-secret", decrypted) : NULL;
    result_strip_reply(&reply, &headers);
    if (q == NULL || q->settings.callback_secret == NULL)
        fail(h, d->ref, OUTCOME_RETRY, "the request's queue has been deleted, or has no callback-secret");
    else if (callback_is_revoked(h->owner->service, &address, q))
        fail(h, d->ref, OUTCOME_DEAD,
             "the request's user has been deleted, or may no longer write to its queue");
    else if (secrets == NULL) /* This is no failure, and the callbacks of other queues continue meanwhile. */
        receiver_settle(h->receiver, d->ref, OUTCOME_RELEASE, KEY_WAIT_MS, NULL);
    else
        post(h, d->ref, address.callback_url,
             (struct webhook_message){address.id, q->name, secrets, .record = &reply},
             (struct retry_rule){0});
    bytes_close(&headers);
}

static void on_delivery(void *data, const struct delivery *d)
{
    struct hook *h = data;
    const struct queue_meta *q = find_queue(h->owner, h->queue_id);
    struct target target;
    if (!has_webhook(q) || is_denied(h->owner, q) ||
        !cluster_is_active(h->owner->service->cluster)) /* The pending review closes the hook. */
        receiver_settle(h->receiver, d->ref, OUTCOME_UNSENT, -1, NULL);
    else if (!read_target(h->owner, q, &target))
        receiver_settle(h->receiver, d->ref, OUTCOME_RELEASE, KEY_WAIT_MS, NULL);
    else if (d->record.value_size > WEBHOOK_BODY_MAX)
        fail(h, d->ref, OUTCOME_DEAD, "the message is larger than 1 MiB, which is the limit for webhooks");
    else if (queue_holds_callbacks(q))
        post_callback(h, d);
    else
        post_message(h, q, &target, d);
}

/* ---- hooks ---- */

static void hook_close(struct hook *h)
{
    while (!list_empty(&h->attempts)) {
        struct attempt *a = LIST_ITEM(list_first(&h->attempts), struct attempt, node);
        env_http_stop(h->owner->service->env, a->transfer);
        attempt_destroy(a);
    }
    receiver_close(h->receiver, NULL, NULL);
    HASH_DEL(h->owner->hooks, h);
    free(h);
}

/* The queue may still exist, for example with an exclusive consumer. */
static void on_ended(void *data, int status, const char *message)
{
    struct webhooks *w = ((struct hook *)data)->owner;
    (void)status, (void)message;
    hook_close(data);
    if (!env_timer_running(&w->review))
        env_timer_start(w->service->env, &w->review, REOPEN_DELAY_MS * NS_PER_MS, on_review);
}

static bool has_users(const struct service *s)
{
    return s->config->security.access_control != ACCESS_OFF;
}

static void hook_open(struct webhooks *w, const struct queue_meta *q)
{
    struct hook *h = memory_alloc(sizeof(*h));
    *h = (struct hook){.owner = w,
                       .queue_id = q->id,
                       .concurrency = q->settings.webhook_concurrency,
                       .timeout_ms = q->settings.webhook_timeout_ms};
    snprintf(h->queue, sizeof(h->queue), "%s", q->name);
    list_init(&h->attempts);
    HASH_ADD(hh, w->hooks, queue_id, sizeof(h->queue_id), h);
    char user[QUEUE_NAME_MAX + 1];
    const struct receiver_options options = {
        .queue_id = q->id,
        .webhook_user = has_users(w->service) ? queue_webhook_user(q, user) : FAIR_EVERYONE,
        .is_consumer = true,
        .isolates_attempts = true,
        .prefetch = h->concurrency,
        .pool = w->pool,
        .lease_ms = h->timeout_ms + LEASE_MARGIN_MS,
        .data = h,
        .deliver = on_delivery,
        .ended = on_ended};
    h->receiver = receiver_open(&w->session, &options);
}

static void on_canceled(struct source_req *req, int status)
{
    (void)status;
    free(req);
}

/* Lets the requests in flight complete, because canceling them would deliver their messages twice. */
static void hook_retire(struct hook *h)
{
    if (list_empty(&h->attempts)) {
        hook_close(h);
    } else if (!h->is_retiring) {
        h->is_retiring = true;
        receiver_end_deliveries(h->receiver, memory_zalloc(sizeof(struct source_req)), on_canceled);
    }
}

/* Without the key, the messages stay in the queue. The cluster module reports that problem. */
static bool has_key_for(const struct service *s, const char *setting)
{
    uint32_t key_id = setting != NULL ? encrypted_text_key_id(setting) : 0;
    return key_id == 0 || node_has_secret_key(cluster_self_node(s->cluster), key_id);
}

static bool runs_here(const struct webhooks *w, const struct queue_meta *q)
{
    const struct service *s = w->service;
    if (!has_webhook(q) || !cluster_is_active(s->cluster) || (has_users(s) && !access_is_ready(&s->sessions)))
        return false;
    uint64_t log_id = queue_log_id(cluster_metadata(s->cluster), q, 0);
    return queue_runtime_leader(s->queue_runtime, log_id).node_id == cluster_self(s->cluster) &&
           has_key_for(s, q->settings.webhook_url) && has_key_for(s, q->settings.webhook_secret);
}

static void open_if_missing(void *data, const struct queue_meta *q)
{
    struct webhooks *w = data;
    struct hook *h;
    if (!runs_here(w, q))
        return;
    char queue[2 * QUEUE_NAME_MAX], user[2 * USER_NAME_MAX];
    HASH_FIND(hh, w->hooks, &q->id, sizeof(q->id), h);
    if (webhook_is_revoked(w->service, q))
        LOG_LIMITED(
            &w->denial_log, env_now_ms(w->service->env), q->name, w->service->logger, LOG_WARN,
            "a webhook is stopped because its author may not read the messages", "queue=%s user=%s",
            logger_quote(queue, sizeof(queue), q->name),
            logger_quote(user, sizeof(user), q->webhook_author != NULL ? q->webhook_author->user : ""));
    else if (is_denied(w, q))
        LOG_LIMITED(&w->denial_log, env_now_ms(w->service->env), q->name, w->service->logger, LOG_WARN,
                    "a webhook is stopped because a Policy denies it the messages", "queue=%s",
                    logger_quote(queue, sizeof(queue), q->name));
    else if (h == NULL)
        hook_open(w, q);
}

static void on_review(struct env_timer *timer)
{
    struct webhooks *w = container_of(timer, struct webhooks, review);
    struct hook *h, *next;
    HASH_ITER (hh, w->hooks, h, next) {
        const struct queue_meta *q = find_queue(w, h->queue_id);
        if (h->is_retiring || !runs_here(w, q) || is_denied(w, q) ||
            q->settings.webhook_concurrency != h->concurrency ||
            q->settings.webhook_timeout_ms != h->timeout_ms)
            hook_retire(h);
    }
    const struct metadata *m = cluster_metadata(w->service->cluster);
    metadata_each_queue_with_job(m, open_if_missing, w);
    metadata_each_queue_with_prefix(m, VHOST_DEFAULT, CALLBACKS_QUEUE, open_if_missing, w);
}

void webhooks_review(struct webhooks *w)
{
    if (!env_timer_running(&w->review))
        env_timer_start(w->service->env, &w->review, REVIEW_DELAY_MS * NS_PER_MS, on_review);
}

/* ---- life cycle ---- */

static double read_in_flight(void *data)
{
    return (double)((const struct webhooks *)data)->in_flight;
}

struct webhooks *webhooks_create(struct service *s, uint32_t requests_max,
                                 const struct listener_list *listeners)
{
    static const char *const labels[RESULTS] = {"result=\"delivered\"", "result=\"failed\"",
                                                "result=\"rejected\""};
    struct webhooks *w = memory_zalloc(sizeof(*w));
    w->service = s;
    w->listeners = listeners;
    session_init_internal(&w->session, &s->sessions);
    w->pool = prefetch_pool_create(s);
    prefetch_pool_set_limit(w->pool, requests_max);
    /* A few endpoints that never respond must not stop all other webhooks. With users, each has this
     * spare part within its share. */
    prefetch_pool_set_spare(w->pool, requests_max / (has_users(s) ? 8 : 4));
    fair_pool_resize(sessions_pool(&s->sessions, POOL_WEBHOOK_REQUESTS), requests_max);
    for (size_t i = 0; i < RESULTS; i++)
        metrics_add_counter(
            s->metrics, &w->result_metrics[i], "flotilla_webhook_attempts_total",
            "Attempts of webhooks and callbacks. A failed one may be repeated, and a rejected one is final.",
            labels[i], &w->results[i]);
    metrics_add_histogram(s->metrics, &w->duration_metric, "flotilla_webhook_request_seconds",
                          "Durations of the requests of webhooks and callbacks.", "", &w->durations_ns);
    metrics_add_gauge(s->metrics, &w->in_flight_metric, "flotilla_webhook_requests_in_flight",
                      "Requests of webhooks and callbacks that wait for a response.", "", read_in_flight, w);
    return w;
}

void webhooks_destroy(struct webhooks *w)
{
    while (w->hooks != NULL)
        hook_close(w->hooks);
    prefetch_pool_destroy(w->pool);
    env_timer_stop(w->service->env, &w->review);
    for (size_t i = 0; i < RESULTS; i++)
        metrics_remove(&w->result_metrics[i]);
    metrics_remove(&w->duration_metric);
    metrics_remove(&w->in_flight_metric);
    free(w);
}

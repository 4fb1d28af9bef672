/* The operations that receive messages from a queue and settle them.
 *
 * HTTP has no connection to which a lease could belong. Each receive request therefore leaves a `struct
 * api_lease_set` on its node, which holds the service's receiver until every message is settled or its lease
 * has ended. A receipt names that node, so any node can pass a settlement on.
 *
 * A waiting request polls instead of becoming a consumer. A consumer that comes and goes with each request
 * would delete an auto-delete queue, and take the turn of a single active consumer. */
#include "node/base/memory.h"
#include "node/config/config.h"
#include "node/frontend/http/api/api.h"
#include "node/frontend/http/api/operations/queues.h"
#include "node/frontend/http/api/values.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/receiver.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { RECEIVE_MAX = 10, POLL_INTERVAL_MS = 50, LEASE_SETS_MAX = 4096, LEASE_MAX_MS = 12 * 3600 * 1000 };
enum { RESPONSE_BYTES = 1024 * 1024 }; /* A response ends with the message that exceeds this size. */

struct lease {
    struct message_ref ref;
    enum { LEASE_HELD, LEASE_SETTLED, LEASE_ENDED } state;
};

struct api_lease_set {
    uint64_t token; /* Random, so that the receipts of an earlier process match nothing. */
    UT_hash_handle hh;
    struct api *api;
    struct session session; /* A copy, because the receiver outlives the request. */
    uint64_t queue_id;
    struct receiver *receiver; /* NULL once the set is closed. */
    unsigned pending;          /* The polls and flushes whose callbacks have not run. */
    struct lease leases[RECEIVE_MAX];
    unsigned count;

    /* The receive request, until it has its response. */
    struct api_call *call;
    json_t *messages;
    size_t message_bytes;
    struct receiver_req poll;
    uint64_t deadline_ns;
    struct env_timer timer;
};

static struct env *env_of(const struct api_lease_set *set)
{
    return set->session.service->env;
}

/* Frees the set unless a callback is pending. */
static void close_set(struct api_lease_set *set)
{
    if (set->receiver != NULL) {
        HASH_DEL(set->api->lease_sets, set);
        env_timer_stop(env_of(set), &set->timer);
        receiver_close(set->receiver, NULL, NULL);
        set->receiver = NULL;
    }
    if (set->pending == 0)
        free(set);
}

static void close_if_unused(struct api_lease_set *set)
{
    bool is_used = set->call != NULL || set->pending > 0;
    for (unsigned i = 0; i < set->count; i++)
        is_used = is_used || set->leases[i].state == LEASE_HELD;
    if (!is_used || set->receiver == NULL)
        close_set(set);
}

/* ---- receiving ---- */

/* Responds to the receive request, unless that has happened. Messages take precedence over an error. */
static void end_receive(struct api_lease_set *set, int status, const char *detail)
{
    struct api_call *call = set->call;
    if (call == NULL)
        return;
    set->call = NULL;
    env_timer_stop(env_of(set), &set->timer);
    if (status == 0 || set->count > 0) {
        api_respond(call, json_pack("{so}", "messages", set->messages));
    } else {
        json_decref(set->messages);
        api_fail(call, status, detail);
    }
}

static void on_deliver(void *data, const struct delivery *d)
{
    struct api_lease_set *set = data;
    if (set->call == NULL || set->count == RECEIVE_MAX || set->message_bytes >= RESPONSE_BYTES) {
        (void)receiver_settle(set->receiver, d->ref, OUTCOME_UNSENT, -1, NULL);
        return;
    }
    json_t *message = value_of_record(&d->record);
    json_t *receipt = json_sprintf("%" PRIu32 "-%016" PRIx64 "-%u", set->session.service->config->node_id,
                                   set->token, set->count);
    json_object_update_new(
        message, json_pack("{so sI sI sI}", "receipt", receipt, "partition", (json_int_t)d->ref.partition,
                           "deliveries", (json_int_t)d->ref.delivery, "failures", (json_int_t)d->failures));
    json_array_append_new(set->messages, message);
    set->message_bytes += d->record.key_size + d->record.value_size;
    set->leases[set->count++] = (struct lease){d->ref, LEASE_HELD};
}

static void on_lease_lost(void *data, struct message_ref ref, int cause)
{
    struct api_lease_set *set = data;
    (void)cause;
    for (struct lease *l = set->leases; l < set->leases + set->count; l++)
        if (l->ref.partition == ref.partition && l->ref.offset == ref.offset)
            l->state = LEASE_ENDED;
    close_if_unused(set);
}

static void on_ended(void *data, int status, const char *message)
{
    struct api_lease_set *set = data;
    for (unsigned i = 0; i < set->count; i++)
        set->leases[i].state = LEASE_ENDED;
    set->count =
        set->call != NULL ? 0 : set->count; /* The client must not get messages that it cannot settle. */
    end_receive(set, status, message);
    close_set(set);
}

static void on_opened(void *data)
{
    (void)data;
}

/* The set stays open for the messages of a poll that has reached only some partitions. */
static void on_poll_timeout(struct env_timer *timer)
{
    struct api_lease_set *set = container_of(timer, struct api_lease_set, timer);
    end_receive(set, ERR_LEADER_NOT_AVAILABLE, "the queue has no leader");
    if (set->count == 0)
        close_set(set);
}

static void start_poll(struct env_timer *timer);

static void on_polled(struct receiver_req *req, int status)
{
    struct api_lease_set *set = container_of(req, struct api_lease_set, poll);
    set->pending--;
    if (set->call != NULL && status == 0 && set->count == 0 && env_now_ns(env_of(set)) < set->deadline_ns &&
        !api_is_canceled(set->call)) {
        env_timer_start(env_of(set), &set->timer, POLL_INTERVAL_MS * NS_PER_MS, start_poll);
        return;
    }
    end_receive(set, status, NULL);
    close_if_unused(set);
}

static void start_poll(struct env_timer *timer)
{
    struct api_lease_set *set = container_of(timer, struct api_lease_set, timer);
    set->pending++;
    env_timer_start(env_of(set), &set->timer, API_TIMEOUT_MS * NS_PER_MS, on_poll_timeout);
    receiver_poll(set->receiver, &set->poll, (uint32_t)api_integer(set->call, "limit", 1), on_polled);
}

static void on_found_for_receive(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (api_definition_failed(req, status))
        return;
    if (HASH_COUNT(call->api->lease_sets) >= LEASE_SETS_MAX) {
        api_fail(call, ERR_OVERLOADED, "too many messages that this node has delivered are not settled");
        return;
    }
    if (!api_check_quota(call, QUOTA_FETCH))
        return;
    struct env *env = call->service->env;
    struct api_lease_set *set = memory_alloc(sizeof(*set));
    *set = (struct api_lease_set){.api = call->api,
                                  .session = *call->session,
                                  .queue_id = req->queue_id,
                                  .call = call,
                                  .messages = json_array(),
                                  .deadline_ns = env_now_ns(env) +
                                                 (uint64_t)api_integer(call, "wait_ms", 0) * NS_PER_MS};
    env_random_bytes(env, &set->token, sizeof(set->token));
    HASH_ADD(hh, call->api->lease_sets, token, sizeof(set->token), set);
    set->receiver =
        receiver_open(&set->session, &(struct receiver_options){.queue_id = req->queue_id,
                                                                .lease = LEASE_EXTENDABLE,
                                                                .lease_ms = api_integer(call, "lease_ms", 0),
                                                                .data = set,
                                                                .opened = on_opened,
                                                                .deliver = on_deliver,
                                                                .lease_lost = on_lease_lost,
                                                                .ended = on_ended});
    start_poll(&set->timer);
}

static void receive(struct api_call *call)
{
    api_find_queue(call, ACL_READ, on_found_for_receive);
}

void api_close_leases(struct api *api)
{
    while (api->lease_sets != NULL)
        on_ended(api->lease_sets, ERR_SHUTTING_DOWN, NULL);
}

/* ---- settling ---- */

/* The wait for a settlement's commit. It can outlast the call, because a flush cannot be canceled. */
struct settlement {
    struct receiver_req flush;
    struct api_lease_set *set;
    const struct lease *lease;
    struct api_call *call; /* NULL after the timeout. */
    struct env_timer timer;
};

static const char lease_ended[] =
    "the message is settled already, or its lease has ended and it is delivered again";

static void on_flushed(struct receiver_req *req, int status)
{
    struct settlement *s = container_of(req, struct settlement, flush);
    env_timer_stop(env_of(s->set), &s->timer);
    if (s->call != NULL && (status != 0 || s->set->receiver == NULL))
        api_fail(s->call, ERR_OUTCOME_UNKNOWN, "the queue was deleted or the node is stopping");
    else if (s->call != NULL)
        api_finish(s->call, s->lease->state == LEASE_ENDED ? ERR_LEASE_LOST : 0, lease_ended);
    s->set->pending--;
    close_if_unused(s->set);
    free(s);
}

static void on_flush_timeout(struct env_timer *timer)
{
    struct settlement *s = container_of(timer, struct settlement, timer);
    api_fail(s->call, ERR_TIMED_OUT, "the queue has no leader; the outcome is applied when it has one again");
    s->call = NULL;
}

static void settle_lease(struct api_call *call, struct api_lease_set *set, struct lease *lease,
                         enum message_outcome outcome)
{
    int rv = receiver_settle(set->receiver, lease->ref, outcome, api_integer(call, "delay_ms", -1),
                             api_string(call, "error", NULL));
    if (rv != 0) {
        api_fail(call, rv, NULL);
        return;
    }
    if (outcome != OUTCOME_EXTEND)
        lease->state = LEASE_SETTLED;
    struct settlement *s = memory_alloc(sizeof(*s));
    *s = (struct settlement){.set = set, .lease = lease, .call = call};
    set->pending++;
    env_timer_start(env_of(set), &s->timer, API_TIMEOUT_MS * NS_PER_MS, on_flush_timeout);
    receiver_flush(set->receiver, &s->flush, on_flushed);
}

/* Returns 0 for an unknown name. */
static enum message_outcome parse_outcome(const char *name)
{
    static const char *const names[] = {[OUTCOME_DONE] = "done",
                                        [OUTCOME_RETRY] = "retry",
                                        [OUTCOME_RELEASE] = "release",
                                        [OUTCOME_DEAD] = "dead",
                                        [OUTCOME_EXTEND] = "extend"};
    enum message_outcome outcome = OUTCOME_EXTEND;
    while (outcome > 0 && strcmp(names[outcome], name) != 0)
        outcome--;
    return outcome;
}

static void on_found_for_settle(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (api_definition_failed(req, status))
        return;
    const char *receipt = api_string(call, "receipt", NULL);
    enum message_outcome outcome = parse_outcome(api_string(call, "outcome", "done"));
    uint32_t node_id;
    uint64_t token;
    unsigned index;
    int size = 0;
    bool is_receipt =
        sscanf(receipt, "%5" SCNu32 "-%16" SCNx64 "-%2u%n", &node_id, &token, &index, &size) == 3 &&
        receipt[size] == '\0';
    struct api_lease_set *set = NULL;
    if (is_receipt)
        HASH_FIND(hh, call->api->lease_sets, &token, sizeof(token), set);
    if (outcome == 0)
        api_fail(call, ERR_INVALID_ARGUMENT, "outcome must be done, retry, release, dead or extend");
    else if (!is_receipt)
        api_fail(call, ERR_INVALID_ARGUMENT, "receipt must come from a received message");
    else if (node_id != call->service->config->node_id && view_node(call->service, node_id) != NULL)
        api_forward(call, node_id);
    else if (set == NULL || index >= set->count || set->leases[index].state != LEASE_HELD ||
             set->queue_id != req->queue_id || strcmp(set->session.user, call->session->user) != 0)
        api_fail(call, ERR_LEASE_LOST, lease_ended);
    else
        settle_lease(call, set, &set->leases[index], outcome);
}

static void settle(struct api_call *call)
{
    api_find_queue(call, ACL_READ, on_found_for_settle);
}

static const struct field receive_body[] = {
    INTEGER_IN("limit", OPTIONAL, 1, RECEIVE_MAX, "The most messages to receive. The default is 1."),
    INTEGER_IN("wait_ms", OPTIONAL, 0, API_TIMEOUT_MS, "The time to wait if no message is ready."),
    INTEGER_IN("lease_ms", OPTIONAL, 1, LEASE_MAX_MS,
               "The time to settle each message, instead of the queue's lease."),
    {0},
};

static const struct field delivery_fields[] = {
    STRING("receipt", REQUIRED, "Identifies this delivery when the same user settles it."),
    INTEGER("partition", REQUIRED, "The queue's partition."),
    RECORD_FIELDS,
    INTEGER("deliveries", REQUIRED, "The number of deliveries, including this one."),
    INTEGER("failures", REQUIRED, "The number of failed deliveries."),
    {0},
};

static const struct field settle_body[] = {
    STRING_IN("receipt", REQUIRED, 1, 64, "The receipt of a received message."),
    STRING("outcome", OPTIONAL, "done (the default), retry, release (without a failure), dead, or extend."),
    INTEGER_IN("delay_ms", OPTIONAL, 0, LEASE_MAX_MS, "The back-off of retry, or the new lease of extend."),
    STRING_IN("error", OPTIONAL, 0, MESSAGE_ERROR_MAX, "The reason for retry or dead, for the dead letter."),
    {0},
};

const struct api_operation lease_operations[] = {
    {"receiveMessages", "POST", "/v1/queues/{queue}/receive", "Lease messages, and optionally wait for them",
     "read on the queue", .parameters = queue_parameters, .body = receive_body,
     .result =
         (const struct field[]){OBJECT("messages", REQUIRED | LIST, delivery_fields, "May be empty."), {0}},
     .run = receive},
    {"settleMessage", "POST", "/v1/queues/{queue}/settle",
     "Acknowledge, retry or dead-letter a received message", "read on the queue",
     .parameters = queue_parameters, .body = settle_body, .run = settle},
    {0},
};

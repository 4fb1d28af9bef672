#include "node/cluster/clock/timestamps.h"
#include "node/service/forwarding.h"
#include "node/service/queues/publish/placement_internal.h"
#include "node/service/queues/result_address.h"

#include "node/cluster/metadata/queues/topic_subjects.h"
#include "node/service/data/admission.h"
#include "node/service/queue_access.h"
#include "node/service/queue_router/declines.h"
#include "node/service/queues/publish/callback_queues.h"
#include "node/service/queues/publish/fan_out.h"
#include "node/session/creators.h"
#include "proto/queue/exchange_delay.h"
#include "proto/queue/expiry.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

int attempt_reject(struct placement_attempt *a, int status, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    (void)error_vset(&a->placer->error, status, format, arguments);
    va_end(arguments);
    return status;
}

/* ---- the message ---- */

static void add_header(struct bytes *headers, const char *name, const char *value)
{
    struct record_header header = {name, strlen(name), (const unsigned char *)value, strlen(value)};
    bytes_append(headers, &header, sizeof header);
}

static bool is_replaced(const struct record_header *h, const struct placement_attempt *a)
{
    if (is_named(h, HEADER_EXCHANGE) || is_named(h, HEADER_ROUTING_KEY))
        return !a->is_imported;
    if (is_named(h, HEADER_DUE))
        return a->publication->has_delay || a->publication->delay_ms > 0;
    return !admission_stores(h);
}

/* Returns true if the only reader of the message is the queue that its routing key names, or if a message
 * for a topic has no routing key. */
static bool routing_key_is_implied(const struct placement_attempt *a)
{
    if (a->publication->topic.name != NULL)
        return a->publication->routing_key[0] == '\0';
    return a->request.input.exchange[0] == '\0' && !a->placement->is_reply &&
           a->request.input.routing_key_count == 1;
}

/* Stores the record in the placement, with the placer's headers. */
static void set_record(struct placement_attempt *a, struct record record)
{
    const struct placer *p = a->placer;
    record.headers = (const struct record_header *)p->headers.data;
    record.header_count = p->headers.size / sizeof *record.headers;

    a->placement->record = record;
    a->placement->size =
        batch_record_size_bound(record.key_size, record.value_size, record.headers, record.header_count);
    a->request.size = a->placement->size;
}

static int64_t time_of(const struct placer *p, const struct record *record)
{
    return timestamp_to_time(p->router->service->cluster, record->timestamp_ms, STAMPED_BY_CLUSTER);
}

static void build_record(struct placement_attempt *a)
{
    struct placer *p = a->placer;
    const struct publication *pub = a->publication;
    struct record record = a->placement->admitted;
    if (a->claimed == NULL)
        record.timestamp_ms = cluster_wall_ms(p->router->service->cluster);
    const struct record_header *key = record.key == NULL ? message_header(&record, HEADER_KEY) : NULL;
    if (key != NULL) {
        record.key = key->value;
        record.key_size = key->value_size;
    }

    bytes_clear(&p->headers);
    for (size_t i = 0; i < record.header_count; i++)
        if (!is_replaced(&record.headers[i], a))
            bytes_append(&p->headers, &record.headers[i], sizeof record.headers[i]);
    a->request.time_ms = time_of(p, &record);
    if (a->claimed == NULL)
        due_times_convert(&p->converted, deadline_converter_of(p->router->service->cluster),
                          (struct record_header *)p->headers.data,
                          p->headers.size / sizeof(struct record_header), record.timestamp_ms, pub->delay_ms);
    if (pub->exchange[0] != '\0')
        add_header(&p->headers, HEADER_EXCHANGE, pub->exchange);
    if (!a->is_imported && !routing_key_is_implied(a))
        add_header(&p->headers, HEADER_ROUTING_KEY, pub->routing_key);
    if (pub->delay_ms > 0) {
        int64_t due_ms;
        if (__builtin_add_overflow(a->request.time_ms, pub->delay_ms, &due_ms))
            due_ms = INT64_MAX;
        snprintf(p->due, sizeof p->due, "%" PRId64, due_ms);
        add_header(&p->headers, HEADER_DUE, p->due);
    }
    set_record(a, record);
}

static void build_bcc(struct placement_attempt *a)
{
    const struct publication *pub = a->publication;
    struct bytes *keys = &a->placer->bcc;
    if (pub->hidden_key_count == 0)
        return;
    bytes_clear(keys);
    for (size_t i = 0; i < pub->hidden_key_count; i++)
        bytes_append(keys, pub->hidden_keys[i], strlen(pub->hidden_keys[i]) + 1);
    a->placement->bcc = (struct record_header){HEADER_BCC, strlen(HEADER_BCC), keys->data, keys->size};
    a->placement->size += batch_record_size_bound(0, 0, &a->placement->bcc, 1);
}

/* ---- routing ---- */

static void collect_routing_keys(struct placement_attempt *a)
{
    struct placer *p = a->placer;
    const struct publication *pub = a->publication;
    bytes_clear(&p->cc_text);
    for (size_t i = 0; i < pub->record.header_count && !a->is_imported; i++) {
        const struct record_header *h = &pub->record.headers[i];
        if (is_named(h, HEADER_CC)) {
            bytes_append(&p->cc_text, h->value, h->value_size);
            bytes_put_u8(&p->cc_text, 0);
        }
    }
    bytes_clear(&p->keys);
    bytes_append(&p->keys, &pub->routing_key, sizeof pub->routing_key);
    for (size_t at = 0; at < p->cc_text.size;) {
        const char *key = (const char *)p->cc_text.data + at;
        bytes_append(&p->keys, &key, sizeof key);
        at += strlen(key) + 1;
    }
    bytes_append(&p->keys, pub->hidden_keys, pub->hidden_key_count * sizeof *pub->hidden_keys);
    a->request.input.routing_keys = (const char *const *)p->keys.data;
    a->request.input.routing_key_count = p->keys.size / sizeof *a->request.input.routing_keys;
}

static uint64_t sender_of(struct placement_attempt *a)
{
    if (!a->rights->has_sender)
        a->rights->sender = creators_requester(a->session) != NULL ? creators_tag(a->session) : 0;
    a->rights->has_sender = true;
    return a->rights->sender;
}

/* The right to write to an exchange covers its queues, but does not override their policies. */
static bool permits(void *attempt, const struct queue_meta *q)
{
    return queue_policy_permits(((struct placement_attempt *)attempt)->session, q, ACL_WRITE);
}

static int route(struct placement_attempt *a)
{
    const struct routing_input *in = &a->request.input;
    const struct exchange_meta *exchange =
        in->exchange[0] != '\0' ? metadata_exchange(a->metadata, in->vhost, in->exchange) : NULL;
    if (exchange != NULL && exchange->is_internal)
        return attempt_reject(a, ERR_RESERVED_NAME, "cannot publish to internal exchange '%s' in vhost '%s'",
                              in->exchange, in->vhost);
    if (exchange != NULL) {
        a->placement->is_publish_subscribe = route_is_publish_subscribe(exchange->type);
        a->placement->needs_queue = a->publication->is_mandatory || !a->placement->is_publish_subscribe;
        a->request.permits = permits;
        a->request.input.sender = sender_of(a);
        a->request.input.now_ns = env_now_ns(a->placer->router->env);
    }
    a->placer->route.walk.guard = forwarding_guard_of(a->session->service);
    a->request.size = a->placement->size;
    a->request.needs_dedup = a->placement->needs_dedup;
    int status = route_message(&a->placer->route, &a->request);
    a->placement->routing_cost = a->placer->route.walk.cost;
    /* It is no mistake if the filters of an SNS topic reject a message. */
    bool may_vanish =
        exchange != NULL && exchange->type == EXCHANGE_NOTIFICATION && !a->publication->is_mandatory;
    if (status == 0 && (a->placer->route.count + a->placer->route.walk.subscription_count > 0 || may_vanish))
        return 0;
    if (status == ERR_TOO_LARGE)
        return attempt_reject(
            a, status,
            "routing the message through exchange '%s' in vhost '%s' takes too long; send fewer "
            "CC keys, or remove bindings",
            in->exchange, in->vhost);
    if (!metadata_has_vhost(a->metadata, in->vhost))
        return attempt_reject(a, ERR_UNKNOWN_VHOST, "no vhost '%s'", in->vhost);
    if (status != 0)
        return attempt_reject(a, status, "no exchange '%s' in vhost '%s'", in->exchange, in->vhost);
    if (in->exchange[0] == '\0')
        return attempt_reject(a, ERR_NO_ROUTE, "no queue '%s' in vhost '%s'", in->routing_keys[0], in->vhost);
    return attempt_reject(a, ERR_NO_ROUTE,
                          "no binding of exchange '%s' in vhost '%s' matches routing key '%s'", in->exchange,
                          in->vhost, in->routing_keys[0]);
}

/* ---- queues ---- */

/* Returns true if the message has a deduplication id or a group, and is published directly to a FIFO topic.
 */
static bool is_for_fifo_topic(const struct placement_attempt *a)
{
    const char *name = a->request.input.exchange;
    const struct exchange_meta *e =
        name[0] != '\0' ? metadata_exchange(a->metadata, a->request.input.vhost, name) : NULL;
    return e != NULL && e->type == EXCHANGE_NOTIFICATION && fan_out_needs_claim(name, &a->placement->record);
}

/* Any node may deliver a claimed message, and more than once. */
static int check_claim(struct placement_attempt *a)
{
    const char *topic = a->request.input.exchange;
    if (a->history->is_transactional)
        return attempt_reject(a, ERR_INVALID_ARGUMENT,
                              "FIFO topic '%s' cannot order a message of a transaction; send it outside",
                              topic);
    if (!fan_out_has_fifo_id(topic, &a->placement->record))
        return attempt_reject(
            a, ERR_INVALID_ARGUMENT,
            "FIFO topic '%s' cannot order a message without an id; set the header " HEADER_DEDUP_ID, topic);
    return 0;
}

static int check_untaken(struct placement_attempt *a)
{
    bool is_declined = a->placement->decline_count > 0;
    const char *reason = is_declined ? (const char *)a->placer->reasons.data : "none has a queue for it";
    if (is_declined && !a->placement->is_publish_subscribe)
        return attempt_reject(a, a->first_decline, "%s", reason);
    if (!a->publication->is_mandatory)
        return 0;
    return attempt_reject(a, ERR_NO_ROUTE, "no subscription of exchange '%s' takes the message: %s",
                          a->request.input.exchange, reason);
}

static int place_in_queues(struct placement_attempt *a)
{
    struct placer *p = a->placer;
    a->placement->needs_dedup = a->publication->needs_dedup && !a->is_imported;
    if (a->claimed == NULL) /* The selectors of bindings read it. */
        a->placement->admitted.timestamp_ms = cluster_wall_ms(p->router->service->cluster);
    collect_routing_keys(a);
    int status = attempt_authorize_source(a);
    if (status != 0)
        return status;
    build_record(a);
    build_bcc(a);
    if ((status = route(a)) != 0)
        return status;
    if (a->placement->needs_dedup && a->request.input.exchange[0] != '\0' && !is_for_fifo_topic(a))
        return attempt_reject(
            a, ERR_UNSUPPORTED,
            "a topic or exchange cannot check a duplicate id; send the message to a queue, or "
            "use " HEADER_DEDUP_ID " and set dedup-window on the subscribers' queues");
    bytes_clear(&p->targets);
    a->placement->needs_claim = a->claimed == NULL && is_for_fifo_topic(a);
    if (a->placement->needs_claim && (status = check_claim(a)) != 0)
        return status;
    a->placement->is_for_subscribers = a->request.input.exchange[0] != '\0';
    if (a->placement->is_for_subscribers)
        status = attempt_add_subscribers(a);
    for (size_t i = 0; !a->placement->is_for_subscribers && i < p->route.count && status == 0; i++)
        status = attempt_add_target(a, &p->route.targets[i]);
    if (status == 0 && p->targets.size == 0 && a->placement->lacks_held_queue == NULL)
        status = check_untaken(a);
    if (status == 0 && a->placement->decline_count > 0)
        status = attempt_keep_declined(a);
    p->sticky_bytes += a->placement->size;
    a->placement->targets = (struct append_target *)p->targets.data;
    a->placement->target_count = p->targets.size / sizeof(struct append_target);
    return status != 0 ? status : attempt_limit_copies(a);
}

/* ---- topics ---- */

static bool captures_subject(const struct topic_meta *topic, const char *subject)
{
    struct subject_list list;
    return topic_captures(topic) && subject_list_parse(&list, topic_setting(topic, TOPIC_SUBJECTS)) &&
           subject_list_overlaps(&list, subject);
}

static int find_topic(struct placement_attempt *a, const struct topic_meta **topic)
{
    const struct topic_destination *to = &a->publication->topic;
    int status = attempt_authorize_topic(a, to->name);
    if (status != 0)
        return status;
    *topic = metadata_topic(a->metadata, to->name);
    if (*topic == NULL)
        return attempt_reject(a, ERR_UNKNOWN_TOPIC, "no topic '%s'", to->name);
    if (to->may_be_stale && !captures_subject(*topic, a->publication->routing_key))
        return attempt_reject(a, ERR_UNKNOWN_TOPIC,
                              "stream '%s' no longer has this subject; send the message again", to->name);
    if (to->partition != PUBLISH_ANY_PARTITION && (uint32_t)to->partition >= (*topic)->partition_count)
        return attempt_reject(a, ERR_UNKNOWN_PARTITION, "topic '%s' has no partition %" PRId32, to->name,
                              to->partition);
    return 0;
}

static int place_in_topic(struct placement_attempt *a)
{
    struct placer *p = a->placer;
    const struct topic_destination *to = &a->publication->topic;
    const struct topic_meta *topic = NULL;
    int status = find_topic(a, &topic);
    if (status != 0)
        return status;
    if ((to->has_expected_subject_end || to->expected_last_id != NULL) &&
        !topic_config_is_indexed(&topic->config))
        return attempt_reject(a, ERR_INVALID_ARGUMENT,
                              "topic '%s' has no index by subject, which the condition needs", to->name);
    build_record(a);
    const struct route_target routed = route_to_topic(&a->request, topic);
    if (routed.verdict == ROUTE_REJECT)
        return attempt_explain(a, &routed, topic);
    uint32_t partition = to->partition != PUBLISH_ANY_PARTITION ? (uint32_t)to->partition : routed.partition;
    p->sticky_bytes += a->placement->size;
    bytes_clear(&p->targets);
    struct append_target *target = (struct append_target *)bytes_extend(&p->targets, sizeof *target);
    *target = (struct append_target){.log_id = topic->partitions[partition].raft_group_id,
                                     .partition = partition,
                                     .dedup_window_ms = routed.dedup_window_ms};
    target->conditions = (struct stream_conditions){
        .has_end = to->has_expected_offset,
        .has_subject_end = to->has_expected_subject_end,
        .end = to->expected_offset,
        .subject_end = to->expected_subject_end,
        .last_id = to->expected_last_id,
        .last_id_size = to->expected_last_id != NULL ? strlen(to->expected_last_id) : 0};
    a->placement->targets = target;
    a->placement->target_count = 1;
    struct contract_owner owner;
    if (contract_of_topic(topic, &owner))
        status = attempt_add_contract(a, &owner);
    return status != 0 ? status : attempt_fit_to_topic(a, topic, target);
}

/* ---- the replies to stored requests ---- */

static void build_result(struct placement_attempt *a, const struct result_address *address)
{
    struct placer *p = a->placer;
    struct record record = a->placement->admitted;
    bytes_clear(&p->headers);
    result_strip_reply(&record, &p->headers);
    record.timestamp_ms = cluster_wall_ms(p->router->service->cluster);
    record.key = (const unsigned char *)a->publication->routing_key;
    record.key_size = strlen(a->publication->routing_key);
    int64_t ttl_ms = address->expires_ms - time_of(p, &record);
    snprintf(p->ttl, sizeof p->ttl, "%" PRId64, ttl_ms > 0 ? ttl_ms : 0);
    add_header(&p->headers, HEADER_TTL, p->ttl);
    /* The requester pays for the space, so a worker must not store more than one reply. */
    add_header(&p->headers, HEADER_DEDUP_ID, a->publication->routing_key);
    set_record(a, record);
}

static int add_internal_target(struct placement_attempt *a, const struct queue_meta *q, const char *contents)
{
    return q != NULL
               ? attempt_add_queue(a, q)
               : attempt_reject(a, ERR_NO_ROUTE,
                                "the reply's address is invalid, or the queue for its %s has been deleted",
                                contents);
}

static int place_result(struct placement_attempt *a)
{
    struct placer *p = a->placer;
    const char *key = a->publication->routing_key;
    struct result_address address;
    const struct queue_meta *q = result_address_parse(key, strlen(key), &address)
                                     ? metadata_queue_by_id(a->metadata, address.queue_id)
                                     : NULL;
    if (q == NULL)
        return attempt_reject(a, ERR_NO_ROUTE,
                              "the reply's address is invalid, or its queue has been deleted");
    int status = authorize_queue(a->session, NULL, ACL_READ, q->vhost, q->name);
    if (status != 0)
        return attempt_reject(a, status,
                              "user '%s' may not reply, which needs the right to read the request's queue",
                              a->session->user);
    build_result(a, &address);
    bytes_clear(&p->targets);
    status = add_internal_target(a, results_queue_of(a->session->sessions, &address), "result");
    if (status == 0 && address.callback_url[0] != '\0')
        status = add_internal_target(a, callback_queue_of(a->metadata, &address), "callback");
    a->placement->targets = (struct append_target *)p->targets.data;
    a->placement->target_count = p->targets.size / sizeof(struct append_target);
    return status;
}

/* ---- the interface ---- */

static bool is_addressed_to(const struct publication *pub, const char *prefix)
{
    return pub->topic.name == NULL && pub->exchange[0] == '\0' &&
           strncmp(pub->routing_key, prefix, strlen(prefix)) == 0;
}

int placer_place(struct placer *p, const struct session *session, struct write_rights *rights,
                 const char *vhost, const struct publication *publication,
                 const struct placement_history *history, struct placement *placement)
{
    *placement = (struct placement){.error = p->error.message,
                                    .session = session,
                                    .is_reply = is_addressed_to(publication, REPLY_ADDRESS_PREFIX)};
    struct placement_attempt a = {.placer = p,
                                  .metadata = router_metadata(p->router),
                                  .session = session,
                                  .rights = rights,
                                  .publication = publication,
                                  .claimed = history->claimed,
                                  .history = history,
                                  .request = {.env = p->router->env,
                                              .metadata = router_metadata(p->router),
                                              .origin = FROM_PUBLISHER,
                                              .spread = attempt_spread,
                                              .data = &a,
                                              .input = {.vhost = vhost,
                                                        .exchange = publication->exchange,
                                                        .record = &placement->admitted},
                                              .record = &placement->record,
                                              .has_delay = publication->has_delay,
                                              .has_idempotency_key = publication->has_idempotency_key,
                                              .key_scope = publication->key_scope},
                                  .placement = placement};
    bytes_clear(&p->contracts);
    int status = attempt_check_message(&a);
    if (status != 0)
        return status;
    if (publication->topic.name != NULL)
        return place_in_topic(&a);
    if (is_addressed_to(publication, RESULT_ADDRESS_PREFIX))
        return place_result(&a);
    if (!placement->is_reply)
        return place_in_queues(&a);
    build_record(&a);
    return 0;
}

const struct record *placer_copy_for(struct placer *p, const struct placement *placement,
                                     const struct append_target *target, size_t *size)
{
    const struct record *record = &placement->record;
    *size = placement->size;
    struct notifier *n = p->router->service->extensions.notifier;
    if (target->wrapped_for != NULL)
        record = n->wrap(n, record, target->wrapped_for);
    if (target->is_for_subscription)
        record = n->identify(n, record, metadata_queue_by_id(router_metadata(p->router), target->queue_id));
    if (target->scopes_id)
        record = fan_out_scope_id(p->fan_out, record);
    if (target->redriven_for != NULL)
        record = fan_out_redriven_id(p->fan_out, record, target->redriven_for->id);
    if (target->letter.is_letter)
        record = placer_letter_for(p, placement, target, record);
    if (record != &placement->record) {
        *size = batch_record_size_bound(record->key_size, record->value_size, record->headers,
                                        record->header_count);
    }
    bool has_bcc = placement->bcc.key != NULL && !target->is_for_all_queues;
    if (target->delay_ms == 0 && !has_bcc)
        return record;
    struct record *copy = &p->copy;
    struct bytes *headers = &p->copy_headers;
    bytes_clear(headers);
    bytes_append(headers, record->headers, record->header_count * sizeof *record->headers);
    if (has_bcc)
        bytes_append(headers, &placement->bcc, sizeof placement->bcc);
    if (target->is_exchange_delay) {
        size_t count = headers->size / sizeof *record->headers;
        bytes_extend(headers, EXCHANGE_DELAY_HEADERS * sizeof *record->headers);
        count = exchange_delay_mark((struct record_header *)headers->data, count,
                                    time_of(p, &placement->record) + target->delay_ms, p->delayed_until);
        headers->size = count * sizeof *record->headers;
    } else if (target->delay_ms != 0) {
        snprintf(p->due, sizeof p->due, "%" PRId64, time_of(p, record) + target->delay_ms);
        add_header(headers, HEADER_DUE, p->due);
    }
    *copy = *record;
    copy->headers = (const struct record_header *)headers->data;
    copy->header_count = headers->size / sizeof *copy->headers;
    *size = batch_record_size_bound(copy->key_size, copy->value_size, copy->headers, copy->header_count);
    return copy;
}

void placer_count(struct placer *p, const struct placement *placement)
{
    if (placement->is_fanned_out)
        fan_out_count(p->fan_out, placement);
    for (size_t i = 0; i < placement->decline_count; i++)
        declines_log(p->router, placement->declines[i].queue_id,
                     (const char *)p->reasons.data + placement->declines[i].reason);
}

struct placer *placer_create(struct queue_router *r)
{
    struct placer *p = memory_zalloc(sizeof *p);
    p->router = r;
    p->fan_out = fan_out_create(r->service);
    return p;
}

void placer_destroy(struct placer *p)
{
    route_close(&p->route);
    route_close(&p->letter_route);
    letter_close(&p->letter);
    fan_out_destroy(p->fan_out);
    bytes_close(&p->headers);
    bytes_close(&p->admitted);
    bytes_close(&p->bcc);
    bytes_close(&p->copy_headers);
    bytes_close(&p->keys);
    bytes_close(&p->cc_text);
    bytes_close(&p->targets);
    bytes_close(&p->contracts);
    bytes_close(&p->declines);
    bytes_close(&p->reasons);
    free(p);
}

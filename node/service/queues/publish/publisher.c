/* A message is placed (placement.h), added to the appenders of its queue logs, and reported when all of them
 * and all earlier messages are done. It is held, with the publisher's later messages, while it needs one of
 * these: a routing lease (routing_lease.h), a catch-up with the metadata log because its exchange or topic is
 * unknown, the creation of an inbox, a check against a contract (publish_check.h), a turn (pace.h), the
 * claim of its id at a FIFO topic (fifo_claim.h), or memory for its copies. A publisher has at most one such
 * wait. All but the last two serve many messages. */
#include "node/service/queues/publish/publisher.h"
#include "node/env/limit_usage.h"
#include "node/service/queues/publish/events.h"

#include "node/base/assert.h"
#include "node/base/hash.h"
#include "node/base/id_map.h"
#include "node/cluster/queue_changes.h"
#include "node/cluster/role.h"
#include "node/cluster/routing_lease.h"
#include "node/env/sabotage.h"
#include "node/env/work/pace.h"
#include "node/service/queue_router/declines.h"
#include "node/service/queues/publish/diversion.h"
#include "node/service/queues/publish/fifo_claim.h"
#include "node/service/queues/publish/publish_check.h"
#include "node/session/pools.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdio.h>
#include <stdlib.h>

enum {
    /* The messages of a destroyed publisher wait this long for a leader, unless they have a timeout. */
    ORPHAN_TIMEOUT_MS = 60000,
    /* One check takes held messages until their number plus that of their targets reaches this limit. */
    CHECK_WORK_MAX = 2048,
    DECLINE_BYTES = 32, /* The memory of a message that waits to be counted. */
    SMALL_COPIES_BYTES = 16 * 1024,
    /* Costs as in pace.h. The time slices of the connections cover ordinary messages. */
    TARGET_COST = 1000,
    DECLINE_COST = 200,
    ORDINARY_COST = 4000,
    UNPAID_COST_MAX = 100 * 1000,
};

static bool node_is_full(const struct queue_router *r)
{
    return r->publish_bytes >= r->service->config->queue_publish_bytes;
}
#define NS_PER_MS UINT64_C(1000000)

struct publisher_message {
    struct append_req append;
    struct publisher *publisher; /* NULL once the message has been reported. */
    struct queue_router *router;
    struct list node;      /* In the publisher's `messages`. */
    struct list held_node; /* In the publisher's `held`. */
    uint64_t sequence;
    uint64_t sent_ns;
    size_t size;           /* The memory that is charged for the message. */
    struct fair_hold hold; /* Counts `size` for the user. */
    struct fair_hold copies; /* In the router's `copies`. Closed unless it has several targets. */
    size_t copy_bytes;       /* What the end of one append releases of that. */
    uint32_t open_appends; /* The number of appenders that are not done with it. */
    int status;
    char *error;
    enum stream_rejection rejection;
    int64_t offset, first_offset; /* See struct append_target. */
    uint32_t partition;
    bool has_one_log;
    bool is_for_topic;
    bool is_mandatory;
    bool may_be_declined, needs_queue, is_publish_subscribe;
    uint32_t queues_left; /* Its targets that have neither declined it nor been deleted. */
    bool has_live_log; /* One of its logs has responded, and was not just deleted. */
    bool is_duplicate;
    bool is_blocked;
    bool is_in_check;         /* True while a check reads `copy`. */
    struct publication *copy; /* Set if the message is or was held, or must be returned. */
    struct verdict *verdict;  /* Of the last check, while the message is held. */
    bool is_claimed;          /* If true, `copy` is the original for its id, and these are its recipients. */
    struct bytes recipients;
    /* With orders_by_topic, the unreported messages for one topic form a chain. */
    unsigned topic_hash;
    bool is_first_of_topic;
    struct publisher_message *next_of_topic;
};

struct publisher {
    struct queue_router *router;
    struct list node;
    const struct session *session;
    struct session *session_copy; /* Replaces the session of a destroyed publisher that holds messages. */
    struct publisher_options options;
    char *vhost;
    struct write_rights rights;
    publisher_divert_fn *divert; /* May be NULL. */
    struct env_task report;
    struct env_timer timeout, quota_delay;

    struct list messages;        /* The unreported ones, oldest first. note_done moves some to the front. */
    struct id_map last_of_topic; /* By topic_hash. A collision only joins two chains. */
    uint64_t sent, reported;
    size_t bytes;
    struct fair_hold user; /* Only names the user. The messages count their own memory. */
    size_t blocked_count;
    struct list full_node; /* In the router's `full_publishers` while publisher_is_full is true. */
    char *blocked_reason;
    bool reported_blocked;
    bool has_failed; /* See stops_at_error. */
    bool is_destroyed;

    struct list held; /* The messages that are not placed yet, in order. */
    struct cluster_op catch_up;
    uint64_t catch_up_sequence; /* The last message that precedes the pending catch-up, or 0. */
    uint64_t known_sequence;    /* The same for the last catch-up that has succeeded. */
    struct cluster_op inbox_creation;
    uint64_t inbox_sequence;  /* The message for which that is pending, or 0. */
    uint64_t inbox_owner;     /* The subscriber_owner of its queue. */
    struct id_map inbox_errors; /* See struct placement_history. They last until no message is held. */
    struct fifo_claim *claim; /* May be NULL. It is for the first held message. */
    struct {
        struct publisher_message *message; /* NULL unless one waits for memory for its copies. */
        size_t bytes;
        struct list node;
        struct env_task resume;
    } copies_wait;
    struct routing_wait lease_wait;
    uint64_t lease_sequence;  /* The last message that precedes the pending wait. */
    uint64_t leased_sequence; /* The messages up to this one may be routed. */
    struct publish_check check;
    struct pace pace;
    uint64_t
        unpaid_cost; /* The cost of routing is known only afterwards, so the next message waits for it. */
};

static void on_report(struct env_task *task);
static void check_held(struct publisher *p);
static void place_held(struct publisher *p);

static bool is_waiting(const struct publisher *p)
{
    return p->catch_up_sequence != 0 || p->inbox_sequence != 0 || routing_wait_is_pending(&p->lease_wait) ||
           !publish_check_is_empty(&p->check) || pace_is_waiting(&p->pace) || p->claim != NULL ||
           p->copies_wait.message != NULL;
}

static void stop_claim(struct publisher *p)
{
    if (p->claim != NULL)
        fifo_claim_stop(p->claim);
    p->claim = NULL;
}

static void report_soon(struct publisher *p)
{
    env_defer(p->router->env, &p->report, on_report);
}

/* ---- copies of publications ---- */

static void *copy_to(unsigned char **at, const void *data, size_t size)
{
    if (data == NULL)
        return NULL;
    void *copy = memcpy(*at, data, size);
    *at += size;
    return copy;
}

size_t publication_size(const struct publication *pub)
{
    const struct record *record = &pub->record;
    size_t size = sizeof *pub + strlen(pub->exchange) + 1 + strlen(pub->routing_key) + 1 + record->key_size +
                  record->value_size;
    if (pub->topic.name != NULL)
        size += strlen(pub->topic.name) + 1;
    if (pub->topic.expected_last_id != NULL)
        size += strlen(pub->topic.expected_last_id) + 1;
    for (size_t i = 0; i < record->header_count; i++)
        size += sizeof record->headers[i] + record->headers[i].key_size + record->headers[i].value_size;
    for (size_t i = 0; i < pub->hidden_key_count; i++)
        size += sizeof pub->hidden_keys[i] + strlen(pub->hidden_keys[i]) + 1;
    return size;
}

struct publication *publication_copy(const struct publication *pub)
{
    const struct record *record = &pub->record;
    unsigned char *at = memory_alloc(publication_size(pub));
    struct publication *copy = copy_to(&at, pub, sizeof *pub);
    struct record_header *headers = copy_to(&at, record->headers, record->header_count * sizeof *headers);
    const char **keys = copy_to(&at, pub->hidden_keys, pub->hidden_key_count * sizeof *keys);
    for (size_t i = 0; i < record->header_count; i++) {
        headers[i].key = copy_to(&at, headers[i].key, headers[i].key_size);
        headers[i].value = copy_to(&at, headers[i].value, headers[i].value_size);
    }
    for (size_t i = 0; i < pub->hidden_key_count; i++)
        keys[i] = copy_to(&at, keys[i], strlen(keys[i]) + 1);
    copy->record.headers = headers;
    copy->hidden_keys = keys;
    copy->exchange = copy_to(&at, pub->exchange, strlen(pub->exchange) + 1);
    copy->routing_key = copy_to(&at, pub->routing_key, strlen(pub->routing_key) + 1);
    if (pub->topic.name != NULL)
        copy->topic.name = copy_to(&at, pub->topic.name, strlen(pub->topic.name) + 1);
    const char *last_id = pub->topic.expected_last_id;
    if (last_id != NULL)
        copy->topic.expected_last_id = copy_to(&at, last_id, strlen(last_id) + 1);
    copy->record.key = copy_to(&at, record->key, record->key_size);
    copy->record.value = copy_to(&at, record->value, record->value_size);
    return copy;
}

/* ---- memory for the copies of a fan-out ----
 *
 * The frontends limit only the bytes that they read. The copies have their own pool, because publish_bytes
 * also counts the held messages, which would then wait for each other. */

/* The largest fan-out exceeds a share. It must not need an empty pool, which one queue without a leader would
 * prevent. */
static bool copies_fit(const struct publisher_message *m, size_t bytes)
{
    const struct fair_pool *pool = &m->router->copies;
    return (fair_hold_user_total(&m->copies) <= pool->capacity / 8 && pool->used <= pool->capacity) ||
           !fair_hold_must_wait(&m->copies, bytes, pool->used + bytes > pool->capacity);
}

static void on_copies_reserved(struct env_task *task)
{
    struct publisher *p = container_of(task, struct publisher, copies_wait.resume);
    p->copies_wait.message = NULL;
    place_held(p);
}

static bool serve_copies_wait(struct list *node, void *data)
{
    (void)data;
    struct publisher *p = LIST_ITEM(node, struct publisher, copies_wait.node);
    if (!copies_fit(p->copies_wait.message, p->copies_wait.bytes))
        return false;
    list_remove(node);
    fair_hold_set(&p->copies_wait.message->copies, p->copies_wait.bytes);
    env_defer(p->router->env, &p->copies_wait.resume, on_copies_reserved);
    return true;
}

static void stop_copies_wait(struct publisher *p)
{
    list_remove(&p->copies_wait.node);
    env_task_stop(p->router->env, &p->copies_wait.resume);
    p->copies_wait.message = NULL;
}

/* Releases at most `bytes` of the message's reservation. */
static void release_copies(struct publisher_message *m, uint64_t bytes)
{
    if (m->copies.account == NULL)
        return;
    fair_hold_set(&m->copies, m->copies.amount - min_u64(bytes, m->copies.amount));
    (void)fair_pool_serve(&m->router->copies, serve_copies_wait, NULL);
}

/* Returns true if the message's copies may be allocated. Otherwise starts to wait for that. The owner of a
 * diverted message accounts for them itself. */
static bool reserve_copies(struct publisher *p, struct publisher_message *m,
                           const struct placement *placement)
{
    struct queue_router *r = p->router;
    if (placement->target_count <= 1 || p->divert != NULL)
        return true;
    size_t bytes = placement->size * placement->target_count + placement->envelope_bytes;
    m->copy_bytes = bytes / (placement->target_count + placement->decline_count) + 1;
    if (bytes <= m->copies.amount || (bytes <= SMALL_COPIES_BYTES && publisher_pending(p) == 1))
        return true;
    release_copies(m, UINT64_MAX); /* It may have got more targets while it waited. */
    r->copies.capacity = r->service->config->produce_bytes;
    if (m->copies.account == NULL)
        fair_hold_open(&m->copies, &r->copies, fair_hold_user(&p->user));
    if (!fair_hold_has_waiters(&m->copies) && copies_fit(m, bytes)) {
        fair_hold_set(&m->copies, bytes);
        return true;
    }
    if (!is_waiting(p)) {
        p->copies_wait.message = m;
        p->copies_wait.bytes = bytes;
        fair_hold_enqueue(&m->copies, &p->copies_wait.node);
        fair_hold_deny(&p->user);
    }
    return false;
}

/* ---- memory limits ---- */

/* A publisher with nothing pending is exempt from the node's limit. Otherwise one queue without a leader
 * could stop the publishers to all other queues. */
static bool exceeds_limits(const struct publisher *p)
{
    bool lacks_memory = p->bytes > 0 && fair_hold_must_wait(&p->user, 0, node_is_full(p->router));
    if (lacks_memory)
        limit_reached(p->router->env, LIMIT_PUBLISH_BYTES);
    return !limit_admits(p->router->env, LIMIT_PUBLISHER_BYTES, p->bytes + 1) ||
           env_timer_running(&p->quota_delay) || lacks_memory;
}

static void charge(struct publisher_message *m, size_t bytes)
{
    m->size += bytes;
    m->publisher->bytes += bytes;
    m->router->publish_bytes += bytes;
    fair_hold_set(&m->hold, m->size);
}

static void free_message(struct publisher_message *m)
{
    struct queue_router *r = m->router;
    bool was_full = node_is_full(r);
    r->publish_bytes -= m->size;
    fair_hold_close(&m->hold);
    release_copies(m, UINT64_MAX);
    fair_hold_close(&m->copies);
    if (was_full && !node_is_full(r)) {
        LIST_FOR_EACH (node, &r->full_publishers)
            report_soon(LIST_ITEM(node, struct publisher, full_node));
    }
    free(m->error);
    free(m->copy);
    free(m->verdict);
    bytes_close(&m->recipients);
    free(m);
}

static void on_quota_delay(struct env_timer *timer)
{
    report_soon(container_of(timer, struct publisher, quota_delay));
}

/* ---- outcomes ---- */

static bool is_done(const struct publisher_message *m)
{
    return m->open_appends == 0 && list_empty(&m->held_node);
}

static void chain_to_topic(struct publisher *p, struct publisher_message *m, const char *topic)
{
    HASH_VALUE(topic, strlen(topic), m->topic_hash);
    struct publisher_message *last = id_map_find(&p->last_of_topic, m->topic_hash);
    if (last != NULL)
        last->next_of_topic = m;
    m->is_first_of_topic = last == NULL;
    id_map_set(&p->last_of_topic, m->topic_hash, m);
}

/* Schedules the report of a message. The first one of a chain overtakes the messages for other topics. */
static void note_done(struct publisher_message *m)
{
    if (m->is_first_of_topic) {
        list_remove(&m->node);
        list_push_front(&m->publisher->messages, &m->node);
    }
    report_soon(m->publisher);
}

static void unchain_from_topic(struct publisher *p, const struct publisher_message *m)
{
    if (m->next_of_topic == NULL) {
        id_map_remove(&p->last_of_topic, m->topic_hash);
        return;
    }
    m->next_of_topic->is_first_of_topic = true;
    if (is_done(m->next_of_topic))
        note_done(m->next_of_topic);
}

/* Keeps the first error of a message. Only on_appended replaces one. */
static void set_error(struct publisher_message *m, int status, const char *text)
{
    if (m->status != 0)
        return;
    m->status = status;
    m->error = memory_strdup(text);
}

static void on_appended(struct append_req *req, const struct append_outcome *outcome)
{
    struct publisher_message *m = container_of(req, struct publisher_message, append);
    m->queues_left -= outcome->declined_by != 0 || outcome->is_log_deleted;
    bool lacks_queue = m->needs_queue && m->queues_left == 0;
    if (outcome->declined_by != 0 && m->may_be_declined && !lacks_queue &&
        declines_may_hide(m->router, outcome, fair_hold_user(&m->hold), m->is_publish_subscribe)) {
        static const struct append_outcome counted = {.text = "", .offset = -1};
        declines_log(m->router, outcome->declined_by, outcome->text);
        if (declines_add(m->router, outcome->declined_by, 1, req))
            return;
        outcome = &counted;
    }
    /* A frontend may drop a message for a full queue silently, so that error must not hide another. */
    if (outcome->status != 0 && m->status == ERR_QUEUE_FULL) {
        free(m->error);
        m->status = 0;
    }
    if (outcome->status != 0)
        set_error(m, outcome->status, outcome->text);
    if (outcome->is_log_deleted && m->is_for_topic)
        set_error(m, ERR_UNKNOWN_TOPIC, "the topic has been deleted");
    if (m->has_one_log && !outcome->is_log_deleted)
        m->offset = outcome->offset >= 0 ? m->first_offset + outcome->offset : -1;
    m->rejection = outcome->rejection;
    m->is_duplicate |= outcome->is_duplicate;
    m->has_live_log |= !outcome->is_log_deleted;
    release_copies(m, m->open_appends > 1 ? m->copy_bytes : UINT64_MAX);
    if (--m->open_appends > 0)
        return;
    /* The message may have waited at the fence of a queue that was then deleted as empty. */
    if (!m->has_live_log || lacks_queue)
        set_error(m, m->is_mandatory ? ERR_UNKNOWN_QUEUE : ERR_NO_ROUTE,
                  "the queue was deleted before it confirmed the message");
    if (m->publisher != NULL)
        note_done(m);
    else
        free_message(m);
}

static void on_blocked(struct append_req *req, const char *reason)
{
    struct publisher_message *m = container_of(req, struct publisher_message, append);
    if (m->is_blocked || m->publisher == NULL)
        return;
    m->is_blocked = true;
    async_watch_end(m->router->env, m);
    if (m->publisher->blocked_count++ == 0) {
        free(m->publisher->blocked_reason);
        m->publisher->blocked_reason = memory_strdup(reason);
    }
    report_soon(m->publisher);
}

static struct publish_result result_of(const struct publisher_message *m)
{
    struct publish_result result = {.sequence = m->sequence,
                                    .message = "",
                                    .is_duplicate = m->is_duplicate,
                                    .partition = m->partition,
                                    .offset = m->offset,
                                    .original = m->is_claimed ? &m->copy->record : NULL};
    if (m->status == ERR_NO_ROUTE && (m->copy == NULL || !m->copy->is_mandatory))
        return result;
    result.status = m->status;
    result.rejection = m->rejection;
    result.message = m->error != NULL ? m->error : "";
    result.returned = m->status == ERR_NO_ROUTE ? m->copy : NULL;
    return result;
}

static void report_unroutable(struct queue_router *r, const struct publisher_message *m)
{
    char quoted[2 * sizeof r->unroutable.reason];
    r->unroutable.time_ms = env_now_ms(r->env);
    snprintf(r->unroutable.reason, sizeof r->unroutable.reason, "%s",
             m->error != NULL ? m->error : error_text(ERR_NO_ROUTE));
    LOG_LIMITED(&r->unroutable.log, r->unroutable.time_ms, "", r->service->logger, LOG_WARN,
                "dropped a published message that has no route", "reason=%s",
                logger_quote(quoted, sizeof quoted, r->unroutable.reason));
}

/* Reports the first message. If it has timed out, its appenders or its check free it later. */
static void report_message(struct publisher *p, struct publisher_message *m)
{
    struct router_counters *counters = &p->router->counters;
    ++*(m->status == 0 ? &counters->confirmed
                       : (m->status == ERR_NO_ROUTE ? &counters->unroutable : &counters->rejected));
    if (m->status == ERR_NO_ROUTE && result_of(m).status == 0)
        report_unroutable(p->router, m);
    if (!list_empty(&m->held_node)) /* It is then the first held one. */
        stop_claim(p);
    if (p->copies_wait.message == m)
        stop_copies_wait(p);
    list_remove(&m->node);
    list_remove(&m->held_node);
    async_watch_end(p->router->env, m);
    if (m->is_first_of_topic)
        unchain_from_topic(p, m);
    p->reported++;
    p->bytes -= m->size;
    p->blocked_count -= m->is_blocked;
    if (!p->is_destroyed) {
        struct publish_result result = result_of(m);
        p->options.completed(p->options.data, &result);
    }
    m->publisher = NULL;
    m->append.is_abandoned = true;
    if (m->open_appends == 0 && !m->is_in_check)
        free_message(m);
}

static void on_timeout(struct env_timer *timer)
{
    report_soon(container_of(timer, struct publisher, timeout));
}

/* Returns true if the message has timed out. Otherwise, makes sure that the timer fires by its deadline. */
static bool check_deadline(struct publisher *p, const struct publisher_message *m)
{
    if (p->options.timeout_ms == 0)
        return false;
    uint64_t waited_ms = (env_now_ns(p->router->env) - m->sent_ns) / NS_PER_MS;
    if (waited_ms >= p->options.timeout_ms)
        return true;
    if (!env_timer_running(&p->timeout))
        env_timer_start(p->router->env, &p->timeout, (p->options.timeout_ms - waited_ms) * NS_PER_MS,
                        on_timeout);
    return false;
}

static void report_messages(struct publisher *p)
{
    while (!list_empty(&p->messages)) {
        struct publisher_message *m = LIST_ITEM(list_first(&p->messages), struct publisher_message, node);
        if (!is_done(m)) {
            if (!check_deadline(p, m))
                return;
            set_error(
                m, ERR_TIMED_OUT,
                "the message was not confirmed in time and may still be stored; check the cluster's health");
        }
        report_message(p, m);
    }
}

static void clear_inbox_errors(struct publisher *p)
{
    if (p->inbox_errors.count == 0)
        return;
    size_t cursor = 0;
    for (char *text; (text = id_map_next(&p->inbox_errors, &cursor)) != NULL;)
        free(text);
    id_map_close(&p->inbox_errors);
    p->inbox_errors = (struct id_map){0};
}

static void free_publisher(struct publisher *p)
{
    struct env *env = p->router->env;
    env_task_stop(env, &p->report);
    env_timer_stop(env, &p->timeout);
    env_timer_stop(env, &p->quota_delay);
    list_remove(&p->node);
    id_map_close(&p->last_of_topic);
    clear_inbox_errors(p);
    write_rights_close(&p->rights);
    fair_hold_close(&p->user);
    free(p->session_copy);
    free(p->blocked_reason);
    free(p->vhost);
    free(p);
}

static void on_report(struct env_task *task)
{
    struct publisher *p = container_of(task, struct publisher, report);
    report_messages(p);
    if (list_empty(&p->held)) {
        routing_wait_stop(&p->lease_wait);
        pace_stop(p->router->env, &p->pace);
        clear_inbox_errors(p);
    }
    if (!p->is_destroyed && p->reported_blocked != (p->blocked_count > 0)) {
        p->reported_blocked = p->blocked_count > 0;
        p->options.blocked(p->options.data, p->reported_blocked ? p->blocked_reason : NULL);
    }
    if (publisher_is_full(p) && !exceeds_limits(p)) {
        list_remove(&p->full_node);
        p->options.writable(p->options.data);
    }
    /* A check starts only here, so that the messages of one loop iteration share it. */
    if (!list_empty(&p->held) && !is_waiting(p))
        check_held(p);
    if (p->is_destroyed && list_empty(&p->messages) && !is_waiting(p))
        free_publisher(p);
}

/* ---- placing ---- */

static void store(struct publisher_message *m, const struct publication *pub,
                  const struct placement *placement)
{
    const struct publisher *owner = m->publisher;
    if (owner->divert != NULL) {
        if (!owner->is_destroyed)
            owner->divert(owner->options.data, m->sequence, placement);
        return;
    }
    if (placement->is_reply) {
        replies_send(m->router, owner->session->user, pub->routing_key, &placement->record);
        return;
    }
    m->is_for_topic = pub->topic.name != NULL;
    m->is_mandatory = pub->is_mandatory;
    m->may_be_declined = placement_allows_declines(placement);
    m->has_one_log = placement->target_count == 1 && placement->decline_count == 0;
    m->partition = m->has_one_log ? placement->targets[0].partition : 0;
    m->first_offset = m->has_one_log ? placement->targets[0].first_offset : 0;
    m->is_publish_subscribe = placement->is_publish_subscribe;
    m->needs_queue = placement->needs_queue;
    m->open_appends = m->queues_left = (uint32_t)placement->target_count;
    charge(m, placement->size * placement->target_count + placement->envelope_bytes +
                  DECLINE_BYTES * placement->decline_count);
    if (!m->is_duplicate)
        placer_count(m->router->placer, placement);
    for (size_t i = 0; i < placement->decline_count && !m->is_duplicate; i++)
        m->open_appends += declines_add(m->router, placement->declines[i].queue_id, 1, &m->append);
    for (size_t i = 0; i < placement->target_count; i++) {
        size_t size;
        const struct record *copy =
            placer_copy_for(m->router->placer, placement, &placement->targets[i], &size);
        appender_add(m->router, &placement->targets[i], copy, size, &m->append);
    }
}

static bool is_missing(int status)
{
    return status == ERR_UNKNOWN_EXCHANGE || status == ERR_UNKNOWN_VHOST || status == ERR_UNKNOWN_TOPIC ||
           status == ERR_UNKNOWN_PARTITION;
}

static void on_caught_up(struct cluster_op *op);
static void on_leased(struct routing_wait *wait);
static void on_inbox_created(struct cluster_op *op);

/* Returns true if the definitions are recent enough for the message. Otherwise starts to wait for that. */
static bool may_route(struct publisher *p, const struct publisher_message *m)
{
    struct cluster *cluster = p->router->service->cluster;
    if (m->sequence > p->leased_sequence && cluster_may_route(cluster))
        p->leased_sequence = p->sent;
    if (m->sequence <= p->leased_sequence)
        return true;
    if (!is_waiting(p)) {
        p->lease_sequence = p->sent;
        cluster_await_routing(cluster, &p->lease_wait, on_leased);
    }
    return false;
}

static void catch_up(struct publisher *p)
{
    if (is_waiting(p))
        return;
    p->catch_up_sequence = p->sent;
    p->catch_up = (struct cluster_op){0};
    cluster_catch_up(p->router->service->cluster, &p->catch_up, on_caught_up);
}

static void create_inbox(struct publisher *p, const struct publisher_message *m, const struct queue_meta *q)
{
    if (is_waiting(p))
        return;
    p->inbox_sequence = m->sequence;
    p->inbox_owner = subscriber_owner(p->session, q);
    p->inbox_creation = (struct cluster_op){0};
    cluster_add_inbox(p->router->service->cluster, &p->inbox_creation, q, on_inbox_created);
}

static void on_claimed(void *data, const struct fifo_outcome *outcome);

/* It follows all checks, so that a rejected message does not use up its id. */
static void claim(struct publisher *p, const struct publication *pub, const struct placement *placement)
{
    if (is_waiting(p))
        return;
    struct fifo_message message = {placement->admitted, placement->recipients};
    message.record.timestamp_ms = placement->record.timestamp_ms;
    p->claim = fifo_claim_start(p->session, p->vhost, pub->exchange, &message, on_claimed, p);
}

static void on_turn(struct pace *pace);

/* Returns true if the publisher may place another message. Otherwise starts to wait for that. */
static bool pay(struct publisher *p)
{
    if (p->unpaid_cost <= UNPAID_COST_MAX)
        return true;
    p->pace.owner = turn_owner_of(p->session->account);
    if (is_waiting(p) || !pace_spend(p->router->env, &p->pace, p->unpaid_cost, on_turn))
        return false;
    p->unpaid_cost = 0;
    return true;
}

static int find_placement(struct publisher *p, const struct publisher_message *m,
                          const struct publication *pub, struct placement *placement)
{
    const struct placement_history history = {m->is_claimed ? &m->recipients : NULL, m->verdict,
                                              &p->inbox_errors, p->options.is_transactional};
    int status = placer_place(p->router->placer, p->session, &p->rights, p->vhost, pub, &history, placement);
    placement->is_mandatory = pub->is_mandatory;
    uint64_t cost = placement->routing_cost + placement->envelope_bytes / 2 +
                    placement->decline_count * DECLINE_COST +
                    placement->target_count * (TARGET_COST + placement->size / 2);
    if (cost > ORDINARY_COST + placement->size / 2)
        p->unpaid_cost += cost;
    return status;
}

/* Stores or fails the message. If it must wait first, it starts that wait and returns false. */
static bool place(struct publisher *p, struct publisher_message *m, const struct publication *pub)
{
    if (p->router->is_stopped) {
        set_error(m, ERR_SHUTTING_DOWN, error_text(ERR_SHUTTING_DOWN));
        return true;
    }
    const char *rejection = cluster_write_rejection(p->router->service->cluster);
    if (rejection != NULL && !p->has_failed) {
        set_error(m, ERR_NOT_PRIMARY, rejection);
        p->has_failed = p->options.stops_at_error;
        return true;
    }
    if (p->has_failed) {
        set_error(m, ERR_CANCELED, "discarded, because an earlier message has failed");
        return true;
    }
    if (!may_route(p, m) || !pay(p))
        return false;
    struct placement placement;
    int status = find_placement(p, m, pub, &placement);
    if (is_missing(status) && m->sequence > p->known_sequence) {
        catch_up(p);
        return false;
    }
    if (status == 0 && placement.lacks_inbox != NULL) {
        create_inbox(p, m, placement.lacks_inbox);
        return false;
    }
    if (status == 0 && placement.contract_count > 0)
        status = verdict_apply(m->verdict, p->router->service, &placement);
    if (status == VERDICT_UNKNOWN) {
        report_soon(p);
        return false;
    }
    if (status == 0 && placement.needs_claim) {
        claim(p, pub, &placement);
        return false;
    }
    if (status == 0 && !reserve_copies(p, m, &placement))
        return false;
    if (status == 0)
        store(m, pub, &placement);
    else
        set_error(m, status, placement.error);
    if (status == ERR_NO_ROUTE && pub->is_mandatory && m->copy == NULL) {
        m->copy = publication_copy(pub);
        charge(m, publication_size(pub));
    }
    p->has_failed = p->options.stops_at_error && status != 0 && status != ERR_NO_ROUTE &&
                    error_class_of(status) == ERROR_BAD_ARGUMENT;
    return true;
}

/* ---- held messages ---- */

static bool must_hold(const struct publisher *p)
{
    return !list_empty(&p->held) &&
           !(p->catch_up_sequence == 0 && env_sabotaged(p->router->env, SABOTAGE_CHECK_OVERTAKEN));
}

static void hold(struct publisher *p, struct publisher_message *m, const struct publication *pub)
{
    m->copy = publication_copy(pub);
    charge(m, publication_size(pub));
    list_push(&p->held, &m->held_node);
}

static void set_verdict(struct publisher_message *m, struct verdict *verdict)
{
    free(m->verdict);
    m->verdict = verdict;
}

static void place_held(struct publisher *p)
{
    report_soon(p);
    while (!list_empty(&p->held)) {
        struct publisher_message *m = LIST_ITEM(list_first(&p->held), struct publisher_message, held_node);
        if (!place(p, m, m->copy))
            return;
        list_remove(&m->held_node);
        set_verdict(m, NULL);
        if (is_done(m))
            note_done(m);
    }
}

static void on_turn(struct pace *pace)
{
    place_held(container_of(pace, struct publisher, pace));
}

static void on_caught_up(struct cluster_op *op)
{
    struct publisher *p = container_of(op, struct publisher, catch_up);
    if (op->status == 0)
        p->known_sequence = p->catch_up_sequence;
    p->catch_up_sequence = 0;
    place_held(p);
}

static void on_leased(struct routing_wait *wait)
{
    struct publisher *p = container_of(wait, struct publisher, lease_wait);
    if (p->lease_sequence > p->leased_sequence)
        p->leased_sequence = p->lease_sequence;
    place_held(p);
}

static void on_inbox_created(struct cluster_op *op)
{
    struct publisher *p = container_of(op, struct publisher, inbox_creation);
    struct publisher_message *m =
        list_empty(&p->held) ? NULL : LIST_ITEM(list_first(&p->held), struct publisher_message, held_node);
    bool is_rejected = log_creation_is_rejected(op->status) && m != NULL && m->sequence == p->inbox_sequence;
    if (is_rejected && m->copy->exchange[0] != '\0') {
        id_map_add(&p->inbox_errors, p->inbox_owner, memory_strdup(op->message));
    } else if (is_rejected) {
        set_error(m, op->status, op->message);
        list_remove(&m->held_node);
    }
    p->inbox_sequence = 0;
    place_held(p);
}

static void replace_with_original(struct publisher_message *m, const struct fifo_message *original)
{
    struct publication *sent = m->copy, replaced = *sent;
    replaced.record = original->record;
    m->copy = publication_copy(&replaced);
    m->is_claimed = true;
    bytes_append(&m->recipients, original->recipients.data, original->recipients.size);
    charge(m, m->recipients.size + (m->is_duplicate ? publication_size(&replaced) : 0));
    if (m->is_duplicate)
        set_verdict(m, NULL);
    free(sent);
}

static void on_claimed(void *data, const struct fifo_outcome *outcome)
{
    struct publisher *p = data;
    struct publisher_message *m = LIST_ITEM(list_first(&p->held), struct publisher_message, held_node);
    p->claim = NULL;
    m->is_duplicate = outcome->is_duplicate;
    if (outcome->status == 0) {
        replace_with_original(m, &outcome->original);
    } else if (outcome->status != ERR_NOT_READY) {
        set_error(m, outcome->status, outcome->error);
        list_remove(&m->held_node);
    }
    place_held(p);
}

static void on_decided(void *message, struct verdict *verdict)
{
    struct publisher_message *m = message;
    m->is_in_check = false;
    set_verdict(m, verdict);
    if (m->publisher == NULL)
        free_message(m);
}

static void on_check_ended(struct publish_check *check)
{
    place_held(container_of(check, struct publisher, check));
}

static void check_held(struct publisher *p)
{
    size_t work = 0;
    LIST_FOR_EACH (node, &p->held) {
        struct publisher_message *m = LIST_ITEM(node, struct publisher_message, held_node);
        struct placement placement;
        int status = find_placement(p, m, m->copy, &placement);
        m->is_in_check = status == 0 && placement.contract_count > 0;
        if (m->is_in_check)
            publish_check_add(&p->check, m, &placement);
        work += 1 + placement.target_count;
        if (work >= CHECK_WORK_MAX || p->unpaid_cost > PACE_ITERATION_COST)
            break;
    }
    if (publish_check_is_empty(&p->check)) /* The message has timed out, or the definitions have changed. */
        place_held(p);
    else
        publish_check_start(&p->check, p->session);
}

/* ---- the interface ---- */

uint64_t publisher_send(struct publisher *p, const struct publication *publication)
{
    struct queue_router *r = p->router;
    struct publisher_message *m = memory_alloc(sizeof *m);
    *m = (struct publisher_message){
        .append = {.done = on_appended, .blocked = p->options.blocked != NULL ? on_blocked : NULL},
        .publisher = p,
        .router = r,
        .offset = -1,
        .sequence = ++p->sent,
        .sent_ns = env_now_ns(r->env)};
    list_init(&m->held_node);
    list_push(&p->messages, &m->node);
    if (p->options.orders_by_topic && publication->topic.name != NULL)
        chain_to_topic(p, m, publication->topic.name);
    fair_hold_copy(&m->hold, &p->user);
    charge(m, sizeof *m);
    r->counters.published++;
    async_watch_begin(r->env, m);
    if (must_hold(p) || !place(p, m, publication))
        hold(p, m, publication);
    if (is_done(m))
        note_done(m);
    else if (check_deadline(p, m))
        report_soon(p);

    const struct record *record = &publication->record;
    size_t size =
        batch_record_size_bound(record->key_size, record->value_size, record->headers, record->header_count);
    uint32_t delay_ms =
        r->is_stopped || p->options.skips_quota ? 0 : session_charge(p->session, QUOTA_PRODUCE, size);
    if (delay_ms > 0)
        env_timer_start(r->env, &p->quota_delay, delay_ms * NS_PER_MS, on_quota_delay);
    if (!publisher_is_full(p) && exceeds_limits(p))
        list_push(&r->full_publishers, &p->full_node);
    return m->sequence;
}

void publisher_divert(struct publisher *p, publisher_divert_fn *divert)
{
    p->divert = divert;
}

bool publisher_is_full(const struct publisher *p)
{
    return !list_empty(&p->full_node);
}

bool publisher_may_send(struct publisher *p)
{
    uint32_t delay_ms = publisher_is_full(p) ? 0 : session_turn_ms(p->session, QUOTA_PRODUCE);
    if (delay_ms > 0) {
        env_timer_start(p->router->env, &p->quota_delay, delay_ms * NS_PER_MS, on_quota_delay);
        list_push(&p->router->full_publishers, &p->full_node);
    }
    return !publisher_is_full(p);
}

uint64_t publisher_pending(const struct publisher *p)
{
    return p->sent - p->reported;
}

struct publisher *publisher_create(const struct session *session, const struct publisher_options *options)
{
    struct publisher *p = memory_zalloc(sizeof *p);
    p->router = session->service->queue_router;
    p->session = session;
    p->options = *options;
    fair_hold_open(&p->user, sessions_pool(session->sessions, POOL_PUBLISH_BYTES),
                   session_pool_user(session));
    p->options.vhost = p->vhost = memory_strdup(options->vhost);
    p->check = (struct publish_check){.decided = on_decided, .ended = on_check_ended};
    list_init(&p->messages);
    list_init(&p->held);
    list_init(&p->copies_wait.node);
    list_init(&p->full_node);
    list_push(&p->router->publishers, &p->node);
    if (!p->router->is_stopped) /* An idle node requests its lease before the first message. */
        cluster_may_route(session->service->cluster);
    return p;
}

void publisher_destroy(struct publisher *p)
{
    p->is_destroyed = true;
    list_remove(&p->full_node);
    if (!list_empty(&p->held))
        p->session_copy = memory_dup(p->session, sizeof *p->session);
    p->session = p->session_copy;
    if (p->options.timeout_ms == 0)
        p->options.timeout_ms = ORPHAN_TIMEOUT_MS;
    report_soon(p);
}

void publishers_stop(struct queue_router *r)
{
    LIST_FOR_EACH (node, &r->publishers) {
        struct publisher *p = LIST_ITEM(node, struct publisher, node);
        routing_wait_stop(&p->lease_wait);
        pace_stop(r->env, &p->pace);
        stop_copies_wait(p);
        stop_claim(p);
        place_held(p);
    }
}

void publishers_destroy(struct queue_router *r)
{
    while (!list_empty(&r->publishers)) {
        struct publisher *p = LIST_ITEM(list_first(&r->publishers), struct publisher, node);
        ASSERT(p->is_destroyed && !is_waiting(p));
        report_messages(p);
        free_publisher(p);
    }
    fair_pool_close(&r->copies);
}

/* The queue's record has the deduplication id as its only header, so that the message's own headers cannot
 * delay or expire it. Its key is a digest of the group. Its value is a batch of two records: the recipients,
 * and the message. */
#include "node/service/queues/publish/fifo_claim.h"
#include "node/cluster/clock/timestamps.h"
#include "node/cluster/queue_changes.h"
#include "node/env/sabotage.h"
#include "node/service/queue_router/appender.h"
#include "node/service/queues/definitions/notifications.h"
#include "node/service/queues/inspect/inspect.h"
#include "node/service/queues/publish/publisher_internal.h"
#include "node/session/creators.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>

/* A repeated copy must arrive within its queue's window, so an original is given up before that ends. Its own
 * retries end earlier still, because they would follow a later message that has passed it over. */
enum {
    CLAIM_TIMEOUT_MS = 30 * 1000,
    HELP_AGE_MAX_MS = FIFO_TOPIC_WINDOW_MS - CLAIM_TIMEOUT_MS,
    RETRY_AGE_MAX_MS = HELP_AGE_MAX_MS - CLAIM_TIMEOUT_MS,
};

struct fifo_claim {
    struct service *service;
    fifo_claim_cb cb; /* NULL once the claim is destroyed. */
    void *data;
    struct session client, reader;
    char topic[QUEUE_NAME_MAX + 1];
    uint64_t queue_id, group;
    struct bytes value;
    struct env_timer timeout;
    struct env_task step;
    bool is_busy; /* `creation`, `append` or `scan` is pending. */
    /* Only the first of a node's claims for a group acts, or each would repeat the work of all before it. */
    struct list group_node;

    struct cluster_op creation;
    struct append_req append;
    struct append_outcome outcome;
    struct error *failure; /* NULL unless the append has failed. */

    struct inspect_req scan;
    char selector[128];
    int64_t next_offset;      /* The group's originals below it need no help. */
    struct bytes found;       /* The value of the one just before that offset. */
    struct publisher *helper; /* Repeats its fan-out. May be NULL. */
};

/* Notes that no request is pending. Returns false if that has freed the claim. */
static bool resume(struct fifo_claim *c)
{
    c->is_busy = false;
    if (c->cb != NULL)
        return true;
    bytes_close(&c->value);
    bytes_close(&c->found);
    free(c->failure);
    free(c);
    return false;
}

static void finish(struct fifo_claim *c, const struct fifo_outcome *outcome)
{
    env_timer_stop(c->service->env, &c->timeout);
    c->cb(c->data, outcome);
}

static void fail(struct fifo_claim *c, int status, const char *error)
{
    const bool is_left = !list_empty(&c->group_node) && !c->outcome.is_duplicate;
    finish(c, &(struct fifo_outcome){.status = status, .error = error, .is_left = is_left});
}

static void on_timeout(struct env_timer *timer)
{
    fail(container_of(timer, struct fifo_claim, timeout), ERR_TIMED_OUT,
         "the FIFO topic has not confirmed the message in time and may still deliver it; send it again with "
         "the same id");
}

/* ---- originals ---- */

static const struct queue_meta *queue_of(const struct fifo_claim *c)
{
    return metadata_queue_by_id(cluster_metadata(c->service->cluster), c->queue_id);
}

/* Calls `use` with the message of a stored value, or fails the claim. */
static void open_original(struct fifo_claim *c, const struct bytes *value, int64_t offset,
                          void (*use)(struct fifo_claim *c, const struct fifo_message *original))
{
    struct notifier *n = c->service->extensions.notifier;
    struct batch_reader reader;
    struct record recipients, record;
    if (batch_reader_init(&reader, value->data, value->size, value->size) != 0 ||
        batch_reader_next(&reader, &recipients) != 1 || batch_reader_next(&reader, &record) != 1) {
        fail(c, ERR_CORRUPT, "the topic's queue has a foreign message");
    } else if (queue_of(c) == NULL) {
        fail(c, ERR_NOT_READY, "");
    } else {
        struct fifo_message original = {
            .recipients = {.data = (unsigned char *)recipients.value, .size = recipients.value_size}};
        original.record = *(n != NULL ? n->number(n, &record, queue_of(c), offset) : &record);
        use(c, &original);
    }
    batch_reader_close(&reader);
}

static void start_scan(struct fifo_claim *c, const struct scan *scan, inspect_cb cb)
{
    c->is_busy = true;
    c->scan.timeout_ms = CLAIM_TIMEOUT_MS;
    queue_scan(&c->reader, &c->scan, c->queue_id, scan, cb);
}

static void find_next(struct fifo_claim *c);

/* After an error, the next claim merely repeats the fan-out. */
static void on_removed(struct inspect_req *scan, int status)
{
    struct fifo_claim *c = container_of(scan, struct fifo_claim, scan);
    (void)status;
    if (resume(c))
        find_next(c);
}

static void remove_original(struct fifo_claim *c, int64_t offset)
{
    start_scan(c,
               &(struct scan){SCAN_DISCARD, {.offset = offset, .end_offset = offset + 1}, .max_messages = 1},
               on_removed);
}

/* ---- helping the earlier originals ---- */

static void on_helped(void *data, const struct publish_result *result)
{
    struct fifo_claim *c = data;
    const bool is_partial = c->helper->has_omitted_copy;
    publisher_destroy(c->helper);
    c->helper = NULL;
    if (result->status != 0)
        fail(c, result->status, result->message);
    else if (is_partial)
        find_next(c);
    else
        remove_original(c, c->next_offset - 1);
}

static void on_writable(void *data)
{
    (void)data; /* A helper sends only one message. */
}

/* The client's session pays for the memory and the work. */
static void help(struct fifo_claim *c, const struct fifo_message *original)
{
    c->helper = publisher_create(
        &c->client, &(struct publisher_options){queue_of(c)->vhost, CLAIM_TIMEOUT_MS, .skips_quota = true,
                                                .data = c, .completed = on_helped, .writable = on_writable});
    publisher_send_original(c->helper, &(struct publication){c->topic, "", .record = original->record},
                            &original->recipients);
}

static void succeed_with_own(struct fifo_claim *c, const struct fifo_message *own)
{
    const bool is_duplicate = c->outcome.is_duplicate;
    finish(c, &(struct fifo_outcome){0, "", is_duplicate, .is_delivered = is_duplicate, .original = *own});
}

static void retry(struct fifo_claim *c, const struct fifo_message *original)
{
    const struct cluster *cluster = c->service->cluster;
    const int64_t sent_ms = timestamp_to_time(cluster, original->record.timestamp_ms, STAMPED_BY_CLUSTER);
    if (cluster_time_ms(cluster) - sent_ms > RETRY_AGE_MAX_MS)
        fail(
            c, ERR_TIMED_OUT,
            "the first message with this id may have missed a queue, and is too old to keep its place in the "
            "group; send it again in a minute");
    else
        finish(c, &(struct fifo_outcome){0, "", .is_duplicate = true, .original = *original});
}

static void join_group(struct fifo_claim *c);
static void leave_group(struct fifo_claim *c);

static uint64_t group_of(const struct fifo_claim *c, const struct record *message)
{
    unsigned char salt[crypto_generichash_KEYBYTES_MIN] = {0}, digest[crypto_generichash_BYTES_MIN];
    store_be64(salt, c->queue_id);
    crypto_generichash(digest, sizeof digest, message->key, message->key_size, salt, sizeof salt);
    return load_be64(digest);
}

/* A duplicate may name another group than its original, whose order is the one to keep. */
static void retry_in_its_group(struct fifo_claim *c, const struct fifo_message *original)
{
    if (group_of(c, &original->record) == c->group) {
        retry(c, original);
        return;
    }
    leave_group(c);
    c->group = group_of(c, &original->record);
    join_group(c);
}

static void on_found(struct inspect_req *scan, const struct scanned_message *message)
{
    struct fifo_claim *c = container_of(scan, struct fifo_claim, scan);
    c->next_offset = message->ref.offset + 1;
    bytes_clear(&c->found);
    bytes_append(&c->found, message->record.value, message->record.value_size);
}

static void on_scanned(struct inspect_req *scan, int status)
{
    struct fifo_claim *c = container_of(scan, struct fifo_claim, scan);
    if (!resume(c))
        return;
    if (status != 0) {
        fail(c, status == ERR_UNKNOWN_QUEUE ? ERR_NOT_READY : status, scan->error->message);
    } else if (scan->count > 0) {
        open_original(c, &c->found, c->next_offset - 1,
                      c->next_offset > c->outcome.offset ? retry_in_its_group : help);
    } else {
        c->next_offset = scan->is_complete ? INT64_MAX : scan->cursor.offset;
        find_next(c);
    }
}

static void find_next(struct fifo_claim *c)
{
    const int64_t end = c->outcome.offset + c->outcome.is_duplicate;
    if (c->next_offset >= end) {
        open_original(c, &c->value, c->outcome.offset, succeed_with_own);
        return;
    }
    snprintf(c->selector, sizeof c->selector,
             "key = '%" PRIx64 "' AND timestamp > %" PRId64 " OR offset = %" PRId64, c->group,
             timestamp_older_than(c->service->cluster, HELP_AGE_MAX_MS, STAMPED_BY_CLUSTER),
             c->outcome.offset);
    start_scan(c,
               &(struct scan){SCAN_LIST,
                              {.offset = c->next_offset, .end_offset = end},
                              c->selector,
                              .max_messages = 1,
                              .each = on_found},
               on_scanned);
}

/* ---- this node's claims for one group ---- */

static void on_first_of_group(struct env_task *task)
{
    struct fifo_claim *c = container_of(task, struct fifo_claim, step);
    c->next_offset = env_sabotaged(c->service->env, SABOTAGE_FIFO_GROUP_OVERTAKEN) ? c->outcome.offset : 0;
    find_next(c);
}

static void join_group(struct fifo_claim *c)
{
    struct id_map *groups = &c->service->queue_router->fifo_groups;
    struct list *claims = id_map_find(groups, c->group);
    if (claims == NULL) {
        list_init(claims = memory_alloc(sizeof *claims));
        id_map_add(groups, c->group, claims);
        env_defer(c->service->env, &c->step, on_first_of_group);
    }
    list_push(claims, &c->group_node);
}

static void leave_group(struct fifo_claim *c)
{
    if (list_empty(&c->group_node))
        return;
    struct id_map *groups = &c->service->queue_router->fifo_groups;
    struct list *claims = id_map_find(groups, c->group);
    const bool was_first = list_first(claims) == &c->group_node;
    list_remove(&c->group_node);
    if (list_empty(claims)) {
        id_map_remove(groups, c->group);
        free(claims);
    } else if (was_first) {
        env_defer(c->service->env, &LIST_ITEM(list_first(claims), struct fifo_claim, group_node)->step,
                  on_first_of_group);
    }
}

/* ---- appending ---- */

static void handle_outcome(struct env_task *task)
{
    struct fifo_claim *c = container_of(task, struct fifo_claim, step);
    const struct append_outcome *o = &c->outcome;
    if (c->failure != NULL)
        fail(c, c->failure->code, error_describe(c->failure));
    else if (o->is_log_deleted || o->offset < 0)
        fail(c, ERR_NOT_READY, "");
    else
        join_group(c);
}

/* The claim's callback may use the appenders, which their own callbacks must not call. */
static void on_appended(struct append_req *req, const struct append_outcome *outcome)
{
    struct fifo_claim *c = container_of(req, struct fifo_claim, append);
    if (!resume(c))
        return;
    c->outcome = *outcome;
    if (outcome->is_duplicate && env_sabotaged(c->service->env, SABOTAGE_FIFO_DUPLICATE_ROUTED))
        c->outcome.is_duplicate = false;
    if (outcome->status != 0) {
        c->failure = memory_alloc(sizeof *c->failure);
        (void)error_set(c->failure, outcome->status, "%s", outcome->text);
    }
    env_defer(c->service->env, &c->step, handle_outcome);
}

static void append(struct fifo_claim *c, const struct queue_meta *q, const struct fifo_message *message)
{
    const struct record *r = &message->record;
    struct batch_builder builder;
    batch_builder_init(&builder);
    batch_builder_add(&builder, r->timestamp_ms, NULL, 0, message->recipients.data, message->recipients.size,
                      NULL, 0);
    batch_builder_add(&builder, r->timestamp_ms, r->key, r->key_size, r->value, r->value_size, r->headers,
                      r->header_count);
    batch_builder_finish_into(&builder, &(struct batch_options){.producer_id = -1}, &c->value);
    batch_builder_close(&builder);

    char key[24];
    c->queue_id = q->id;
    c->group = group_of(c, r);
    snprintf(key, sizeof key, "%" PRIx64, c->group);
    const struct record record = {.timestamp_ms = r->timestamp_ms,
                                  .key = (const unsigned char *)key,
                                  .key_size = strlen(key),
                                  .value = c->value.data,
                                  .value_size = c->value.size,
                                  .headers = message_header(r, HEADER_DEDUP_ID),
                                  .header_count = 1};
    const struct append_target target = {.log_id =
                                             queue_input_log_id(cluster_metadata(c->service->cluster), q, 0),
                                         .max_batch_bytes = BATCH_MAX_SIZE,
                                         .is_screened = true};
    appender_add(c->service->queue_router, &target, &record,
                 batch_record_size_bound(record.key_size, record.value_size, record.headers, 1), &c->append);
}

/* ---- creating the queue ---- */

static void on_created(struct cluster_op *op)
{
    struct fifo_claim *c = container_of(op, struct fifo_claim, creation);
    if (resume(c))
        fail(c, log_creation_is_rejected(op->status) ? op->status : ERR_NOT_READY, op->error->message);
}

/* The queue counts towards the shares of the first publisher, because it needs a Raft group. */
static void create_queue(struct fifo_claim *c, const struct session *session, const char *vhost,
                         const char *name)
{
    static const struct queue_setting settings[] = {
        {"dead-letter", "drop"}, {"dedup-window", "5m"}, {"ttl", "6m"}};
    c->creation.requester = creators_requester(session);
    const struct queue_spec spec = {vhost, name, settings, sizeof settings / sizeof settings[0],
                                    .user = c->creation.requester != NULL ? session->user : NULL};
    cluster_create_queue(c->service->cluster, &c->creation, &spec, on_created);
}

/* ---- the interface ---- */

struct fifo_claim *fifo_claim_start(const struct session *session, const char *vhost, const char *topic,
                                    const struct fifo_message *message, fifo_claim_cb cb, void *data)
{
    char name[QUEUE_NAME_MAX + 1];
    struct fifo_claim *c = memory_alloc(sizeof *c);
    *c = (struct fifo_claim){session->service, cb, data, .is_busy = true, .append = {.done = on_appended}};
    c->client = *session;
    snprintf(c->topic, sizeof c->topic, "%s", topic);
    list_init(&c->group_node);
    env_timer_start(c->service->env, &c->timeout, CLAIM_TIMEOUT_MS * NS_PER_MS, on_timeout);
    session_init_internal(&c->reader, &c->service->sessions);
    fifo_topic_name_queue(topic, name);
    const struct queue_meta *q = metadata_queue(cluster_metadata(c->service->cluster), vhost, name);
    if (q != NULL)
        append(c, q, message);
    else
        create_queue(c, &c->client, vhost, name);
    return c;
}

void fifo_claim_destroy(struct fifo_claim *c, bool is_delivered)
{
    c->cb = NULL;
    c->append.is_abandoned = true;
    env_timer_stop(c->service->env, &c->timeout);
    env_task_stop(c->service->env, &c->step);
    if (c->helper != NULL)
        publisher_destroy(c->helper);
    if (c->is_busy)
        async_cancel(&c->scan.async);
    else if (is_delivered && !c->service->queue_router->is_stopped)
        remove_original(c, c->outcome.offset);
    leave_group(c); /* The next claim's scan should follow the removal. */
    if (!c->is_busy)
        (void)resume(c);
}

/* One batch is in flight at a time, and has all groups that were ready. If its result is lost, it is sent
 * again, and the leader's conflict then shows that it is stored. The first request is a batch that always
 * conflicts, and so asks for the producer's state. */
#include "node/service/queues/publish/sequencer.h"

#include "node/base/buf_take.h"
#include "node/env/sabotage.h"
#include "node/partition/producers/chain.h"
#include "node/service/data/admission.h"
#include "node/service/queue_router/name_claims.h"
#include "node/service/queues/publish/diversion.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>

enum { BATCH_TARGET_BYTES = 1024 * 1024, POLL_MS = 500, CLOCK_DIFFERENCE_MAX_MS = 30 * 60 * 1000 };

#define FENCED "another producer with this name has sent to the partition; give each producer its own name"
#define BUSY   "a producer with this name is already connected to the topic; close it, or choose another name"
#define UNCERTAIN                                                                                            \
    "the message has an old sequence id after a reconnect, and may be stored already; check that, and "      \
    "create the producer again"

struct group {
    struct list node;
    struct batch_builder builder;
    struct bytes batch; /* Replaces `builder` once the group is sent. */
    uint32_t count, checked;
    uint64_t last_sequence; /* The publisher's number for the last message. */
    size_t size;
    uint64_t id;
    int64_t offset, timestamp_ms;
    int status;
    char *message;
    bool is_ended, is_done, is_duplicate;
};

struct sequencer {
    struct log_client client;
    struct log_request request;
    struct name_claim claim;
    struct publisher *publisher;
    struct sequencer_options options;
    struct publication publication;
    struct env_task advance;
    struct env_timer poll;
    size_t max_batch_bytes;
    int64_t chain_id;
    uint64_t name_check;
    char user[USER_NAME_MAX + 1];
    uint64_t ticket; /* See make_ticket. */
    bool is_strict;

    struct list groups;
    /* The first groups that may still get a record or a result from the publisher; NULL for none. */
    struct group *filling, *checking;
    struct chain_end end;
    int64_t last_id; /* Of a strict sequencer: groups up to this id are duplicates. */
    /* Of the last batch that was sent. A strict sequencer takes its last id. Any other counts from a random
     * start, so that it recognizes its own batch among those of the producer's other connections. */
    int64_t mark;
    size_t sent_groups; /* The first so many groups are in flight, or their outcome is unknown. */
    bool is_repeated;   /* They have been sent more than once. */
    bool knows_end, is_open, has_written;
    int status;            /* The error that has stopped the sequencer. */
    struct error *failure; /* Explains it. NULL while `status` is 0. */
    bool is_reporting, is_destroyed;
    char topic[];
};

static void on_advance(struct env_task *task);

static void advance_soon(struct sequencer *s)
{
    env_defer(s->client.router->env, &s->advance, on_advance);
}

static const char *failure_text(const struct sequencer *s)
{
    return s->failure != NULL ? error_describe(s->failure) : "";
}

static void stop(struct sequencer *s, int status, const char *message)
{
    if (s->status == 0) {
        s->status = status;
        s->failure = memory_alloc(sizeof *s->failure);
        (void)error_set(s->failure, status, "%s", message);
    }
    log_request_stop(&s->client, &s->request);
    name_claim_release(&s->claim);
    advance_soon(s);
}

const struct topic_meta *sequencer_topic(const struct sequencer *s)
{
    return metadata_topic(router_metadata(s->client.router), s->topic);
}

/* ---- groups ---- */

static struct group *group_at(struct sequencer *s, struct list *node)
{
    return node != &s->groups ? LIST_ITEM(node, struct group, node) : NULL;
}

static struct group *first_group(struct sequencer *s)
{
    return group_at(s, list_first(&s->groups));
}

static struct group *next_group(struct sequencer *s, const struct group *g)
{
    return group_at(s, g->node.next);
}

static bool is_ready(const struct group *g)
{
    return g != NULL && g->is_ended && g->checked == g->count;
}

static void fail_group(struct group *g, int status, const char *message)
{
    if (g->status == 0) {
        g->status = status;
        g->message = memory_strdup(message);
    }
}

/* Returns true for an error that the group would get again, whatever else has been stored. */
static bool is_groups_own(int status)
{
    return status == ERR_TOO_LARGE || status == ERR_INVALID_ARGUMENT || status == ERR_CONTRACT_VIOLATED ||
           status == ERR_UNSUPPORTED;
}

static void free_group(struct sequencer *s, struct group *g)
{
    if (s->filling == g)
        s->filling = next_group(s, g);
    if (s->checking == g)
        s->checking = next_group(s, g);
    list_remove(&g->node);
    batch_builder_close(&g->builder);
    bytes_close(&g->batch);
    free(g->message);
    free(g);
}

static struct group *open_group(struct sequencer *s)
{
    struct group *g = group_at(s, list_last(&s->groups));
    if (g != NULL && !g->is_ended)
        return g;
    g = memory_zalloc(sizeof *g);
    g->offset = -1;
    g->size = BATCH_HEADER_SIZE;
    list_push(&s->groups, &g->node);
    s->filling = s->filling != NULL ? s->filling : g;
    s->checking = s->checking != NULL ? s->checking : g;
    return g;
}

static void add_record(struct batch_builder *b, const struct record *r)
{
    batch_builder_add(b, r->timestamp_ms, r->key, r->key_size, r->value, r->value_size, r->headers,
                      r->header_count);
}

/* Retention goes by this time, so a producer's wrong clock must not make it delete new records. The margin to
 * the topic's limits keeps the leader from rejecting the group. */
static int64_t choose_timestamp(const struct sequencer *s, int64_t claimed_ms, int64_t now_ms)
{
    const struct topic_meta *topic = sequencer_topic(s);
    if (topic == NULL)
        return now_ms;
    const int64_t limits_ms[] = {topic->config.retention_ms, topic->config.timestamp_before_max_ms,
                                 topic->config.timestamp_after_max_ms};
    int64_t tolerance_ms = CLOCK_DIFFERENCE_MAX_MS;
    for (size_t i = 0; i < sizeof limits_ms / sizeof limits_ms[0]; i++)
        if (limits_ms[i] >= 0 && limits_ms[i] / 2 < tolerance_ms)
            tolerance_ms = limits_ms[i] / 2;
    return claimed_ms >= now_ms - tolerance_ms && claimed_ms <= now_ms + tolerance_ms ? claimed_ms : now_ms;
}

static void on_placed(void *data, uint64_t sequence, const struct placement *placement)
{
    struct sequencer *s = data;
    while (s->filling->is_ended && s->filling->last_sequence < sequence)
        s->filling = next_group(s, s->filling);
    s->max_batch_bytes = placement->targets[0].max_batch_bytes;
    if (placement->targets[0].log_id != s->client.log_id)
        fail_group(s->filling, ERR_LEADER_NOT_AVAILABLE, "the topic has been deleted and created again");

    struct error error;
    if (admission_check_producer(&placement->record, placement->targets[0].dedup_window_ms, &error) != 0)
        fail_group(s->filling, error.code, error_describe(&error));

    struct record record = placement->record;
    if (s->filling->builder.count == 0)
        s->filling->timestamp_ms = choose_timestamp(s, s->filling->timestamp_ms, record.timestamp_ms);
    record.timestamp_ms = s->filling->timestamp_ms;
    add_record(&s->filling->builder, &record);
}

static void on_checked(void *data, const struct publish_result *result)
{
    struct sequencer *s = data;
    while (s->checking->last_sequence < result->sequence)
        s->checking = next_group(s, s->checking);
    if (result->status != 0)
        fail_group(s->checking, result->status, result->message);
    if (++s->checking->checked == s->checking->count)
        advance_soon(s);
}

/* ---- tickets ---- */

/* From the lowest bit, a ticket has 32 random bits that are not all 0, this flag, and the low 31 bits of the
 * chain's end at the producer's creation. */
#define TICKET_IS_STRICT (UINT64_C(1) << 32)

static uint64_t make_ticket(const struct sequencer *s, struct chain_end end, uint32_t random)
{
    return (uint64_t)(end.offset + 1) << 33 | (s->is_strict ? TICKET_IS_STRICT : 0) | random;
}

static bool has_grown_since_creation(const struct sequencer *s, struct chain_end end)
{
    return make_ticket(s, end, (uint32_t)s->ticket) != s->ticket;
}

static bool lacks_ticket(const struct sequencer *s)
{
    return s->options.is_resending && s->options.ticket == 0;
}

/* ---- requests ---- */

static void confirm_sent(struct sequencer *s, int64_t offset)
{
    for (struct group *g = first_group(s); s->sent_groups > 0; g = next_group(s, g), s->sent_groups--) {
        g->is_done = true;
        g->offset = offset;
        offset += g->count;
    }
    s->end = (struct chain_end){offset - 1, s->mark, s->ticket};
    s->last_id = s->end.mark;
    s->has_written = true;
}

static int64_t count_sent_records(struct sequencer *s)
{
    int64_t count = 0;
    const struct group *g = first_group(s);
    for (size_t i = 0; i < s->sent_groups; i++, g = next_group(s, g))
        count += g->count;
    return count;
}

static void handle_conflict(struct sequencer *s, struct chain_end end)
{
    if (s->ticket == 0)
        s->ticket = make_ticket(s, end, 1 + (uint32_t)(env_random(s->client.router->env) % UINT32_MAX));
    name_claim_set_ticket(&s->claim, s->ticket);
    bool is_own = end.ticket == s->ticket;
    /* Until a producer that has reconnected writes, its previous connection may do so. */
    bool has_predecessor = s->options.is_resending && !s->has_written;
    bool may_be_own = is_own || (has_predecessor && lacks_ticket(s));
    /* A strict predecessor's batch may have the same mark, and other offsets. */
    if (s->is_repeated && is_own && end.mark == s->mark && !(s->is_strict && has_predecessor)) {
        confirm_sent(s, end.offset + 1 - count_sent_records(s));
        return;
    }
    if (s->is_strict && end.offset >= 0 && !may_be_own &&
        (s->knows_end || has_grown_since_creation(s, end))) {
        stop(s, ERR_FENCED_PRODUCER, FENCED);
    } else if (s->knows_end && end.offset >= 0) {
        /* This connection may be the one that the client has abandoned, so it must not write again. */
        stop(s, ERR_OUTCOME_UNKNOWN, "another connection has written with this producer's name");
    } else if (!env_sabotaged(s->client.router->env, SABOTAGE_CHAIN_MARK_IGNORED)) {
        s->last_id = end.mark;
    }
    s->end = end;
    s->knows_end = true;
    s->sent_groups = 0;
}

static void on_result(struct log_request *req, const Flotilla__QueueResult *result,
                      const struct slice *payload)
{
    (void)payload;
    struct sequencer *s = container_of(req, struct sequencer, request);
    const Flotilla__ChainEnd *end = result->chain_end;
    int status = result->error;
    int failure = log_client_failure(&s->client, req, status);
    /* After a retriable error, the client would reconnect and repeat its messages without end. */
    if (s->is_open && failure == status && failure != ERR_READ_ONLY && retry_can_help(status))
        failure = ERR_LIMIT_REACHED;
    if (status == 0)
        confirm_sent(s, result->base_offset);
    else if (status == ERR_CONFLICT && end != NULL)
        handle_conflict(s, (struct chain_end){end->offset, end->mark, end->ticket});
    else if (failure == 0 || status == ERR_UNKNOWN_QUEUE)
        log_client_retry(&s->client);
    else
        stop(s, failure,
             status == ERR_QUEUE_FULL ? "the topic has reached a limit, and discards new messages"
                                      : log_result_text(result));
    advance_soon(s);
}

static void send_batch(struct sequencer *s, struct batch_builder *builder, int64_t previous, int64_t mark)
{
    const struct batch_options options = {.producer_id = s->chain_id,
                                          .producer_epoch = (int16_t)(mark >> 31),
                                          .base_sequence =
                                              (int32_t)((mark + 1 - builder->count) & INT32_MAX)};
    struct bytes bytes = {0};
    batch_builder_finish_into(builder, &options, &bytes);
    batch_builder_close(builder);
    batch_stamp(bytes.data, previous, -1);
    struct slice batch = slice_take(&bytes);
    bytes_close(&bytes);

    Flotilla__QueueAppend append = FLOTILLA__QUEUE_APPEND__INIT;
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    append.name_check = s->name_check;
    append.ticket = s->ticket;
    append.user = s->user;
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_APPEND;
    frame.append = &append;
    frame.queue_id = s->knows_end ? appender_newest_queue(s->client.router, s->client.log_id) : 0;
    log_client_request(&s->client, &s->request, &frame, &batch, on_result);
    slice_unref(&batch);
}

static void send_query(struct sequencer *s)
{
    struct batch_builder builder = {0};
    batch_builder_add(&builder, cluster_wall_ms(s->client.router->service->cluster), "", 0, "", 0, NULL, 0);
    /* Some clients restart their send timeout and their back-off whenever they have reconnected. */
    send_batch(s, &builder, s->options.is_resending ? CHAIN_QUERY_IF_WRITABLE : CHAIN_QUERY, 0);
}

static void copy_records(struct group *g, struct batch_builder *builder)
{
    if (g->batch.size == 0) {
        batch_builder_finish_into(&g->builder, &(struct batch_options){.producer_id = -1}, &g->batch);
        batch_builder_close(&g->builder);
    }
    struct batch_reader reader;
    batch_reader_init(&reader, g->batch.data, g->batch.size, g->batch.size);
    for (struct record record; batch_reader_next(&reader, &record) == 1;)
        add_record(builder, &record);
    batch_reader_close(&reader);
}

/* Sets the groups and the mark of the next batch. The first group is ready and new. */
static void choose_groups(struct sequencer *s)
{
    const struct group *g = first_group(s);
    size_t count = 1, size = g->size;
    for (const struct group *next; is_ready(next = next_group(s, g)); g = next, count++) {
        size += next->size;
        if (next->status != 0 || (s->is_strict && next->id <= g->id) || size > BATCH_TARGET_BYTES ||
            size > s->max_batch_bytes)
            break;
    }
    s->sent_groups = count;
    s->request.may_have_effect = false;
    s->mark = s->is_strict ? (int64_t)g->id : (s->mark + 1) & CHAIN_MARK_MAX;
}

static void send_groups(struct sequencer *s)
{
    s->is_repeated = s->sent_groups > 0;
    if (!s->is_repeated)
        choose_groups(s);
    struct batch_builder builder = {0};
    struct group *g = first_group(s);
    for (size_t i = 0; i < s->sent_groups; i++, g = next_group(s, g))
        copy_records(g, &builder);
    send_batch(s, &builder, s->end.offset, s->mark);
}

/* ---- progress ---- */

/* Reports the first group and returns true, if its outcome is known. */
static bool report_group(struct sequencer *s)
{
    struct group *g = first_group(s);
    if (!is_ready(g))
        return false;
    if (!g->is_done && s->status == 0) {
        bool is_old = g->status == 0 && s->is_strict && s->sent_groups == 0 && (int64_t)g->id <= s->last_id;
        if (g->status != 0 && !is_groups_own(g->status))
            stop(s, g->status, g->message);
        else if (is_old && lacks_ticket(s))
            fail_group(g, ERR_INVALID_ARGUMENT, UNCERTAIN);
        else if (is_old)
            g->is_done = g->is_duplicate = true;
        else if (g->status == 0)
            return false;
    }
    struct group_result result = {.message = "", .is_duplicate = g->is_duplicate, .offset = g->offset};
    if (!g->is_done) {
        result.has_stopped = s->status != 0;
        result.status = result.has_stopped ? s->status : g->status;
        result.message = result.has_stopped ? failure_text(s) : g->message;
    }
    s->options.completed(s->options.data, &result);
    free_group(s, g);
    return true;
}

static void free_sequencer(struct sequencer *s)
{
    struct env *env = s->client.router->env;
    while (!list_empty(&s->groups))
        free_group(s, first_group(s));
    env_task_stop(env, &s->advance);
    env_timer_stop(env, &s->poll);
    log_client_close(&s->client);
    free(s->failure);
    free(s);
}

/* A deleted log has no leader that could reject a request. */
static void on_poll(struct env_timer *timer)
{
    struct sequencer *s = container_of(timer, struct sequencer, poll);
    if (metadata_queue_log_was_deleted(router_metadata(s->client.router), s->client.log_id))
        stop(s, ERR_UNKNOWN_TOPIC, "the topic has been deleted");
    advance_soon(s);
}

static bool has_outdated_mode(const struct sequencer *s)
{
    const struct topic_meta *topic = sequencer_topic(s);
    return topic != NULL && (topic->config.dedup_window_ms > 0) != s->is_strict;
}

static void on_advance(struct env_task *task)
{
    struct sequencer *s = container_of(task, struct sequencer, advance);
    struct queue_router *r = s->client.router;
    if (r->is_stopped && s->status == 0)
        stop(s, ERR_SHUTTING_DOWN, error_text(ERR_SHUTTING_DOWN));
    if (s->status == 0 && s->sent_groups == 0 && has_outdated_mode(s))
        stop(s, ERR_LEADER_NOT_AVAILABLE, "the topic's dedup.window.ms has changed; open the producer again");
    if (s->status == 0 && s->claim.state == CLAIM_REJECTED)
        stop(s, ERR_IN_USE, BUSY);
    s->is_reporting = true;
    if (!s->is_open && (s->knows_end || s->status != 0)) {
        s->is_open = true;
        s->options.opened(s->options.data, s->status, failure_text(s), s->is_strict ? s->last_id : -1,
                          s->ticket);
    }
    while (!s->is_destroyed && report_group(s))
        ;
    if (!s->is_destroyed && s->claim.is_contested) {
        s->claim.is_contested = false;
        s->options.contested(s->options.data);
    }
    s->is_reporting = false;
    if (s->is_destroyed) {
        free_sequencer(s);
        return;
    }
    if (s->status != 0 || (s->knows_end && list_empty(&s->groups)))
        return;
    if (!env_timer_running(&s->poll))
        env_timer_start(r->env, &s->poll, POLL_MS * NS_PER_MS, on_poll);
    /* The last id is final only once the previous producer has released the name. */
    if (s->claim.state != CLAIM_GRANTED || !log_client_is_connected(&s->client) ||
        log_request_is_pending(&s->request))
        return;
    if (!s->knows_end)
        send_query(s);
    else if (is_ready(first_group(s)))
        send_groups(s);
}

static void on_connected(struct log_client *c)
{
    advance_soon(container_of(c, struct sequencer, client));
}

static void on_claim_changed(struct name_claim *claim)
{
    advance_soon(container_of(claim, struct sequencer, claim));
}

/* ---- the interface ---- */

static void hash_name(const char *user, const char *name, bool is_strict,
                      unsigned char digest[crypto_hash_sha256_BYTES])
{
    const char *const parts[] = {user, name, is_strict ? "strict" : ""};
    crypto_hash_sha256_state hash;
    crypto_hash_sha256_init(&hash);
    for (size_t i = 0; i < sizeof parts / sizeof parts[0]; i++)
        crypto_hash_sha256_update(&hash, (const unsigned char *)parts[i], strlen(parts[i]) + 1);
    crypto_hash_sha256_final(&hash, digest);
}

/* Each mode has its own chain, but both share the claim. */
static void take_name(struct sequencer *s, const char *name)
{
    unsigned char digest[crypto_hash_sha256_BYTES];
    struct claim_key key = {.log_id = s->client.log_id};
    hash_name(s->user, name, false, digest);
    memcpy(key.digest, digest, sizeof key.digest);
    s->claim = (struct name_claim){.changed = on_claim_changed, .is_unique = s->options.has_random_name};
    name_claim_start(s->client.router, &s->claim, &key, s->ticket);

    hash_name(s->user, name, s->is_strict, digest);
    s->chain_id = PRODUCER_ID_FIRST_CHAINED + (int64_t)(load_be64(digest) >> (64 - CHAIN_ID_HASH_BITS));
    s->name_check = load_be64(digest + 8) | 1; /* 0 means none. */
}

static void on_writable(void *data)
{
    (void)data; /* The caller limits the memory, and waits for the quota. */
}

struct sequencer *sequencer_create(const struct session *session, const struct topic_meta *topic,
                                   uint32_t partition, const struct sequencer_options *options)
{
    static const struct log_client_callbacks callbacks = {.connected = on_connected};
    struct queue_router *r = session->service->queue_router;
    if (r->is_stopped)
        return NULL;
    struct sequencer *s = memory_zalloc(sizeof *s + strlen(topic->name) + 1);
    s->options = *options;
    s->options.name = NULL;
    s->publication = (struct publication){
        .exchange = "",
        .routing_key = "",
        .topic = {.name = strcpy(s->topic, topic->name), .partition = (int32_t)partition}};
    s->is_strict = topic->config.dedup_window_ms > 0;
    strcpy(s->user, session->user);
    s->ticket = s->options.ticket;
    s->mark = (int64_t)(env_random(r->env) & CHAIN_MARK_MAX);
    s->options.is_resending |= options->ticket != 0;
    s->max_batch_bytes = topic->config.max_message_bytes;
    s->last_id = -1;
    list_init(&s->groups);
    s->publisher = publisher_create(
        session, &(struct publisher_options){
                     .vhost = VHOST_DEFAULT, .data = s, .completed = on_checked, .writable = on_writable});
    publisher_divert(s->publisher, on_placed);
    log_client_open(&s->client, r, topic->partitions[partition].raft_group_id, &callbacks);
    take_name(s, options->name);
    advance_soon(s);
    return s;
}

void sequencer_destroy(struct sequencer *s)
{
    publisher_destroy(s->publisher);
    name_claim_release(&s->claim);
    s->is_destroyed = true;
    if (!s->is_reporting)
        free_sequencer(s);
}

bool sequencer_add(struct sequencer *s, const struct record *record, size_t own_header_count)
{
    struct group *g = open_group(s);
    g->size +=
        batch_record_size_bound(record->key_size, record->value_size, record->headers, record->header_count);
    if (g->size > s->max_batch_bytes && sequencer_topic(s) != NULL) /* The limit may have been raised. */
        s->max_batch_bytes = sequencer_topic(s)->config.max_message_bytes;
    if (g->size > s->max_batch_bytes) {
        struct error error;
        (void)error_set(
            &error, ERR_TOO_LARGE,
            "the message or batch is over max.message.bytes=%zu of topic '%s'; send less, or raise that "
            "setting",
            s->max_batch_bytes, s->topic);
        fail_group(g, error.code, error.message);
    }
    if (g->status != 0)
        return false;
    s->publication.record = *record;
    s->publication.own_header_count = own_header_count;
    if (g->count++ == 0)
        g->timestamp_ms = record->timestamp_ms;
    g->last_sequence = publisher_send(s->publisher, &s->publication);
    return true;
}

void sequencer_end_group(struct sequencer *s, const struct group_end *end)
{
    struct group *g = open_group(s);
    g->id = end->id;
    g->is_ended = true;
    if (end->status != 0)
        fail_group(g, end->status, end->message);
    if (s->is_strict && end->id > CHAIN_MARK_MAX)
        fail_group(g, ERR_INVALID_ARGUMENT, "a topic with dedup.window.ms needs sequence ids below 2^46");
    advance_soon(s);
}

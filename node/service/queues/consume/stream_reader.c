/* Implements stream_reader.h. Every event schedules a run, which checks the stream and the rights, delivers
 * from the current page, and asks for the next one. The position is only an offset, so a read can be repeated
 * at any leader, and a page can be dropped at any time. */
#include "node/cluster/role/role_outlook.h"
#include "node/rpc/access_order.h"
#include "node/service/queue_router/log_client.h"
#include "node/service/queues/consume/events.h"
#include "node/service/queues/consume/stream_reader_internal.h"

#include "node/base/assert.h"
#include "node/cluster/role/role.h"
#include "node/service/data/reader_position.h"
#include "node/service/queue_access.h"
#include "node/session/pools.h"
#include "proto/error.h"
#include "proto/lost_records.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    RETRY_MS = 50,
    RECORD_COST = 1000, /* As in pace.h. */
    /* A reader that cannot keep its page must not wait for a turn, so it delivers at most this much from it.
     */
    UNPACED_COST_MAX = 500 * 1000,
};

static void on_run(struct env_task *task);

static void wake(struct stream_reader *r)
{
    env_defer(r->router->env, &r->run, on_run);
}

static void on_delay(struct env_timer *timer)
{
    wake(container_of(timer, struct stream_reader, delay));
}

static void on_turn(struct pace *pace)
{
    on_run(&container_of(pace, struct stream_reader, pace)->run);
}

static void delay(struct stream_reader *r, uint64_t delay_ms)
{
    if (delay_ms > 0)
        env_timer_start(r->router->env, &r->delay, delay_ms * NS_PER_MS, on_delay);
}

static void drop_page(struct stream_reader *r)
{
    page_unref(r->page);
    r->page = NULL;
    r->keeps_page = false;
    fair_hold_close(&r->page_memory);
}

static void stop(struct stream_reader *r)
{
    r->state = READER_ENDED;
    async_cancel(&r->location.async);
    page_wait_stop(&r->wait);
    env_timer_stop(r->router->env, &r->delay);
    pace_stop(r->router->env, &r->pace);
}

/* ---- reading ---- */

/* Another error than those of retry_can_help can come from a leader whose metadata differs from this node's,
 * so it ends the reader only if it lasts. */
static void note_error(struct stream_reader *r, int status)
{
    const uint64_t now_ms = env_now_ms(r->router->env);
    if (retry_can_help(status))
        r->give_up_ms = 0;
    else if (r->give_up_ms == 0)
        r->give_up_ms = now_ms + LOG_STALL_MS;
    if (status == ERR_SHUTTING_DOWN || status == ERR_OFFSET_OUT_OF_RANGE || status == ERR_UNSUPPORTED ||
        status == ERR_CORRUPT || (r->give_up_ms != 0 && now_ms >= r->give_up_ms))
        r->status = status;
    else
        delay(r, RETRY_MS);
    wake(r);
}

static void on_located(struct partition_query *query, int status)
{
    struct stream_reader *r = container_of(query, struct stream_reader, location);
    if (query->async.is_canceled) {
        if (r->is_closed)
            free(r);
        else if (r->state == READER_OPEN)
            wake(r);
        return;
    }
    if (status != 0) {
        note_error(r, status);
        return;
    }
    r->give_up_ms = 0;
    if (r->state == READER_OPEN) {
        r->drain_end = query->next_offset;
        wake(r);
        return;
    }
    r->offset = query->next_offset;
    if (r->options.start == STREAM_START_OFFSET)
        r->offset = max_i64(min_i64(r->options.start_at, r->offset), query->summary.start_offset);
    r->is_at_end = r->offset >= query->summary.end_offset;
    r->state = READER_LOCATED;
    wake(r);
}

static void locate(struct stream_reader *r)
{
    int64_t target = r->state == READER_OPEN                 ? LOCATE_END
                     : r->options.start == STREAM_START_TIME ? r->options.start_at
                     : r->options.start == STREAM_START_LAST ? LOCATE_LAST
                                                             : LOCATE_END;
    r->location = (struct partition_query){.topic_id = r->topic_id, .partition = r->options.partition};
    partition_query_locate(&r->topic_session, &r->location, target, on_located);
}

static void on_page(struct page_wait *wait, int status, struct stream_page *page)
{
    struct stream_reader *r = container_of(wait, struct stream_reader, wait);
    if (status != 0) {
        note_error(r, status);
        return;
    }
    r->give_up_ms = 0;
    /* A leader that is stopping does not wait, and must not be asked in a tight loop. */
    if (r->is_at_end && page->next_offset == r->offset && env_now_ms(r->router->env) < r->asked_ms + RETRY_MS)
        delay(r, RETRY_MS);
    r->page = page_ref(page);
    r->page_index = 0;
    r->is_at_end = false;
    r->keeps_page =
        page->count > 0 && session_take(r->session, POOL_STREAM_BYTES, page->size_bytes, &r->page_memory);
    wake(r);
}

/* ---- delivering ---- */

static void charge_unsettled(struct stream_reader *r)
{
    r->unsettled_max =
        min_size(r->unsettled + source_count_unsettled(&r->source, r->unsettled), r->options.prefetch);
}

static bool wants_delivery(const struct stream_reader *r)
{
    return r->state == READER_OPEN && source_may_deliver(&r->source) &&
           (r->source.has_credit || r->unsettled < r->unsettled_max) && !env_timer_running(&r->delay) &&
           !pace_is_waiting(&r->pace);
}

/* Returns true if the reader may spend the time for one more record now. */
static bool pay(struct stream_reader *r, const struct page_record *p, uint64_t *unpaced_cost)
{
    uint64_t cost = RECORD_COST + r->options.filter_bytes + (p->size_bytes - p->record.value_size);
    if (r->keeps_page)
        return pace_spend(r->router->env, &r->pace, cost, on_turn);
    if (*unpaced_cost >= UNPACED_COST_MAX)
        return false;
    *unpaced_cost += cost;
    pace_charge(r->router->env, cost);
    return true;
}

/* Returns true if the client has taken the record. */
static bool offer(struct stream_reader *r, const struct page_record *p)
{
    bool has_credit = r->source.has_credit;
    r->source.credit -= has_credit;
    bool is_taken = r->options.deliver(r->options.data, &p->record, p->owner);
    r->source.credit += has_credit && !is_taken;
    r->unsettled += !has_credit && is_taken;
    return is_taken;
}

static void deliver(struct stream_reader *r)
{
    const struct stream_page *page = r->page;
    uint64_t unpaced_cost = 0;
    size_t bytes = 0, quota_bytes = session_fetch_limit(r->session);
    if (page->count > 0 && wants_delivery(r))
        delay(r, session_turn_ms(r->session, QUOTA_FETCH));
    while (r->page_index < page->count && wants_delivery(r) && bytes <= quota_bytes) {
        const struct page_record *p = &page->records[r->page_index];
        r->awaited_bytes = session_may_output(r->session, p->size_bytes) ? 0 : p->size_bytes;
        if (r->awaited_bytes > 0)
            delay(r, RETRY_MS);
        if (!wants_delivery(r) || !pay(r, p, &unpaced_cost))
            break;
        r->page_index++;
        r->offset = p->record.offset + 1;
        bytes += p->size_bytes;
        bool is_early = r->options.start == STREAM_START_OFFSET && p->record.offset < r->options.start_at;
        if (is_early || !offer(r, p))
            continue;
        r->router->counters.delivered++;
        r->router->counters.delivered_bytes += p->size_bytes;
    }
    charge_unsettled(r);
    if (bytes > 0 && r->state == READER_OPEN)
        delay(r, session_charge(r->session, QUOTA_FETCH, bytes));
    if (r->page_index == page->count) {
        r->offset = page->next_offset;
        r->is_at_end = page->is_at_end;
    }
    if (r->page_index == page->count || !r->keeps_page)
        drop_page(r);
    else if (wants_delivery(r))
        wake(r);
}

/* ---- runs ---- */

/* Returns 0 if the reader can continue. */
static int check(struct stream_reader *r, struct error *error)
{
    const struct service *s = r->router->service;
    if (s->is_stopped || r->router->is_stopped)
        return error_set_code(error, ERR_SHUTTING_DOWN);

    const struct metadata *m = router_metadata(r->router);
    const char *topic = r->options.topic, *rejection = NULL;
    const struct queue_meta *stream = topic == NULL ? metadata_queue_by_id(m, r->options.queue_id) : NULL;
    const char *name = stream != NULL ? stream->name : topic;
    int status = r->status;
    if (name == NULL)
        status = ERR_UNKNOWN_QUEUE;
    else if (status == 0 && (rejection = cluster_write_rejection(s->cluster)) != NULL)
        status = cluster_consumer_error(s->cluster, ERR_NOT_PRIMARY);
    else if (status == 0)
        status = stream != NULL ? authorize_queue(r->session, &r->access, ACL_READ, stream->vhost, name)
                                : authorize_again(r->session, &r->access, ACL_READ, ACL_TOPIC, name);
    if (status == 0 && topic != NULL && metadata_topic_by_id(m, r->topic_id) == NULL)
        status = ERR_UNKNOWN_TOPIC;

    if (status == ERR_QUEUE_DENIED && stream != NULL)
        (void)error_set(error, status, "user '%s' may not read queue '%s' in vhost '%s'", r->session->user,
                        name, stream->vhost);
    else if (status == ERR_TOPIC_DENIED && topic != NULL)
        (void)error_set(error, status, "user '%s' may not read topic '%s'", r->session->user, topic);
    else if (status == ERR_CORRUPT)
        (void)error_set(error, status, "%s", LOST_RECORDS_MESSAGE);
    else if (status == ERR_OVERLOADED)
        (void)error_set(error, status, "%s", r->denial);
    else if (name != NULL && (status == ERR_OFFSET_OUT_OF_RANGE || status == ERR_UNSUPPORTED))
        (void)error_set(error, status, "%s '%s' %s offset %" PRId64 "; start at another one",
                        stream != NULL ? "stream" : "topic", name,
                        status == ERR_UNSUPPORTED ? "cannot be decoded at"
                                                  : "has lost its end, and ends before",
                        r->offset);
    else if (status != 0)
        (void)error_set(error, status, "%s", rejection != NULL ? rejection : error_text(status));
    return status;
}

static void advance(struct stream_reader *r)
{
    struct error error;
    int status = check(r, &error);
    if (status != 0) {
        stop(r);
        drop_page(r);
        r->options.ended(r->options.data, status, error_describe(&error));
        return;
    }
    bool needs_end = r->state == READER_OPEN && r->source.drained != NULL && r->drain_end < 0;
    if ((r->state == READER_LOCATING || needs_end) && !async_is_pending(&r->location.async) &&
        !env_timer_running(&r->delay))
        locate(r);
    if (r->state == READER_LOCATED) {
        r->state = READER_OPEN;
        r->options.opened(r->options.data);
    }
    charge_unsettled(r);
    /* The leader has not checked this reader's rights. stream_readers_check ends the wait. */
    if (r->page != NULL && !rpc_access_is_behind(r->router->service->rpc))
        deliver(r);
    if (r->state == READER_OPEN)
        source_advance_drain(&r->source, r->drain_end >= 0 && r->offset >= r->drain_end);
    if (r->page != NULL || r->wait.read != NULL || !wants_delivery(r))
        return;
    r->asked_ms = env_now_ms(r->router->env);
    if (!session_may_output(r->session, r->awaited_bytes) ||
        !page_wait_start(r->router, &r->wait, r->topic_id, r->options.partition, r->offset, r->is_at_end))
        delay(r, 1 + env_random(r->router->env) % RETRY_MS);
}

static void destroy(struct stream_reader *r)
{
    env_task_stop(r->router->env, &r->run);
    drop_page(r);
    free((void *)r->options.name);
    free((void *)r->options.topic);
    if (!async_is_pending(&r->location.async)) /* Otherwise on_located frees it. */
        free(r);
}

static void on_run(struct env_task *task)
{
    struct stream_reader *r = container_of(task, struct stream_reader, run);
    if (r->state == READER_ENDED)
        return;
    r->is_running = true;
    advance(r);
    r->is_running = false;
    if (r->is_closed)
        destroy(r);
}

void stream_readers_check_source(struct queue_router *router, uint64_t id)
{
    LIST_FOR_EACH (node, id_lists_find(&router->stream_readers_by_source, id))
        wake(LIST_ITEM(node, struct stream_reader, in_source));
}

void stream_readers_check(struct queue_router *router)
{
    LIST_FOR_EACH (node, &router->stream_readers)
        wake(LIST_ITEM(node, struct stream_reader, node));
}

/* ---- the source ---- */

static void wake_source(struct message_source *s)
{
    wake(container_of(s, struct stream_reader, source));
}

static void begin_drain(struct message_source *s)
{
    struct stream_reader *r = container_of(s, struct stream_reader, source);
    if (r->state == READER_OPEN)
        async_cancel(&r->location.async);
    r->drain_end = -1;
}

static int settle(struct message_source *s, struct message_ref ref, enum message_outcome outcome)
{
    struct stream_reader *r = container_of(s, struct stream_reader, source);
    (void)ref, (void)outcome;
    if (s->has_credit)
        return 0;
    r->unsettled--;
    wake(r);
    return 0;
}

static bool close_source(struct message_source *s, struct source_req *req, source_cb cb)
{
    struct stream_reader *r = container_of(s, struct stream_reader, source);
    (void)req, (void)cb;
    stop(r);
    list_remove(&r->node);
    id_lists_remove(&r->router->stream_readers_by_source, r->source_id, &r->in_source);
    source_release(s);
    r->is_closed = true;
    if (!r->is_running)
        destroy(r);
    return false;
}

static const struct source_type reader_type = {wake_source, begin_drain, settle, close_source};

/* ---- the interface ---- */

bool queue_is_stream(const struct session *session, uint64_t queue_id)
{
    const struct queue_meta *q =
        metadata_queue_by_id(router_metadata(session->service->queue_router), queue_id);
    return q != NULL && q->storage == QUEUE_STREAM;
}

/* The id stays zero if there is none, which the first run reports. The topic is read with the node's rights,
 * so a client must not reach an internal one. */
static void find_topic(struct stream_reader *r)
{
    const struct metadata *m = router_metadata(r->router);
    const struct queue_meta *stream = metadata_queue_by_id(m, r->options.queue_id);
    const struct topic_meta *topic = r->options.topic != NULL ? metadata_topic(m, r->options.topic) : NULL;
    r->source_id = topic != NULL ? topic->partitions[0].raft_group_id : r->options.queue_id;
    if (topic != NULL && (!topic->internal || topic_holds_events(topic)))
        memcpy(r->topic_id, topic->id, sizeof r->topic_id);
    else if (stream != NULL)
        memcpy(r->topic_id, stream->topic_id, sizeof r->topic_id);
}

struct message_source *stream_reader_open(const struct session *session,
                                          const struct stream_reader_options *options)
{
    struct stream_reader *r = memory_alloc(sizeof *r);
    *r = (struct stream_reader){
        .router = session->service->queue_router,
        .session = session,
        .options = *options,
        .source = {&reader_type, session->service->env, options->data, .has_credit = options->has_credit},
        .wait = {on_page, &r->topic_session},
        .pace.owner = turn_owner_of(session->account)};
    session_init_charged(&r->topic_session, session);
    r->options.name = memory_strdup(options->name);
    r->options.topic = options->topic != NULL ? memory_strdup(options->topic) : NULL;
    if (!r->router->is_stopped)
        find_topic(r);
    r->id = ++r->router->last_id;
    list_push(&r->router->stream_readers, &r->node);
    id_lists_push(&r->router->stream_readers_by_source, r->source_id, &r->in_source);
    if (options->start == STREAM_START_AGE) {
        r->options.start = STREAM_START_TIME;
        r->options.start_at = max_i64(cluster_wall_ms(session->service->cluster) - options->start_at, 0);
    }
    r->denial = source_admit(&r->source, session, sizeof *r + options->filter_bytes);
    if (r->denial != NULL)
        r->status = ERR_OVERLOADED;
    wake(r);
    return &r->source;
}

int64_t stream_reader_offset(const struct message_source *reader)
{
    ASSERT(reader->type == &reader_type);
    return container_of(reader, struct stream_reader, source)->offset;
}

/* ---- monitoring ---- */

struct slowest_reader {
    uint64_t raft_group_id;
    struct group_position position;
    UT_hash_handle hh;
};

static void note_position(struct slowest_reader **table, const struct stream_reader *r)
{
    const struct topic_meta *topic =
        r->state == READER_OPEN ? metadata_topic_by_id(router_metadata(r->router), r->topic_id) : NULL;
    if (topic == NULL || r->options.partition >= topic->partition_count)
        return;
    uint64_t id = topic->partitions[r->options.partition].raft_group_id;
    struct slowest_reader *slowest;
    HASH_FIND(hh, *table, &id, sizeof id, slowest);
    if (slowest == NULL) {
        slowest = memory_alloc(sizeof *slowest);
        *slowest =
            (struct slowest_reader){id, .position = {topic, r->options.partition, .committed = r->offset}};
        HASH_ADD(hh, *table, raft_group_id, sizeof id, slowest);
    }
    slowest->position.committed = min_i64(slowest->position.committed, r->offset);
}

void stream_readers_each_position(const struct service *s,
                                  void (*each)(void *data, const char *group,
                                               const struct group_position *position),
                                  void *data)
{
    struct slowest_reader *table = NULL, *slowest, *next;
    LIST_FOR_EACH (node, &s->queue_router->stream_readers)
        note_position(&table, LIST_ITEM(node, struct stream_reader, node));
    HASH_ITER (hh, table, slowest, next) {
        char group[256]; /* The monitor omits groups with longer names. */
        snprintf(group, sizeof group, "readers:%s:%.200s", NODE_LABEL(cluster_self(s->cluster)),
                 slowest->position.topic->name);
        each(data, group, &slowest->position);
        HASH_DEL(table, slowest);
        free(slowest);
    }
}

/* Runs the calls of share sessions. A fetch polls in rounds. Each round divides the remaining records and
 * bytes among partitions that have reported work, so a member never leases more than it has asked for. */
#include "node/frontend/kafka/share/share_call.h"
#include "node/env/limit_usage.h"
#include "node/frontend/kafka/share/share_session.h"
#include "node/service/data/fetch.h"
#include "node/service/groups/member_rules.h"
#include "node/service/groups/share_queues.h"
#include "proto/error.h"
#include "proto/group_limits.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"

enum {
    CHECK_INTERVAL_MS = 250, /* A waiting call checks its leaders, queues and rights this often. */
    COMMIT_WAIT_MS = 5000,   /* After the wait for records, a call waits this long for its commits. */
    POLLS_PER_ROUND = 16,
    LEASE_WAIT_DIVISOR = 10, /* Records spend at most this fraction of their lease waiting for `min_bytes`. */
};

static void on_task(struct env_task *task);

static struct env *env_of(const struct share_call *call)
{
    return call->client->service->env;
}

static void wake(struct share_call *call)
{
    env_defer(env_of(call), &call->task, on_task);
}

static void on_reader_changed(void *data)
{
    struct share_session *s = data;
    if (s->call != NULL)
        wake(s->call);
}

static void limit_wait(struct share_call *call, uint64_t wait_ms)
{
    uint64_t until_ns = env_now_ns(env_of(call)) + wait_ms * NS_PER_MS;
    if (until_ns < call->wait_until_ns)
        call->wait_until_ns = until_ns;
}

/* ---- leaders, queues and rights ---- */

static int authorize_group(struct share_call *call)
{
    return authorize_again(call->client, &call->group_access, ACL_READ, ACL_GROUP, call->group);
}

/* A partition without a queue has no records yet: this node's metadata can be behind the coordinator's. */
static void resolve_partition(struct share_call *call, struct share_partition *p)
{
    const struct queue_meta *q;
    p->status = share_queue_resolve(call->client, call->group, &p->id, &p->access, &p->route, &q);
    /* The other errors wait, because the client could only repeat its request. */
    if (p->is_fetched && (p->route.kind == ROUTE_REMOTE || p->status == ERR_TOPIC_DENIED))
        limit_wait(call, 0);
    if (q == NULL)
        return;
    if (q->settings.lease_ms > 0 && (call->lease_ms == 0 || q->settings.lease_ms < call->lease_ms))
        call->lease_ms = q->settings.lease_ms;
    if (p->reader == NULL && p->is_fetched && call->max_records > 0)
        p->reader =
            share_reader_open(&call->session->client, q, p->id.index, on_reader_changed, call->session);
}

static void resolve(struct share_call *call)
{
    call->status = authorize_group(call);
    LIST_FOR_EACH (node, &call->session->partitions)
        resolve_partition(call, share_partition_of(node));
}

/* ---- results ---- */

static int compare_results(const void *a, const void *b)
{
    const struct share_result *x = a, *y = b;
    int order = memcmp(x->id.topic, y->id.topic, sizeof x->id.topic);
    return order != 0 ? order : (x->id.index > y->id.index) - (x->id.index < y->id.index);
}

static struct share_result result_of(const struct share_partition *p)
{
    struct share_result result = {
        .id = p->id, .route = p->route, .status = p->status, .ack_status = p->ack_status};
    if (p->reader != NULL && result.status == 0)
        result.status = p->reader->status;
    if (p->reader != NULL && result.ack_status == 0)
        result.ack_status = p->reader->ack_status;
    return result;
}

/* Moves as many of the partition's records to the result as fit, and returns their size. As in Kafka's
 * fetches (KIP-74), the first record of a response may exceed the limit, so that the member makes progress.
 */
static size_t take_records(struct share_session *s, const struct share_partition *p,
                           struct share_result *result, size_t used_bytes, size_t max_bytes)
{
    share_reader_separate(p->reader);
    share_reader_trim(p->reader, max_bytes - used_bytes, used_bytes == 0);
    size_t size_bytes = p->reader->size_bytes;
    s->all->fetched_records += p->reader->records;
    share_reader_take(p->reader, result);
    return size_bytes;
}

static void collect_results(struct share_call *call, size_t max_bytes)
{
    struct share_session *s = call->session;
    struct bytes results = {0};
    size_t size_bytes = 0;
    struct list *passed_over = NULL; /* The first partition that had records, of which none fit. */
    LIST_FOR_EACH (node, &s->partitions) {
        const struct share_partition *p = share_partition_of(node);
        struct share_result result = result_of(p);
        bool has_records = p->reader != NULL && result.status == 0 && p->reader->records > 0;
        if (has_records && size_bytes < max_bytes)
            size_bytes += take_records(s, p, &result, size_bytes, max_bytes);
        if (has_records && result.run_count == 0 && passed_over == NULL)
            passed_over = node;
        s->all->failed_acks += result.ack_status != 0;
        if (p->entry != NULL || result.run_count > 0 ||
            (call->is_fetch && p->is_fetched && result.status != 0))
            bytes_append(&results, &result, sizeof result);
    }
    /* The next response begins with that partition. Otherwise a large record might never fit. */
    while (passed_over != NULL && list_first(&s->partitions) != passed_over) {
        struct list *first = list_first(&s->partitions);
        list_remove(first);
        list_push(&s->partitions, first);
    }
    call->results = (struct share_result *)results.data;
    call->result_count = results.size / sizeof *call->results;
    if (call->result_count > 1)
        qsort(call->results, call->result_count, sizeof *call->results, compare_results);
    if (size_bytes > 0)
        call->throttle_ms = session_charge(&s->client, QUOTA_FETCH, 0); /* The receivers have charged it. */
}

static void free_results(struct share_result *results, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        for (size_t k = 0; k < results[i].run_count; k++)
            slice_unref(&results[i].runs[k].bytes);
        free(results[i].runs);
    }
    free(results);
}

/* Completes the results with up to `max_bytes` of records, and schedules the callback. It may destroy the
 * session. */
static void finish(struct share_call *call, size_t max_bytes)
{
    struct share_session *s = call->session;
    if (call->status == 0)
        collect_results(call, max_bytes);
    share_session_end_call(s);
    if (call->epoch == SHARE_EPOCH_CLOSE || call->status != 0)
        share_session_destroy(s);
    call->session = NULL;
    env_timer_stop(env_of(call), &call->check);
    wake(call);
}

/* ---- fetching ---- */

struct progress {
    size_t records, size_bytes;
    size_t pollable; /* The number of partitions. */
    bool is_polling, is_acknowledging, has_last_attempt, has_deleted_queue;
};

static bool can_poll(const struct share_partition *p)
{
    return p->is_fetched && p->status == 0 && p->reader != NULL && share_reader_can_poll(p->reader);
}

static struct progress progress_of(const struct share_session *s)
{
    struct progress sum = {0};
    LIST_FOR_EACH (node, &s->partitions) {
        const struct share_partition *p = share_partition_of(node);
        if (p->reader == NULL)
            continue;
        sum.records += p->reader->records;
        sum.size_bytes += p->reader->size_bytes;
        sum.pollable += can_poll(p);
        sum.has_last_attempt |= p->reader->has_last_attempt;
        sum.has_deleted_queue |= p->is_fetched && p->reader->status == ERR_UNKNOWN_QUEUE;
        sum.is_polling |= p->reader->is_polling && p->status == 0;
        sum.is_acknowledging |= p->reader->ack_status == ERR_OUTCOME_UNKNOWN;
    }
    return sum;
}

/* Each poll costs a commit, so a partition with a backlog gets all that it can fill, and the partitions take
 * turns from one round to the next. */
static void start_round(struct share_call *call, const struct progress *done)
{
    struct list *partitions = &call->session->partitions;
    size_t records = call->max_records - done->records, size_bytes = call->max_bytes - done->size_bytes;
    size_t polls = min_size(done->pollable, POLLS_PER_ROUND);
    for (struct list *node = list_first(partitions), *next; polls > 0 && records > 0 && size_bytes > 0;
         node = next) {
        struct share_partition *p = share_partition_of(node);
        next = node->next;
        if (!can_poll(p))
            continue;
        size_t share = (records + polls - 1) / polls;
        if (p->reader->backlog > share)
            share = min_size(p->reader->backlog, records);
        size_t share_bytes = (size_bytes * share + records - 1) / records;
        share_reader_poll(p->reader, (uint32_t)share, share_bytes);
        records -= share;
        size_bytes -= share_bytes;
        polls--;
        list_remove(node);
        list_push(partitions, node);
    }
}

static void on_check(struct env_timer *timer)
{
    struct share_call *call = container_of(timer, struct share_call, check);
    resolve(call);
    wake(call);
}

static void schedule_check(struct share_call *call, uint64_t latest_ns)
{
    uint64_t now_ns = env_now_ns(env_of(call));
    if (call->check_at_ns <= now_ns)
        call->check_at_ns = now_ns + CHECK_INTERVAL_MS * NS_PER_MS;
    env_timer_start(env_of(call), &call->check, min_size(call->check_at_ns, latest_ns) - now_ns, on_check);
}

static void advance(struct share_call *call)
{
    struct progress done = progress_of(call->session);
    if (done.has_last_attempt || done.records >= call->max_records || done.size_bytes >= call->min_bytes ||
        call->status != 0 || done.has_deleted_queue)
        limit_wait(call, 0);
    if (done.records > 0 && call->lease_ms > 0)
        limit_wait(call, min_size((uint64_t)call->lease_ms / LEASE_WAIT_DIVISOR, call->max_wait_ms));

    uint64_t now_ns = env_now_ns(env_of(call));
    uint64_t give_up_ns = call->wait_until_ns + COMMIT_WAIT_MS * NS_PER_MS;
    if (now_ns < call->wait_until_ns) {
        if (!done.is_polling)
            start_round(call, &done);
        schedule_check(call, call->wait_until_ns);
    } else if ((done.is_polling || done.is_acknowledging) && now_ns < give_up_ns) {
        schedule_check(call, give_up_ns);
    } else {
        resolve(call);
        finish(call, session_is_connected(call->client) ? call->max_bytes : 0);
    }
}

static void on_task(struct env_task *task)
{
    struct share_call *call = container_of(task, struct share_call, task);
    if (call->session != NULL) {
        advance(call);
        return;
    }
    struct share_result *results = call->results; /* The callback may free the call. */
    size_t count = call->result_count;
    call->cb(call, call->status);
    free_results(results, count);
}

/* ---- starting ---- */

static bool has_acks(const struct share_entry *entry)
{
    return entry->ack_count > 0 || entry->is_malformed;
}

static void acknowledge(struct share_partition *p)
{
    if (p->entry == NULL || !has_acks(p->entry) || p->ack_status != 0)
        return;
    if (p->entry->is_malformed)
        p->ack_status = ERR_INVALID_ARGUMENT;
    else if (p->reader == NULL || p->route.kind == ROUTE_UNKNOWN)
        p->ack_status = p->status != 0 ? p->status : ERR_LEASE_LOST;
    else
        share_reader_acknowledge(p->reader, p->entry);
}

static int reject(struct share_call *call, int status, const char *message)
{
    call->message = message;
    return status;
}

static int check_call(struct share_call *call)
{
    if (call->group == NULL || call->group[0] == '\0' || strlen(call->group) > GROUP_NAME_MAX)
        return reject(call, ERR_INVALID_ARGUMENT, "the group id is missing or too long");
    int denial = authorize_group(call);
    if (denial != 0)
        return denial;
    if (call->member == NULL || !member_id_is_valid(call->member))
        return reject(call, ERR_INVALID_ARGUMENT, "the member id is missing, too long or not printable");
    if (call->epoch != SHARE_EPOCH_OPEN)
        return 0;
    if (!call->is_fetch)
        return reject(call, ERR_FENCED_EPOCH, "only a fetch can open a share session");
    for (size_t i = 0; i < call->entry_count; i++)
        if (has_acks(&call->entries[i]))
            return reject(call, ERR_INVALID_ARGUMENT,
                          "a fetch that opens a share session cannot acknowledge");
    return 0;
}

static int enter_session(struct share_sessions *all, struct share_call *call)
{
    struct share_session *s = share_session_find(all, call);
    bool opens = call->epoch == SHARE_EPOCH_OPEN;
    if (s != NULL && !opens && call->epoch != SHARE_EPOCH_CLOSE && call->epoch != s->next_epoch)
        return reject(call, ERR_FENCED_EPOCH, "the share session has another epoch; open a new one");
    if (s != NULL && s->call != NULL) {
        finish(s->call, 0);
        s = share_session_find(all, call);
    }
    if (s == NULL && !opens)
        return reject(call, ERR_NOT_FOUND, "this node has no such share session; open a new one");
    if (opens && (s = share_session_open(all, call)) == NULL)
        return reject(call, ERR_OVERLOADED, limit_last_message(call->client->service->env));
    if (!share_session_update(s, call)) {
        const char *message = limit_last_message(call->client->service->env);
        share_session_destroy(s);
        return reject(call, ERR_OVERLOADED, message);
    }
    s->next_epoch = call->epoch == INT32_MAX ? 1 : call->epoch + 1;
    s->call = call;
    call->session = s;
    return 0;
}

static void apply_limits(struct share_call *call)
{
    call->max_records =
        call->epoch == SHARE_EPOCH_CLOSE ? 0 : (uint32_t)min_size(call->max_records, PREFETCH_MAX);
    call->max_bytes = min_size(min_size(call->max_bytes, FETCH_MAX_BYTES), session_fetch_limit(call->client));
    if (call->max_bytes == 0)
        call->max_bytes = 1;
    call->min_bytes = min_size(call->min_bytes, call->max_bytes);
    call->wait_until_ns = UINT64_MAX;
    limit_wait(call, call->client->service->draining ? 0 : call->max_wait_ms);
}

void share_call_start(struct share_sessions *all, const struct session *client, struct share_call *call,
                      void (*cb)(struct share_call *call, int status))
{
    call->client = client;
    call->cb = cb;
    wake(call);
    call->status = check_call(call);
    if (call->status == 0)
        call->status = enter_session(all, call);
    all->rejected_calls += call->status == ERR_OVERLOADED;
    if (call->status != 0)
        return;
    apply_limits(call);
    resolve(call);
    LIST_FOR_EACH (node, &call->session->partitions)
        acknowledge(share_partition_of(node));
    struct progress done = progress_of(call->session);
    start_round(call, &done);
}

/* ---- ending ---- */

void share_call_expire(struct share_call *call)
{
    limit_wait(call, 0);
    wake(call);
}

void share_call_stop(struct share_call *call)
{
    if (call->session != NULL)
        finish(call, 0);
    env_task_stop(env_of(call), &call->task);
    free_results(call->results, call->result_count);
}

void share_sessions_end(struct list *owner)
{
    while (!list_empty(owner)) {
        struct share_session *s = LIST_ITEM(list_first(owner), struct share_session, owner_node);
        if (s->call != NULL)
            finish(s->call, 0);
        else
            share_session_destroy(s);
    }
}

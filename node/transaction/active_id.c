/* Executes the requests and timers of one transactional id.
 *
 * Each run applies all waiting requests to a copy of the state. If the copy has changed, one record stores
 * it, and the requests complete when that record commits. Requests that arrive meanwhile share the next
 * record. */
#include "node/transaction/internal.h"

#include "node/base/assert.h"
#include "node/cluster/clock/timekeeper.h"
#include "node/cluster/controller/producer_ids.h"
#include "node/cluster/role/role.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/partition/extension.h"
#include "node/partition/producers/own_id.h"
#include "node/security/fair_pool.h"
#include "node/security/user_tag.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdlib.h>

enum {
    /* The Complete state is stored only after this delay. A busy producer begins its next transaction
     * earlier, and that record replaces it. Without either, the next coordinator resends the markers. */
    COMPLETE_DELAY_MS = 100,
    RETRY_DELAY_MS = 100,
    ROLE_CHECK_MS = 1000,  /* Interval at which an unfinished id checks whether the cluster accepts writes. */
    CLOCK_CHECK_MS = 1000, /* Interval at which an inherited transaction is compared with the wall clock. */
    /* A node counts as silent much earlier, but a short stall should not fail its clients' commits. */
    SILENCE_MS = 2000,
};

static void run(struct active_id *a);

static struct env *env_of(const struct active_id *a)
{
    return a->coordinator->runtime->options.env;
}

static bool is_primary(const struct active_id *a)
{
    return cluster_role(a->coordinator->runtime->cluster) == ROLE_PRIMARY;
}

static void on_task(struct env_task *task)
{
    run(container_of(task, struct active_id, task));
}

static void run_soon(struct active_id *a)
{
    env_defer(env_of(a), &a->task, on_task);
}

static void on_timer(struct env_timer *timer)
{
    run_soon(container_of(timer, struct active_id, timer));
}

static void run_after(struct active_id *a, uint64_t delay_ns)
{
    env_timer_start(env_of(a), &a->timer, delay_ns, on_timer);
}

/* ---- requests ---- */

static void dequeue(struct coordinator_req *req)
{
    env_timer_stop(env_of(req->queued_at), &req->timer);
    list_remove(&req->node);
    req->queued_at = NULL;
}

static void dequeue_all(struct active_id *a, struct list *to)
{
    while (!list_empty(&a->queue)) {
        struct coordinator_req *req = LIST_ITEM(list_first(&a->queue), struct coordinator_req, node);
        dequeue(req);
        list_push(to, &req->node);
    }
}

static void complete(struct coordinator_req *req, int error)
{
    if (error != 0)
        req->result = (struct transaction_result){.status = error};
    req->cb(req, req->result.status);
}

void coordinator_reqs_complete(struct list *requests, int error)
{
    while (!list_empty(requests)) {
        struct coordinator_req *req = LIST_ITEM(list_first(requests), struct coordinator_req, node);
        list_remove(&req->node);
        complete(req, error);
    }
}

static void on_wait_limit(struct env_timer *timer)
{
    struct coordinator_req *req = container_of(timer, struct coordinator_req, timer);
    int error = ERR_LEADER_NOT_AVAILABLE;
    if (!is_primary(req->queued_at))
        error = ERR_NOT_PRIMARY;
    else if (transaction_is_ending(&req->queued_at->current))
        error = ERR_TRANSACTION_ENDING;

    dequeue(req);
    complete(req, error);
}

void transaction_coordinator_submit(struct transaction_coordinator *c, const char *transactional_id,
                                    struct coordinator_req *req, uint64_t wait_ms,
                                    void (*cb)(struct coordinator_req *req, int status))
{
    struct active_id *a = active_id_wake(c, transactional_id);
    a->is_abandoned = false;
    req->cb = cb;
    req->queued_at = a;
    req->event.has_decided = false;
    list_push(&a->queue, &req->node);
    env_timer_start(env_of(a), &req->timer, wait_ms * NS_PER_MS, on_wait_limit);
}

bool coordinator_req_try_stop(struct coordinator_req *req)
{
    if (req->queued_at == NULL)
        return false;
    dequeue(req);
    return true;
}

/* ---- markers ---- */

static void on_markers_written(void *data)
{
    struct active_id *a = data;
    struct transaction_event event = {.kind = TRANSACTION_EVENT_MARKERS_WRITTEN};
    struct transaction_context context = {.now_ms = partition_time_ms(a->coordinator->replica->partition)};
    a->markers = NULL;
    if (!transaction_step(&a->current, &event, &context).changed)
        return;
    histogram_record(&a->coordinator->runtime->stats.markers_ns, env_now_ns(env_of(a)) - a->since_ns);
    a->complete_due_ns = env_now_ns(env_of(a)) + COMPLETE_DELAY_MS * NS_PER_MS;
    run_soon(a);
}

static void send_markers(struct active_id *a, const struct transaction *t, int64_t decision)
{
    ASSERT(transaction_is_ending(t));
    const struct marker marker = {.producer_id = t->marked.id,
                                  .producer_epoch = t->marked.epoch,
                                  .commits = t->state == TRANSACTION_PREPARE_COMMIT,
                                  .coordinator_epoch = (int32_t)a->coordinator->term,
                                  .decision = decision};
    if (a->markers != NULL)
        marker_job_stop(a->markers);
    a->markers = marker_job_start(&a->coordinator->runtime->markers, &marker, t->creator, t->partitions,
                                  t->partition_count, on_markers_written, a);
}

/* Adopts the committed state, and sends the markers if it is a decision. */
static void load(struct active_id *a)
{
    const struct id_entry *entry = id_table_find(&a->coordinator->replica->table, a->id);
    transaction_close(&a->current);
    a->complete_due_ns = 0;
    if (entry != NULL) {
        transaction_copy(&a->current, &entry->transaction);
        a->since_ns = entry->since_ns;
    }
    if (entry != NULL && transaction_is_ending(&a->current))
        send_markers(a, &a->current, entry->offset);
}

/* ---- writes ---- */

/* A record that is being replicated. It may complete after the coordinator has stopped. */
struct id_write {
    struct outbox_req outbox;
    struct active_id *active; /* NULL after the coordinator has stopped. */
    struct list requests;
    struct id_usage growth;
    enum transaction_outcome outcome;
};

static void record_outcome(struct active_id *a, enum transaction_outcome outcome)
{
    struct transaction_runtime *runtime = a->coordinator->runtime;
    char id[256];
    runtime->stats.outcomes[outcome]++;
    histogram_record(&runtime->stats.open_ns, env_now_ns(env_of(a)) - a->since_ns);
    a->is_inherited = false;
    if (outcome != OUTCOME_ABORTED_BY_TIMEOUT)
        return;
    LOG_LIMITED(&runtime->log_limit, env_now_ms(env_of(a)), "", runtime->options.logger, LOG_INFO,
                "aborted a transaction after its timeout",
                "transactional_id=%s producer_id=%" PRId64 " timeout_ms=%" PRId32 " partitions=%zu",
                logger_quote(id, sizeof(id), a->id), a->current.producer.id, a->current.timeout_ms,
                a->current.partition_count);
}

static int status_for_requests(int write_status)
{
    if (write_status == 0 || write_status == ERR_NOT_PRIMARY)
        return write_status;
    bool is_deposed = write_status == ERR_NOT_LEADER || write_status == ERR_OUTCOME_UNKNOWN;
    return is_deposed ? ERR_NOT_LEADER : ERR_LEADER_NOT_AVAILABLE;
}

static void on_stored(struct outbox_req *outbox, int status, const char *message)
{
    struct id_write *w = container_of(outbox, struct id_write, outbox);
    struct active_id *a = w->active;
    (void)message;
    if (a != NULL) {
        ASSERT(a->write == w && a->allocation == NULL);
        a->write = NULL;
        id_usage_subtract(&a->coordinator->reserved, w->growth);
    }
    if (a != NULL && status == 0) {
        if (w->outcome != OUTCOME_UNDECIDED)
            record_outcome(a, w->outcome);
        load(a);
        run_soon(a);
    } else if (a != NULL) {
        /* A waiting request may depend on the lost change. If the outcome is unknown, the term has ended. */
        dequeue_all(a, &w->requests);
        env_task_stop(env_of(a), &a->task);
        run_after(a, RETRY_DELAY_MS * NS_PER_MS);
    }

    coordinator_reqs_complete(&w->requests, status_for_requests(status));
    free(w);
}

static size_t excess(size_t value, size_t base)
{
    return value > base ? value - base : 0;
}

static struct id_usage committed_usage(const struct active_id *a)
{
    const struct id_entry *entry = id_table_find(&a->coordinator->replica->table, a->id);
    return entry != NULL ? id_usage_of(a->id, &entry->transaction) : (struct id_usage){0};
}

/* The changes and results of one run. */
struct round {
    struct transaction next;
    struct transaction_context context;
    struct list requests; /* The requests that have a result. */
    enum transaction_outcome outcome;
    bool changed;
    bool needs_producer_id;
};

static void store(struct active_id *a, struct round *r)
{
    struct transaction_replica *replica = a->coordinator->replica;
    struct id_usage before = committed_usage(a), after = id_usage_of(a->id, &r->next);
    struct id_write *w = a->write = memory_zalloc(sizeof(*w));
    w->active = a;
    w->outcome = r->outcome;
    w->growth = (struct id_usage){excess(after.ids, before.ids), excess(after.unfinished, before.unfinished),
                                  excess(after.bytes, before.bytes),
                                  excess(after.partition_bytes, before.partition_bytes)};
    id_usage_add(&a->coordinator->reserved, w->growth);
    list_move(&r->requests, &w->requests);

    struct bytes value;
    bytes_init(&value);
    if (transaction_exists(&r->next))
        id_table_encode_value(&r->next, &value);
    outbox_add_one(&replica->outbox, a->id, strlen(a->id), value.data, value.size, &w->outbox, on_stored);
    bytes_close(&value);
    if (r->outcome != OUTCOME_UNDECIDED && env_sabotaged(env_of(a), SABOTAGE_MARKERS_BEFORE_DECISION))
        send_markers(a, &r->next, partition_end_offset(replica->partition));
}

/* ---- results without a change ---- */

struct confirmation {
    struct read_index_req read;
    struct list requests;
};

static void on_confirmed(struct read_index_req *read, int status)
{
    struct confirmation *c = container_of(read, struct confirmation, read);
    coordinator_reqs_complete(&c->requests, status == 0 ? 0 : ERR_NOT_LEADER);
    free(c);
}

/* Completes the requests once the leadership is confirmed. That may be before this function returns. */
static void confirm(struct partition *p, struct list *requests)
{
    struct confirmation *c = memory_zalloc(sizeof(*c));
    list_move(requests, &c->requests);
    int status = raft_group_read_index(partition_group(p), &c->read, on_confirmed);
    if (status != 0)
        on_confirmed(&c->read, status);
}

/* ---- producer ids ---- */

struct id_allocation {
    struct cluster_op op;
    struct active_id *active; /* NULL after the coordinator has stopped. */
};

static void on_allocated(struct cluster_op *op)
{
    struct id_allocation *allocation = container_of(op, struct id_allocation, op);
    struct active_id *a = allocation->active;
    if (a != NULL) {
        ASSERT(a->allocation == allocation && a->write == NULL);
        a->allocation = NULL;
        int64_t flag = transactional_id_is_own(a->id) ? PRODUCER_ID_OWN : 0;
        a->unused_producer_id = op->status == 0 ? op->producer_id + flag : -1;
        run_after(a, op->status == 0 ? 0 : RETRY_DELAY_MS * NS_PER_MS);
    }
    free(allocation);
}

static void allocate_producer_id(struct active_id *a)
{
    a->allocation = memory_zalloc(sizeof(*a->allocation));
    a->allocation->active = a;
    cluster_new_producer_id(a->coordinator->runtime->cluster, &a->allocation->op, on_allocated);
}

/* ---- time ---- */

/* Returns the time that a transaction has left because the id is a node's own, and that node's process has
 * exited or is silent. A wrong result only costs a rollback. */
static int64_t remaining_by_node_ms(const struct active_id *a)
{
    if (!transactional_id_is_own(a->id))
        return INT64_MAX;
    const struct rpc *rpc = a->coordinator->runtime->options.rpc;
    uint32_t node_id = (uint32_t)strtoul(a->id + strlen(OWN_TRANSACTIONAL_ID_PREFIX), NULL, 10);
    uint64_t session = rpc_peer_session(rpc, node_id);
    if (session != 0 && rpc_session_has_ended(rpc, node_id, session))
        return 0;
    if (!rpc_peer_is_silent(rpc, node_id))
        return INT64_MAX;
    return SILENCE_MS - (int64_t)(env_now_ms(env_of(a)) - rpc_peer_received_ms(rpc, node_id));
}

/* Each replica measures the timeout on its monotonic clock, from the moment at which it applied the
 * transaction's first record. That is never too early, and an election does not restart it. A replica that
 * was down or behind learns of the transaction late, so it also uses the wall clock if it can trust it. */
int64_t active_id_remaining_ms(const struct active_id *a)
{
    const struct partition *p = a->coordinator->replica->partition;
    const struct transaction *t = &a->current;
    if (producer_serial(t->producer.id) < cluster_restored_producer_id(a->coordinator->runtime->cluster))
        return 0; /* It can never commit, and blocks readers. */
    int64_t elapsed_ms = (int64_t)((env_now_ns(env_of(a)) - a->since_ns) / NS_PER_MS);
    if (a->is_inherited && t->start_time_trusted) {
        /* The cluster time differs between nodes, and runs fast while a node corrects it. */
        int64_t by_wall_ms = partition_time_ms(p) - t->start_time_ms - CLOCK_PRECISION_MS;
        if (by_wall_ms > elapsed_ms && partition_clock_trusted(p))
            elapsed_ms = by_wall_ms;
    }
    return min_i64(t->timeout_ms - elapsed_ms, remaining_by_node_ms(a));
}

/* Starts the timer for the id's next event of its own. Returns false if the id has nothing left to do. */
static bool schedule(struct active_id *a)
{
    if (!is_primary(a)) {
        run_after(a, ROLE_CHECK_MS * NS_PER_MS);
    } else if (a->current.state == TRANSACTION_ONGOING) {
        int64_t delay_ms = active_id_remaining_ms(a);
        if (a->is_inherited && delay_ms > CLOCK_CHECK_MS)
            delay_ms = CLOCK_CHECK_MS;
        run_after(a, delay_ms > 0 ? (uint64_t)delay_ms * NS_PER_MS : 0);
    } else if (a->complete_due_ns != 0) {
        run_after(a, a->complete_due_ns - env_now_ns(env_of(a)));
    }
    return transaction_is_unfinished(&a->current) || a->complete_due_ns != 0;
}

/* ---- runs ---- */

/* Returns a quarter of the table's memory. The ids may take three, and the partitions of transactions one.
 * The limits are separate, so that existing ids keep working if memory-bytes is lowered. */
static uint64_t quarter_bytes(const struct transaction_coordinator *c)
{
    const struct topic_meta *topic = transaction_runtime_topic(c->runtime);
    const struct transaction_runtime_options *o = &c->runtime->options;
    return o->tables_bytes / (topic != NULL ? topic->partition_count : o->topic_partitions) / 4;
}

/* The rest of the table lets existing ids run transactions when no new id fits. */
static uint64_t table_bytes_for_ids(const struct transaction_coordinator *c)
{
    return limit_value(c->runtime->options.env, LIMIT_TRANSACTION_TABLE_BYTES) / 5 * 4;
}

static uint64_t id_bytes_max(const struct transaction_coordinator *c)
{
    return limit_configure(c->runtime->options.env, LIMIT_TRANSACTIONAL_ID_BYTES,
                           min_u64(3 * quarter_bytes(c), table_bytes_for_ids(c)));
}

static double fraction_of(const struct transaction_coordinator *c, struct id_usage usage)
{
    double ids = (double)usage.ids / c->runtime->options.ids_max,
           bytes = (double)(usage.bytes - usage.partition_bytes) / (double)id_bytes_max(c);
    return ids > bytes ? ids : bytes;
}

double transaction_coordinator_fullness(const struct transaction_coordinator *c)
{
    return fraction_of(c, c->replica->table.usage);
}

static struct id_usage created_usage(const struct transaction_coordinator *c, uint64_t creator)
{
    struct id_usage total = {0};
    for (const struct id_entry *e = c->replica->table.entries; e != NULL; e = e->hh.next)
        if (e->transaction.creator == creator)
            id_usage_add(&total, id_usage_of(e->id, &e->transaction));
    return total;
}

double transaction_coordinator_created_ids(const struct transaction_coordinator *c, uint64_t creator)
{
    return fraction_of(c, created_usage(c, creator));
}

double transaction_coordinator_created_open(const struct transaction_coordinator *c, uint64_t creator)
{
    return (double)created_usage(c, creator).unfinished / c->runtime->options.open_max;
}

double transaction_coordinator_id_cost(const struct transaction_coordinator *c, const char *transactional_id)
{
    return fraction_of(c, (struct id_usage){.ids = 1, .bytes = ID_OVERHEAD_BYTES + strlen(transactional_id)});
}

/* Returns true if the id may add to a limit of which the other ids use `used`. A batch can begin a
 * transaction and add partitions without a session, so the share of the id's creator is checked here. */
static bool has_space(const struct active_id *a, enum limit_id limit, uint64_t value, uint64_t used)
{
    struct env *env = a->coordinator->runtime->options.env;
    uint64_t capacity = limit_configure(env, limit, value);
    if (used >= capacity || used < fair_share(capacity, 0, true) || a->current.creator == 0 ||
        !limit_has_shares(env))
        return used < capacity;
    struct id_usage created = created_usage(a->coordinator, a->current.creator);
    bool is_count = limit == LIMIT_OPEN_TRANSACTIONS;
    uint64_t own = min_u64(is_count ? created.unfinished : created.partition_bytes, used);
    if (own < fair_share(capacity, used - own, true))
        return true;
    char user[USER_TAG_TEXT_SIZE];
    limit_share_reached(env, is_count ? LIMIT_OPEN_TRANSACTIONS : LIMIT_TRANSACTION_PARTITION_BYTES,
                        user_tag_format(a->current.creator, user));
    return false;
}

static struct transaction_context context_of(const struct active_id *a)
{
    const struct transaction_coordinator *c = a->coordinator;
    const struct transaction_runtime_options *o = &c->runtime->options;
    struct id_usage others = c->replica->table.usage;
    id_usage_add(&others, c->reserved);
    id_usage_subtract(&others, committed_usage(a));
    int64_t now_ms = partition_time_ms(c->replica->partition);
    bool has_all_ids = others.ids >= limit_configure(o->env, LIMIT_TRANSACTIONAL_IDS, o->ids_max);
    return (struct transaction_context){
        .now_ms = now_ms,
        .clock_trusted = partition_clock_trusted(c->replica->partition),
        .unused_producer_id = a->unused_producer_id,
        .recovered_producer_id = metadata_recovered_producer_id(cluster_metadata(c->runtime->cluster)),
        .restored_producer_id = cluster_restored_producer_id(c->runtime->cluster),
        .partitions_max = o->partitions_max,
        .env = o->env,
        .has_all_ids = has_all_ids,
        .may_create = !has_all_ids && others.bytes < table_bytes_for_ids(c) &&
                      others.bytes - others.partition_bytes < id_bytes_max(c),
        .may_begin = has_space(a, LIMIT_OPEN_TRANSACTIONS, o->open_max, others.unfinished),
        .may_grow = others.bytes < limit_value(o->env, LIMIT_TRANSACTION_TABLE_BYTES),
        .is_short_of_memory =
            !has_space(a, LIMIT_TRANSACTION_PARTITION_BYTES, quarter_bytes(c), others.partition_bytes),
        .accepts_zombies = env_sabotaged(o->env, SABOTAGE_ZOMBIE_ACCEPTED),
        .keeps_epoch = env_sabotaged(o->env, SABOTAGE_EPOCH_KEPT),
    };
}

static struct transaction_result apply_event(struct round *r, struct transaction_event *event)
{
    struct transaction_result result = transaction_step(&r->next, event, &r->context);
    r->changed |= result.changed;
    r->needs_producer_id = result.progress == TRANSACTION_AWAIT_PRODUCER_ID;
    if (result.outcome != OUTCOME_UNDECIDED)
        r->outcome = result.outcome;
    return result;
}

static bool may_expire(const struct active_id *a)
{
    return a->is_abandoned ? transaction_exists(&a->current) && !transaction_is_unfinished(&a->current)
                           : transaction_coordinator_may_expire(a->coordinator, &a->current);
}

static void apply_time(struct active_id *a, struct round *r)
{
    if (a->current.state == TRANSACTION_ONGOING && (a->is_abandoned || active_id_remaining_ms(a) <= 0)) {
        (void)apply_event(r, &(struct transaction_event){.kind = TRANSACTION_EVENT_TIMEOUT});
    } else if (a->complete_due_ns != 0) {
        r->changed = env_now_ns(env_of(a)) >= a->complete_due_ns;
    } else if (list_empty(&a->queue) && may_expire(a)) {
        (void)apply_event(r, &(struct transaction_event){.kind = TRANSACTION_EVENT_EXPIRE});
        a->coordinator->runtime->stats.expired_ids++;
    }
}

/* While a transaction is ending, every request that would change the state waits. The requests that overtake
 * them therefore change nothing. */
static void apply_requests(struct active_id *a, struct round *r)
{
    for (struct list *node = list_first(&a->queue), *next; node != &a->queue && !r->needs_producer_id;
         node = next) {
        struct coordinator_req *req = LIST_ITEM(node, struct coordinator_req, node);
        next = node->next;
        req->result = apply_event(r, &req->event);
        if (req->result.progress == TRANSACTION_RESPOND) {
            dequeue(req);
            list_push(&r->requests, &req->node);
        }
    }
}

static void run(struct active_id *a)
{
    struct partition *partition = a->coordinator->replica->partition;
    if (a->write != NULL || a->allocation != NULL)
        return;
    if (partition_leader_term(partition) != a->coordinator->term) {
        run_after(a, RETRY_DELAY_MS * NS_PER_MS); /* The coordinator is about to be stopped. */
        return;
    }
    struct round r = {.context = context_of(a)};
    transaction_copy(&r.next, &a->current);
    list_init(&r.requests);
    if (is_primary(a))
        apply_time(a, &r);
    apply_requests(a, &r);
    a->unused_producer_id = r.context.unused_producer_id;
    if (r.changed)
        store(a, &r);
    else if (r.needs_producer_id)
        allocate_producer_id(a);
    else if (!schedule(a))
        active_id_destroy(a, &r.requests);
    transaction_close(&r.next);
    if (!list_empty(&r.requests))
        confirm(partition, &r.requests);
}

/* ---- creation ---- */

struct active_id *active_id_find(const struct transaction_coordinator *c, const char *id)
{
    struct active_id *a;
    HASH_FIND_STR(c->active, id, a);
    return a;
}

struct active_id *active_id_wake(struct transaction_coordinator *c, const char *id)
{
    struct active_id *a = active_id_find(c, id);
    if (a == NULL) {
        size_t size = strlen(id);
        a = memory_zalloc(sizeof(*a) + size + 1);
        memcpy(a->id, id, size);
        a->coordinator = c;
        a->unused_producer_id = -1;
        list_init(&a->queue);
        HASH_ADD_KEYPTR(hh, c->active, a->id, size, a);
        load(a);
        /* The coordinator that begins a transaction keeps its id active until the end. */
        a->is_inherited = a->current.state == TRANSACTION_ONGOING;
        if (a->markers != NULL && env_sabotaged(env_of(a), SABOTAGE_MARKERS_NOT_RESENT)) {
            marker_job_stop(a->markers);
            on_markers_written(a);
        }
    }
    run_soon(a);
    return a;
}

void active_id_destroy(struct active_id *a, struct list *abandoned)
{
    dequeue_all(a, abandoned);
    if (a->write != NULL)
        a->write->active = NULL;
    if (a->allocation != NULL)
        a->allocation->active = NULL;
    if (a->markers != NULL)
        marker_job_stop(a->markers);
    env_task_stop(env_of(a), &a->task);
    env_timer_stop(env_of(a), &a->timer);
    HASH_DEL(a->coordinator->active, a);
    transaction_close(&a->current);
    free(a);
}

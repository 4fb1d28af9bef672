#include "node/service/storage_quota.h"
#include "node/base/hash.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/changes.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/env/sabotage.h"
#include "node/partition/partition.h"
#include "node/queue/runtime.h"
#include "node/session/access.h"
#include "node/session/author.h"
#include "node/session/authorize.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>

enum {
    TICK_MS = 250,
    /* A node reports this soon after it has admitted 1/HURRY_SHARE of a user's free space. */
    HURRY_MS = 10,
    HURRY_SHARE = 16,
    US_PER_LOG = 10, /* Lengthens both intervals, so that measuring takes a small share of the loop. */
    /* Readers' holds end when this part of a quota is left, which must last until retention has run. */
    HEADROOM_DIVISOR = 8,
    OVERDRAFT_TURN_MS = 500, /* Longer than the time between two attempts of a move. */
    REPORT_TIMEOUT_MS = 2000,
    REPORT_ROW_SIZE =
        16, /* A report's payload has the id and the bytes of each log, as two big-endian numbers. */
};

/* Marks the bytes of a row whose sender does not lead the log. */
#define SIZE_IS_RELAYED (UINT64_C(1) << 63)
/* Marks those of the log that its account's `is_overdrawn` refers to. */
#define SIZE_IS_OVERDRAWN (UINT64_C(1) << 62)

struct account {
    char *user;
    uint64_t used_bytes;
    uint64_t admitted_bytes;              /* By this node since its last report. */
    uint64_t moved_bytes, moves_began_ms; /* The moves that this node has admitted since that time. */
    uint64_t overdrawn_log_id;            /* The last log that has taken a move beyond the ceiling. */
    bool is_overdrawn;                    /* It has not been empty since. */
    size_t logs, unknown_logs;
    UT_hash_handle hh;
};

struct sized_log {
    uint64_t id;                 /* A queue log's id, which for a partition is that of its Raft group. */
    struct account *accounts[3]; /* Its owner's, that of the owner's scope if it has a quota, and NULL. */
    uint64_t bytes;
    bool is_known;
    uint64_t changed; /* The tick in which this node measured a new size, or 0 if it does not lead the log. */
    struct list in_changes; /* In `changes` unless `changed` is 0. */
    UT_hash_handle hh;
};

struct quota_recipient {
    uint32_t node_id;
    uint64_t session; /* The process that has every change up to the tick `sent`. */
    uint64_t sent;
    bool is_sending, is_abandoned;
    struct rpc_request request;
    UT_hash_handle hh;
};

struct storage_quotas {
    struct service *service;
    struct account *accounts;
    struct sized_log *logs;
    struct quota_recipient *recipients;
    struct list changes; /* The logs that this node leads, in the order of `changed`. */
    uint64_t ticks;
    /* How far the table has followed the metadata. */
    uint64_t version, change_cursor, quota_changes;
    struct env_timer timer;
    bool is_hurried;

    uint64_t rejections, rejected_ms;
    char rejection[192];
    struct log_limit rejection_log;
    struct metric rejections_metric, fullest_metric;
};

static const struct metadata *metadata_of(const struct storage_quotas *q)
{
    return cluster_metadata(q->service->cluster);
}

/* ---- the table ---- */

static void set_bytes(struct sized_log *log, uint64_t bytes)
{
    for (struct account **a = log->accounts; *a != NULL; a++) {
        (*a)->used_bytes += bytes - log->bytes;
        (*a)->unknown_logs -= !log->is_known;
        if (bytes == 0 && (*a)->overdrawn_log_id == log->id)
            (*a)->is_overdrawn = false;
    }
    log->bytes = bytes;
    log->is_known = true;
}

/* Makes the next reports include the log, or with `is_led` false omit it. */
static void set_changed(struct storage_quotas *q, struct sized_log *log, bool is_led)
{
    if (log->changed != 0)
        list_remove(&log->in_changes);
    log->changed = is_led ? q->ticks + 1 : 0;
    if (is_led)
        list_push(&q->changes, &log->in_changes);
}

static void set_overdrawn(const struct sized_log *log)
{
    for (struct account *const *a = log->accounts; *a != NULL; a++) {
        (*a)->overdrawn_log_id = log->id;
        (*a)->is_overdrawn = true;
    }
}

/* Returns the account, with one more log of unknown size. */
static struct account *join_account(struct storage_quotas *q, const char *user)
{
    struct account *a;
    HASH_FIND_STR(q->accounts, user, a);
    if (a == NULL) {
        a = memory_zalloc(sizeof *a);
        a->user = memory_strdup(user);
        HASH_ADD_KEYPTR(hh, q->accounts, a->user, strlen(a->user), a);
    }
    a->logs++;
    a->unknown_logs++;
    return a;
}

static void leave_account(struct storage_quotas *q, struct account *a)
{
    if (--a->logs > 0)
        return;
    HASH_DEL(q->accounts, a);
    free(a->user);
    free(a);
}

static void remove_log(struct storage_quotas *q, struct sized_log *log)
{
    set_bytes(log, 0);
    set_changed(q, log, false);
    for (struct account **a = log->accounts; *a != NULL; a++)
        leave_account(q, *a);
    HASH_DEL(q->logs, log);
    free(log);
}

static bool is_account_of(const struct account *a, const char *user)
{
    return a == NULL ? user == NULL : user != NULL && strcmp(a->user, user) == 0;
}

/* Returns the log's row, which it adds or moves to the owner's accounts if necessary. */
static struct sized_log *log_of(struct storage_quotas *q, uint64_t id, const char *owner)
{
    const struct quota_meta *common = metadata_scope_quota(metadata_of(q), QUOTA_STORAGE, owner);
    const char *scope = common != NULL ? common->entity.user : NULL;
    struct sized_log *log, former = {0};
    HASH_FIND(hh, q->logs, &id, sizeof id, log);
    if (log != NULL && is_account_of(log->accounts[0], owner) && is_account_of(log->accounts[1], scope))
        return log;
    if (log != NULL) {
        former = *log;
        remove_log(q, log);
    }
    log = memory_alloc(sizeof *log);
    *log = (struct sized_log){.id = id, .accounts = {join_account(q, owner)}};
    if (scope != NULL)
        log->accounts[1] = join_account(q, scope);
    HASH_ADD(hh, q->logs, id, sizeof id, log);
    if (former.is_known)
        set_bytes(log, former.bytes);
    return log;
}

/* What the metadata has about a log. */
struct log_facts {
    const char *owner;
    uint64_t limit_bytes; /* 0 if the log does not exist, or no quota applies. */
    unsigned replicas;
};

static struct log_facts facts_of(const struct metadata *m, uint64_t id)
{
    struct log_facts facts = {.replicas = 1};
    const struct partition_meta *partition;
    if ((id & QUEUE_LOG_TRANSIENT) != 0) {
        const struct queue_meta *queue = metadata_queue_by_id(m, id & ~QUEUE_LOG_TRANSIENT);
        facts.owner = queue != NULL ? queue->user : NULL;
    } else {
        const struct topic_meta *topic = metadata_topic_by_group(m, id, &partition);
        if (topic == NULL)
            return facts;
        facts.owner = metadata_topic_owner(m, topic);
        facts.replicas = partition_target(partition).count;
    }
    facts.limit_bytes = metadata_storage_quota(m, facts.owner);
    return facts;
}

/* ---- following the metadata ---- */

/* Adds, moves or removes the log's row. Its size is reported again, because another node may have dropped it
 * while the log briefly had an owner without a quota. */
static void follow_log(void *data, uint64_t id)
{
    struct storage_quotas *q = data;
    const struct log_facts facts = facts_of(metadata_of(q), id);
    struct sized_log *log;
    if (facts.limit_bytes != 0) {
        log = log_of(q, id, facts.owner);
        set_changed(q, log, log->changed != 0);
        return;
    }
    HASH_FIND(hh, q->logs, &id, sizeof id, log);
    if (log != NULL)
        remove_log(q, log);
}

static void follow_partitions(struct storage_quotas *q, const struct topic_meta *topic)
{
    for (uint32_t i = 0; i < topic->partition_count; i++)
        follow_log(q, topic->partitions[i].raft_group_id);
}

static void follow_topic(void *data, const struct topic_meta *topic)
{
    struct storage_quotas *q = data;
    for (uint32_t i = 0; i < topic->partition_count; i++)
        if (topic->changed_entirely > q->version || topic->partitions[i].changed > q->version)
            follow_log(q, topic->partitions[i].raft_group_id);
}

/* The private topic and the inbox belong to the queue's owner, and do not count as changed with it. */
static void follow_queue(void *data, uint64_t queue_id)
{
    struct storage_quotas *q = data;
    const struct metadata *m = metadata_of(q);
    const struct queue_meta *queue = metadata_queue_by_id(m, queue_id);
    if (queue == NULL || queue->storage == QUEUE_TRANSIENT)
        follow_log(q, QUEUE_LOG_TRANSIENT | queue_id);
    else if (queue->storage != QUEUE_ATTACHED)
        follow_partitions(q, metadata_topic_by_id(m, queue->topic_id));
    else if (queue_input_log_id(m, queue, 0) != 0)
        follow_log(q, queue_input_log_id(m, queue, 0));
}

static void list_topic(void *data, const struct topic_meta *topic)
{
    follow_partitions(data, topic);
}

static void list_queue(void *data, const struct queue_meta *queue)
{
    if (queue->storage == QUEUE_TRANSIENT)
        follow_log(data, QUEUE_LOG_TRANSIENT | queue->id);
}

static void follow_everything(struct storage_quotas *q)
{
    const struct metadata *m = metadata_of(q);
    struct sized_log *log, *next;
    HASH_ITER (hh, q->logs, log, next)
        if (facts_of(m, log->id).limit_bytes == 0)
            remove_log(q, log);
    if (metadata_has_storage_quotas(m)) {
        metadata_each_stored_topic(m, list_topic, q);
        metadata_each_queue(m, list_queue, q);
    }
    for (struct quota_recipient *r = q->recipients; r != NULL; r = r->hh.next)
        r->sent = 0;
}

/* Makes the table have exactly the logs whose owners have a quota. The metadata has no index by owner, so a
 * quota that is added or removed costs a pass over all logs. */
static void follow_metadata(struct storage_quotas *q)
{
    const struct metadata *m = metadata_of(q);
    const struct change_visitor visitor = {follow_queue, follow_log};
    if (metadata_read_changes(m, &q->change_cursor, visitor, q) &&
        q->quota_changes == metadata_storage_quota_changes(m))
        metadata_each_changed_topic(m, q->version, follow_topic, q);
    else
        follow_everything(q);
    q->version = metadata_version(m);
    q->quota_changes = metadata_storage_quota_changes(m);
}

/* ---- measuring and reporting ---- */

/* Returns the size of one replica, or -1 if this node does not lead the log. */
static int64_t measure(const struct service *s, uint64_t id)
{
    if ((id & QUEUE_LOG_TRANSIENT) != 0)
        return queue_runtime_spilled_bytes(s->queue_runtime, id);
    const struct partition *p = broker_partition(s->broker, id);
    if (p == NULL || !raft_group_is_ready_leader(partition_group(p)))
        return -1;
    /* A batch that was charged must not vanish from the sum while it waits for the disk. */
    return (int64_t)max_u64(partition_retained_bytes(p), partition_in_flight_bytes(p));
}

static void update(struct storage_quotas *q, struct sized_log *log)
{
    int64_t size = measure(q->service, log->id);
    uint64_t bytes = size > 0 ? (uint64_t)size * facts_of(metadata_of(q), log->id).replicas : 0;
    if (size < 0) {
        set_changed(q, log, false);
    } else if (log->changed == 0 || bytes != log->bytes) {
        set_changed(q, log, true);
        set_bytes(log, bytes);
    }
}

static void on_reported(struct rpc_request *req, int status, const struct rpc_received *response)
{
    struct quota_recipient *r = container_of(req, struct quota_recipient, request);
    (void)response;
    r->is_sending = false;
    if (r->is_abandoned)
        free(r);
    else if (status != 0)
        r->sent = 0;
}

static void put_row(struct bytes *rows, const struct sized_log *log)
{
    const bool is_overdrawn = log->accounts[0]->is_overdrawn && log->accounts[0]->overdrawn_log_id == log->id;
    bytes_put_u64(rows, log->id);
    bytes_put_u64(rows, log->bytes | (log->changed == 0 ? SIZE_IS_RELAYED
                                      : is_overdrawn    ? SIZE_IS_OVERDRAWN
                                                        : 0));
}

static void report_to(struct storage_quotas *q, uint32_t node_id)
{
    struct rpc *rpc = q->service->rpc;
    struct quota_recipient *r;
    struct bytes rows = {0};
    HASH_FIND(hh, q->recipients, &node_id, sizeof node_id, r);
    if (r == NULL) {
        r = memory_zalloc(sizeof *r);
        r->node_id = node_id;
        HASH_ADD(hh, q->recipients, node_id, sizeof node_id, r);
    }
    if (r->is_sending)
        return;
    if (r->session != rpc_peer_session(rpc, node_id))
        r->sent = 0;
    r->session = rpc_peer_session(rpc, node_id);
    for (struct list *node = list_last(&q->changes); node != &q->changes; node = node->prev) {
        const struct sized_log *log = LIST_ITEM(node, struct sized_log, in_changes);
        if (log->changed <= r->sent)
            break;
        put_row(&rows, log);
    }
    /* A node that has restarted would otherwise not count a log whose leader is down. */
    for (const struct sized_log *log = q->logs; r->sent == 0 && log != NULL; log = log->hh.next)
        if (log->changed == 0 && log->is_known)
            put_row(&rows, log);
    if (rows.size == 0)
        return;
    struct slice payload = slice_copy(rows.data, rows.size);
    r->is_sending = rpc_request_send(rpc, &r->request, node_id, RPC_REQUEST_LOG_SIZES,
                                     &(struct rpc_body){.payload = &payload, .payload_count = 1},
                                     REPORT_TIMEOUT_MS, on_reported) == 0;
    if (r->is_sending)
        r->sent = q->ticks;
    bytes_close(&rows);
}

/* After an error, the sender repeats all of its sizes. This node's metadata may have caught up by then. */
static void on_report(void *data, struct rpc_call *call, const struct rpc_received *request)
{
    struct storage_quotas *q = data;
    const struct slice *rows = &request->payload;
    int status = rows->size % REPORT_ROW_SIZE == 0 ? 0 : ERR_PROTOCOL;
    for (size_t at = 0; status != ERR_PROTOCOL && at < rows->size; at += REPORT_ROW_SIZE) {
        uint64_t id = load_be64(rows->data + at), bytes = load_be64(rows->data + at + 8);
        struct log_facts facts = facts_of(metadata_of(q), id);
        if (facts.limit_bytes == 0) {
            status = ERR_NOT_FOUND;
        } else if (measure(q->service, id) < 0) { /* A former leader's report may arrive late. */
            struct sized_log *log = log_of(q, id, facts.owner);
            if ((bytes & SIZE_IS_OVERDRAWN) != 0)
                set_overdrawn(log);
            if ((bytes & SIZE_IS_RELAYED) == 0 || !log->is_known)
                set_bytes(log, bytes & ~(SIZE_IS_RELAYED | SIZE_IS_OVERDRAWN));
        }
    }
    rpc_respond(call, status, NULL);
}

static void on_tick(struct env_timer *timer);

static void start_timer(struct storage_quotas *q, uint64_t delay_ms)
{
    env_timer_start(q->service->env, &q->timer,
                    delay_ms * NS_PER_MS + HASH_COUNT(q->logs) * US_PER_LOG * UINT64_C(1000), on_tick);
}

static void on_tick(struct env_timer *timer)
{
    struct storage_quotas *q = container_of(timer, struct storage_quotas, timer);
    struct cluster *cluster = q->service->cluster;
    follow_metadata(q);
    for (struct sized_log *log = q->logs; log != NULL; log = log->hh.next)
        update(q, log);
    for (struct account *a = q->accounts; a != NULL; a = a->hh.next)
        a->admitted_bytes = 0;
    q->ticks++;
    for (unsigned i = 0; q->logs != NULL && i < cluster_peer_count(cluster); i++) {
        uint32_t node_id = cluster_peer_at(cluster, i).id;
        if (node_id != cluster_self(cluster) && cluster_node_alive(cluster, node_id))
            report_to(q, node_id);
    }
    q->is_hurried = false;
    if (metadata_has_storage_quotas(metadata_of(q)))
        start_timer(q, TICK_MS);
}

void storage_quotas_review(struct service *s)
{
    struct storage_quotas *q = s->storage_quotas;
    if (q != NULL && !env_timer_running(&q->timer))
        start_timer(q, 0);
}

/* ---- admission ---- */

static int reject(struct storage_quotas *q, const struct account *a, uint64_t limit_bytes,
                  struct error *error)
{
    const struct service *s = q->service;
    char user[2 * USER_NAME_MAX];
    snprintf(q->rejection, sizeof q->rejection,
             "the storage quota of user '%.32s' is reached: %" PRIu64 " of %" PRIu64
             " bytes in all replicas; trim its topics or consume its queues",
             a->user, a->used_bytes, limit_bytes);
    q->rejections++;
    q->rejected_ms = env_now_ms(s->env);
    LOG_LIMITED(&q->rejection_log, q->rejected_ms, a->user, s->logger, LOG_WARN,
                "a storage quota rejects messages", "user=%s used_bytes=%" PRIu64 " limit_bytes=%" PRIu64,
                logger_quote(user, sizeof user, a->user), a->used_bytes, limit_bytes);
    return error_set(error, ERR_STORAGE_QUOTA_EXCEEDED, "%s", q->rejection);
}

/* Tombstones and moves free space later, so they may exceed the limit. They have ceilings too, because a key
 * can hold data, and an exchange or an attached queue makes dead letters without freeing as much. */
static uint64_t ceiling_of(uint64_t limit_bytes, enum batch_purpose purpose)
{
    if (purpose == BATCH_ADDS || limit_bytes > UINT64_MAX / 3)
        return limit_bytes;
    /* A full queue keeps its segment until its last message has moved, and each letter gets headers. */
    return purpose == BATCH_MOVES ? 3 * limit_bytes : limit_bytes + limit_bytes / 4;
}

/* Returns the log's account that has the least space for this purpose, and stores its limit. */
static struct account *tightest_account(const struct storage_quotas *q, const struct sized_log *log,
                                        enum batch_purpose purpose, uint64_t *limit_bytes)
{
    struct account *own = log->accounts[0], *scope = log->accounts[1];
    *limit_bytes = metadata_storage_quota(metadata_of(q), own->user);
    if (scope == NULL)
        return own;
    uint64_t scope_bytes = metadata_storage_quota(metadata_of(q), scope->user);
    if ((double)ceiling_of(*limit_bytes, purpose) - (double)own->used_bytes <
        (double)ceiling_of(scope_bytes, purpose) - (double)scope->used_bytes)
        return own;
    *limit_bytes = scope_bytes;
    return scope;
}

/* Waiting letters may hold the very space that they wait for, so an empty log takes a move beyond the
 * ceiling. Only one does at a time, because an exchange can copy a letter into any number of empty queues. */
static bool may_overdraw(const struct storage_quotas *q, const struct account *a, const struct sized_log *log)
{
    struct cluster *cluster = q->service->cluster;
    const unsigned nodes = cluster_peer_count(cluster);
    if (log->bytes > 0 || a->is_overdrawn)
        return false;
    /* The nodes take turns to choose the next one, so that each has received the others' reports. */
    return a->overdrawn_log_id == log->id || nodes < 2 ||
           cluster_peer_at(cluster,
                           (unsigned)((uint64_t)cluster_time_ms(cluster) / OVERDRAFT_TURN_MS % nodes))
                   .id == cluster_self(cluster);
}

/* The copies of a letter reach all nodes at the same time, and delay their reports. Beyond its first move in
 * TICK_MS, a node therefore admits only its share of the free space. */
static bool exceeds_share(const struct storage_quotas *q, const struct account *a, uint64_t bytes,
                          uint64_t ceiling_bytes)
{
    uint64_t nodes = cluster_peer_count(q->service->cluster);
    return a->moved_bytes > 0 &&
           a->used_bytes + nodes * (a->moved_bytes + bytes) > ceiling_bytes + a->moved_bytes;
}

int storage_quota_admit(void *service, uint64_t log_id, enum batch_purpose purpose, size_t size,
                        struct error *error)
{
    const struct service *s = service;
    struct storage_quotas *q = s->storage_quotas;
    if (q == NULL || !metadata_has_storage_quotas(metadata_of(q)) ||
        env_sabotaged(s->env, SABOTAGE_STORAGE_QUOTA_IGNORED))
        return 0;
    struct log_facts facts = facts_of(metadata_of(q), log_id);
    /* A transient queue needs no disk space while it fits into memory. */
    bool is_transient = (log_id & QUEUE_LOG_TRANSIENT) != 0;
    if (facts.limit_bytes == 0 || (is_transient && measure(s, log_id) <= 0))
        return 0;
    uint64_t bytes = (uint64_t)size * facts.replicas;
    struct sized_log *log = log_of(q, log_id, facts.owner);
    struct account *a = tightest_account(q, log, purpose, &facts.limit_bytes);
    if (log->changed == 0 || a->used_bytes + bytes > facts.limit_bytes) {
        follow_metadata(q); /* The user may just have deleted something. */
        update(q, log = log_of(q, log_id, facts.owner));
        a = tightest_account(q, log, purpose, &facts.limit_bytes);
    }
    uint64_t ceiling_bytes = ceiling_of(facts.limit_bytes, purpose);
    if (env_now_ms(s->env) - a->moves_began_ms >= TICK_MS) {
        a->moves_began_ms = env_now_ms(s->env);
        a->moved_bytes = 0;
    }
    if (a->used_bytes + bytes > ceiling_bytes) {
        if (purpose != BATCH_MOVES || !may_overdraw(q, a, log))
            return reject(q, a, facts.limit_bytes, error);
        set_overdrawn(log);
    } else if (purpose == BATCH_MOVES && exceeds_share(q, a, bytes, ceiling_bytes)) {
        return error_set_code(error, ERR_OVERLOADED);
    }
    set_bytes(log, log->bytes + bytes);
    set_changed(q, log, true);
    a->admitted_bytes += bytes;
    a->moved_bytes += purpose == BATCH_MOVES ? bytes : 0;
    if (!q->is_hurried && a->used_bytes + a->admitted_bytes * HURRY_SHARE > ceiling_bytes) {
        q->is_hurried = true;
        start_timer(q, HURRY_MS);
    }
    return 0;
}

/* ---- queries ---- */

bool storage_quota_is_near(struct service *s, uint64_t log_id)
{
    struct storage_quotas *q = s->storage_quotas;
    if (q == NULL)
        return false;
    struct log_facts facts = facts_of(metadata_of(q), log_id);
    if (facts.limit_bytes == 0)
        return false;
    const struct account *a =
        tightest_account(q, log_of(q, log_id, facts.owner), BATCH_ADDS, &facts.limit_bytes);
    return a->used_bytes >= facts.limit_bytes - facts.limit_bytes / HEADROOM_DIVISOR;
}

int64_t storage_quota_used_bytes(const struct service *s, const char *user)
{
    struct storage_quotas *q = s->storage_quotas;
    const struct account *a;
    if (q == NULL)
        return -1;
    follow_metadata(q);
    if (user != NULL) {
        HASH_FIND_STR(q->accounts, user, a);
        return a == NULL ? 0 : a->unknown_logs > 0 ? -1 : (int64_t)a->used_bytes;
    }
    uint64_t most = 0;
    for (a = q->accounts; a != NULL; a = a->hh.next) {
        const struct quota_meta *quota = metadata_quota_for(metadata_of(q), QUOTA_STORAGE, a->user, "");
        if (quota == NULL || quota->entity.user_scope != QUOTA_DEFAULT)
            continue;
        if (a->unknown_logs > 0)
            return -1;
        most = a->used_bytes > most ? a->used_bytes : most;
    }
    return (int64_t)most;
}

const char *storage_quota_last_rejection(const struct service *s, uint64_t window_ms)
{
    const struct storage_quotas *q = s->storage_quotas;
    return q != NULL && q->rejections > 0 && env_now_ms(s->env) - q->rejected_ms < window_ms ? q->rejection
                                                                                             : NULL;
}

static double read_fullest(void *data)
{
    const struct storage_quotas *q = data;
    double fullest = 0;
    for (const struct account *a = q->accounts; a != NULL; a = a->hh.next) {
        uint64_t limit_bytes = metadata_storage_quota(metadata_of(q), a->user);
        if (limit_bytes != 0 && (double)a->used_bytes / (double)limit_bytes > fullest)
            fullest = (double)a->used_bytes / (double)limit_bytes;
    }
    return fullest;
}

/* ---- life cycle ---- */

void storage_quotas_start(struct service *s)
{
    struct storage_quotas *q = s->storage_quotas = memory_zalloc(sizeof *q);
    q->service = s;
    list_init(&q->changes);
    rpc_set_request_handler(s->rpc, RPC_REQUEST_LOG_SIZES, on_report, q);
    metrics_add_counter(s->metrics, &q->rejections_metric, "flotilla_storage_quota_rejections_total",
                        "Batches that a storage quota has rejected.", "", &q->rejections);
    metrics_add_gauge(s->metrics, &q->fullest_metric, "flotilla_storage_quota_fullest_ratio",
                      "The highest share of its storage quota that any user has used.", "", read_fullest, q);
}

void storage_quotas_stop(struct service *s)
{
    struct storage_quotas *q = s->storage_quotas;
    struct quota_recipient *r, *next;
    s->storage_quotas = NULL;
    rpc_set_request_handler(s->rpc, RPC_REQUEST_LOG_SIZES, NULL, NULL);
    env_timer_stop(s->env, &q->timer);
    metrics_remove(&q->rejections_metric);
    metrics_remove(&q->fullest_metric);
    while (q->logs != NULL)
        remove_log(q, q->logs);
    HASH_ITER (hh, q->recipients, r, next) {
        HASH_DEL(q->recipients, r);
        r->is_abandoned = true;
        if (!r->is_sending)
            free(r);
    }
    free(q);
}

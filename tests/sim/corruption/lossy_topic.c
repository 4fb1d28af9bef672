/* Writes, reads and checks the topic of a loss trial; see lossy_topic.h. */
#include "tests/sim/corruption/lossy_topic.h"
#include "node/base/assert.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/service/data/fetch.h"
#include "node/service/data/produce.h"
#include "node/service/queues/consume/leases.h"
#include "node/service/transactions/transactions.h"
#include "proto/marker.h"
#include "proto/util/memory.h"
#include "tests/sim/corruption/loss_trial.h"
#include <inttypes.h>
#include <string.h>

#define QUEUE "lossy-jobs"

enum {
    PRODUCERS = 3, /* The first one has no transactions. */
    RECORDS_MAX = 4,
    VALUE_MAX = 6000,
    RECEIVE_MAX = 8,
    LEASE_MS = 1000,
    TRANSACTION_TIMEOUT_MS = 60000,
};

static uint64_t draw(const struct lossy_topic *t, uint64_t limit)
{
    return sim_random(t->run->sim, limit);
}

static struct partition_id id_of(const struct node_call *c, enum acl_operation operation)
{
    return partition_id_by_name(&c->session, operation, LOSS_TRIAL_TOPIC, strlen(LOSS_TRIAL_TOPIC), 0);
}

/* Returns the node with the ready leader, or any replica if there is none. A replica may have moved to
 * another core. */
static struct sim_node *find_leader(const struct lossy_topic *t)
{
    for (unsigned i = 0; i < t->replica_count; i++) {
        CLUSTER_FOR_EACH_NODE (n, &t->run->cluster) {
            const struct raft_group *g = cluster_replica_on(n, t->raft_group_id);
            if (n->first_core == t->replicas[i]->first_core && g != NULL && raft_group_is_ready_leader(g))
                return n;
        }
    }
    return t->replicas[draw(t, t->replica_count)];
}

static void finish(void *data, int status)
{
    struct node_call *c = data;
    c->is_done = true;
    c->status = status;
}

static void require(struct lossy_topic *t, int status, const char *action)
{
    if (status != 0)
        history_fail(&t->run->history, "no progress: the loss trial cannot %s: %s", action,
                     error_text(status));
}

static void define(struct lossy_topic *t, const char *operation, json_t *arguments)
{
    json_t *body;
    unsigned status = calls_run(t->run, operation, arguments, &body);
    if (status >= 300 && status != 409)
        history_fail(&t->run->history, "%s fails in the loss trial: %s", operation, json_dumps(body, 0));
    json_decref(body);
}

void lossy_topic_create(struct lossy_topic *t, struct run *r, unsigned replica_count)
{
    uint32_t hosts = cluster_members(&r->cluster);
    json_t *ids = json_array();
    t->run = r;
    for (unsigned n = replica_count; n > 0 && hosts != 0; n--) {
        struct sim_node *host = cluster_draw_node(&r->cluster, hosts);
        hosts &= ~cluster_node_bit(host);
        json_array_append_new(ids, json_integer(host->id));
    }
    define(t, "createTopic",
           json_pack("{ss s[{so}] s{ss}}", "name", LOSS_TRIAL_TOPIC, "assignment", "replicas", ids,
                     "settings", "segment.bytes", draw(t, 2) == 0 ? "65536" : "1048576"));
    define(t, "putQueue",
           json_pack("{ss s{ss ss ss ss}}", "queue", QUEUE, "settings", "topic", LOSS_TRIAL_TOPIC, "start",
                     "earliest", "backoff-on", "none", "max-attempts", "none"));
    if (r->history.violation[0] != '\0')
        return;
    const struct metadata *m = cluster_newest_metadata(&r->cluster);
    const struct partition_meta *p = metadata_topic(m, LOSS_TRIAL_TOPIC)->partitions;
    t->raft_group_id = p->raft_group_id;
    for (; t->replica_count < p->replica_count; t->replica_count++)
        t->replicas[t->replica_count] = cluster_node(&r->cluster, p->replicas[t->replica_count]);
    t->queue_id = metadata_queue(m, VHOST_DEFAULT, QUEUE)->id;
}

/* ---- the model ---- */

static void fill_value(unsigned char *value, size_t size, int64_t offset)
{
    for (size_t i = 0; i < size; i++)
        value[i] = (unsigned char)(((uint64_t)offset << 16 | i) * UINT64_C(0x9E3779B97F4A7C15) >> 56);
}

static bool is_visible(const struct lossy_record *r, bool reads_committed)
{
    return r->size > 0 && (!reads_committed || r->transaction == NULL || r->transaction->commits);
}

/* Returns the model of a record that a client has received, or NULL after a violation. */
static struct lossy_record *check_record(struct lossy_topic *t, const struct record *got,
                                         bool reads_committed, const char *client)
{
    unsigned char value[VALUE_MAX];
    struct lossy_record *r = got->offset < t->end_offset ? &t->records[got->offset] : NULL;
    if (r != NULL)
        fill_value(value, r->size, got->offset);
    const char *fault =
        r == NULL || r->size == 0 || got->value_size != r->size || memcmp(got->value, value, r->size) != 0
            ? "a wrong record"
        : !is_visible(r, reads_committed) ? "an aborted record"
        : r->fate == LOSSY_GONE           ? "a record that was given up"
                                          : NULL;
    if (fault != NULL)
        history_fail(&t->run->history, "%s gets %s at offset %" PRId64 " of " LOSS_TRIAL_TOPIC, client, fault,
                     got->offset);
    else
        r->is_read = true;
    return fault == NULL ? r : NULL;
}

/* ---- producers ---- */

struct lossy_producer {
    char name[32]; /* The transactional id, or empty. */
    struct transaction_req req;
    int32_t sequence;
    struct lossy_transaction *open;
};

static void on_coordinator_response(struct transaction_req *req, int status)
{
    finish(req->data, status);
}

static void on_producer_id(struct producer_id_call *call, int status)
{
    finish(call->data, status);
}

static void on_produced(struct produce_call *call, int status)
{
    finish(call->data, status);
}

/* Ends the open transaction, or else initializes the producer. */
static int call_coordinator(struct lossy_topic *t, struct lossy_producer *p)
{
    struct node_call c;
    uint32_t node_id;
    if (!calls_begin(t->run, &c, NULL) || transaction_find_coordinator(&c.session, p->name, &node_id) != 0 ||
        !calls_begin(t->run, &c, cluster_node(&t->run->cluster, node_id)))
        return ERR_LEADER_NOT_AVAILABLE;
    p->req.data = &c;
    if (p->open != NULL)
        transaction_end(&c.session, &p->req, p->open->commits, TRANSACTION_V2, on_coordinator_response);
    else
        transaction_init(&c.session, &p->req, TRANSACTION_TIMEOUT_MS, on_coordinator_response);
    return calls_await(t->run, &c);
}

static int allocate_id(struct lossy_topic *t, struct lossy_producer *p)
{
    struct node_call c;
    struct producer_id_call call = {.data = &c};
    if (!calls_begin(t->run, &c, NULL) || service_new_producer_id(&c.session, &call, on_producer_id) != 0)
        return ERR_LEADER_NOT_AVAILABLE;
    int status = calls_await(t->run, &c);
    p->req.producer_id = call.producer_id;
    p->req.producer_epoch = 0;
    return status;
}

static void repeat(struct lossy_topic *t, struct lossy_producer *p,
                   int (*attempt)(struct lossy_topic *t, struct lossy_producer *p), const char *action)
{
    int status = ERR_TIMED_OUT;
    FOR_STEPS (t->run, RUN_CONVERGE_MS)
        if ((status = attempt(t, p)) == 0)
            break;
    require(t, status, action);
}

static void end_transaction(struct lossy_topic *t, struct lossy_producer *p)
{
    int status = ERR_TIMED_OUT;
    repeat(t, p, call_coordinator, "end a transaction");
    t->records[t->end_offset++] = (struct lossy_record){.transaction = p->open};
    p->open = NULL;
    p->sequence = 0;
    FOR_STEPS (t->run, RUN_CONVERGE_MS) {
        const struct raft_group *g = cluster_replica_on(find_leader(t), t->raft_group_id);
        if (g != NULL && raft_group_is_ready_leader(g) && raft_group_next_offset(g) >= t->end_offset) {
            status = 0;
            break;
        }
    }
    require(t, status, "get a marker written");
}

/* Writes the next records of the model. */
static struct slice build_batch(struct lossy_topic *t, const struct lossy_producer *p, int32_t count)
{
    unsigned char value[VALUE_MAX];
    struct batch_builder builder;
    struct bytes bytes = {0};
    batch_builder_init(&builder);
    for (int64_t offset = t->end_offset; offset < t->end_offset + count; offset++) {
        size_t size = 8 + draw(t, draw(t, 4) == 0 ? VALUE_MAX - 8 : 300);
        t->records[offset] = (struct lossy_record){.size = size, .transaction = p->open};
        fill_value(value, size, offset);
        batch_builder_add(&builder, -1, NULL, 0, value, size, NULL, 0);
    }
    const struct batch_options options = {.producer_id = p->req.producer_id,
                                          .producer_epoch = p->req.producer_epoch,
                                          .base_sequence = p->sequence,
                                          .attributes = p->open != NULL ? BATCH_TRANSACTIONAL : 0};
    ASSERT(batch_builder_finish(&builder, &options, &bytes) == 0);
    struct slice batch = slice_copy(bytes.data, bytes.size);
    bytes_close(&bytes);
    batch_builder_close(&builder);
    return batch;
}

static void produce(struct lossy_topic *t, struct lossy_producer *p)
{
    const int32_t count = 1 + (int32_t)draw(t, RECORDS_MAX);
    int status = ERR_TIMED_OUT;
    struct node_call c;
    struct produce_call call = {0};
    if (p->name[0] != '\0' && p->open == NULL) {
        p->open = memory_alloc(sizeof(*p->open));
        *p->open = (struct lossy_transaction){p->req.producer_id, t->end_offset, draw(t, 2) == 0};
    }
    struct slice batch = build_batch(t, p, count);
    FOR_STEPS (t->run, RUN_CONVERGE_MS) {
        if (!calls_begin(t->run, &c, find_leader(t)))
            continue;
        call = (struct produce_call){.data = &c,
                                     .batch = slice_copy(batch.data, batch.size),
                                     .acks = ACKS_ALL,
                                     .transactional_id = p->open != NULL ? p->name : NULL,
                                     .adds_partition = p->open != NULL};
        partition_call_init(&call.partition, id_of(&c, ACL_WRITE));
        (void)service_produce(&c.session, &call, on_produced);
        status = calls_await(t->run, &c);
        slice_unref(&call.batch);
        if (status == 0)
            break;
    }
    slice_unref(&batch);
    require(t, status, "produce");
    if (status == 0 && call.base_offset != t->end_offset)
        history_fail(&t->run->history,
                     LOSS_TRIAL_TOPIC " continues at offset %" PRId64 " instead of %" PRId64,
                     call.base_offset, t->end_offset);
    t->end_offset += count;
    p->sequence += count;
}

void lossy_topic_write(struct lossy_topic *t, unsigned batches)
{
    struct lossy_producer producers[PRODUCERS] = {0};
    ASSERT(t->end_offset + (batches + PRODUCERS) * (RECORDS_MAX + 1) <= LOSSY_OFFSETS_MAX);
    repeat(t, &producers[0], allocate_id, "get a producer id");
    for (unsigned i = 1; i < PRODUCERS; i++) {
        struct lossy_producer *p = &producers[i];
        snprintf(p->name, sizeof(p->name), LOSS_TRIAL_TOPIC "%u", i);
        p->req =
            (struct transaction_req){.transactional_id = p->name, .producer_id = -1, .producer_epoch = -1};
        repeat(t, p, call_coordinator, "initialize a producer");
    }
    for (bool works = draw(t, 3) != 0; batches > 0; batches--) {
        struct lossy_producer *p = &producers[draw(t, PRODUCERS)];
        produce(t, p);
        if (p->open != NULL && draw(t, 2) == 0)
            end_transaction(t, p);
        if (works && draw(t, 4) == 0)
            lossy_topic_work(t);
    }
    for (unsigned i = 1; i < PRODUCERS; i++)
        if (producers[i].open != NULL)
            end_transaction(t, &producers[i]);
    produce(t, &producers[0]);
}

/* ---- readers ---- */

struct lossy_fetch {
    struct node_call call;
    struct lossy_topic *topic;
    enum lossy_isolation isolation;
    struct fetch_partition partition;
    struct fetch_call fetch;
    size_t listed;                     /* The number of aborted transactions that have begun, */
    bool has_ended[LOSSY_OFFSETS_MAX]; /* and those of them whose producer's abort marker has followed. */
};

static const char *const reader_names[LOSSY_ISOLATIONS] = {
    "a read_uncommitted reader", "a native read_committed reader", "a Kafka read_committed reader"};

static void advance(struct lossy_fetch *f, int64_t to)
{
    struct lossy_topic *t = f->topic;
    for (int64_t *offset = &t->read_offsets[f->isolation]; *offset < to && *offset < t->end_offset;
         ++*offset) {
        const struct lossy_record *r = &t->records[*offset];
        if (r->fate == LOSSY_KEPT && is_visible(r, f->isolation != LOSSY_UNCOMMITTED))
            history_fail(&t->run->history,
                         "%s passes offset %" PRId64 " of " LOSS_TRIAL_TOPIC
                         ", whose loss nobody has accepted",
                         reader_names[f->isolation], *offset);
    }
}

/* Applies the response's list of aborted transactions, as the Java client does. */
static bool is_aborted(struct lossy_fetch *f, const struct batch_header *h, const void *batch)
{
    const struct aborted_transaction *list = f->partition.aborted;
    struct marker marker = {.commits = true};
    bool has_begun = false;
    if (batch_is_marker(h))
        (void)marker_decode(batch, h->size, &marker);
    while (f->listed < f->partition.aborted_count && list[f->listed].first_offset < batch_next_offset(h))
        f->listed++;
    for (size_t i = 0; i < f->listed && batch_is_transactional(h); i++) {
        if (list[i].producer_id == h->producer_id) {
            has_begun |= !f->has_ended[i];
            f->has_ended[i] |= !marker.commits;
        }
    }
    return has_begun;
}

static void read_batch(struct lossy_fetch *f, const struct batch_header *h, const void *batch)
{
    struct batch_reader reader;
    struct record record;
    if (is_aborted(f, h, batch) || batch_is_marker(h) ||
        batch_reader_init(&reader, batch, h->size, BATCH_MAX_SIZE) != 0)
        return;
    while (batch_reader_next(&reader, &record) == 1) {
        if (record.offset < f->topic->read_offsets[f->isolation])
            continue;
        advance(f, record.offset);
        check_record(f->topic, &record, f->isolation != LOSSY_UNCOMMITTED, reader_names[f->isolation]);
        f->topic->read_offsets[f->isolation]++;
    }
    batch_reader_close(&reader);
}

static void on_fetched(struct fetch_call *call, int status)
{
    struct lossy_fetch *f = call->data;
    struct bytes batches = {0};
    struct batch_header h;
    for (unsigned i = 0; i < call->chunk_count; i++) {
        bytes_append(&batches, call->chunks[i].data, call->chunks[i].size);
        slice_unref(&call->chunks[i]);
    }
    for (size_t at = 0; at < batches.size; at += h.size) {
        if (batch_header_decode(batches.data + at, batches.size - at, batches.size - at, &h) != 0 ||
            !batch_crc_ok(batches.data + at, &h)) {
            history_fail(&f->topic->run->history, "%s gets a corrupt batch", reader_names[f->isolation]);
            break;
        }
        read_batch(f, &h, batches.data + at);
    }
    bytes_close(&batches);
    if (status == 0 && f->partition.status == 0)
        advance(f, f->partition.next_offset);
    if (f->partition.status == ERR_OFFSET_OUT_OF_RANGE) /* A client would reset its position. */
        history_fail(&f->topic->run->history, "offset %" PRId64 " of " LOSS_TRIAL_TOPIC " is out of range",
                     f->partition.offset);
    counters_add(f->topic->run->counters, "reads_stopped_at_hole", f->partition.status == ERR_CORRUPT);
    finish(&f->call, status);
}

static void fetch(struct lossy_topic *t, enum lossy_isolation isolation)
{
    struct lossy_fetch f = {.topic = t, .isolation = isolation};
    if (!calls_begin(t->run, &f.call, find_leader(t)))
        return;
    f.partition = (struct fetch_partition){.id = id_of(&f.call, ACL_READ),
                                           .expected_epoch = LEADER_EPOCH_ANY,
                                           .offset = t->read_offsets[isolation],
                                           .max_bytes = (size_t)1024 << draw(t, 10)};
    f.fetch = (struct fetch_call){.data = &f,
                                  .limits = &fetch_no_limits,
                                  .partitions = &f.partition,
                                  .partition_count = 1,
                                  .max_bytes = f.partition.max_bytes,
                                  .isolation = {isolation != LOSSY_UNCOMMITTED, isolation == LOSSY_FILTERED}};
    service_fetch(&f.call.session, &f.fetch, on_fetched);
    calls_await(t->run, &f.call);
}

bool lossy_topic_read(struct lossy_topic *t)
{
    bool is_complete = true;
    for (enum lossy_isolation i = 0; i < LOSSY_ISOLATIONS; i++) {
        if (t->read_offsets[i] < t->end_offset)
            fetch(t, i);
        is_complete &= t->read_offsets[i] == t->end_offset;
    }
    return is_complete;
}

/* ---- the worker ---- */

struct lossy_receive {
    struct node_call call; /* First, for `finish`. */
    struct lossy_topic *topic;
    struct message_ref refs[RECEIVE_MAX];
    struct lossy_record *records[RECEIVE_MAX];
    unsigned count;
};

static bool on_delivery(void *data, const struct delivery *d)
{
    struct lossy_receive *w = data;
    struct lossy_record *r = check_record(w->topic, &d->record, true, "the queue's worker");
    if (r == NULL)
        return false;
    if (r->is_finished && !w->topic->may_repeat_jobs)
        history_fail(&w->topic->run->history,
                     "the finished job at offset %" PRId64 " is delivered again, which no loss has announced",
                     d->record.offset);
    counters_add(w->topic->run->counters, "jobs_repeated_after_loss", r->is_finished);
    r->is_delivered = true;
    w->refs[w->count] = d->ref;
    w->records[w->count++] = r;
    return true;
}

static void acknowledge(struct lossy_receive *w, unsigned i)
{
    struct node_call c;
    const struct lease_settlement s = {
        {w->topic->queue_id, w->refs[i]}, OUTCOME_DONE, .delay_ms = LEASE_FROM_SETTINGS};
    if (calls_begin(w->topic->run, &c, w->call.node) && lease_settle(&c.session, &s, finish, &c) == 0)
        w->records[i]->is_finished |= calls_await(w->topic->run, &c) == 0;
}

bool lossy_topic_work(struct lossy_topic *t)
{
    struct lossy_receive w = {.topic = t};
    struct lease_receive req = {.queue_id = t->queue_id,
                                .max_messages = 1 + (uint32_t)draw(t, RECEIVE_MAX),
                                .max_bytes = 1 << 20,
                                .lease_ms = LEASE_MS,
                                .data = &w,
                                .deliver = on_delivery,
                                .done = finish};
    if (calls_begin(t->run, &w.call, NULL) && lease_receive(&w.call.session, &req) == 0)
        calls_await(t->run, &w.call);
    for (unsigned i = 0; i < w.count; i++)
        acknowledge(&w, i);
    for (const struct lossy_record *r = t->records; r < t->records + t->end_offset; r++)
        if (r->fate == LOSSY_KEPT && is_visible(r, true) && !r->is_delivered)
            return false;
    return true;
}

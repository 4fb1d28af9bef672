/* A transactional producer for tests (see transaction_producer.h). */
#include "tests/unit/support/transaction_producer.h"

#include "node/app/node_internal.h"
#include "node/partition/extension.h"
#include "node/partition/transactions.h"
#include "node/service/data/produce.h"
#include "node/storage/log/log_aborts.h"
#include "node/transaction/runtime.h"

#include "tests/runner/c_test.h"

enum { ATTEMPTS_MAX = 20 };

/* ---- leaders ---- */

static struct partition *replica_on(const struct node *n, const char *topic, uint32_t index)
{
    const struct topic_meta *meta = n != NULL ? metadata_topic(cluster_metadata(n->cluster), topic) : NULL;
    return meta != NULL ? broker_partition(n->broker, meta->partitions[index].raft_group_id) : NULL;
}

static bool find_ready_leader(const struct local_nodes *cluster, const char *topic, uint32_t index,
                              unsigned *leader)
{
    uint64_t highest = 0;
    for (unsigned i = 0; i < cluster->count; i++) {
        const struct partition *p = replica_on(cluster->nodes[i], topic, index);
        if (p != NULL && partition_leader_term(p) > highest) {
            highest = partition_leader_term(p);
            *leader = i;
        }
    }
    return highest > 0;
}

unsigned await_partition_leader(struct local_nodes *cluster, const char *topic, uint32_t index)
{
    unsigned leader = 0;
    AWAIT(find_ready_leader(cluster, topic, index, &leader));
    return leader;
}

unsigned test_producer_coordinator(struct test_producer *p)
{
    const struct partition_meta *meta = NULL;
    unsigned running = 0;
    for (unsigned i = 0; i < p->cluster->count && meta == NULL; i++) {
        if (p->cluster->nodes[i] == NULL)
            continue;
        running = i;
        meta = transaction_runtime_partition(p->cluster->nodes[i]->service.transaction_runtime,
                                             p->req.transactional_id);
    }
    /* Any node can have the topic created. */
    return meta != NULL ? await_partition_leader(p->cluster, TRANSACTIONS_TOPIC, meta->index) : running;
}

static void count_abort(void *data, const struct log_abort *abort)
{
    (void)abort;
    ((struct partition_outcome *)data)->aborts++;
}

struct partition_outcome partition_outcome(struct local_nodes *cluster, const char *topic, uint32_t index)
{
    struct partition *p =
        replica_on(cluster->nodes[await_partition_leader(cluster, topic, index)], topic, index);
    struct partition_outcome outcome = {.high_watermark = partition_high_watermark(p),
                                        .last_stable_offset = partition_last_stable_offset(p)};
    log_each_abort(partition_storage(p), 0, outcome.high_watermark, count_abort, &outcome);
    return outcome;
}

/* ---- calls ---- */

void test_producer_open(struct test_producer *p, struct local_nodes *cluster, const char *transactional_id,
                        enum transaction_protocol protocol)
{
    *p = (struct test_producer){
        .cluster = cluster,
        .protocol = protocol,
        .req = {.transactional_id = transactional_id, .producer_id = -1, .producer_epoch = -1}};
}

const struct session *test_producer_session(struct test_producer *p, unsigned node)
{
    visitor_init(&p->visitor, p->cluster, node, p->user);
    p->outcome = (struct call_outcome){0};
    p->req.data = p;
    return &p->visitor.session;
}

void test_producer_done(struct transaction_req *req, int status)
{
    struct test_producer *p = req->data;
    assert_false(p->outcome.is_done);
    p->outcome = (struct call_outcome){.is_done = true, .status = status};
    if (req->view != NULL) {
        p->view = *req->view;
        p->view.transactional_id = NULL;
        p->view.partitions = NULL;
    }
}

static const struct session *at_coordinator(struct test_producer *p)
{
    return test_producer_session(p, test_producer_coordinator(p));
}

/* Waits for the submitted call, and returns true if it must be submitted again. */
static bool must_retry(struct test_producer *p, unsigned *attempts)
{
    int status = await_call(p->cluster, &p->outcome);
    assert_true(++*attempts < ATTEMPTS_MAX);
    return status == ERR_NOT_LEADER || status == ERR_LEADER_NOT_AVAILABLE || status == ERR_OUTCOME_UNKNOWN;
}

int test_producer_init(struct test_producer *p, int32_t timeout_ms)
{
    unsigned attempts = 0;
    do
        transaction_init(at_coordinator(p), &p->req, timeout_ms, test_producer_done);
    while (must_retry(p, &attempts));
    if (p->outcome.status == 0)
        memset(p->sequences, 0, sizeof(p->sequences));
    return p->outcome.status;
}

int test_producer_add(struct test_producer *p, const char *topic, uint32_t index)
{
    unsigned attempts = 0;
    struct partition_id id;
    int error;
    do {
        const struct session *session = at_coordinator(p);
        id = partition_id_by_name(session, ACL_WRITE, topic, strlen(topic), index);
        error = 0;
        transaction_add_partitions(session, &p->req, &id, &error, 1, test_producer_done);
    } while (must_retry(p, &attempts));
    assert_true(error == 0 || error == p->outcome.status);
    return p->outcome.status;
}

int test_producer_end(struct test_producer *p, bool commits)
{
    unsigned attempts = 0;
    do
        transaction_end(at_coordinator(p), &p->req, commits, p->protocol, test_producer_done);
    while (must_retry(p, &attempts));
    if (p->outcome.status == 0 && p->protocol == TRANSACTION_V2)
        memset(p->sequences, 0, sizeof(p->sequences));
    return p->outcome.status;
}

int test_producer_describe(struct test_producer *p)
{
    unsigned attempts = 0;
    do
        transaction_describe(at_coordinator(p), &p->req, test_producer_done);
    while (must_retry(p, &attempts));
    return p->outcome.status;
}

int test_producer_abort_as_operator(struct test_producer *p)
{
    unsigned attempts = 0;
    do
        transaction_abort(at_coordinator(p), &p->req, test_producer_done);
    while (must_retry(p, &attempts));
    return p->outcome.status;
}

static struct slice build_batch(const struct test_producer *p, int32_t sequence)
{
    const struct batch_options options = {.producer_id = p->req.producer_id,
                                          .producer_epoch = p->req.producer_epoch,
                                          .base_sequence = sequence,
                                          .attributes = BATCH_TRANSACTIONAL};
    struct batch_builder builder;
    struct bytes bytes;
    batch_builder_init(&builder);
    bytes_init(&bytes);
    batch_builder_add(&builder, -1, NULL, 0, "value", 5, p->header, p->header != NULL);
    assert_int_equal(batch_builder_finish(&builder, &options, &bytes), 0);
    struct slice batch = slice_copy(bytes.data, bytes.size);
    bytes_close(&bytes);
    batch_builder_close(&builder);
    return batch;
}

static void on_produced(struct produce_call *call, int status)
{
    *(struct call_outcome *)call->data = (struct call_outcome){.is_done = true, .status = status};
}

int test_producer_send(struct test_producer *p, const char *topic, uint32_t index)
{
    unsigned leader = await_partition_leader(p->cluster, topic, index);
    uint64_t raft_group_id = partition_group_id(replica_on(p->cluster->nodes[leader], topic, index));
    assert_true(raft_group_id < sizeof(p->sequences) / sizeof(p->sequences[0]));
    struct slice batch = build_batch(p, p->sequences[raft_group_id]);
    struct produce_call call;
    unsigned attempts = 0;
    do {
        const struct session *session =
            test_producer_session(p, await_partition_leader(p->cluster, topic, index));
        call = (struct produce_call){.data = &p->outcome,
                                     .batch = batch,
                                     .acks = ACKS_ALL,
                                     .transactional_id = p->req.transactional_id,
                                     .adds_partition = p->protocol == TRANSACTION_V2};
        partition_call_init(&call.partition,
                            partition_id_by_name(session, ACL_WRITE, topic, strlen(topic), index));
        (void)service_produce(session, &call, on_produced);
    } while (must_retry(p, &attempts));
    slice_unref(&batch);
    p->sequences[raft_group_id] += p->outcome.status == 0;
    return p->outcome.status;
}

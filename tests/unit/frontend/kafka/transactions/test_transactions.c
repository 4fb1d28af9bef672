/* Tests Kafka's transaction APIs on one simulated node: both protocol versions, the error codes that clients
 * depend on, offsets in transactions, and the APIs of the tools. */
#include "node/env/limit_usage.h"
#include "node/env/pace.h"
#include "proto/batch.h"
#include "proto/kafka/errors.h"
#include "proto/util/units.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/message_text.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include <stdarg.h>
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { TIMEOUT_MS = 10000, PRODUCE_V1 = 10, PRODUCE_V2 = 12, END_V1 = 4, END_V2 = 5 };

static struct local_nodes cluster;
static struct kafka_client client;
static struct arena arena;
static struct bytes batch;

struct producer {
    long long id;
    int epoch;
    int32_t sequence;
};

/* Sends a request in the notation of message_text.h, and returns the response. */
__attribute__((format(printf, 3, 4))) static void *call(int16_t key, int16_t version, const char *format, ...)
{
    char text[512];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    const struct text_variable variables[] = {{"$BATCH", batch.data, batch.size}, {0}};
    void *response = arena_alloc(&arena, kafka_message_size(KAFKA_RESPONSE, key));
    kafka_client_call(&client, key, version, kafka_request_from_text(&arena, key, version, text, variables),
                      response);
    return response;
}

#define ERROR_OF(API, ...) kafka_response_first_error(KAFKA_API_##API, call(KAFKA_API_##API, __VA_ARGS__))

static void wait_ms(uint64_t ms)
{
    sim_run_for(cluster.sim, ms * NS_PER_MS);
}

static void adjust(struct node_config *config)
{
    config->group_initial_delay_ms = 0;
}

static int start(void **)
{
    arena_init(&arena, 1 << 20);
    bytes_init(&batch);
    local_nodes_open_simulated(&cluster, 1, 1, adjust);
    kafka_client_open(&client, local_nodes_env(&cluster, 0), node_kafka_port(cluster.nodes[0]));
    kafka_client_create_topic(&client, "t", 2, 1);
    /* The first lookup creates __transaction_state and waits for it. */
    assert_int_equal(ERROR_OF(FIND_COORDINATOR, 3, "key=pay key_type=1"), 0);
    return 0;
}

static int stop(void **)
{
    kafka_client_close(&client);
    local_nodes_close(&cluster);
    bytes_close(&batch);
    arena_close(&arena);
    return 0;
}

TEST_FIXTURE(start, stop);

/* ---- the requests of the producer "pay" ---- */

static struct producer init(void)
{
    const struct kafka_init_producer_id_response *r =
        call(KAFKA_API_INIT_PRODUCER_ID, 5, "transactional_id=pay transaction_timeout_ms=%d", TIMEOUT_MS);
    assert_int_equal(r->error_code, 0);
    return (struct producer){.id = r->producer_id, .epoch = r->producer_epoch};
}

#define ADD_FIELDS                                                                                           \
    "v3_and_below_transactional_id=pay v3_and_below_producer_id=%lld v3_and_below_producer_epoch=%d "        \
    "v3_and_below_topics.name=%s v3_and_below_topics.partitions=0"
#define PRODUCER_FIELDS "transactional_id=pay producer_id=%lld producer_epoch=%d "

static int16_t add_partition(const struct producer *p, int16_t version, const char *topic)
{
    return ERROR_OF(ADD_PARTITIONS_TO_TXN, version, ADD_FIELDS, p->id, p->epoch, topic);
}

static int16_t send_record(struct producer *p, int16_t version)
{
    const struct batch_options options = {BATCH_NONE,        0,           p->id,
                                          (int16_t)p->epoch, p->sequence, BATCH_TRANSACTIONAL};
    struct batch_builder builder;
    batch_builder_init(&builder);
    batch_builder_add(&builder, env_wall_ms(cluster.env), "k", 1, "v", 1, NULL, 0);
    bytes_clear(&batch);
    assert_int_equal(batch_builder_finish(&builder, &options, &batch), 0);
    batch_builder_close(&builder);
    int16_t error = ERROR_OF(PRODUCE, version,
                             "transactional_id=pay acks=-1 timeout_ms=9000 topic_data.name=t "
                             "topic_data.partition_data.records=$BATCH");
    p->sequence += error == 0;
    return error;
}

static int16_t commit_offset(const struct producer *p, int16_t version, int offset, const char *member)
{
    return ERROR_OF(TXN_OFFSET_COMMIT, version,
                    PRODUCER_FIELDS "group_id=g topics.name=t topics.partitions.committed_offset=%d %s",
                    p->id, p->epoch, offset, member);
}

/* Ends the transaction and waits for its markers. */
static int16_t end(struct producer *p, int16_t version, bool commits)
{
    const struct kafka_end_txn_response *r =
        call(KAFKA_API_END_TXN, version, PRODUCER_FIELDS "committed=%d", p->id, p->epoch, commits);
    if (r->error_code == 0 && version == END_V2)
        *p = (struct producer){.id = r->producer_id, .epoch = r->producer_epoch};
    wait_ms(100);
    return r->error_code;
}

/* ---- readers ---- */

static const struct kafka_fetch_response_partition *read_committed(void)
{
    const struct kafka_fetch_response *r =
        call(KAFKA_API_FETCH, 12,
             "isolation_level=1 max_bytes=99999 topics.topic=t topics.partitions.partition_max_bytes=99999");
    return &r->responses.items[0].partitions.items[0];
}

static const struct kafka_offset_fetch_response_partition *fetch_offset(bool requires_stable)
{
    const struct kafka_offset_fetch_response *r =
        call(KAFKA_API_OFFSET_FETCH, 7,
             "group_id=g topics.name=t topics.partition_indexes=0 require_stable=%d", requires_stable);
    return &r->topics.items[0].partitions.items[0];
}

/* ---- tests ---- */

TEST(test_new_id_at_the_limit_gets_a_permanent_error)
{
    limit_override(local_nodes_env(&cluster, 0), LIMIT_TRANSACTIONAL_IDS, 1);
    int16_t error = 0;
    for (int i = 0; i < 100 && error == 0; i++)
        error = ERROR_OF(INIT_PRODUCER_ID, 5, "transactional_id=x%d transaction_timeout_ms=9000", i);
    assert_int_equal(error, KAFKA_ERR_POLICY_VIOLATION);
}

TEST(test_version_1_transaction_is_invisible_until_it_ends)
{
    struct producer p = init();
    assert_int_equal(send_record(&p, PRODUCE_V1), KAFKA_ERR_INVALID_TXN_STATE);
    assert_int_equal(end(&p, END_V1, true), KAFKA_ERR_INVALID_TXN_STATE);
    assert_int_equal(add_partition(&p, 3, "t"), 0);
    assert_int_equal(send_record(&p, PRODUCE_V1), 0);
    assert_int_equal(read_committed()->last_stable_offset, 0);
    assert_int_equal(end(&p, END_V1, true), 0);
    assert_int_equal(end(&p, END_V1, true), 0);
    assert_int_equal(end(&p, END_V1, false), KAFKA_ERR_INVALID_TXN_STATE);
    assert_int_equal(send_record(&p, PRODUCE_V1), KAFKA_ERR_INVALID_TXN_STATE);
    assert_int_equal(read_committed()->last_stable_offset, 2);
    assert_int_equal(read_committed()->aborted_transactions.count, 0);
}

TEST(test_version_2_end_starts_new_epoch)
{
    struct producer p = init();
    assert_int_equal(send_record(&p, PRODUCE_V2), 0);
    struct producer late = p;
    assert_int_equal(end(&p, END_V2, false), 0);
    assert_int_equal(p.epoch, late.epoch + 1);
    assert_int_equal(send_record(&late, PRODUCE_V2), KAFKA_ERR_INVALID_PRODUCER_EPOCH);
    assert_int_equal(send_record(&p, PRODUCE_V2), 0);
    assert_int_equal(end(&late, END_V2, false), KAFKA_ERR_PRODUCER_FENCED); /* KAFKA-17754 */
    assert_int_equal(end(&p, END_V2, true), 0);
    const struct kafka_fetch_response_partition *read = read_committed();
    assert_int_equal(read->last_stable_offset, 4);
    assert_int_equal(read->aborted_transactions.count, 1);
    assert_int_equal(read->aborted_transactions.items[0].first_offset, 0);
}

TEST(test_fenced_producer_gets_the_error_of_its_version)
{
    struct producer old = init(), current = init(), stranger = {.id = current.id + 1};
    assert_int_equal(add_partition(&old, 1, "t"), KAFKA_ERR_INVALID_PRODUCER_EPOCH);
    assert_int_equal(add_partition(&old, 2, "t"), KAFKA_ERR_PRODUCER_FENCED);
    assert_int_equal(end(&old, 1, true), KAFKA_ERR_INVALID_PRODUCER_EPOCH);
    assert_int_equal(end(&old, 2, true), KAFKA_ERR_PRODUCER_FENCED);
    assert_int_equal(commit_offset(&old, 5, 1, ""), KAFKA_ERR_INVALID_PRODUCER_EPOCH);
    assert_int_equal(add_partition(&stranger, 3, "t"), KAFKA_ERR_INVALID_PRODUCER_ID_MAPPING);
    assert_int_equal(add_partition(&current, 3, "missing"), KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
    assert_int_equal(ERROR_OF(INIT_PRODUCER_ID, 5, "transactional_id=pay transaction_timeout_ms=2000000000"),
                     KAFKA_ERR_INVALID_TRANSACTION_TIMEOUT);
}

TEST(test_offsets_take_effect_with_the_commit)
{
    struct producer p = init();
    assert_int_equal(commit_offset(&p, 3, 5, ""), KAFKA_ERR_INVALID_TXN_STATE);
    assert_int_equal(commit_offset(&p, 4, 5, ""), KAFKA_ERR_TRANSACTION_ABORTABLE);
    assert_int_equal(ERROR_OF(ADD_OFFSETS_TO_TXN, 4, PRODUCER_FIELDS "group_id=g", p.id, p.epoch), 0);
    assert_int_equal(commit_offset(&p, 4, 5, "generation_id=3 member_id=gone"), KAFKA_ERR_ILLEGAL_GENERATION);
    assert_int_equal(commit_offset(&p, 4, 5, ""), 0);
    assert_int_equal(fetch_offset(false)->committed_offset, -1);
    assert_int_equal(fetch_offset(true)->error_code, KAFKA_ERR_UNSTABLE_OFFSET_COMMIT);
    assert_int_equal(end(&p, END_V1, true), 0);
    assert_int_equal(fetch_offset(true)->committed_offset, 5);

    assert_int_equal(commit_offset(&p, 5, 9, ""), 0);
    wait_ms(2 * TIMEOUT_MS);
    assert_int_equal(fetch_offset(true)->committed_offset, 5);
}

/* Sends a heartbeat of KIP-848 that subscribes to `topic` and reports no partitions. Returns the new epoch.
 */
static int32_t poll_group(int32_t epoch, const char *topic)
{
    struct kafka_consumer_heartbeat_request *request =
        kafka_request_from_text(&arena, KAFKA_API_CONSUMER_GROUP_HEARTBEAT, 1,
                                "group_id=g member_id=m rebalance_timeout_ms=9000", NULL);
    struct kafka_consumer_heartbeat_response response;
    request->member_epoch = epoch;
    request->subscribed_topic_regex = kafka_string_of(topic);
    request->topic_partitions.count = 0;
    kafka_client_call(&client, KAFKA_API_CONSUMER_GROUP_HEARTBEAT, 1, request, &response);
    assert_int_equal(response.error_code, 0);
    return response.member_epoch;
}

TEST(test_offsets_of_polling_member_with_earlier_epoch_need_ownership)
{
    struct producer p = init();
    assert_int_equal(poll_group(0, "t"), 1);
    assert_int_equal(commit_offset(&p, 5, 1, "generation_id=1 member_id=m"), 0);
    assert_int_equal(commit_offset(&p, 5, 2, "generation_id=2 member_id=m"), KAFKA_ERR_ILLEGAL_GENERATION);
    assert_int_equal(commit_offset(&p, 5, 3, "generation_id=1 member_id=x"), KAFKA_ERR_UNKNOWN_MEMBER_ID);
    assert_int_equal(commit_offset(&p, 5, 4, ""), 0);
    assert_int_equal(poll_group(1, "none"), 2); /* The partition is revoked, but not released yet. */
    assert_int_equal(commit_offset(&p, 5, 5, "generation_id=1 member_id=m"), 0);
    assert_int_equal(poll_group(2, "none"), 3);
    assert_int_equal(commit_offset(&p, 5, 6, "generation_id=1 member_id=m"), KAFKA_ERR_ILLEGAL_GENERATION);
    assert_int_equal(end(&p, END_V2, true), 0);
    assert_int_equal(fetch_offset(true)->committed_offset, 5);
}

TEST(test_deleted_offset_stays_deleted_after_commit)
{
    struct producer p = init();
    assert_int_equal(
        ERROR_OF(OFFSET_COMMIT, 8, "group_id=g topics.name=t topics.partitions.partition_index=1"), 0);
    assert_int_equal(commit_offset(&p, 5, 9, ""), 0);
    assert_int_equal(ERROR_OF(DELETE_GROUPS, 2, "groups_names=g"), 0);
    assert_int_equal(end(&p, END_V2, true), 0);
    assert_int_equal(fetch_offset(true)->committed_offset, -1);
}

static int32_t count_listed(const char *filter)
{
    const struct kafka_list_transactions_response *r = call(KAFKA_API_LIST_TRANSACTIONS, 2, "%s", filter);
    assert_int_equal(r->error_code, 0);
    return r->transaction_states.count;
}

TEST(test_costly_pattern_is_matched_in_turns)
{
    for (int i = 0; i < 30; i++)
        assert_int_equal(
            ERROR_OF(INIT_PRODUCER_ID, 5, "transactional_id=pay-%d transaction_timeout_ms=%d", i, TIMEOUT_MS),
            0);
    assert_int_equal(count_listed("transactional_id_pattern=.+1"), 3);
    assert_in_range(pace_peak_cost(local_nodes_env(&cluster, 0)), PACE_ITERATION_COST,
                    3 * PACE_ITERATION_COST);
}

TEST(test_pattern_that_cannot_decide_an_id_fails_the_list)
{
    assert_int_equal(
        ERROR_OF(INIT_PRODUCER_ID, 5, "transactional_id=s%0248d transaction_timeout_ms=%d", 0, TIMEOUT_MS),
        0);
    assert_int_equal(ERROR_OF(LIST_TRANSACTIONS, 2, "transactional_id_pattern=.*.+.*.+.*.+s|s0*"),
                     KAFKA_ERR_INVALID_REGULAR_EXPRESSION);
}

TEST(test_tools_show_open_transaction)
{
    struct producer p = init();
    assert_int_equal(send_record(&p, PRODUCE_V2), 0);
    wait_ms(1000);
    assert_int_equal(count_listed("state_filters=Ongoing duration_filter=500"), 1);
    assert_int_equal(count_listed("duration_filter=5000"), 0);
    assert_int_equal(count_listed("state_filters=Empty"), 0);
    assert_int_equal(count_listed("transactional_id_pattern=p.*"), 1);
    assert_int_equal(count_listed("transactional_id_pattern=pa"), 0);
    assert_int_equal(ERROR_OF(LIST_TRANSACTIONS, 2, "transactional_id_pattern=("),
                     KAFKA_ERR_INVALID_REGULAR_EXPRESSION);
    assert_int_equal(count_listed("producer_id_filters=987654"), 0);
    assert_int_equal(ERROR_OF(DESCRIBE_TRANSACTIONS, 0, "transactional_ids=other"),
                     KAFKA_ERR_TRANSACTIONAL_ID_NOT_FOUND);

    const struct kafka_describe_transactions_response *d =
        call(KAFKA_API_DESCRIBE_TRANSACTIONS, 0, "transactional_ids=pay");
    const struct kafka_describe_transactions_response_state *s = &d->transaction_states.items[0];
    assert_kafka_string(s->transaction_state, "Ongoing");
    assert_int_equal(s->transaction_timeout_ms, TIMEOUT_MS);
    assert_int_equal(s->topics.count, 1);
    assert_kafka_string(s->topics.items[0].topic, "t");

    const struct kafka_describe_producers_response *r =
        call(KAFKA_API_DESCRIBE_PRODUCERS, 0, "topics.name=t topics.partition_indexes=0");
    const struct kafka_describe_producers_response_partition *partition =
        &r->topics.items[0].partitions.items[0];
    assert_int_equal(partition->active_producers.count, 1);
    assert_int_equal(partition->active_producers.items[0].producer_id, p.id);
    assert_int_equal(partition->active_producers.items[0].current_txn_start_offset, 0);
}

static int16_t write_marker(const struct producer *p, bool commits)
{
    return ERROR_OF(WRITE_TXN_MARKERS, 1,
                    "markers.producer_id=%lld markers.producer_epoch=%d markers.transaction_result=%d "
                    "markers.topics.name=t markers.topics.partition_indexes=0",
                    p->id, p->epoch, commits);
}

TEST(test_operator_can_force_only_an_abort)
{
    struct producer p = init();
    assert_int_equal(send_record(&p, PRODUCE_V2), 0);
    assert_int_equal(write_marker(&p, true), KAFKA_ERR_CLUSTER_AUTHORIZATION_FAILED);
    assert_int_equal(read_committed()->last_stable_offset, 0);
    assert_int_equal(write_marker(&p, false), 0);
    assert_int_equal(read_committed()->aborted_transactions.count, 1);
    assert_int_equal(write_marker(&p, false), KAFKA_ERR_INVALID_TXN_STATE);
}

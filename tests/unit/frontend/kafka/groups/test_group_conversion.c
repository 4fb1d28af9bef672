/* Tests groups that change between the classic protocol and KIP-848 while they have members, and the records
 * that Kafka clients read from __consumer_offsets. Sets of partitions of "orders" are bit masks. */
#include "node/coordinator/offsets.h"
#include "proto/batch.h"
#include "proto/kafka/consumer_protocol.h"
#include "proto/kafka/errors.h"
#include "tests/unit/support/message_text.h"
#include "tests/unit/support/protocols/kafka_node.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { PARTITIONS = 4, ALL = 0xf };

static struct kafka_node *node;
static struct kafka_client *client;
static char group[16];
static unsigned groups; /* On the present node. */
static struct kafka_uuid topic_id;

#define CALL(api, version, ...) kafka_client_call_text(client, KAFKA_API_##api, version, __VA_ARGS__)
#define ERROR_OF(api, ...)      kafka_response_first_error(KAFKA_API_##api, CALL(api, __VA_ARGS__))

static int set_up_group(void **state)
{
    node = *state;
    client = &node->client;
    if (groups == 0)
        kafka_client_create_topic(client, "orders", PARTITIONS, 1);
    const struct kafka_metadata_response *r = CALL(METADATA, 12, "topics.name=orders");
    topic_id = r->topics.items[0].topic_id;
    snprintf(group, sizeof(group), "g%u", ++groups);
    return 0;
}

GROUP_FIXTURE(kafka_node_set_up, kafka_node_tear_down);
TEST_FIXTURE(set_up_group, NULL);

/* For a test that needs an offsets topic which no earlier test has trimmed. */
static int set_up_on_new_node(void **state)
{
    kafka_node_tear_down(state);
    kafka_node_set_up(state);
    groups = 0;
    return set_up_group(state);
}

/* ---- classic members ---- */

struct classic_client {
    const char *instance_id, *protocol, *type; /* NULL selects none, "cooperative-sticky" and "consumer". */
    char id[128];
    int32_t generation;
    bool leads;
    unsigned assigned;
};

static void put_topic(struct bytes *out)
{
    bytes_put_u32(out, 1);
    bytes_put_u16(out, 6);
    bytes_append(out, "orders", 6);
}

static void put_partitions(struct bytes *out, unsigned mask)
{
    put_topic(out);
    bytes_put_u32(out, (uint32_t)__builtin_popcount(mask));
    for (uint32_t p = 0; p < PARTITIONS; p++)
        if (mask >> p & 1)
            bytes_put_u32(out, p);
}

static int16_t join_classic(struct classic_client *m, unsigned owned)
{
    struct kafka_join_group_request request = kafka_join_group_request_default;
    struct kafka_join_group_response response;
    struct bytes subscription;
    bytes_init(&subscription);
    bytes_put_u16(&subscription, 1);
    put_topic(&subscription);
    bytes_put_u32(&subscription, UINT32_MAX);
    put_partitions(&subscription, owned);
    struct kafka_join_group_request_protocol protocol = {
        kafka_string_of(m->protocol != NULL ? m->protocol : "cooperative-sticky"),
        {subscription.data, (int32_t)subscription.size}};
    request.group_id = kafka_string_of(group);
    request.session_timeout_ms = request.rebalance_timeout_ms = 600000;
    request.group_instance_id = kafka_string_of(m->instance_id);
    request.protocol_type = kafka_string_of(m->type != NULL ? m->type : "consumer");
    SET_ITEMS(request.protocols, &protocol, 1);
    do {
        request.member_id = kafka_string_of(m->id);
        kafka_client_call(client, KAFKA_API_JOIN_GROUP, 5, &request, &response);
        snprintf(m->id, sizeof(m->id), "%.*s", (int)response.member_id.size, response.member_id.data);
    } while (response.error_code == KAFKA_ERR_MEMBER_ID_REQUIRED);
    bytes_close(&subscription);
    m->generation = response.generation_id;
    m->leads = kafka_string_is(response.leader, m->id);
    return response.error_code;
}

static bool add_assigned(void *mask, const struct consumer_topic *topic)
{
    for (uint32_t i = 0; i < topic->partition_count; i++)
        *(unsigned *)mask |= 1u << consumer_topic_partition(topic, i);
    return true;
}

/* A group leader assigns `own` to itself, with user data. */
static int16_t sync_classic(struct classic_client *m, unsigned own)
{
    struct kafka_sync_group_request request = kafka_sync_group_request_default;
    struct kafka_sync_group_response response;
    struct bytes encoded;
    bytes_init(&encoded);
    bytes_put_u16(&encoded, 0);
    put_partitions(&encoded, own);
    bytes_put_u32(&encoded, 1);
    bytes_put_u8(&encoded, 7);
    struct kafka_sync_group_request_assignment assignment = {kafka_string_of(m->id),
                                                             {encoded.data, (int32_t)encoded.size}};
    request.group_id = kafka_string_of(group);
    request.member_id = kafka_string_of(m->id);
    request.generation_id = m->generation;
    SET_ITEMS(request.assignments, &assignment, m->leads);
    kafka_client_call(client, KAFKA_API_SYNC_GROUP, 3, &request, &response);
    bytes_close(&encoded);
    m->assigned = 0;
    (void)consumer_assignment_read(response.assignment.data, (size_t)response.assignment.size, add_assigned,
                                   &m->assigned);
    return response.error_code;
}

static void rebalance(struct classic_client *m, unsigned owned, unsigned own)
{
    assert_int_equal(join_classic(m, owned), 0);
    assert_int_equal(sync_classic(m, own), 0);
}

static int16_t beat(const struct classic_client *m)
{
    return ERROR_OF(HEARTBEAT, 3, "group_id=%s member_id=%s generation_id=%d%s%s", group, m->id,
                    m->generation, m->instance_id != NULL ? " group_instance_id=" : "",
                    m->instance_id != NULL ? m->instance_id : "");
}

#define OFFSETS                                                                                              \
    "topics.name=orders topics.partitions.partition_index=%d topics.partitions.committed_offset=%d"

static int16_t commit(const struct classic_client *m, int32_t generation, int partition)
{
    return ERROR_OF(OFFSET_COMMIT, 8, "group_id=%s member_id=%s generation_id=%d " OFFSETS, group, m->id,
                    generation, partition, 7);
}

/* ---- KIP-848 members ---- */

struct modern_client {
    const char *instance_id;
    int32_t epoch;
    unsigned assigned;
};

/* Sends a heartbeat that reports the last assignment as owned. */
static int16_t poll_with(struct modern_client *m, int32_t epoch)
{
    struct kafka_consumer_heartbeat_request request = kafka_consumer_heartbeat_request_default;
    struct kafka_consumer_heartbeat_response response;
    struct kafka_string name = kafka_string_of("orders");
    int32_t indexes[PARTITIONS];
    struct kafka_consumer_heartbeat_topic owned = {topic_id, {indexes, 0}};
    for (int32_t p = 0; p < PARTITIONS; p++)
        if (m->assigned >> p & 1)
            indexes[owned.partitions.count++] = p;
    request.group_id = kafka_string_of(group);
    request.member_id = kafka_string_of("modern");
    request.instance_id = kafka_string_of(m->instance_id);
    request.member_epoch = epoch;
    request.rebalance_timeout_ms = 600000;
    SET_ITEMS(request.subscribed_topic_names, &name, 1);
    SET_ITEMS(request.topic_partitions, &owned, m->assigned != 0);
    kafka_client_call(client, KAFKA_API_CONSUMER_GROUP_HEARTBEAT, 1, &request, &response);
    m->epoch = response.member_epoch;
    m->assigned = 0;
    for (int32_t i = 0; response.assignment != NULL && i < response.assignment->topic_partitions.count; i++)
        for (int32_t k = 0; k < response.assignment->topic_partitions.items[i].partitions.count; k++)
            m->assigned |= 1u << response.assignment->topic_partitions.items[i].partitions.items[k];
    return response.error_code;
}

static unsigned poll_assignment(struct modern_client *m)
{
    assert_int_equal(poll_with(m, m->epoch), 0);
    return m->assigned;
}

static bool is_listed_as(const char *type)
{
    const struct kafka_list_groups_response *r = CALL(LIST_GROUPS, 5, "types_filter=%s", type);
    for (int32_t i = 0; i < r->groups.count; i++)
        if (kafka_string_is(r->groups.items[i].group_id, group))
            return true;
    return false;
}

static void restart_coordinator(void)
{
    kafka_node_restart(node);
    while (ERROR_OF(LIST_GROUPS, 5, "types_filter=share") != 0) /* It fails until every coordinator runs. */
        continue;
}

/* ---- conversions ---- */

TEST(test_cooperative_member_keeps_partitions_through_both_conversions)
{
    struct classic_client old = {0};
    struct modern_client new = {0};
    rebalance(&old, 0, ALL);
    int32_t first_generation = old.generation;
    assert_int_equal(poll_assignment(&new), 0);
    assert_true(is_listed_as("consumer") && !is_listed_as("classic"));
    const struct kafka_consumer_describe_response *d =
        CALL(CONSUMER_GROUP_DESCRIBE, 1, "group_ids=%s", group);
    assert_int_equal(d->groups.items[0].members.count, 2);
    assert_int_equal(d->groups.items[0].members.items[0].member_type, 0);
    assert_int_equal(d->groups.items[0].members.items[1].member_type, 1);

    restart_coordinator();
    assert_int_equal(beat(&old), KAFKA_ERR_REBALANCE_IN_PROGRESS);
    rebalance(&old, ALL, 0);
    assert_false(old.leads);
    assert_int_equal(__builtin_popcount(old.assigned), 2);
    assert_int_equal(poll_assignment(&new), 0);
    int moved = __builtin_ctz(ALL & ~old.assigned), kept = __builtin_ctz(old.assigned);
    assert_int_equal(commit(&old, old.generation, moved), 0);
    rebalance(&old, old.assigned, 0);
    assert_int_equal(poll_assignment(&new), ALL & ~old.assigned);
    assert_int_equal(beat(&old), 0);
    assert_int_equal(commit(&old, first_generation, moved), KAFKA_ERR_ILLEGAL_GENERATION);
    assert_int_equal(commit(&old, first_generation, kept), 0);

    assert_int_equal(poll_with(&new, -1), 0);
    assert_true(is_listed_as("classic") && !is_listed_as("consumer"));
    restart_coordinator();
    assert_int_equal(poll_with(&new, 1), KAFKA_ERR_UNKNOWN_MEMBER_ID);
    assert_int_equal(beat(&old), KAFKA_ERR_REBALANCE_IN_PROGRESS);
    assert_int_equal(commit(&old, first_generation, moved), KAFKA_ERR_ILLEGAL_GENERATION);
    assert_int_equal(commit(&old, old.generation, kept), 0);
    rebalance(&old, old.assigned, ALL);
    assert_true(old.leads);
    assert_int_equal(beat(&old), 0);
}

TEST(test_partitions_revoked_in_classic_rebalance_keep_their_owner)
{
    struct classic_client old = {0};
    struct modern_client new = {0};
    rebalance(&old, 0, ALL);
    rebalance(&old, ALL, 0x1);
    assert_int_equal(poll_assignment(&new), 0);
    rebalance(&old, 0, 0);
    assert_int_equal(poll_assignment(&new), ALL & ~old.assigned);
}

TEST(test_eager_join_fences_earlier_commits_also_in_transactions)
{
    struct classic_client old = {.protocol = "range"};
    struct modern_client new = {0};
    rebalance(&old, 0, ALL);
    int32_t first_generation = old.generation;
    poll_assignment(&new);
    rebalance(&old, 0, 0);
    int kept = __builtin_ctz(old.assigned);
    assert_int_equal(commit(&old, first_generation, kept), KAFKA_ERR_ILLEGAL_GENERATION);
    const struct kafka_init_producer_id_response *r;
    do
        r = CALL(INIT_PRODUCER_ID, 4, "transactional_id=t transaction_timeout_ms=60000");
    while (r->error_code != 0);
    long long id = r->producer_id;
    int epoch = r->producer_epoch;
#define IN_TRANSACTION                                                                                       \
    "transactional_id=t producer_id=%lld producer_epoch=%d group_id=%s member_id=%s "                        \
    "generation_id=%d " OFFSETS
    assert_int_equal(
        ERROR_OF(TXN_OFFSET_COMMIT, 5, IN_TRANSACTION, id, epoch, group, old.id, first_generation, kept, 9),
        KAFKA_ERR_ILLEGAL_GENERATION);
    assert_int_equal(
        ERROR_OF(TXN_OFFSET_COMMIT, 5, IN_TRANSACTION, id, epoch, group, old.id, old.generation, kept, 9), 0);
}

TEST(test_static_member_changes_protocol_and_keeps_partitions)
{
    struct classic_client old = {.instance_id = "pod"}, back = old;
    struct modern_client new = {.instance_id = "pod"};
    rebalance(&old, 0, ALL);
    assert_int_equal(poll_assignment(&new), ALL);
    assert_int_equal(beat(&old), KAFKA_ERR_FENCED_INSTANCE_ID);
    assert_int_equal(join_classic(&old, ALL), KAFKA_ERR_FENCED_INSTANCE_ID);
    assert_int_equal(poll_with(&new, -2), 0);
    assert_int_equal(join_classic(&back, 0), 0);
    assert_int_equal(sync_classic(&back, 0), KAFKA_ERR_REBALANCE_IN_PROGRESS);
    rebalance(&back, 0, ALL);
    assert_true(back.leads && is_listed_as("classic"));
}

TEST(test_classic_join_needs_consumer_with_common_assignor)
{
    struct classic_client first = {0}, other = {.protocol = "range"}, worker = {.type = "connect"};
    struct classic_client removed = {.id = "removed"};
    struct modern_client new = {0};
    assert_int_equal(poll_assignment(&new), ALL);
    rebalance(&first, 0, 0);
    assert_int_equal(first.assigned, 0);
    assert_int_equal(join_classic(&other, 0), KAFKA_ERR_INCONSISTENT_GROUP_PROTOCOL);
    assert_int_equal(join_classic(&worker, 0), KAFKA_ERR_INCONSISTENT_GROUP_PROTOCOL);
    assert_int_equal(join_classic(&removed, 0x1), KAFKA_ERR_UNKNOWN_MEMBER_ID);
    assert_int_equal(ERROR_OF(LEAVE_GROUP, 2, "group_id=%s member_id=%s", group, first.id), 0);
    assert_int_equal(beat(&first), KAFKA_ERR_UNKNOWN_MEMBER_ID);
}

TEST_WITH(test_group_that_cannot_convert_continues, NULL, NULL)
{
    struct classic_client members[] = {{.type = "connect"}, {.protocol = "stream"}};
    for (unsigned i = 0; i < 2; i++) {
        set_up_group(state);
        rebalance(&members[i], 0, ALL);
        assert_int_equal(poll_with(&(struct modern_client){0}, 0), KAFKA_ERR_GROUP_ID_NOT_FOUND);
        assert_int_equal(beat(&members[i]), 0);
    }
}

/* ---- __consumer_offsets ---- */

/* Calls `each` for the records of the group's partition from `offset` on. Returns the log start offset. */
static int64_t read_offsets_topic(int64_t offset, void (*each)(const struct record *record))
{
    const struct kafka_metadata_response *m = CALL(METADATA, 12, "topics.name=" OFFSETS_TOPIC);
    uint32_t index = offsets_partition_for(group, (uint32_t)m->topics.items[0].partitions.count);
    for (;;) {
        const struct kafka_fetch_response *r =
            CALL(FETCH, 11,
                 "max_bytes=100000 topics.topic=" OFFSETS_TOPIC " topics.partitions.partition=%u "
                 "topics.partitions.fetch_offset=%lld topics.partitions.partition_max_bytes=100000",
                 index, (long long)offset);
        const struct kafka_fetch_response_partition *p = r->responses.items[0].partitions.items;
        struct batch_reader reader;
        struct record record;
        size_t size;
        if (p->records.size <= 0)
            return p->log_start_offset;
        for (int32_t at = 0; at < p->records.size; at += (int32_t)size) {
            size = BATCH_LENGTH_OFFSET + load_be32(p->records.data + at + 8);
            assert_int_equal(batch_reader_init(&reader, p->records.data + at, size, BATCH_MAX_SIZE), 0);
            assert_true(batch_crc_ok(p->records.data + at, &reader.header));
            while (!batch_is_marker(&reader.header) && batch_reader_next(&reader, &record) == 1)
                each(&record);
            offset = batch_next_offset(&reader.header);
            batch_reader_close(&reader);
        }
    }
}

/* One letter for each record of the group: o, g and p for the kinds of key, in upper case with a value. */
static char kinds[64];

static void note_kind(const struct record *record)
{
    static const char offset_key_end[] = "\0\6orders\0\0\0\1";
    size_t size = strlen(group), count = strlen(kinds);
    uint16_t kind = load_be16(record->key);
    if (load_be16(record->key + 2) != size || memcmp(record->key + 4, group, size) != 0)
        return;
    assert_true((kind == 1 || kind == 2 || kind == 4) && count + 1 < sizeof(kinds));
    kinds[count] = (record->value != NULL ? " OG P" : " og p")[kind];
    if (kind == 1)
        assert_memory_equal(record->key + 4 + size, offset_key_end, sizeof(offset_key_end) - 1);
    if (kinds[count] == 'O')
        assert_memory_equal(record->value, "\0\3\0\0\0\0\0\0\0\7", 10);
    if (kinds[count] == 'G')
        assert_memory_equal(record->value, "\0\3\0\10consumer", 12);
}

TEST(test_offsets_topic_has_kafka_format)
{
    struct classic_client old = {0};
    memset(kinds, 0, sizeof(kinds));
    rebalance(&old, 0, ALL);
    assert_int_equal(commit(&old, old.generation, 1), 0);
    assert_int_equal(ERROR_OF(LEAVE_GROUP, 2, "group_id=%s member_id=%s", group, old.id), 0);
    assert_int_equal(poll_with(&(struct modern_client){0}, 0), 0);
    assert_int_equal(poll_with(&(struct modern_client){0}, -1), 0);
    assert_int_equal(ERROR_OF(DELETE_GROUPS, 2, "groups_names=%s", group), 0);
    read_offsets_topic(0, note_kind);
    assert_string_equal(kinds, "GOGpppgppop");
}

static void commit_much_metadata(const struct classic_client *m)
{
    enum { COUNT = 50 };
    static char metadata[OFFSETS_METADATA_MAX];
    struct kafka_offset_commit_request_partition partitions[COUNT];
    struct kafka_offset_commit_request_topic topic = {kafka_string_of("orders"), {partitions, COUNT}};
    struct kafka_offset_commit_request request = kafka_offset_commit_request_default;
    struct kafka_offset_commit_response response;
    memset(metadata, 'x', sizeof(metadata));
    for (unsigned i = 0; i < COUNT; i++)
        partitions[i] =
            (struct kafka_offset_commit_request_partition){2, 1, -1, {metadata, sizeof(metadata)}};
    request.group_id = kafka_string_of(group);
    request.member_id = kafka_string_of(m->id);
    request.generation_id = m->generation;
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(client, KAFKA_API_OFFSET_COMMIT, 8, &request, &response);
    assert_int_equal(kafka_response_first_error(KAFKA_API_OFFSET_COMMIT, &response), 0);
}

static void note_kind_except_partition_2(const struct record *record)
{
    if (load_be16(record->key) != 1 || record->key[record->key_size - 1] != 2)
        note_kind(record);
}

TEST(test_reader_of_trimmed_log_finds_idle_offsets_once)
{
    struct classic_client old = {0};
    int64_t start = 0;
    unsigned commits = 0;
    rebalance(&old, 0, ALL);
    assert_int_equal(commit(&old, old.generation, 1), 0);
    /* The trim waits for a durable snapshot, so a fast machine needs more commits. */
    for (; commits < 30000 && start == 0; commits++) {
        commit_much_metadata(&old);
        start = read_offsets_topic(INT64_MAX, note_kind);
    }
    assert_true(start > 0);
    for (unsigned reader = 0; reader < 2; reader++) {
        do {
            memset(kinds, 0, sizeof(kinds));
            start = read_offsets_topic(start, note_kind_except_partition_2);
        } while (strlen(kinds) < 2);
        assert_string_equal(kinds, "GO");
    }
    /* The next snapshot leaves the log to a slow reader. */
    for (unsigned i = 0; i < commits + commits / 4; i++)
        commit_much_metadata(&old);
    assert_int_equal(read_offsets_topic(INT64_MAX, note_kind), start);
}

static bool is_erased_since(void *since_ms)
{
    return 1000 * local_nodes_metric(&node->cluster, 0, "flotilla_erasure_lag_seconds") <
           (double)(env_now_ms(node->cluster.env) - *(uint64_t *)since_ms);
}

static bool has_found_offset(void *data)
{
    (void)data;
    memset(kinds, 0, sizeof(kinds));
    read_offsets_topic(0, note_kind);
    return strchr(kinds, 'O') != NULL;
}

TEST_WITH(test_reader_of_erased_log_finds_idle_offsets, set_up_on_new_node, NULL)
{
    struct classic_client old = {0};
    rebalance(&old, 0, ALL);
    assert_int_equal(commit(&old, old.generation, 1), 0);
    const uint64_t deadline_ms = node->cluster.configs[0].erasure_deadline_ms;
    node->cluster.configs[0].erasure_deadline_ms = 2000;
    kafka_node_restart(node);
    uint64_t since_ms = env_now_ms(node->cluster.env);
    run_until(node->cluster.env, is_erased_since, &since_ms, 60000);
    node->cluster.configs[0].erasure_deadline_ms = deadline_ms;
    kafka_node_restart(node);
    run_until(node->cluster.env, has_found_offset, NULL, 20000);
}

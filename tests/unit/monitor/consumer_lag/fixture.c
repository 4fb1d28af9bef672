#include "tests/unit/monitor/consumer_lag/fixture.h"

struct local_nodes cluster;
uint8_t topic_id[16];

static void coordinate_on_each_node(struct node_config *config)
{
    config->offsets_partitions = NODES;
}

int set_up(void **state)
{
    *state = &cluster;
    local_nodes_open_simulated(&cluster, 1, NODES, coordinate_on_each_node);
    return 0;
}

void create_orders(uint32_t partitions, uint32_t replicas)
{
    struct client c;
    local_nodes_connect(&cluster, 0, &c);
    create_topic(&c, "orders", partitions, replicas, topic_id);
    client_close(&c);
}

/* Connects `c` to the partition's leader and returns the leader's node id. */
static uint32_t connect_to_leader(struct client *c, const char *topic, uint32_t partition)
{
    local_nodes_connect(&cluster, cluster.nodes[0] != NULL ? 0 : 1, c);
    uint32_t leader = find_leader(c, topic, partition, 0);
    client_close(c);
    local_nodes_connect(&cluster, leader - 1, c);
    return leader;
}

void produce_records(uint32_t partition, unsigned count)
{
    struct client c;
    connect_to_leader(&c, "orders", partition);
    assert_int_equal(produce(&c, topic_id, partition, "order", count, -1, NULL), 0);
    client_close(&c);
}

uint32_t commit(const char *group, uint32_t partitions, int64_t offset)
{
    Flotilla__CommitOffsetsRequest request = FLOTILLA__COMMIT_OFFSETS_REQUEST__INIT;
    Flotilla__CommitOffset offsets[100], *list[100];
    struct client c;
    for (uint32_t i = 0; i < partitions; i++) {
        flotilla__commit_offset__init(list[i] = &offsets[i]);
        offsets[i].topic_id = topic_id_field(topic_id);
        offsets[i].partition = i;
        offsets[i].offset = offset;
    }
    request.group = (char *)(uintptr_t)group;
    request.offsets = list;
    request.n_offsets = partitions;
    uint32_t coordinator = connect_to_leader(
        &c, OFFSETS_TOPIC, offsets_partition_for(group, cluster.configs[0].offsets_partitions));
    assert_int_equal(client_call_status(&c, FRAME_COMMIT_OFFSETS, &request.base), 0);
    client_close(&c);
    return coordinator;
}

unsigned exported(const char *text)
{
    struct bytes page;
    unsigned count = 0;
    sim_run_for(cluster.sim, 2 * CONSUMER_LAG_REFRESH_MS * NS_PER_MS);
    bytes_init(&page);
    for (unsigned i = 0; i < NODES; i++) {
        struct metrics_printer printer;
        if (cluster.nodes[i] == NULL)
            continue;
        metrics_print_start(&cluster.nodes[i]->metrics, &printer);
        while (metrics_print_some(&printer, &page))
            ;
    }
    const char *at = (const char *)page.data, *end = at + page.size;
    for (; (at = memmem(at, (size_t)(end - at), text, strlen(text))) != NULL; at++)
        count++;
    bytes_close(&page);
    return count;
}

void assert_lag(const char *group, uint32_t partition, unsigned lag)
{
    char line[200];
    snprintf(line, sizeof(line),
             "flotilla_consumer_lag_records{group=\"%s\",topic=\"orders\",partition=\"%u\"} %u\n", group,
             partition, lag);
    if (exported(line) != 1)
        fail_msg("not exported exactly once: %s", line);
}

struct client admin, native_member;

bool result_has(const char *operation, const char *arguments, const char *text)
{
    json_t *result;
    assert_int_equal(client_run(&admin, &result, operation, "%s", arguments), 0);
    char *json = json_dumps(result, JSON_COMPACT);
    for (char *quote = json; (quote = strchr(quote, '"')) != NULL;)
        *quote = '\'';
    bool is_found = strstr(json, text) != NULL;
    free(json);
    json_decref(result);
    return is_found;
}

uint32_t coordinator_index(const char *group)
{
    return find_leader(&admin, OFFSETS_TOPIC,
                       offsets_partition_for(group, cluster.configs[0].offsets_partitions), 0) -
           1;
}

void join_native_as(struct client *c, const char *group, const char *member)
{
    Flotilla__JoinGroupRequest join = FLOTILLA__JOIN_GROUP_REQUEST__INIT;
    join.group = (char *)(uintptr_t)group;
    join.member_id = (char *)(uintptr_t)member;
    join.topics = (char *[]){(char[]){"orders"}};
    join.n_topics = 1;
    join.session_timeout_ms = SESSION_MS;
    local_nodes_connect(&cluster, coordinator_index(group), c);
    assert_int_equal(client_call_status(c, FRAME_JOIN_GROUP, &join.base), 0);
}

void join_classic(const char *group)
{
    /* The version, one topic with partition 0, and no user data. */
    static const char assignment[] = "\0\0\0\0\0\1\0\6orders\0\0\0\1\0\0\0\0\0\0\0\0";
    struct kafka_client c;
    struct kafka_sync_group_response synced;
    uint32_t index = coordinator_index(group);
    kafka_client_open(&c, local_nodes_env(&cluster, index), node_kafka_port(cluster.nodes[index]));
    const struct kafka_join_group_response *joined =
        kafka_client_call_text(&c, KAFKA_API_JOIN_GROUP, 3,
                               "group_id=%s session_timeout_ms=%d rebalance_timeout_ms=9000 "
                               "protocol_type=consumer protocols.name=range",
                               group, SESSION_MS);
    const struct text_variable variables[] = {
        {"$GROUP", group, strlen(group)},
        {"$MEMBER", joined->member_id.data, (size_t)joined->member_id.size},
        {"$ASSIGNMENT", assignment, sizeof(assignment) - 1},
        {0}};
    const void *sync =
        kafka_request_from_text(&c.arena, KAFKA_API_SYNC_GROUP, 1,
                                "group_id=$GROUP generation_id=1 member_id=$MEMBER "
                                "assignments.member_id=$MEMBER assignments.assignment=$ASSIGNMENT",
                                variables);
    kafka_client_call(&c, KAFKA_API_SYNC_GROUP, 1, sync, &synced);
    assert_int_equal(synced.error_code, 0);
    kafka_client_close(&c);
}

void create_share_queue(const char *group)
{
    assert_int_equal(client_run(&admin, NULL, "putQueue",
                                "{'queue': '%s@orders', 'settings': {'topic': 'orders'}}", group),
                     0);
}

void start_group(const char *name, enum group_kind kind)
{
    switch (kind) {
    case GROUP_KIND_OFFSETS_ONLY:
        break;
    case GROUP_KIND_NATIVE:
        join_native_as(&native_member, name, name);
        break;
    case GROUP_KIND_CLASSIC:
        join_classic(name);
        break;
    case GROUP_KIND_SHARE:
        create_share_queue(name);
        break;
    }
}

const struct test_group groups[] = {
    {"manual", GROUP_KIND_OFFSETS_ONLY, COMMITTED},
    {"native", GROUP_KIND_NATIVE, 0},
    {"classic", GROUP_KIND_CLASSIC, COMMITTED},
    {"new-classic", GROUP_KIND_CLASSIC, 0},
    {"share", GROUP_KIND_SHARE, 0},
};

void join_new_group(char group[16], bool is_on_leader)
{
    static unsigned number;
    uint32_t leader = find_leader(&admin, "orders", 0, 0) - 1;
    do {
        assert_true(number < 1000);
        snprintf(group, 16, "g%u", number++);
    } while ((coordinator_index(group) == leader) != is_on_leader);
    join_classic(group);
}

void assert_lag_everywhere(const char *group, unsigned lag)
{
    json_t *result;
    assert_lag(group, 0, lag);
    assert_int_equal(client_run(&admin, &result, "getGroup", "{'group': '%s'}", group), 0);
    assert_non_null(json_object_get(result, "lag"));
    assert_int_equal(json_integer_value(json_object_get(result, "lag")), lag);
    json_decref(result);
}

struct test_producer producer;

void begin_transaction(void)
{
    assert_int_equal(test_producer_add(&producer, "orders", 0), 0);
    assert_int_equal(test_producer_send(&producer, "orders", 0), 0);
}

void open_producer(void)
{
    test_producer_open(&producer, &cluster, "payments", TRANSACTION_V1);
    assert_int_equal(test_producer_init(&producer, 900000), 0);
}

void connect_kafka(struct kafka_client *c, const char *group)
{
    uint32_t index = coordinator_index(group);
    kafka_client_open(c, local_nodes_env(&cluster, index), node_kafka_port(cluster.nodes[index]));
}

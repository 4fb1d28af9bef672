/* Tests consumer groups with very many offsets or very large members, on one node with a simulated clock. */
#include "node/app/node_internal.h"
#include "node/coordinator/native/group_table.h"
#include "node/service/groups/committed.h"
#include "proto/error.h"
#include "tests/unit/support/local_nodes.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { WAIT_MS = 15000, RETENTION_MS = 20000 };
/* With the longest group name, the deletion records for this many offsets exceed the 16 MiB limit of a
 * batch. */
enum { OFFSETS = 63000, OFFSETS_PER_COMMIT = 3000 };

static struct local_nodes cluster;
static struct client client;
static uint8_t topic_id[16];
static char group[GROUP_NAME_MAX + 1];

static void one_coordinator(struct node_config *config)
{
    config->offsets_partitions = 1;
    config->offsets_retention_ms = RETENTION_MS;
    config->retention_check_ms = 200;
}

static int describe_status(void)
{
    return client_run(&client, NULL, "getGroup", "{'group': '%s'}", group);
}

static bool group_is_unknown(void *data)
{
    (void)data;
    return describe_status() == ERR_UNKNOWN_GROUP;
}

static int set_up(void **state)
{
    *state = &cluster;
    memset(group, 'g', GROUP_NAME_MAX);
    local_nodes_open_simulated(&cluster, 1, 1, one_coordinator);
    local_nodes_connect(&cluster, 0, &client);
    create_topic(&client, "orders", 1, 1, topic_id);
    run_until(cluster.env, group_is_unknown, NULL, WAIT_MS);
    return 0;
}

static int tear_down(void **state)
{
    client_close(&client);
    return local_nodes_tear_down(state);
}

TEST_FIXTURE(set_up, tear_down);

/* ---- offsets ---- */

static void commit_from(uint32_t first)
{
    static Flotilla__CommitOffset offsets[OFFSETS_PER_COMMIT], *list[OFFSETS_PER_COMMIT];
    for (uint32_t i = 0; i < OFFSETS_PER_COMMIT; i++) {
        list[i] = &offsets[i];
        flotilla__commit_offset__init(list[i]);
        offsets[i].topic_id = topic_id_field(topic_id);
        offsets[i].partition = first + i;
    }
    Flotilla__CommitOffsetsRequest request = FLOTILLA__COMMIT_OFFSETS_REQUEST__INIT;
    request.group = group;
    request.offsets = list;
    request.n_offsets = OFFSETS_PER_COMMIT;
    assert_int_equal(client_call_status(&client, FRAME_COMMIT_OFFSETS, &request.base), 0);
}

static void commit_all(void)
{
    for (uint32_t first = 0; first < OFFSETS; first += OFFSETS_PER_COMMIT)
        commit_from(first);
}

static uint64_t begin_deletion(void)
{
    return client_send_operation(&client, "deleteGroup", "{'group': '%s'}", group);
}

static int delete_group(void)
{
    return client_wait_operation(&client, begin_deletion(), NULL);
}

static void on_offsets_deleted(struct group_req *req, int status)
{
    assert_int_equal(status, 0);
    req->data = req;
}

static bool has_finished(void *req)
{
    return ((struct group_req *)req)->data != NULL;
}

/* Calls the service, because the operation deletes only the offsets of partitions that exist. */
static void delete_first_offsets(uint32_t count)
{
    const struct session session = {.sessions = &cluster.nodes[0]->service.sessions,
                                    .service = &cluster.nodes[0]->service};
    struct group_delete_req req = {.base.group = group};
    for (uint32_t i = 0; i < count; i++)
        partition_set_append(&req.partitions, topic_id, i);
    group_delete_offsets(&session, &req, on_offsets_deleted);
    run_until(cluster.env, has_finished, &req.base, WAIT_MS);
    partition_set_close(&req.partitions);
}

TEST(test_large_group_can_be_deleted)
{
    commit_all();
    assert_int_equal(delete_group(), 0);
    assert_int_equal(describe_status(), ERR_UNKNOWN_GROUP);
}

TEST(test_deleting_most_offsets_of_large_group_keeps_the_rest)
{
    commit_all();
    delete_first_offsets(OFFSETS - 1);
    Flotilla__FetchOffsetsRequest request = FLOTILLA__FETCH_OFFSETS_REQUEST__INIT;
    request.group = group;
    Flotilla__FetchOffsetsResponse *left = client_call(&client, FRAME_FETCH_OFFSETS, &request.base, NULL, 0,
                                                       &flotilla__fetch_offsets_response__descriptor);
    assert_int_equal(left->n_offsets, 1);
    assert_int_equal(left->offsets[0]->partition, OFFSETS - 1);
    flotilla__fetch_offsets_response__free_unpacked(left, NULL);
}

TEST(test_join_during_group_deletion_aborts_the_deletion)
{
    char *topic = (char *)(uintptr_t) "orders";
    Flotilla__JoinGroupRequest join = FLOTILLA__JOIN_GROUP_REQUEST__INIT;
    join.group = group;
    join.member_id = (char *)(uintptr_t) "late";
    join.topics = &topic;
    join.n_topics = 1;
    commit_all();
    uint64_t deletion = begin_deletion();
    assert_int_equal(client_call_status(&client, FRAME_JOIN_GROUP, &join.base), 0);
    assert_int_equal(client_wait_operation(&client, deletion, NULL), ERR_GROUP_NOT_EMPTY);
}

static bool is_deleted(void *data)
{
    (void)data;
    return delete_group() == 0;
}

TEST(test_interrupted_group_deletion_can_be_retried)
{
    commit_all();
    begin_deletion();
    client_ping(&client);
    local_nodes_stop_node(&cluster, 0, false);
    client_close(&client);
    local_nodes_start_node(&cluster, 0);
    local_nodes_connect(&cluster, 0, &client);
    run_until(cluster.env, is_deleted, NULL, WAIT_MS);
    assert_int_equal(describe_status(), ERR_UNKNOWN_GROUP);
}

static bool no_group_is_left(void *data)
{
    (void)data;
    json_t *list;
    bool none = client_run(&client, &list, "listGroups", "{}") == 0 &&
                json_array_size(json_object_get(list, "items")) == 0;
    json_decref(list);
    return none;
}

TEST(test_large_group_expires_after_retention)
{
    commit_all();
    assert_false(no_group_is_left(NULL));
    run_until(cluster.env, no_group_is_left, NULL, RETENTION_MS + WAIT_MS);
}

/* ---- members ---- */

enum {
    NAMES = 250,
    MEMBER_BYTES = NAMES * TOPIC_NAME_MAX,
    MEMBERS = 160,
    MEMBERS_BYTES_MAX = 8 * 1024 * 1024
};

static int join_with_long_names(unsigned number)
{
    char id[16], name[TOPIC_NAME_MAX + 1] = "", *names[NAMES];
    snprintf(id, sizeof(id), "m-%u", number);
    memset(name, 't', TOPIC_NAME_MAX);
    for (unsigned i = 0; i < NAMES; i++)
        names[i] = name;
    Flotilla__JoinGroupRequest request = FLOTILLA__JOIN_GROUP_REQUEST__INIT;
    request.group = request.member_id = id;
    request.topics = names;
    request.n_topics = NAMES;
    request.session_timeout_ms = 60 * 60 * 1000;
    return client_call_status(&client, FRAME_JOIN_GROUP, &request.base);
}

TEST(test_join_over_member_memory_limit_is_rejected)
{
    unsigned admitted = 0;
    while (admitted < MEMBERS && join_with_long_names(admitted) == 0)
        admitted++;
    assert_in_range(admitted * MEMBER_BYTES, MEMBERS_BYTES_MAX / 10 * 9, MEMBERS_BYTES_MAX);
    assert_int_equal(join_with_long_names(admitted), ERR_GROUP_FULL);
    assert_non_null(strstr(client.message, "limit member_bytes"));
    assert_int_equal(join_with_long_names(0), 0);
}

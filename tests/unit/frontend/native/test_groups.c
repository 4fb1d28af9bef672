/* Tests consumer groups over the native protocol, on three nodes with a simulated clock. */
#include "node/app/node_internal.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/consensus/raft_group_internal.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include "tests/unit/support/local_nodes.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, PARTITIONS = 6, WAIT_MS = 15000 };

static struct local_nodes cluster;
static uint8_t topic_id[16];
static struct bytes early_metadata; /* Metadata snapshot from before the topic was created. */

static void short_timeouts(struct node_config *config)
{
    config->group_grace_ms = 300;
    config->group_session_timeout_ms = 5000;
    config->offsets_retention_ms = 2000;
    config->retention_check_ms = 200;
}

/* Returns true if every partition of __consumer_offsets is led by its preferred replica. From then on
 * leadership is stable. */
static bool coordinators_are_preferred(void *data)
{
    (void)data;
    struct client c;
    local_nodes_connect(&cluster, 0, &c);
    Flotilla__MetadataResponse *m = client_metadata(&c, "__consumer_offsets", 0);
    bool preferred = m->topics[0]->n_partitions == cluster.configs[0].offsets_partitions;
    for (size_t i = 0; preferred && i < m->topics[0]->n_partitions; i++)
        preferred = m->topics[0]->partitions[i]->leader_id == m->topics[0]->partitions[i]->replicas[0];
    flotilla__metadata_response__free_unpacked(m, NULL);
    client_close(&c);
    return preferred;
}

static struct metadata *metadata_of(uint32_t node)
{
    return (struct metadata *)(uintptr_t)cluster_metadata(cluster.nodes[node - 1]->cluster);
}

static int setup(void **state)
{
    *state = &cluster;
    local_nodes_open_simulated(&cluster, 1, NODES, short_timeouts);
    run_until(cluster.env, coordinators_are_preferred, NULL, WAIT_MS);
    bytes_init(&early_metadata);
    metadata_snapshot(metadata_of(1), &early_metadata);
    struct client c;
    local_nodes_connect(&cluster, 0, &c);
    create_topic(&c, "orders", PARTITIONS, 3, topic_id);
    client_close(&c);
    return 0;
}

static int tear_down(void **state)
{
    bytes_close(&early_metadata);
    return local_nodes_tear_down(state);
}

GROUP_FIXTURE(setup, tear_down);

/* ---- members ---- */

struct member {
    struct client client;
    bool connected;
    const char *group;
    const char *id;
    const char *instance_id;
    int64_t epoch;
    bool owned[PARTITIONS];
    unsigned count;
    bool stable;
    unsigned pushes;
    int status; /* Error code of the last assignment push. */
};

static uint32_t coordinator_of_group(const char *group, uint32_t not_node)
{
    struct client c;
    unsigned alive = 0;
    while (cluster.nodes[alive] == NULL)
        alive++;
    local_nodes_connect(&cluster, alive, &c);
    uint32_t partition = crc32c(0, group, strlen(group)) % cluster.configs[0].offsets_partitions;
    uint32_t leader = find_leader(&c, "__consumer_offsets", partition, not_node);
    client_close(&c);
    return leader;
}

static void take_push(struct member *m, const Flotilla__GroupAssignment *push)
{
    assert_string_equal(push->group, m->group);
    assert_string_equal(push->member_id, m->id);
    m->pushes++;
    m->status = push->status->error;
    if (m->status != 0)
        return;
    m->epoch = push->member_epoch;
    m->stable = push->stable;
    m->count = 0;
    memset(m->owned, 0, sizeof(m->owned));
    for (size_t i = 0; i < push->n_assigned; i++) {
        assert_memory_equal(push->assigned[i]->topic_id.data, topic_id, 16);
        for (size_t j = 0; j < push->assigned[i]->n_partitions; j++) {
            m->owned[push->assigned[i]->partitions[j]] = true;
            m->count++;
        }
    }
}

/* Fills `p` with the member's partitions. `numbers` provides the storage for the list. */
static void fill_owned(const struct member *m, Flotilla__GroupPartitions *p, uint32_t *numbers)
{
    flotilla__group_partitions__init(p);
    p->topic_id = topic_id_field(topic_id);
    p->partitions = numbers;
    for (uint32_t i = 0; i < PARTITIONS; i++)
        if (m->owned[i])
            numbers[p->n_partitions++] = i;
}

static int heartbeat(struct member *m, bool reports)
{
    uint32_t numbers[PARTITIONS];
    Flotilla__GroupPartitions owned, *list = &owned;
    fill_owned(m, &owned, numbers);
    Flotilla__GroupHeartbeatRequest request = FLOTILLA__GROUP_HEARTBEAT_REQUEST__INIT;
    request.group = (char *)(uintptr_t)m->group;
    request.member_id = (char *)(uintptr_t)m->id;
    request.member_epoch = m->epoch;
    request.reports_owned = reports;
    request.owned = &list;
    request.n_owned = reports ? 1 : 0;
    return client_call_status(&m->client, FRAME_GROUP_HEARTBEAT, &request.base);
}

/* Processes one queued assignment push and acknowledges it with a heartbeat. Returns true if there was
 * one. */
static bool take_pushes(struct member *m)
{
    bool any = false;
    for (struct list *node = m->client.received.next, *next; node != &m->client.received; node = next) {
        struct received *r = LIST_ITEM(node, struct received, node);
        next = node->next;
        if (r->head.type != FRAME_GROUP_ASSIGNMENT)
            continue;
        list_remove(&r->node);
        Flotilla__GroupAssignment *push = received_unpack(r, &flotilla__group_assignment__descriptor);
        take_push(m, push);
        flotilla__group_assignment__free_unpacked(push, NULL);
        received_free(r);
        any = true;
        break;
    }
    if (any && m->status == 0)
        assert_int_equal(heartbeat(m, true), 0);
    return any;
}

static int join(struct member *m)
{
    uint32_t numbers[PARTITIONS];
    char *topic = (char *)(uintptr_t) "orders";
    Flotilla__GroupPartitions owned, *list = &owned;
    fill_owned(m, &owned, numbers);
    Flotilla__JoinGroupRequest request = FLOTILLA__JOIN_GROUP_REQUEST__INIT;
    request.group = (char *)(uintptr_t)m->group;
    request.member_id = (char *)(uintptr_t)m->id;
    request.member_epoch = m->epoch;
    request.topics = &topic;
    request.n_topics = 1;
    request.owned = &list;
    request.n_owned = 1;
    if (m->instance_id != NULL)
        request.instance_id = (char *)(uintptr_t)m->instance_id;
    Flotilla__JoinGroupResponse *response = client_call(&m->client, FRAME_JOIN_GROUP, &request.base, NULL, 0,
                                                        &flotilla__join_group_response__descriptor);
    int error = response->status->error;
    if (error == 0)
        assert_true(response->heartbeat_interval_ms > 0 && response->heartbeat_interval_ms <= 5000 / 3);
    flotilla__join_group_response__free_unpacked(response, NULL);
    return error;
}

struct joining {
    struct member *member;
    uint32_t not_node;
};

static bool try_join(void *data)
{
    struct joining *j = data;
    uint32_t node = coordinator_of_group(j->member->group, j->not_node);
    local_nodes_connect(&cluster, node - 1, &j->member->client);
    int error = join(j->member);
    if (error == 0)
        return true;
    assert_int_equal(error_class_of(error), ERROR_RETRIABLE);
    client_close(&j->member->client);
    return false;
}

static void start(struct member *m, const char *group, const char *id, uint32_t not_node)
{
    if (m->id == NULL)
        *m = (struct member){.group = group, .id = id, .instance_id = m->instance_id};
    struct joining j = {m, not_node};
    run_until(cluster.env, try_join, &j, WAIT_MS);
    m->connected = true;
}

static void stop(struct member *m)
{
    client_close(&m->client);
    m->connected = false;
}

struct member_set {
    struct member *members;
    unsigned count;
    unsigned wanted; /* Expected total number of assigned partitions. */
};

static bool is_settled(void *data)
{
    struct member_set *member_set = data;
    unsigned total = 0;
    bool stable = true;
    for (unsigned i = 0; i < member_set->count; i++) {
        struct member *m = &member_set->members[i];
        if (!m->connected)
            continue;
        while (take_pushes(m)) {
        }
        stable &= m->stable;
        total += m->count;
    }
    return stable && total == member_set->wanted;
}

static void settle(struct member *members, unsigned count)
{
    struct member_set member_set = {members, count, PARTITIONS};
    run_until(cluster.env, is_settled, &member_set, WAIT_MS);
}

static int commit_at(struct client *c, const char *group, const char *member_id, int64_t epoch,
                     uint32_t partition, int64_t offset)
{
    Flotilla__CommitOffset o = FLOTILLA__COMMIT_OFFSET__INIT, *list = &o;
    Flotilla__CommitOffsetsRequest request = FLOTILLA__COMMIT_OFFSETS_REQUEST__INIT;
    o.topic_id = topic_id_field(topic_id);
    o.partition = partition;
    o.offset = offset;
    request.group = (char *)(uintptr_t)group;
    request.member_id = (char *)(uintptr_t)member_id;
    request.member_epoch = epoch;
    request.offsets = &list;
    request.n_offsets = 1;
    return client_call_status(c, FRAME_COMMIT_OFFSETS, &request.base);
}

static int commit(struct member *m, uint32_t partition, int64_t offset)
{
    return commit_at(&m->client, m->group, m->id, m->epoch, partition, offset);
}

static int describe(struct client *c, const char *group, json_t **result)
{
    return client_run(c, result, "getGroup", "{'group': '%s'}", group);
}

static void assert_json_contains(const json_t *value, const char *part)
{
    char *text = json_dumps(value, JSON_COMPACT);
    for (char *quote = text; (quote = strchr(quote, '"')) != NULL;)
        *quote = '\'';
    if (strstr(text, part) == NULL)
        fail_msg("%s lacks %s", text, part);
    free(text);
}

static int leave(struct client *c, const char *group, const char *member_id, const char *instance_id)
{
    Flotilla__LeaveGroupRequest request = FLOTILLA__LEAVE_GROUP_REQUEST__INIT;
    request.group = (char *)(uintptr_t)group;
    request.member_id = (char *)(uintptr_t)member_id;
    request.instance_id = (char *)(uintptr_t)instance_id;
    return client_call_status(c, FRAME_LEAVE_GROUP, &request.base);
}

static int delete_group(struct client *c, const char *group)
{
    return client_run(c, NULL, "deleteGroup", "{'group': '%s'}", group);
}

/* ---- tests ---- */

TEST(test_two_members_share_partitions_and_commit_only_their_own)
{
    struct member members[2] = {0};
    start(&members[0], "share", "first", 0);
    settle(members, 1);
    assert_int_equal(members[0].count, PARTITIONS);
    start(&members[1], "share", "second", 0);
    settle(members, 2);
    assert_int_equal(members[0].count, 3);
    for (uint32_t i = 0; i < PARTITIONS; i++) {
        unsigned owner = members[0].owned[i] ? 0 : 1;
        assert_true(members[owner].owned[i]);
        assert_int_equal(commit(&members[owner], i, 10 + i), 0);
        assert_int_equal(commit(&members[1 - owner], i, 5), ERR_FENCED_MEMBER);
    }
    assert_int_equal(commit_at(&members[0].client, "share", "", 0, 0, 3), ERR_GROUP_NOT_EMPTY);
    assert_int_equal(commit_at(&members[0].client, "share", "unknown", 1, 0, 3), ERR_UNKNOWN_MEMBER);
    stop(&members[0]);
    stop(&members[1]);
}

TEST(test_disconnected_member_keeps_partitions_only_during_grace_period)
{
    struct member members[2] = {0};
    start(&members[0], "return", "first", 0);
    start(&members[1], "return", "second", 0);
    settle(members, 2);
    int64_t epoch = members[1].epoch;
    unsigned pushes = members[0].pushes;
    stop(&members[1]);
    start(&members[1], "return", "second", 0); /* The member reconnects within the grace period. */
    settle(members, 2);
    assert_int_equal(members[1].epoch, epoch);
    assert_int_equal(members[0].pushes, pushes);
    stop(&members[1]); /* This time the member does not return. */
    members[1].count = 0;
    settle(members, 2);
    assert_int_equal(members[0].count, PARTITIONS);
    stop(&members[0]);
}

TEST(test_group_is_described_listed_and_deleted_once_empty)
{
    struct member m = {.instance_id = "worker-1"};
    start(&m, "admin", "first", 0);
    settle(&m, 1);
    assert_int_equal(commit(&m, 2, 77), 0);
    json_t *d, *list;
    json_int_t commit_time_ms;
    assert_int_equal(describe(&m.client, "admin", &d), 0);
    assert_json_contains(d, "'state':'stable','protocol':'native','assignor':'sticky'");
    assert_json_contains(d, "'member_count':1,'missed':0,'members':[{'id':'first','instance':'worker-1'");
    assert_json_contains(d, "'host':'n2'"); /* A simulated client runs on its node's host. */
    assert_json_contains(d, "'topics':['orders'],'assigned':[{'topic':'orders','partitions':[0,1,2,3,4,5]}],"
                            "'target':[{'topic':'orders','partitions':[0,1,2,3,4,5]}]");
    assert_json_contains(d, "'partition':2,'member':'first','committed_offset':77");
    assert_int_equal(json_unpack(d, "{s[{}{}{sI}]}", "partitions", "commit_time_ms", &commit_time_ms), 0);
    assert_true(commit_time_ms > 1600000000000);
    json_decref(d);

    assert_int_equal(client_run(&m.client, &list, "listGroups", "{'search': 'admin'}"), 0);
    assert_json_contains(list, "'member_count':1}],'total':1");
    json_decref(list);

    assert_int_equal(delete_group(&m.client, "admin"), ERR_GROUP_NOT_EMPTY);
    assert_int_equal(leave(&m.client, "admin", "", "worker-1"),
                     0); /* An operator removes the member, which receives a push. */
    received_free(client_wait_type(&m.client, FRAME_GROUP_ASSIGNMENT));
    assert_int_equal(leave(&m.client, "admin", "first", ""), ERR_UNKNOWN_MEMBER);
    assert_int_equal(commit(&m, 2, 78), ERR_UNKNOWN_MEMBER);
    /* The group is empty now, so an offset reset is allowed. */
    assert_int_equal(commit_at(&m.client, "admin", "", 0, 2, 70), 0);
    assert_int_equal(delete_group(&m.client, "admin"), 0);
    assert_int_equal(delete_group(&m.client, "admin"), ERR_UNKNOWN_GROUP);
    assert_int_equal(describe(&m.client, "admin", NULL), ERR_UNKNOWN_GROUP);
    stop(&m);
}

static size_t count_offsets(struct client *c, const char *group)
{
    Flotilla__FetchOffsetsRequest request = FLOTILLA__FETCH_OFFSETS_REQUEST__INIT;
    request.group = (char *)(uintptr_t)group;
    Flotilla__FetchOffsetsResponse *response = client_call(c, FRAME_FETCH_OFFSETS, &request.base, NULL, 0,
                                                           &flotilla__fetch_offsets_response__descriptor);
    assert_int_equal(response->status->error, 0);
    size_t count = response->n_offsets;
    flotilla__fetch_offsets_response__free_unpacked(response, NULL);
    return count;
}

static bool offsets_have_expired(void *data)
{
    return count_offsets(data, "expire") == 0;
}

/* Commits an offset for a topic id that does not exist, which the coordinator accepts. */
static void commit_for_unknown_topic(const char *group)
{
    struct client c;
    uint8_t real[16];
    memcpy(real, topic_id, 16);
    local_nodes_connect(&cluster, coordinator_of_group(group, 0) - 1, &c);
    memset(topic_id, 0xee, 16);
    assert_int_equal(commit_at(&c, group, "", 0, 0, 5), 0);
    memcpy(topic_id, real, 16);
    assert_int_equal(count_offsets(&c, group), 1);
    client_close(&c);
}

static void assert_one_offset_outlasts_retention(struct member *m)
{
    uint64_t until_ns = env_clock_ns(cluster.env) + (uint64_t)2500 * 1000000;
    size_t count = 0;
    while (env_clock_ns(cluster.env) < until_ns || count != 1) {
        assert_true(env_clock_ns(cluster.env) < until_ns + (uint64_t)WAIT_MS * 1000000);
        assert_int_equal(heartbeat(m, false), 0);
        count = count_offsets(&m->client, m->group);
        assert_true(count >= 1);
    }
}

/* A group with a member keeps its offsets regardless of age, except those of deleted topics. Once the group
 * is empty, its offsets expire and then the group is deleted. */
TEST(test_offsets_expire_after_last_member_leaves)
{
    struct member m = {0};
    commit_for_unknown_topic("expire");
    start(&m, "expire", "first", 0);
    settle(&m, 1);
    assert_int_equal(commit(&m, 1, 11), 0);
    assert_one_offset_outlasts_retention(&m);
    assert_int_equal(leave(&m.client, "expire", "first", ""), 0);
    assert_int_equal(count_offsets(&m.client, "expire"), 1);
    run_until(cluster.env, offsets_have_expired, &m.client, WAIT_MS);
    assert_int_equal(describe(&m.client, "expire", NULL), ERR_UNKNOWN_GROUP);
    stop(&m);
}

/* The cluster metadata can revert to an older version, for example after corruption of its only replica. The
 * coordinator must not treat the missing topics as deleted. */
TEST(test_offsets_survive_reload_of_older_metadata)
{
    struct member members[2] = {0};
    struct bytes current;
    start(&members[0], "reload", "first", 0);
    settle(members, 1);
    assert_int_equal(commit(&members[0], 1, 11), 0);
    struct metadata *metadata = metadata_of(coordinator_of_group("reload", 0));
    bytes_init(&current);
    metadata_snapshot(metadata, &current);
    assert_int_equal(metadata_restore(metadata, early_metadata.data, early_metadata.size), 0);
    assert_one_offset_outlasts_retention(&members[0]);
    assert_int_equal(metadata_restore(metadata, current.data, current.size), 0);
    bytes_close(&current);
    start(&members[1], "reload", "second", 0);
    settle(members, 2);
    stop(&members[0]);
    stop(&members[1]);
}

/* A node whose metadata replica has failed learns of no new topics, but it remains a coordinator. */
TEST(test_offsets_of_unknown_topic_are_kept_when_metadata_replica_has_failed)
{
    struct member m = {0};
    uint32_t node = coordinator_of_group("blind", 0);
    commit_for_unknown_topic("blind");
    start(&m, "blind", "first", 0);
    settle(&m, 1);
    raft_group_fail(consensus_group(cluster.nodes[node - 1]->consensus, METADATA_GROUP_ID), ERR_IO, "a test");
    assert_one_offset_outlasts_retention(&m);
    stop(&m);
    local_nodes_stop_node(&cluster, node - 1, false);
    local_nodes_start_node(&cluster, node - 1);
    run_until(cluster.env, coordinators_are_preferred, NULL, WAIT_MS);
}

TEST(test_invalid_group_requests_are_rejected)
{
    struct member m = {0};
    start(&m, "invalid", "first", 0);
    settle(&m, 1);
    const char *group = m.group;
    m.group = "";
    assert_int_equal(join(&m), ERR_INVALID_GROUP);
    m.group = group;
    m.id = "two words";
    assert_int_equal(join(&m), ERR_INVALID_ARGUMENT);
    m.id = "";
    assert_int_equal(join(&m), ERR_INVALID_ARGUMENT);
    m.id = "unknown";
    assert_int_equal(heartbeat(&m, false), ERR_UNKNOWN_MEMBER);
    m.epoch = 99;
    assert_int_equal(join(&m), ERR_UNKNOWN_MEMBER);
    struct client follower;
    uint32_t leader = coordinator_of_group("invalid", 0);
    local_nodes_connect(&cluster, leader % NODES, &follower);
    assert_int_equal(leave(&follower, "invalid", "first", ""), ERR_NOT_LEADER);
    client_close(&follower);
    stop(&m);
}

/* On a planned shutdown the coordinator notifies its members. They rejoin at the new coordinator and keep
 * their partitions. */
TEST(test_members_are_notified_of_coordinator_transfer)
{
    struct member m = {0};
    start(&m, "transfer", "first", 0);
    settle(&m, 1);
    int64_t epoch = m.epoch;
    uint32_t node = coordinator_of_group(m.group, 0);
    local_nodes_stop_node(&cluster, node - 1, true);
    struct received *r = client_wait_type(&m.client, FRAME_GROUP_ASSIGNMENT);
    Flotilla__GroupAssignment *push = received_unpack(r, &flotilla__group_assignment__descriptor);
    assert_int_equal(push->status->error, ERR_NOT_LEADER);
    flotilla__group_assignment__free_unpacked(push, NULL);
    received_free(r);
    stop(&m);
    start(&m, "transfer", "first", node);
    settle(&m, 1);
    assert_int_equal(m.epoch, epoch);
    assert_int_equal(m.count, PARTITIONS);
    stop(&m);
    /* The next test relies on the preferred leaders, so wait for them. */
    local_nodes_start_node(&cluster, node - 1);
    run_until(cluster.env, coordinators_are_preferred, NULL, WAIT_MS);
}

/* The new coordinator has the same epochs and assignments. This test must run last, because it leaves a node
 * stopped. */
TEST(test_coordinator_failover_keeps_epochs_and_assignments)
{
    struct member members[3] = {0};
    const char *const ids[] = {"first", "second", "third"};
    for (unsigned i = 0; i < 3; i++)
        start(&members[i], "failover", ids[i], 0);
    settle(members, 3);
    int64_t epochs[3];
    bool owned[3][PARTITIONS];
    for (unsigned i = 0; i < 3; i++) {
        epochs[i] = members[i].epoch;
        memcpy(owned[i], members[i].owned, sizeof(owned[i]));
    }
    uint32_t coordinator = coordinator_of_group("failover", 0);
    local_nodes_stop_node(&cluster, coordinator - 1, false);
    for (unsigned i = 0; i < 3; i++)
        stop(&members[i]);
    for (unsigned i = 0; i < 3; i++)
        start(&members[i], "failover", ids[i], coordinator);
    settle(members, 3);
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(members[i].epoch, epochs[i]);
        assert_memory_equal(members[i].owned, owned[i], sizeof(owned[i]));
        for (uint32_t p = 0; p < PARTITIONS; p++)
            if (owned[i][p])
                assert_int_equal(commit(&members[i], p, 100), 0);
        stop(&members[i]);
    }
}

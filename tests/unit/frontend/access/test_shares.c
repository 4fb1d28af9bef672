/* Tests that no user can take all of a shared pool. Each checker runs on a simulated node, and must fail when
 * the shares are sabotaged. */
#include "node/app/node_internal.h"
#include "node/base/prng.h"
#include "node/cluster/internal.h"
#include "node/env/env_ops.h"
#include "node/env/sabotage.h"
#include "node/frontend/common/api/http_login.h"
#include "node/monitor/limit_gauges.h"
#include "node/service/admin/admin.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/session/creators.h"
#include "node/session/pools.h"
#include "proto/frame.h"
#include "proto/kafka/errors.h"
#include "proto/security/base64.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/access_node.h"
#include "tests/unit/support/protocols/sasl_client.h"
#include "tests/unit/support/router_clients.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

enum { MIB = 1 << 20, CLIENTS_BYTES = 4 * MIB, SOON_MS = 1000, ENTRIES_MAX = 16, REPLICAS_MAX = 64 };

static struct access_node node;
static uint64_t seed;
static uint32_t groups_max = ENTRIES_MAX;
static bool restarts;

static void adjust(struct node_config *config)
{
    config->clients_bytes = CLIENTS_BYTES;
    config->max_groups = groups_max;
    config->max_transactional_ids = ENTRIES_MAX;
    config->max_open_transactions = ENTRIES_MAX / 2;
    config->group_initial_delay_ms = 0;
    config->max_replicas = REPLICAS_MAX;
    config->offsets_partitions = config->transaction_state_partitions = 1;
}

static bool run_checker(bool (*checker)(void), enum sabotage sabotage)
{
    access_node_open(&node, seed, adjust);
    node.cluster.nodes[0]->env->sabotage = sabotage;
    bool holds = checker();
    access_node_close(&node);
    return holds;
}

static void assert_checker_works(bool (*checker)(void))
{
    assert_true(run_checker(checker, 0));
    assert_false(run_checker(checker, SABOTAGE_SHARE_IGNORED));
}

/* Works like assert_checker_works for a stored table, and restarts the node once the user has its share. */
static void assert_share_is_stored(bool (*checker)(void))
{
    restarts = true;
    assert_true(run_checker(checker, 0));
    restarts = false;
    assert_false(run_checker(checker, SABOTAGE_SHARE_IGNORED));
}

static bool may_take(const char *user, enum pool_kind kind)
{
    const struct session session = access_node_session(&node, user, "10.0.0.7:1");
    struct fair_hold hold = {0};
    bool is_taken = session_take(&session, kind, 1, &hold);
    fair_hold_close(&hold);
    return is_taken;
}

/* Takes parts of random sizes until not even one unit is left for the user. Returns their sum. */
static uint64_t take_all(const char *user, enum pool_kind kind, struct prng *prng, struct fair_hold *all)
{
    const struct session session = access_node_session(&node, user, "10.0.0.7:1");
    fair_hold_open(all, sessions_pool(session.sessions, kind), user);
    for (uint64_t most = sessions_pool(session.sessions, kind)->capacity / 8 + 1; most > 0;) {
        struct fair_hold part = {0};
        if (session_take(&session, kind, 1 + prng_below(prng, most), &part))
            fair_hold_set(all, all->amount + part.amount);
        else
            most /= 2;
        fair_hold_close(&part);
    }
    return all->amount;
}

static bool denial_names_share(const char *user, enum pool_kind kind)
{
    const struct session session = access_node_session(&node, user, "10.0.0.7:1");
    return strstr(session_pool_message(&session, kind), "the user's share of the limit") != NULL;
}

static bool every_pool_leaves_room(void)
{
    enum { USERS = 20 };
    struct prng prng;
    bool holds = true;
    prng_init(&prng, seed);
    for (enum pool_kind kind = 0; kind < pools_count(&node.cluster.nodes[0]->service.sessions); kind++) {
        uint64_t capacity = sessions_pool(&node.cluster.nodes[0]->service.sessions, kind)->capacity;
        struct fair_hold taken[USERS] = {0};
        if (capacity == 0) /* The node has no webhooks. */
            continue;
        holds &= take_all("alice", kind, &prng, &taken[0]) >= capacity * 2 / 3 && may_take("bob", kind);
        assert_int_equal(denial_names_share("alice", kind), may_take("bob", kind));
        for (unsigned i = 1; i < USERS; i++) {
            char user[16];
            snprintf(user, sizeof(user), "user%u", i);
            (void)take_all(user, kind, &prng, &taken[i]);
        }
        holds &= !may_take("bob", kind) && (capacity < 16 || may_take(LOCAL_NODES_ADMIN, kind));
        for (unsigned i = 0; i < USERS; i++)
            fair_hold_close(&taken[i]);
    }
    return holds;
}

static void test_lone_user_gets_most_of_a_pool_and_administrator_keeps_a_reserve(void **state)
{
    (void)state;
    assert_checker_works(every_pool_leaves_room);
}

static void send_frame(struct client *c, size_t payload_bytes, size_t sent_bytes)
{
    unsigned char *frame = calloc(1, FRAME_HEAD_SIZE + sent_bytes);
    frame_head_encode(frame, FRAME_PRODUCE, 0, ++c->correlation, 0, payload_bytes);
    client_send_bytes(c, frame, FRAME_HEAD_SIZE + sent_bytes);
    free(frame);
}

static bool large_request_passes_half_sent_frames(void)
{
    static struct client stalled[16], bob;
    enum { STALLED = sizeof(stalled) / sizeof(stalled[0]) };
    access_node_connect(&node, &bob, "bob");
    for (unsigned i = 0; i < STALLED; i++)
        access_node_connect(&node, &stalled[i], "alice");
    for (unsigned i = 0; i < STALLED; i++)
        send_frame(&stalled[i], MIB, MIB - 1);
    run_loop_for(node.cluster.env, SOON_MS);
    send_frame(&bob, 2 * MIB, 2 * MIB);
    Flotilla__PingRequest ping = FLOTILLA__PING_REQUEST__INIT;
    client_send(&bob, FRAME_PING, &ping.base, NULL, 0); /* The produce request asks for no response. */
    run_loop_for(node.cluster.env, SOON_MS);
    bool has_response = !list_empty(&bob.received);
    for (unsigned i = 0; i < STALLED; i++)
        client_close(&stalled[i]);
    client_close(&bob);
    return has_response;
}

static void test_half_sent_frames_do_not_delay_another_user(void **state)
{
    (void)state;
    assert_checker_works(large_request_passes_half_sent_frames);
}

/* ---- HTTP logins ---- */

enum {
    LOGINS_MIN = 8,
    REQUESTS_MAX = 32,
    LOGINS_MAX = LOGINS_MIN + REQUESTS_MAX / 2,
    FLOOD = 3 * LOGINS_MAX
};

static struct http_logins logins;
static struct attempt {
    struct http_response response;
    struct http_login *login;
} attempts[FLOOD + 8];
static unsigned attempt_count;

static void on_resume(struct http_response *response)
{
    (void)response;
}

static void open_logins(void)
{
    access_node_open(&node, seed, adjust);
    http_logins_init(&logins, LOGINS_MIN);
    sessions_pool(&node.cluster.nodes[0]->service.sessions, POOL_HTTP_REQUESTS)->capacity = REQUESTS_MAX;
}

static void close_logins(void)
{
    while (attempt_count > 0)
        http_login_destroy(attempts[--attempt_count].login);
    access_node_close(&node);
}

static struct http_login *start_login(unsigned host, const char *user, const char *password)
{
    char text[128], header[256] = "Basic ";
    size_t size = (size_t)snprintf(text, sizeof(text), "%s:%s", user, password);
    base64_encode(text, size, header + strlen(header));
    struct node *n = node.cluster.nodes[0];
    struct http_request request = {
        .listener = &n->listeners.items[0].advertised, .authorization = header, .is_encrypted = true};
    snprintf(request.peer, sizeof(request.peer), "10.0.0.%u:%u", host, attempt_count);
    struct attempt *a = &attempts[attempt_count++];
    a->response = (struct http_response){.resume = on_resume};
    return a->login = http_login_start(&logins, &n->service, &request, &a->response);
}

/* Sends wrong passwords from the addresses 1 to `hosts`, for varying names if `user` is NULL. */
static void flood_logins(unsigned count, unsigned hosts, const char *user)
{
    for (unsigned i = 0; i < count; i++) {
        char name[16];
        snprintf(name, sizeof(name), "user%u", i);
        start_login(1 + i % hosts, user != NULL ? user : name, "wrong");
    }
}

static struct http_login *start_admin_login(unsigned host)
{
    return start_login(host, LOCAL_NODES_ADMIN, test_password(LOCAL_NODES_ADMIN));
}

static bool is_checked(void *login)
{
    return !http_login_is_pending(login);
}

static void assert_login_passes(struct http_login *login)
{
    run_until(node.cluster.env, is_checked, login, 10 * SOON_MS);
    assert_int_equal(http_login_status(login), 0);
}

static unsigned count_pending_logins(void)
{
    unsigned count = 0;
    for (unsigned i = 0; i < attempt_count; i++)
        count += http_login_is_pending(attempts[i].login);
    return count;
}

static void test_first_http_login_waits_its_turn_behind_flood_from_same_address(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 2; i++) {
        open_logins();
        flood_logins(LOGINS_MAX - 1, 1, i == 0 ? NULL : LOCAL_NODES_ADMIN);
        assert_login_passes(start_admin_login(1));
        close_logins();
    }
}

static void test_first_http_logins_displace_flood_from_other_addresses(void **state)
{
    (void)state;
    for (unsigned hosts = 1; hosts <= LOGINS_MIN; hosts *= LOGINS_MIN) {
        open_logins();
        flood_logins(FLOOD / 2, hosts, hosts == 1 ? NULL : LOCAL_NODES_ADMIN);
        struct http_login *first = start_admin_login(99), *second = start_admin_login(99);
        flood_logins(FLOOD / 2, hosts, NULL);
        assert_in_range(count_pending_logins(), 2, LOGINS_MAX);
        assert_login_passes(first);
        assert_login_passes(second);
        close_logins();
    }
}

static void test_flood_of_http_logins_yields_to_other_names_and_to_requests(void **state)
{
    struct fair_hold requests = {0};
    (void)state;
    open_logins();
    flood_logins(FLOOD, 1, "alice");
    fair_hold_open(&requests, sessions_pool(&node.cluster.nodes[0]->service.sessions, POOL_HTTP_REQUESTS),
                   "bob");
    fair_hold_set(&requests, REQUESTS_MAX);
    struct http_login *admin = start_admin_login(1);
    assert_int_equal(count_pending_logins(), LOGINS_MIN);
    assert_int_equal(http_login_status(attempts[LOGINS_MIN].login), ERR_OVERLOADED);
    assert_login_passes(admin);
    fair_hold_close(&requests);
    close_logins();
}

/* ---- replicated tables ---- */

static void allow_all(enum acl_resource resource)
{
    access_node_add_rule(
        &node, (struct acl){resource, ACL_LITERAL, ACL_WILDCARD, "User:*", ACL_WILDCARD, ACL_ALL, ACL_ALLOW});
}

/* If `restarts` is set, makes the node lose what it knows only in memory, and returns true. */
static bool restart_node(void)
{
    if (!restarts)
        return false;
    client_close(&node.admin);
    local_nodes_stop_node(&node.cluster, 0, true);
    local_nodes_start_node(&node.cluster, 0);
    run_loop_for(node.cluster.env, SOON_MS);
    local_nodes_connect(&node.cluster, 0, &node.admin);
    return true;
}

/* Checks that alice, who was rejected at entry `count`, gets no more after a restart. */
static void reconnect_after_restart(struct kafka_client *alice,
                                    bool (*create)(struct kafka_client *c, unsigned number), unsigned count)
{
    if (!restart_node())
        return;
    kafka_client_close(alice);
    access_node_connect_kafka(&node, alice, "alice");
    assert_false(create(alice, count + 2));
}

/* Lets alice create entries until she is rejected. Returns true if bob can still create one. */
static bool table_leaves_room(bool (*create)(struct kafka_client *c, unsigned number))
{
    struct kafka_client alice, bob;
    unsigned count = 0;
    access_node_connect_kafka(&node, &alice, "alice");
    while (count <= ENTRIES_MAX && create(&alice, count))
        count++;
    reconnect_after_restart(&alice, create, count);
    access_node_connect_kafka(&node, &bob, "bob");
    assert_in_range(count, ENTRIES_MAX / 2, ENTRIES_MAX);
    assert_true(create(&alice, 0)); /* Her entries keep working. */
    bool holds = create(&bob, count);
    kafka_client_close(&alice);
    kafka_client_close(&bob);
    return holds;
}

static bool create_group(struct kafka_client *c, unsigned number)
{
    const struct kafka_offset_commit_response *r =
        kafka_client_call_text(c, KAFKA_API_OFFSET_COMMIT, 7,
                               "group_id=g%u topics.name=t topics.partitions.committed_offset=0", number);
    return r->topics.items[0].partitions.items[0].error_code == KAFKA_ERR_NONE;
}

static bool groups_leave_room(void)
{
    assert_int_equal(client_run(&node.admin, NULL, "createTopic", "{'name': 't'}"), 0);
    run_loop_for(node.cluster.env, SOON_MS);
    allow_all(ACL_GROUP);
    allow_all(ACL_TOPIC);
    return table_leaves_room(create_group);
}

static bool create_transactional_id(struct kafka_client *c, unsigned number)
{
    const struct kafka_init_producer_id_response *r = kafka_client_call_text(
        c, KAFKA_API_INIT_PRODUCER_ID, 2, "transactional_id=x%u transaction_timeout_ms=9000", number);
    return r->error_code == KAFKA_ERR_NONE;
}

static bool transactional_ids_leave_room(void)
{
    allow_all(ACL_TRANSACTIONAL_ID);
    return table_leaves_room(create_transactional_id);
}

static bool create_classic_group(struct kafka_client *c, unsigned number)
{
    const struct kafka_join_group_response *joined =
        kafka_client_call_text(c, KAFKA_API_JOIN_GROUP, 5,
                               "group_id=g%u group_instance_id=i session_timeout_ms=600000 "
                               "rebalance_timeout_ms=9000 protocol_type=x protocols.name=y",
                               number);
    if (joined->error_code != KAFKA_ERR_NONE)
        return false;
    const struct kafka_sync_group_response *synced = kafka_client_call_text(
        c, KAFKA_API_SYNC_GROUP, 3, "group_id=g%u group_instance_id=i generation_id=%d member_id=%.*s",
        number, joined->generation_id, joined->member_id.size, joined->member_id.data);
    return synced->error_code == KAFKA_ERR_NONE;
}

static bool classic_groups_leave_room(void)
{
    allow_all(ACL_GROUP);
    return table_leaves_room(create_classic_group);
}

static bool create_polling_group(struct kafka_client *c, unsigned number)
{
    struct kafka_consumer_heartbeat_request request = kafka_consumer_heartbeat_request_default;
    struct kafka_consumer_heartbeat_response response;
    struct kafka_string topic = kafka_string_of("t");
    char group[16];
    snprintf(group, sizeof(group), "g%u", number);
    request.group_id = kafka_string_of(group);
    request.member_id = kafka_string_of("m");
    request.rebalance_timeout_ms = 9000;
    SET_ITEMS(request.subscribed_topic_names, &topic, 1);
    request.topic_partitions.count = 0;
    kafka_client_call(c, KAFKA_API_CONSUMER_GROUP_HEARTBEAT, 1, &request, &response);
    return response.error_code == KAFKA_ERR_NONE;
}

static bool polling_groups_leave_room(void)
{
    allow_all(ACL_GROUP);
    allow_all(ACL_TOPIC);
    return table_leaves_room(create_polling_group);
}

static void test_user_cannot_take_all_groups_or_transactional_ids(void **state)
{
    (void)state;
    assert_share_is_stored(groups_leave_room);
    assert_share_is_stored(classic_groups_leave_room);
    assert_share_is_stored(polling_groups_leave_room);
    assert_share_is_stored(transactional_ids_leave_room);
}

static bool create_share_group(struct kafka_client *c, unsigned number)
{
    const struct kafka_share_heartbeat_response *r = kafka_client_call_text(
        c, KAFKA_API_SHARE_GROUP_HEARTBEAT, 1, "group_id=g%u member_id=m subscribed_topic_names=t", number);
    return r->error_code == KAFKA_ERR_NONE;
}

static bool share_groups_leave_room(void)
{
    allow_all(ACL_GROUP);
    allow_all(ACL_TOPIC);
    return table_leaves_room(create_share_group);
}

static bool begin_transaction(struct kafka_client *c, unsigned number)
{
    const struct kafka_init_producer_id_response *id = kafka_client_call_text(
        c, KAFKA_API_INIT_PRODUCER_ID, 2, "transactional_id=x%u transaction_timeout_ms=60000", number);
    const struct kafka_add_offsets_to_txn_response *r = kafka_client_call_text(
        c, KAFKA_API_ADD_OFFSETS_TO_TXN, 2, "transactional_id=x%u group_id=g producer_id=%lld", number,
        (long long)id->producer_id);
    return r->error_code == KAFKA_ERR_NONE;
}

/* Works like table_leaves_room for a limit that alice reaches after `least` or more calls. */
static bool space_leaves_room(bool (*grow)(struct kafka_client *c, unsigned number), unsigned least)
{
    struct kafka_client alice, bob;
    unsigned count = 0;
    access_node_connect_kafka(&node, &alice, "alice");
    while (grow(&alice, count))
        count++;
    reconnect_after_restart(&alice, grow, count);
    access_node_connect_kafka(&node, &bob, "bob");
    assert_true(count >= least);
    bool holds = grow(&bob, count + 1);
    kafka_client_close(&alice);
    kafka_client_close(&bob);
    return holds;
}

static bool open_transactions_leave_room(void)
{
    allow_all(ACL_TRANSACTIONAL_ID);
    allow_all(ACL_GROUP);
    return space_leaves_room(begin_transaction, 5);
}

static void test_user_cannot_take_all_share_groups_or_open_transactions(void **state)
{
    (void)state;
    assert_checker_works(share_groups_leave_room);
    assert_share_is_stored(open_transactions_leave_room);
}

static bool store_large_group(struct kafka_client *c, unsigned number)
{
    static const unsigned char assignment[MIB - 4096];
    char group[16], member[320];
    snprintf(group, sizeof(group), "g%u", number);
    const struct kafka_join_group_response *joined = kafka_client_call_text(
        c, KAFKA_API_JOIN_GROUP, 3,
        "group_id=%s session_timeout_ms=600000 rebalance_timeout_ms=9000 protocol_type=x protocols.name=y",
        group);
    snprintf(member, sizeof(member), "%.*s", joined->member_id.size, joined->member_id.data);
    struct kafka_sync_group_request sync = {0};
    struct kafka_sync_group_response synced;
    sync.group_id = kafka_string_of(group);
    sync.member_id = kafka_string_of(member);
    sync.generation_id = joined->generation_id;
    __typeof__(*sync.assignments.items) item = {
        .member_id = sync.member_id, .assignment = {.data = assignment, .size = sizeof(assignment)}};
    sync.assignments.items = &item;
    sync.assignments.count = 1;
    kafka_client_call(c, KAFKA_API_SYNC_GROUP, 2, &sync, &synced);
    return synced.error_code == KAFKA_ERR_NONE;
}

static bool members_leave_room(void)
{
    allow_all(ACL_GROUP);
    return space_leaves_room(store_large_group, 4);
}

static bool commit_large_offsets(struct kafka_client *c, unsigned number)
{
    enum { PARTITIONS = REPLICAS_MAX / 2 };
    static char metadata[4097];
    char group[16];
    memset(metadata, 'm', sizeof(metadata) - 1);
    snprintf(group, sizeof(group), "g%u", number);
    struct kafka_offset_commit_request commit = {
        .group_id = kafka_string_of(group), .generation_id = -1, .member_id = kafka_string_of("")};
    struct kafka_offset_commit_request_topic topic = {.name = kafka_string_of("t")};
    struct kafka_offset_commit_request_partition partitions[PARTITIONS];
    for (int32_t i = 0; i < PARTITIONS; i++)
        partitions[i] = (struct kafka_offset_commit_request_partition){
            .partition_index = i, .committed_metadata = kafka_string_of(metadata)};
    topic.partitions.items = partitions;
    topic.partitions.count = PARTITIONS;
    commit.topics.items = &topic;
    commit.topics.count = 1;
    struct kafka_offset_commit_response r;
    kafka_client_call(c, KAFKA_API_OFFSET_COMMIT, 5, &commit, &r);
    return r.topics.items[0].partitions.items[0].error_code == KAFKA_ERR_NONE;
}

static bool offsets_leave_room(void)
{
    assert_int_equal(
        client_run(&node.admin, NULL, "createTopic", "{'name': 't', 'partitions': %d}", REPLICAS_MAX / 2), 0);
    allow_all(ACL_GROUP);
    allow_all(ACL_TOPIC);
    return space_leaves_room(commit_large_offsets, 170);
}

static void test_user_cannot_take_all_space_for_members_or_offsets(void **state)
{
    (void)state;
    assert_share_is_stored(members_leave_room);
    groups_max = 1000;
    assert_share_is_stored(offsets_leave_room);
    groups_max = ENTRIES_MAX;
}

static bool schemas_leave_room(void)
{
    static const char format[] =
        "{'subject': 's%u', 'schema': '{\\'type\\': \\'int\\', \\'doc\\': \\'%0900000u\\'}'}";
    struct client alice, bob;
    unsigned count = 0;
    allow_all(ACL_SCHEMA);
    access_node_connect(&node, &alice, "alice");
    while (client_run(&alice, NULL, "registerSchema", format, count, count) == 0)
        count++;
    if (restart_node()) {
        client_close(&alice);
        access_node_connect(&node, &alice, "alice");
        assert_int_equal(client_run(&alice, NULL, "registerSchema", format, count, count), ERR_TOO_LARGE);
    }
    access_node_connect(&node, &bob, "bob");
    assert_true(count >= 12);
    bool holds = client_run(&bob, NULL, "registerSchema", format, count, count) == 0;
    client_close(&alice);
    client_close(&bob);
    return holds;
}

static void test_user_cannot_take_all_space_for_schemas(void **state)
{
    (void)state;
    assert_share_is_stored(schemas_leave_room);
}

static bool replicas_leave_room(void)
{
    static const char topic[] = "{'name': '%s', 'partitions': %u}";
    struct client alice, bob;
    unsigned queues = 0;
    allow_all(ACL_TOPIC);
    allow_all(ACL_QUEUE);
    access_node_connect(&node, &alice, "alice");
    access_node_connect(&node, &bob, "bob");
    assert_int_equal(client_run(&alice, NULL, "createTopic", topic, "a", REPLICAS_MAX * 7 / 8), 0);
    while (client_run(&alice, NULL, "putQueue", "{'queue': 'q%u'}", queues) == 0)
        queues++;
    assert_int_equal(client_run(&alice, NULL, "createTopic", topic, "more", 1), ERR_INVALID_PARTITIONS);
    assert_int_equal(
        client_run(&alice, NULL, "alterTopic", "{'topic': 'a', 'partitions': %u}", REPLICAS_MAX * 7 / 8 + 1),
        ERR_INVALID_PARTITIONS);
    bool holds = client_run(&bob, NULL, "createTopic", topic, "b", 1) == 0;
    while (client_run(&bob, NULL, "putQueue", "{'queue': 'q%u'}", queues) == 0)
        queues++;
    holds &= client_run(&node.admin, NULL, "createTopic", topic, "reserve", 1) == 0;
    client_close(&alice);
    client_close(&bob);
    return holds;
}

static void test_user_cannot_take_all_replicas(void **state)
{
    (void)state;
    assert_checker_works(replicas_leave_room);
}

struct creations {
    struct admin_req reqs[REPLICAS_MAX / 2];
    unsigned done, last_position; /* The latter is the rank at which the last request completed. */
};

static void on_topic_created(struct admin_req *req, int status)
{
    struct creations *c = req->data;
    assert_int_equal(status, 0);
    if (req == &c->reqs[REPLICAS_MAX / 2 - 1])
        c->last_position = c->done;
    c->done++;
}

static bool change_passes_a_burst(void)
{
    static struct creations c;
    const struct session alice = access_node_session(&node, "alice", "10.0.0.7:1");
    const struct session bob = access_node_session(&node, "bob", "10.0.0.7:1");
    allow_all(ACL_TOPIC);
    c.done = 0;
    for (unsigned i = 0; i < REPLICAS_MAX / 2; i++) {
        char name[16];
        snprintf(name, sizeof(name), "t%u", i);
        c.reqs[i] = (struct admin_req){.data = &c};
        admin_create_topic(i + 1 < REPLICAS_MAX / 2 ? &alice : &bob, &c.reqs[i],
                           &(struct topic_spec){.name = name, .partitions = 1}, on_topic_created);
    }
    run_loop_for(node.cluster.env, 10 * SOON_MS);
    assert_int_equal(c.done, REPLICAS_MAX / 2);
    return c.last_position < REPLICAS_MAX / 4;
}

static void test_burst_of_changes_does_not_delay_another_user(void **state)
{
    (void)state;
    assert_checker_works(change_passes_a_burst);
}

static void on_defined(struct definition_req *req, int status)
{
    *(int *)req->data = status;
}

static bool is_defined(void *status)
{
    return *(int *)status <= 0;
}

static int change_large_binding(const char *user, unsigned number, bool adds)
{
    static const unsigned char value[60000];
    const struct session session = access_node_session(&node, user, "10.0.0.7:1");
    char key[16];
    snprintf(key, sizeof(key), "%u", number);
    const struct record_header argument = {"a", 1, value, sizeof(value)};
    const struct binding_meta binding = {"amq.direct", "amq.fanout", true, key, &argument, 1};
    int status = 1;
    struct definition_req req = {.data = &status};
    (adds ? binding_add : binding_remove)(&session, &req, VHOST_DEFAULT, &binding, on_defined);
    run_until(node.cluster.env, is_defined, &status, 20 * SOON_MS);
    return status;
}

static bool definitions_leave_room(void)
{
    unsigned count = 0;
    allow_all(ACL_EXCHANGE);
    while (change_large_binding("alice", count, true) == 0)
        count++;
    assert_true(count > 100);
    (void)restart_node();
    run_loop_for(node.cluster.env, 10 * SOON_MS);
    assert_int_equal(change_large_binding("alice", count, true), ERR_TOO_LARGE);
    assert_int_equal(change_large_binding("alice", 0, false), 0);
    run_loop_for(node.cluster.env, 2 * SOON_MS);
    assert_int_equal(change_large_binding("alice", count, true), 0);
    return change_large_binding("bob", count + 1, true) == 0;
}

static void test_user_cannot_take_all_space_for_definitions(void **state)
{
    (void)state;
    assert_share_is_stored(definitions_leave_room);
}

static int add_costly_binding(const char *user, unsigned number)
{
    const struct session session = access_node_session(&node, user, "10.0.0.7:1");
    char key[QUEUE_NAME_MAX + 1];
    for (int size = snprintf(key, sizeof(key), "%u", number); size < 240; size += 2)
        strcpy(key + size, ".*");
    const struct binding_meta binding = {"amq.topic", "amq.fanout", true, .routing_key = key};
    int status = 1;
    struct definition_req req = {.data = &status};
    binding_add(&session, &req, VHOST_DEFAULT, &binding, on_defined);
    run_until(node.cluster.env, is_defined, &status, 20 * SOON_MS);
    return status;
}

static bool routing_leaves_room(void)
{
    unsigned count = 0;
    allow_all(ACL_EXCHANGE);
    while (add_costly_binding("alice", count) == 0)
        count++;
    assert_true(count > 30);
    creators_close(
        &node.cluster.nodes[0]->service.sessions); /* As after a restart, only the stored creators remain. */
    assert_int_equal(add_costly_binding("alice", count), ERR_TOO_LARGE);
    assert_int_equal(add_costly_binding("alice", 0), 0); /* It exists. */
    bool holds = add_costly_binding("bob", ++count) == 0;
    while (add_costly_binding("bob", ++count) == 0)
        continue;
    return holds && add_costly_binding(LOCAL_NODES_ADMIN, ++count) == 0;
}

static void test_user_cannot_take_all_routing_time_of_a_vhost(void **state)
{
    (void)state;
    assert_checker_works(routing_leaves_room);
}

/* Adds 200 bytes or more to the metadata in one of four ways. */
static bool grow_metadata(struct client *c, unsigned way)
{
    static const char *const requests[][2] = {
        {"createTopic", "{'name': 't%0200u', 'partitions': 1}"},
        {"registerSchema", "{'subject': 's%0200u', 'schema': '[]'}"},
        {"putExchange", "{'exchange': 'e%0200u', 'type': 'direct'}"},
        {"alterQueue", "{'queue': 'q', 'settings': {'label.l%u': '%0200u'}}"}};
    static unsigned number;
    number++;
    return client_run(c, NULL, requests[way][0], requests[way][1], number, number) == 0;
}

static bool metadata_leaves_room(void)
{
    struct client alice, bob;
    const enum acl_resource resources[] = {ACL_TOPIC, ACL_SCHEMA, ACL_EXCHANGE, ACL_QUEUE};
    for (unsigned i = 0; i < 4; i++)
        allow_all(resources[i]);
    access_node_connect(&node, &alice, "alice");
    access_node_connect(&node, &bob, "bob");
    assert_int_equal(client_run(&alice, NULL, "putQueue", "{'queue': 'q'}"), 0);
    node.cluster.nodes[0]->cluster->metadata_log.space.capacity_bytes = 64 * 1024;
    for (unsigned way = 0; way < 4; way++)
        assert_true(grow_metadata(&alice, way));
    for (unsigned way = 0; way < 4; way++)
        while (grow_metadata(&alice, way))
            continue;
    bool holds = grow_metadata(&bob, 2);
    for (unsigned way = 0; way < 4; way++)
        while (grow_metadata(&bob, way))
            continue;
    for (unsigned way = 1; way < 3; way++)
        holds &= grow_metadata(&node.admin, way);
    holds &= client_run(&alice, NULL, "alterQueue", "{'queue': 'q', 'settings': {'paused': 'true'}}") == 0;
    client_close(&alice);
    client_close(&bob);
    return holds;
}

static void test_user_cannot_fill_the_metadata_with_all_tables_together(void **state)
{
    (void)state;
    assert_checker_works(metadata_leaves_room);
}

/* Two other users have the overdrafts, so alice's only connection waits for memory while her login ends. */
static void test_login_again_while_large_frame_waits_keeps_connection(void **state)
{
    static struct client holders[2], alice;
    struct scram_client scram;
    struct bytes frames = {0};
    (void)state;
    access_node_open(&node, seed, adjust);
    access_node_connect(&node, &alice, "alice");
    for (unsigned i = 0; i < 2; i++) {
        access_node_connect(&node, &holders[i], i == 0 ? "bob" : LOCAL_NODES_ADMIN);
        send_frame(&holders[i], CLIENTS_BYTES, CLIENTS_BYTES - 1);
    }
    run_loop_for(node.cluster.env, SOON_MS);
    scram_client_start(&scram, SCRAM_SHA_256, "alice");
    Flotilla__AuthenticateResponse *m =
        client_authenticate(&alice, "SCRAM-SHA-256", scram.first, strlen(scram.first));
    scram_client_receive(&scram, m->token.data, m->token.len);
    scram_client_prove(&scram, test_password("alice"));
    flotilla__authenticate_response__free_unpacked(m, NULL);

    Flotilla__AuthenticateRequest last = FLOTILLA__AUTHENTICATE_REQUEST__INIT;
    last.token = (ProtobufCBinaryData){strlen(scram.final), (uint8_t *)scram.final};
    size_t size = protobuf_c_message_get_packed_size(&last.base);
    frame_head_encode(bytes_extend(&frames, FRAME_HEAD_SIZE), FRAME_AUTHENTICATE, 0, ++alice.correlation,
                      size, 0);
    protobuf_c_message_pack(&last.base, bytes_extend(&frames, size));
    frame_head_encode(bytes_extend(&frames, FRAME_HEAD_SIZE), FRAME_PRODUCE, 0, ++alice.correlation, 0,
                      CLIENTS_BYTES);
    memset(bytes_extend(&frames, MIB), 0, MIB);
    client_send_bytes(&alice, frames.data, frames.size);
    bytes_close(&frames);
    run_loop_for(node.cluster.env, SOON_MS);
    assert_false(list_empty(&alice.received));
    client_close(&alice);
    client_close(&holders[0]);
    client_close(&holders[1]);
    access_node_close(&node);
}

/* ---- tables that are lowered to a few entries ---- */

static int64_t produced_offset;

static bool produce_as(struct kafka_client *c, int64_t id, int16_t epoch)
{
    struct batch_builder builder = {0};
    struct bytes batch = {0};
    struct kafka_produce_response r;
    batch_builder_add(&builder, env_wall_ms(node.cluster.env), NULL, 0, "x", 1, NULL, 0);
    batch_builder_finish_into(&builder, &(struct batch_options){.producer_id = id, .producer_epoch = epoch},
                              &batch);
    kafka_client_wait(c, kafka_client_send_batch(c, 8, "t", &batch, -1), KAFKA_API_PRODUCE, 8, &r);
    batch_builder_close(&builder);
    bytes_close(&batch);
    produced_offset = r.responses.items[0].partition_responses.items[0].base_offset;
    return r.responses.items[0].partition_responses.items[0].error_code == KAFKA_ERR_NONE;
}

static bool create_producer(struct kafka_client *c, unsigned number)
{
    return produce_as(c, 1000 + number, 0);
}

static bool open_fetch_session(struct kafka_client *c, unsigned number)
{
    (void)number;
    const struct kafka_fetch_response *r = kafka_client_call_text(
        c, KAFKA_API_FETCH, 10, "session_epoch=0 topics.topic=t topics.partitions.fetch_offset=0");
    return r->session_id != 0;
}

static bool configure_group(struct kafka_client *c, unsigned number)
{
    const struct kafka_incremental_alter_configs_response *r = kafka_client_call_text(
        c, KAFKA_API_INCREMENTAL_ALTER_CONFIGS, 1,
        "resources.resource_type=32 resources.resource_name=g%u "
        "resources.configs.name=share.auto.offset.reset resources.configs.value=earliest",
        number);
    return r->responses.items[0].error_code == KAFKA_ERR_NONE;
}

static bool commit_in_transaction(struct kafka_client *c, unsigned number)
{
    const struct kafka_init_producer_id_response *id = kafka_client_call_text(
        c, KAFKA_API_INIT_PRODUCER_ID, 2, "transactional_id=x%u transaction_timeout_ms=60000", number);
    const struct kafka_txn_offset_commit_response *r = kafka_client_call_text(
        c, KAFKA_API_TXN_OFFSET_COMMIT, 5,
        "transactional_id=x%u group_id=g producer_id=%lld topics.name=t topics.partitions.committed_offset=0",
        number, (long long)id->producer_id);
    return r->topics.items[0].partitions.items[0].error_code == KAFKA_ERR_NONE;
}

/* Returns true if the marker of a transaction without a batch adds a producer. A batch then uses that. */
static bool abort_empty_transaction(struct kafka_client *c, unsigned number)
{
    const struct kafka_init_producer_id_response *r = kafka_client_call_text(
        c, KAFKA_API_INIT_PRODUCER_ID, 2, "transactional_id=x%u transaction_timeout_ms=100", number);
    long long id = r->producer_id;
    uint64_t before = limit_used(node.cluster.nodes[0]->env, LIMIT_PRODUCERS);
    (void)kafka_client_call_text(c, KAFKA_API_ADD_PARTITIONS_TO_TXN, 3,
                                 "v3_and_below_transactional_id=x%u v3_and_below_producer_id=%lld "
                                 "v3_and_below_topics.name=t v3_and_below_topics.partitions=0",
                                 number, id);
    run_loop_for(node.cluster.env, SOON_MS);
    return limit_used(node.cluster.nodes[0]->env, LIMIT_PRODUCERS) > before && produce_as(c, id, 1);
}

static const char *acting_user;
static const struct small_table {
    enum limit_id limit;
    unsigned value;
    bool (*add)(struct kafka_client *c, unsigned number);
} * small_table;

static bool attach_queue(struct kafka_client *c, unsigned number)
{
    const struct session session = access_node_session(&node, acting_user, "10.0.0.7:1");
    char name[16];
    int status = 1;
    struct definition_req req = {.data = &status};
    (void)c;
    snprintf(name, sizeof(name), "q%u", number);
    queue_declare(&session, &req,
                  &(struct queue_declaration){VHOST_DEFAULT, name, &(struct queue_setting){"topic", "t"},
                                              .setting_count = 1},
                  on_defined);
    run_until(node.cluster.env, is_defined, &status, 20 * SOON_MS);
    return status == 0;
}

static bool monitor_group(struct kafka_client *c, unsigned number)
{
    struct env *env = node.cluster.nodes[0]->env;
    uint64_t before = limit_used(env, small_table->limit);
    assert_true(create_group(c, number));
    run_loop_for(node.cluster.env, 30 * SOON_MS);
    return limit_used(env, small_table->limit) > before;
}

static void create_shared_topic(void)
{
    assert_int_equal(client_run(&node.admin, NULL, "createTopic", "{'name': 't', 'partitions': 1}"), 0);
    run_loop_for(node.cluster.env, SOON_MS);
    allow_all(ACL_GROUP);
    allow_all(ACL_TOPIC);
    allow_all(ACL_QUEUE);
    allow_all(ACL_TRANSACTIONAL_ID);
}

/* Returns the number of entries that the user adds before its first rejection, up to `most`. */
static unsigned add_entries(const char *user, unsigned first, unsigned most)
{
    struct kafka_client c;
    unsigned count = 0;
    limit_override(node.cluster.nodes[0]->env, small_table->limit, small_table->value);
    access_node_connect_kafka(&node, &c, acting_user = user);
    while (count < most && small_table->add(&c, first + count))
        count++;
    kafka_client_close(&c);
    return count;
}

static bool small_table_leaves_room_and_names_user(void)
{
    const char *users[LIMIT_NAMED_USERS];
    create_shared_topic();
    assert_in_range(add_entries("alice", 0, 50), 2, 49);
    if (restart_node())
        assert_int_equal(add_entries("alice", 50, 1), 0);
    return add_entries("bob", 100, 1) == 1 &&
           limit_gauges_users(&node.cluster.nodes[0]->service, small_table->limit, true, users) == 1 &&
           strcmp(users[0], "alice") == 0;
}

static void test_user_cannot_fill_a_small_table_and_is_named(void **state)
{
    enum { STORED = 4 };
    static const struct small_table tables[] = {
        {LIMIT_PRODUCERS, 8, create_producer},
        {LIMIT_PARTITION_PRODUCERS, 8, create_producer},
        {LIMIT_TOPIC_QUEUES, 8, attach_queue},
        {LIMIT_GROUP_SETTINGS, 8, configure_group},
        [STORED] = {LIMIT_FETCH_SESSIONS, 8, open_fetch_session},
        {LIMIT_PARTITION_PRODUCERS, 4, commit_in_transaction},
        {LIMIT_FETCH_SESSION_BYTES, 16384, open_fetch_session},
        {LIMIT_OPEN_TRANSACTIONS, 4, commit_in_transaction},
        {LIMIT_PENDING_OFFSET_BYTES, 512, commit_in_transaction},
        {LIMIT_LAG_SERIES, 4, monitor_group},
        {LIMIT_HISTORY_SERIES, 8, monitor_group},
    };
    (void)state;
    for (small_table = tables; small_table < tables + sizeof(tables) / sizeof(tables[0]); small_table++) {
        print_message("%s\n", limit_spec(small_table->limit)->name);
        (small_table < tables + STORED ? assert_share_is_stored
                                       : assert_checker_works)(small_table_leaves_room_and_names_user);
    }
}

static void test_deleted_or_denied_user_loses_only_its_own_producers(void **state)
{
    static const struct small_table producers = {LIMIT_PRODUCERS, 101, create_producer};
    (void)state;
    small_table = &producers;
    for (unsigned is_deleted = 0; is_deleted < 2; is_deleted++) {
        access_node_open(&node, seed, adjust);
        create_shared_topic();
        assert_int_equal(add_entries("bob", 0, 1), 1);
        assert_int_equal(add_entries("alice", 1, 100), 75);
        access_node_add_rule(
            &node, (struct acl){ACL_TOPIC, ACL_LITERAL, "t", "User:alice", "10.9.9.9", ACL_WRITE, ACL_DENY});
        run_loop_for(node.cluster.env, SOON_MS);
        assert_int_equal(limit_used(node.cluster.nodes[0]->env, LIMIT_PRODUCERS), 76);
        if (is_deleted)
            assert_int_equal(client_run(&node.admin, NULL, "deleteUser", "{'user': 'alice'}"), 0);
        else
            access_node_add_rule(&node, (struct acl){ACL_TOPIC, ACL_LITERAL, "t", "User:alice", ACL_WILDCARD,
                                                     ACL_WRITE, ACL_DENY});
        run_loop_for(node.cluster.env, SOON_MS);
        assert_int_equal(limit_used(node.cluster.nodes[0]->env, LIMIT_PRODUCERS), 2);
        assert_int_equal(add_entries("bob", 0, 1), 1);
        assert_int_equal(produced_offset, 0);
        if (is_deleted) {
            assert_int_equal(client_run(&node.admin, NULL, "createUser",
                                        "{'name': 'alice', 'password': '%s'}", test_password("alice")),
                             0);
            assert_int_equal(add_entries("alice", 1, 1) + add_entries("alice", 74, 1), 0);
            assert_int_equal(add_entries("alice", 75, 2), 2);
            assert_int_equal(produced_offset, 76);
        }
        access_node_close(&node);
    }
}

static void test_deleted_user_loses_the_transactional_ids_that_only_it_has_used(void **state)
{
    static const struct small_table open = {LIMIT_OPEN_TRANSACTIONS, 8, commit_in_transaction},
                                    idle = {LIMIT_OPEN_TRANSACTIONS, 8, create_transactional_id};
    (void)state;
    access_node_open(&node, seed, adjust);
    create_shared_topic();
    small_table = &open;
    assert_int_equal(add_entries("alice", 0, 2) + add_entries("bob", 2, 1), 3);
    small_table = &idle;
    assert_int_equal(add_entries("alice", 3, 2), 2);
    assert_int_equal(add_entries("bob", 4, 1), 1);
    assert_int_equal(client_run(&node.admin, NULL, "deleteUser", "{'user': 'alice'}"), 0);
    run_loop_for(node.cluster.env, 10 * SOON_MS);
    assert_int_equal(limit_used(node.cluster.nodes[0]->env, LIMIT_OPEN_TRANSACTIONS), 1);
    assert_int_equal(limit_used(node.cluster.nodes[0]->env, LIMIT_TRANSACTIONAL_IDS), 2);
    access_node_close(&node);
}

static void test_markers_count_for_the_creator_of_their_transaction(void **state)
{
    static const struct small_table markers = {LIMIT_PARTITION_PRODUCERS, 12, abort_empty_transaction},
                                    batches = {LIMIT_PARTITION_PRODUCERS, 12, create_producer};
    (void)state;
    access_node_open(&node, seed, adjust);
    create_shared_topic();
    small_table = &markers;
    assert_int_equal(add_entries("alice", 0, 50), 9);
    small_table = &batches;
    assert_int_equal(add_entries("bob", 0, 50), 3);
    small_table = &markers;
    assert_int_equal(add_entries("bob", 100, 1), 1);
    access_node_close(&node);
}

static struct visitor visitors[2]; /* Alice and bob. */

static void prepare_queues(enum limit_id limit, uint64_t value)
{
    allow_all(ACL_QUEUE);
    limit_override(node.cluster.nodes[0]->env, limit, value);
    visitor_init(&visitors[0], &node.cluster, 0, "alice");
    visitor_init(&visitors[1], &node.cluster, 0, "bob");
}

static bool consumers_of_a_queue_leave_room(void)
{
    enum { MOST = 4 };
    static struct test_receiver receivers[MOST + 1];
    prepare_queues(LIMIT_QUEUE_CONSUMERS, MOST);
    const struct receiver_options options = {.queue_id = visitor_declare(&visitors[1], "q", ""),
                                             .is_consumer = true};
    for (unsigned i = 0; i <= MOST; i++)
        test_receiver_open(&receivers[i], &visitors[i == MOST], options);
    bool holds = receivers[MOST].end_status == 0;
    for (unsigned i = 0; i <= MOST; i++)
        receiver_close(receivers[i].receiver, NULL, NULL);
    return holds;
}

/* Returns how many messages with different ids a new transient queue accepts. */
static unsigned store_ids(struct visitor *v, const char *queue, unsigned count)
{
    static struct test_publisher p;
    unsigned stored = 0;
    int status = 1;
    struct definition_req req = {.data = &status};
    queue_declare(&v->session, &req,
                  &(struct queue_declaration){VHOST_DEFAULT, queue,
                                              &(struct queue_setting){"dedup-window", "1h"},
                                              .setting_count = 1, .is_exclusive = true},
                  on_defined);
    run_until(node.cluster.env, is_defined, &status, 20 * SOON_MS);
    test_publisher_open(&p, v, (struct publisher_options){0});
    for (unsigned i = 0; i < count; i++) {
        char id[16];
        const struct record_header header = {HEADER_MESSAGE_ID, strlen(HEADER_MESSAGE_ID),
                                             (unsigned char *)id, (size_t)sprintf(id, "%u", i)};
        test_publish_one(&p, (struct publication){.routing_key = queue,
                                                  .record = {.headers = &header, .header_count = 1}});
        if (i % 100 == 99)
            stored += test_publisher_await(&p) == 0 ? 100 : 0;
    }
    publisher_destroy(p.publisher);
    return stored;
}

static bool ids_of_many_queues_are_limited_together(void)
{
    prepare_queues(LIMIT_IDS_IN_MEMORY, 8000);
    assert_int_equal(store_ids(&visitors[0], "a", 4000), 4000);
    return store_ids(&visitors[0], "b", 2500) < 2000 && store_ids(&visitors[1], "c", 1400) == 1400;
}

static void test_user_cannot_take_all_consumers_of_a_queue_or_ids(void **state)
{
    (void)state;
    assert_checker_works(consumers_of_a_queue_leave_room);
    assert_checker_works(ids_of_many_queues_are_limited_together);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_markers_count_for_the_creator_of_their_transaction),
        cmocka_unit_test(test_user_cannot_take_all_consumers_of_a_queue_or_ids),
        cmocka_unit_test(test_user_cannot_fill_a_small_table_and_is_named),
        cmocka_unit_test(test_deleted_user_loses_the_transactional_ids_that_only_it_has_used),
        cmocka_unit_test(test_deleted_or_denied_user_loses_only_its_own_producers),
        cmocka_unit_test(test_lone_user_gets_most_of_a_pool_and_administrator_keeps_a_reserve),
        cmocka_unit_test(test_half_sent_frames_do_not_delay_another_user),
        cmocka_unit_test(test_first_http_login_waits_its_turn_behind_flood_from_same_address),
        cmocka_unit_test(test_first_http_logins_displace_flood_from_other_addresses),
        cmocka_unit_test(test_flood_of_http_logins_yields_to_other_names_and_to_requests),
        cmocka_unit_test(test_user_cannot_take_all_groups_or_transactional_ids),
        cmocka_unit_test(test_user_cannot_take_all_share_groups_or_open_transactions),
        cmocka_unit_test(test_user_cannot_take_all_space_for_members_or_offsets),
        cmocka_unit_test(test_user_cannot_take_all_space_for_schemas),
        cmocka_unit_test(test_user_cannot_take_all_replicas),
        cmocka_unit_test(test_burst_of_changes_does_not_delay_another_user),
        cmocka_unit_test(test_user_cannot_take_all_space_for_definitions),
        cmocka_unit_test(test_user_cannot_take_all_routing_time_of_a_vhost),
        cmocka_unit_test(test_user_cannot_fill_the_metadata_with_all_tables_together),
        cmocka_unit_test(test_login_again_while_large_frame_waits_keeps_connection),
    };
    seed = unit_seed();
    return cmocka_run_group_tests(tests, NULL, NULL);
}

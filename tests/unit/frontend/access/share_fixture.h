/* The simulated node of the tests of shares. A checker returns true if alice, at her share, leaves room for
 * bob. */
#ifndef UNIT_FRONTEND_ACCESS_SHARE_FIXTURE_H
#define UNIT_FRONTEND_ACCESS_SHARE_FIXTURE_H

#include "node/app/node_internal.h"
#include "node/env/env_ops.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/service/queues/definitions/definitions.h"
#include "proto/kafka/errors.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/access_node.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { MIB = 1 << 20, CLIENTS_BYTES = 4 * MIB, SOON_MS = 1000, ENTRIES_MAX = 16, REPLICAS_MAX = 64 };

static struct access_node node;
static uint64_t seed;
static uint32_t groups_max = ENTRIES_MAX;
static bool restarts;

static inline void adjust(struct node_config *config)
{
    config->clients_bytes = CLIENTS_BYTES;
    config->max_groups = groups_max;
    config->max_transactional_ids = ENTRIES_MAX;
    config->max_open_transactions = ENTRIES_MAX / 2;
    config->group_initial_delay_ms = 0;
    config->max_replicas = REPLICAS_MAX;
    config->offsets_partitions = config->transaction_state_partitions = 1;
}

static inline bool run_checker(bool (*checker)(void), enum sabotage sabotage)
{
    access_node_open(&node, seed, adjust);
    node.cluster.nodes[0]->env->sabotage = sabotage;
    bool holds = checker();
    access_node_close(&node);
    return holds;
}

static inline void allow_all(enum acl_resource resource)
{
    access_node_add_rule(
        &node, (struct acl){resource, ACL_LITERAL, ACL_WILDCARD, "User:*", ACL_WILDCARD, ACL_ALL, ACL_ALLOW});
}

/* If `restarts` is set, makes the node lose what it knows only in memory, and returns true. */
static inline bool restart_node(void)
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

static inline void on_defined(struct definition_req *req, int status)
{
    *(int *)req->data = status;
}

static inline bool is_defined(void *status)
{
    return *(int *)status <= 0;
}

static inline void create_shared_topic(void)
{
    assert_int_equal(client_run(&node.admin, NULL, "createTopic", "{'name': 't', 'partitions': 1}"), 0);
    run_loop_for(node.cluster.env, SOON_MS);
    allow_all(ACL_GROUP);
    allow_all(ACL_TOPIC);
    allow_all(ACL_QUEUE);
    allow_all(ACL_EXCHANGE);
    allow_all(ACL_TRANSACTIONAL_ID);
}

static inline bool create_group(struct kafka_client *c, unsigned number)
{
    const struct kafka_offset_commit_response *r =
        kafka_client_call_text(c, KAFKA_API_OFFSET_COMMIT, 7,
                               "group_id=g%u topics.name=t topics.partitions.committed_offset=0", number);
    return r->topics.items[0].partitions.items[0].error_code == KAFKA_ERR_NONE;
}

static inline bool create_transactional_id(struct kafka_client *c, unsigned number)
{
    const struct kafka_init_producer_id_response *r = kafka_client_call_text(
        c, KAFKA_API_INIT_PRODUCER_ID, 2, "transactional_id=x%u transaction_timeout_ms=9000", number);
    return r->error_code == KAFKA_ERR_NONE;
}

/* Checks that `checker` passes, that a share of `limit` has stopped a user, and that it fails without shares.
 * tests/style/test_limits.py requires this for each shared limit. */
static inline void assert_shared(enum limit_id limit, bool (*checker)(void))
{
    const char *users[LIMIT_NAMED_USERS];
    print_message("%s\n", limit_spec(limit)->name);
    access_node_open(&node, seed, adjust);
    assert_true(checker());
    assert_int_not_equal(limit_users_at_share(node.cluster.nodes[0]->env, limit, false, users), 0);
    access_node_close(&node);
    restarts = false;
    assert_false(run_checker(checker, SABOTAGE_SHARE_IGNORED));
}

/* Works like assert_shared for a stored table, and restarts the node once the user has its share. */
static inline void assert_share_is_stored(enum limit_id limit, bool (*checker)(void))
{
    restarts = true;
    assert_shared(limit, checker);
}

static inline void assert_checker_works(bool (*checker)(void))
{
    assert_true(run_checker(checker, 0));
    assert_false(run_checker(checker, SABOTAGE_SHARE_IGNORED));
}

static inline bool create_classic_group(struct kafka_client *c, unsigned number)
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

static inline bool create_polling_group(struct kafka_client *c, unsigned number)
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

static inline bool commit_in_transaction(struct kafka_client *c, unsigned number)
{
    const struct kafka_init_producer_id_response *id = kafka_client_call_text(
        c, KAFKA_API_INIT_PRODUCER_ID, 2, "transactional_id=x%u transaction_timeout_ms=60000", number);
    const struct kafka_txn_offset_commit_response *r = kafka_client_call_text(
        c, KAFKA_API_TXN_OFFSET_COMMIT, 5,
        "transactional_id=x%u group_id=g producer_id=%lld topics.name=t topics.partitions.committed_offset=0",
        number, (long long)id->producer_id);
    return r->topics.items[0].partitions.items[0].error_code == KAFKA_ERR_NONE;
}

#endif

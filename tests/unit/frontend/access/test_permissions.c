/* Tests the rights of every native request, and of every operation of the API; see
 * support/permissions/rights.h. */
#include "node/frontend/native/dispatch.h"
#include "proto/error.h"
#include "tests/unit/support/permissions/rule_rows.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#pragma GCC diagnostic ignored "-Wmissing-field-initializers" /* Most rows set only the first columns. */

/* clang-format off */
#define CALL(id, arguments) FRAME_CALL, id " " arguments
#define RULE "{'principal': 'User:bob', 'permission': 'allow', 'operation': 'read', 'resource': 'topic', " \
             "'pattern': 'literal', 'name': 'other'}"
#define KEY_OF_NOBODY "'user': 'nobody', 'access_key_id': 'FLOTAAAAAAAAAAAAAAAA'"

/* In the rows for queues, $TOPIC is also the name of a queue and of an exchange. */
static const struct rule_row native_rows[] = {
    {FRAME_HELLO, NULL, LOGIN_ONLY},
    {FRAME_AUTHENTICATE, NULL, LOGIN_ONLY},
    {FRAME_PING, "", LOGIN_ONLY},
    {FRAME_CREDIT, "subscription=1 bytes=1", LOGIN_ONLY},
    {FRAME_UNSUBSCRIBE, "subscription=1", LOGIN_ONLY, .result = ERR_NOT_FOUND},
    {FRAME_METADATA, "topics=$TOPIC", {TOPIC(DESCRIBE)}},
    {FRAME_METADATA, "topics=__consumer_offsets", LOGIN_ONLY},
    {FRAME_METADATA, "all_topics=1", {TOPIC(DESCRIBE)}, .reveals = "$TOPIC"},
    {FRAME_METADATA, "topics=$TOPIC create_missing=1", {TOPIC(DESCRIBE), TOPIC(CREATE)}, CLUSTER(CREATE),
     .topic_is_new = true},
    {CALL("getTopic", "{'topic': '$TOPIC', 'figures': true}"), {TOPIC(DESCRIBE)}},
    {CALL("getTopic", "{'topic': '$TOPIC', 'figures': true}"), {TOPIC(DESCRIBE), TOPIC(DESCRIBE_CONFIGS)}, .reveals = "$SETTING"},
    {FRAME_PRODUCE, "topic_id=$ID acks=-1", {TOPIC(WRITE)}},
    {FRAME_INIT_PRODUCER, "", {CLUSTER(IDEMPOTENT_WRITE)}, TOPIC(WRITE)},
    {FRAME_FETCH, "topic_id=$ID max_bytes=1000", {TOPIC(READ)}},
    {FRAME_SUBSCRIBE, "subscription=1 topic_id=$ID", {TOPIC(READ)}},
    {FRAME_LIST_OFFSET, "topic_id=$ID timestamp_ms=-1", {TOPIC(DESCRIBE)}},
    {CALL("listTopics", "{'figures': true, 'search': '$TOPIC'}"), {TOPIC(DESCRIBE)}, .reveals = "$TOPIC"},
{CALL("createTopic", "{'name': '$TOPIC'}"), {TOPIC(CREATE)}, CLUSTER(CREATE), .topic_is_new = true},
    {CALL("deleteTopic", "{'topic': '$TOPIC'}"), {TOPIC(DELETE)}},
    {CALL("trimTopic", "{'topic': '$TOPIC', 'to': 'end'}"), {TOPIC(DELETE)}},
    {CALL("listTopicSubjects", "{'topic': '$TOPIC'}"), {TOPIC(READ)}, .result = ERR_INVALID_ARGUMENT},
    {CALL("getLastRecord", "{'topic': '$TOPIC', 'subject': 'a'}"), {TOPIC(READ)}, .result = ERR_INVALID_ARGUMENT},
    {CALL("purgeSubject", "{'topic': '$TOPIC', 'subject': 'a'}"), {TOPIC(DELETE)}, .result = ERR_INVALID_ARGUMENT},
    {CALL("deleteRecord", "{'topic': '$TOPIC', 'offset': 0}"), {TOPIC(DELETE)}, .result = ERR_INVALID_ARGUMENT},
    {CALL("alterTopic", "{'topic': '$TOPIC', 'partitions': 2}"), {TOPIC(ALTER)}},
    {CALL("alterTopic", "{'topic': '$TOPIC', 'settings': {'$SETTING': null}}"), {TOPIC(ALTER_CONFIGS)}},
    {CALL("alterTopic", "{'topic': '$TOPIC', 'partitions': 2, 'settings': {'$SETTING': '60000'}}"),
     {TOPIC(ALTER), TOPIC(ALTER_CONFIGS)}},
    {FRAME_COMMIT_OFFSETS, "group=$GROUP offsets.topic_id=$ID", {GROUP(READ), TOPIC(READ)}},
    {FRAME_FETCH_OFFSETS, "group=$GROUP topic_id=$ID", {GROUP(DESCRIBE), TOPIC(DESCRIBE)}},
    {FRAME_FETCH_OFFSETS, "group=$GROUP", {GROUP(DESCRIBE), TOPIC(DESCRIBE)}, .reveals = "$ID"},
    {FRAME_JOIN_GROUP, "group=$GROUP member_id=m topics=$TOPIC", {GROUP(READ), TOPIC(DESCRIBE)}},
    {FRAME_JOIN_GROUP, "group=$GROUP member_id=m pattern=*", {GROUP(READ)}},
    {FRAME_GROUP_HEARTBEAT, "group=$GROUP member_id=m", {GROUP(READ)}, .result = ERR_UNKNOWN_MEMBER},
    {FRAME_LEAVE_GROUP, "group=$GROUP member_id=m", {GROUP(READ)}, .result = ERR_UNKNOWN_MEMBER},
    {CALL("listGroups", "{}"), {GROUP(DESCRIBE)}, CLUSTER(MONITOR), .reveals = "$GROUP"},
    {CALL("getGroup", "{'group': '$GROUP'}"), {GROUP(DESCRIBE)}},
    {CALL("getGroup", "{'group': '$GROUP'}"), {GROUP(DESCRIBE), TOPIC(DESCRIBE)}, .reveals = "$TOPIC"},
    {CALL("deleteGroup", "{'group': '$GROUP'}"), {GROUP(DELETE)}},
    {CALL("deleteGroup", "{'group': '$GROUP'}"), {GROUP(DELETE), QUEUE(DELETE)}, .share_queue = ""},
    {CALL("deleteGroup", "{'group': '$GROUP', 'topic': '$TOPIC'}"), {TOPIC(READ), GROUP(DELETE)}},
    {CALL("resetGroup", "{'group': '$GROUP', 'topic': '$TOPIC', 'to': 'end'}"), {GROUP(READ), TOPIC(READ)}},
    {CALL("shiftGroup", "{'group': '$GROUP', 'topics': ['$TOPIC'], 'by': 1}"), {GROUP(READ), TOPIC(READ)}},
    {CALL("removeGroupMember", "{'group': '$GROUP', 'instance': 'i'}"), {GROUP(READ)}, .result = ERR_UNKNOWN_MEMBER},
    {FRAME_CLUSTER_STATUS, "", {CLUSTER(MONITOR)}},
    {CALL("getCluster", "{}"), {CLUSTER(MONITOR)}},
    {CALL("getDefaults", "{}"), {CLUSTER(DESCRIBE_CONFIGS)}},
    {CALL("alterDefaults", "{'settings': {'log.retention.ms': null}}"), {CLUSTER(ALTER_CONFIGS)}},
    {CALL("getPlacement", "{'topic': '$TOPIC'}"), {CLUSTER(MONITOR)}},
    {CALL("setReplicationFactor", "{'topic': '$TOPIC', 'replicas': 1}"), {CLUSTER(OPERATE)}},
    {CALL("movePartition", "{'topic': '$TOPIC', 'partition': 0, 'replicas': [1]}"), {CLUSTER(OPERATE)}},
    {CALL("cancelMove", "{'topic': '$TOPIC', 'partition': 0}"), {CLUSTER(OPERATE)}, .result = ERR_NO_MOVE},
    {CALL("unpinPartition", "{'topic': '$TOPIC', 'partition': 0}"), {CLUSTER(OPERATE)}},
    {CALL("getBalance", "{'plan': true}"), {CLUSTER(MONITOR)}},
    {CALL("getMoves", "{}"), {CLUSTER(MONITOR)}},
    {CALL("pauseBalancer", "{}"), {CLUSTER(OPERATE)}},
    {CALL("resumeBalancer", "{}"), {CLUSTER(OPERATE)}},
    {CALL("getBackup", "{}"), {CLUSTER(MONITOR)}},
    {CALL("listRestorePoints", "{}"), {CLUSTER(MONITOR)}, .result = ERR_INVALID_CONFIG},
    {CALL("listRestorePoints", "{'url': 'none'}"), {CLUSTER(ALTER)}, .result = ERR_INVALID_CONFIG},
    {CALL("startVerification", "{}"), {CLUSTER(OPERATE)}, .result = ERR_INVALID_CONFIG},
    {CALL("getVerification", "{}"), {CLUSTER(MONITOR)}, .result = ERR_NOT_FOUND},
    {CALL("cancelVerification", "{}"), {CLUSTER(OPERATE)}},
    {CALL("takeOverBackup", "{}"), {CLUSTER(ALTER)}, .result = ERR_INVALID_CONFIG},
    {CALL("releaseBackup", "{}"), {CLUSTER(ALTER)}, .result = ERR_INVALID_CONFIG},
    {CALL("shortenHistory", "{'window_ms': 1, 'offsets_retention_ms': 1}"), {CLUSTER(ALTER)}, .result = ERR_INVALID_ARGUMENT},
    {CALL("restartBackup", "{}"), {CLUSTER(OPERATE)}, .result = ERR_INVALID_CONFIG},
    {CALL("getRestore", "{}"), {CLUSTER(MONITOR)}},
    {CALL("startRestore", "{}"), {CLUSTER(ALTER)}, .result = ERR_INVALID_ARGUMENT},
    {CALL("cancelRestore", "{}"), {CLUSTER(ALTER)}},
    {CALL("finishRestore", "{}"), {CLUSTER(ALTER)}},
    {CALL("startStandby", "{}"), {CLUSTER(ALTER)}, .result = ERR_INVALID_ARGUMENT},
    {CALL("promoteStandby", "{}"), {CLUSTER(ALTER)}, .result = ERR_CONFLICT},
    {CALL("demotePrimary", "{}"), {CLUSTER(ALTER)}, .result = ERR_INVALID_CONFIG},
    {CALL("cancelDemotion", "{}"), {CLUSTER(ALTER)}},
    {CALL("acceptWrites", "{}"), {CLUSTER(ALTER)}},
    {CALL("listOperations", "{}"), LOGIN_ONLY},
    {CALL("getOperation", "{'id': 'whoami'}"), LOGIN_ONLY},
    {CALL("getTopicHistory", "{'topic': '$TOPIC'}"), {TOPIC(DESCRIBE)}},
    {CALL("getGroupHistory", "{'group': '$GROUP'}"), {GROUP(DESCRIBE)}},
    {CALL("listAlerts", "{}"), {CLUSTER(MONITOR)}},
    {CALL("getNodeSettings", "{'node': 1}"), {CLUSTER(DESCRIBE_CONFIGS)}},
    {CALL("getNodeLog", "{'node': 1}"), {CLUSTER(DESCRIBE)}},
    {CALL("getNodeMetrics", "{'node': 1}"), {CLUSTER(MONITOR)}},
    {CALL("listLimits", "{}"), {CLUSTER(MONITOR)}},
    {CALL("listConnections", "{}"), {CLUSTER(DESCRIBE)}},
    {CALL("closeConnection", "{'id': '1-0-0'}"), {CLUSTER(OPERATE)}, .result = ERR_NOT_FOUND},
    /* $TOPIC is also a subject here. All subjects have the same schema, which the first row creates. */
    {CALL("registerSchema", A_SCHEMA), {SCHEMA(WRITE)}},
    {CALL("findSchema", A_SCHEMA), {SCHEMA(READ)}},
    {CALL("checkSchema", A_SCHEMA), {SCHEMA(READ)}},
    {CALL("getSchema", "{" THE_SUBJECT ", 'version': 1}"), {SCHEMA(READ)}},
    {CALL("getSchemaById", "{'id': 1}"), {SCHEMA(READ)}},
    {CALL("listSubjects", "{'limit': 1000}"), {SCHEMA(DESCRIBE)}, .reveals = "$TOPIC"},
    {CALL("listSchemaVersions", "{" THE_SUBJECT "}"), {SCHEMA(DESCRIBE)}},
    {CALL("deleteSchema", "{" THE_SUBJECT ", 'version': 1}"), {SCHEMA(DELETE)}},
    {CALL("deleteSchema", "{" THE_SUBJECT "}"), {SCHEMA(DELETE)}},
    {CALL("getSchemaSettings", "{" THE_SUBJECT "}"), {SCHEMA(DESCRIBE_CONFIGS)}},
    {CALL("getSchemaSettings", "{}"), {CLUSTER(DESCRIBE_CONFIGS)}},
    {CALL("alterSchemaSettings", "{" THE_SUBJECT ", 'compatibility': 'BACKWARD'}"), {SCHEMA(ALTER_CONFIGS)}},
    {CALL("alterSchemaSettings", "{'compatibility': 'BACKWARD'}"), {CLUSTER(ALTER_CONFIGS)}},
    {CALL("alterSchemaSettings", "{" THE_SUBJECT ", 'mode': 'READWRITE'}"), {SCHEMA(ALTER_CONFIGS)}},
    {CALL("alterSchemaSettings", "{'mode': 'READWRITE'}"), {CLUSTER(ALTER_CONFIGS)}},
    {CALL("checkStop", "{'node': 1}"), {CLUSTER(MONITOR)}},
    {CALL("checkStop", "{'node': 9}"), {CLUSTER(MONITOR)}, .result = ERR_NOT_FOUND},
    {CALL("getThrottle", "{'node': 1}"), {CLUSTER(MONITOR)}},
    {CALL("getThrottle", "{'node': 9}"), {CLUSTER(MONITOR)}, .result = ERR_NOT_FOUND},
    {CALL("alterThrottle", "{'node': 1, 'max_bytes_per_s': 1000000000}"), {CLUSTER(OPERATE)}},
    {CALL("startClone", "{'topic': 'a', 'name': 'b'}"), {CLUSTER(ALTER)}, .result = ERR_INVALID_CONFIG},
    {CALL("getClone", "{}"), {CLUSTER(MONITOR)}, .result = ERR_NOT_FOUND},
    {CALL("cancelClone", "{}"), {CLUSTER(ALTER)}, .result = ERR_NOT_FOUND},
    {CALL("drainNode", "{'node': 9}"), {CLUSTER(OPERATE)}, .result = ERR_NOT_FOUND},
    {CALL("undrainNode", "{'node': 1}"), {CLUSTER(OPERATE)}},
    {CALL("getDecommission", "{'node': 1}"), {CLUSTER(MONITOR)}},
    {CALL("decommissionNode", "{'node': 1}"), {CLUSTER(OPERATE)}, .result = ERR_UNSAFE},
    {CALL("cancelDecommission", "{'node': 1}"), {CLUSTER(OPERATE)}},
    {CALL("removeDeadNode", "{'node': 1}"), {CLUSTER(OPERATE)}, .result = ERR_UNSAFE},
    {FRAME_RECOVER, "", {CLUSTER(ALTER)}, .result = ERR_INVALID_ARGUMENT},
    {CALL("getTrace", "{'id': 'none'}"), LOGIN_ONLY}, /* cluster/trace checks what the result omits. */
    {CALL("upgradeCluster", "{'dry_run': true}"), {CLUSTER(OPERATE)}},
    {FRAME_NODE_CONTROL, "log_level=error", {CLUSTER(OPERATE)}},
    {CALL("createUser", "{'name': '$GROUP', 'password': 'any horse'}"), {CLUSTER(ALTER)}},
    {CALL("setPassword", "{'user': 'nobody', 'credentials': []}"), {CLUSTER(ALTER)}, .result = ERR_INVALID_CREDENTIAL},
    {CALL("deleteUser", "{'user': 'nobody'}"), {CLUSTER(ALTER)}, .result = ERR_NOT_FOUND},
    {CALL("listUsers", "{}"), {CLUSTER(DESCRIBE)}},
    {CALL("checkPassword", "{'user': 'alice'}"), {CLUSTER(ALTER)}},
    {CALL("getUser", "{'user': 'alice'}"), {CLUSTER(DESCRIBE)}},
    {CALL("createAccessKey", "{" KEY_OF_NOBODY ", 'secret_access_key': 'aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa'}"),
     {CLUSTER(ALTER)}, .result = ERR_NOT_FOUND},
    {CALL("deleteAccessKey", "{" KEY_OF_NOBODY "}"), {CLUSTER(ALTER)}, .result = ERR_NOT_FOUND},
    {CALL("listPermissions", "{}"), {CLUSTER(DESCRIBE)}},
    {CALL("setPermission", "{'user': 'nobody', 'tags': []}"), {CLUSTER(ALTER)}, .result = ERR_NOT_FOUND},
    {CALL("deletePermission", "{'user': 'nobody'}"), {CLUSTER(ALTER)}, .result = ERR_NOT_FOUND},
    {CALL("listAccessKeys", "{}"), {CLUSTER(DESCRIBE)}},
    {CALL("createAcls", "{'rules': [" RULE "]}"), {CLUSTER(ALTER)}},
    {CALL("revokeAcl", RULE), {CLUSTER(ALTER)}},
    {CALL("deleteAcls", RULE), {CLUSTER(ALTER)}},
    {CALL("listRoles", "{}"), {CLUSTER(DESCRIBE)}},
    {CALL("getRole", "{'role': 'viewer'}"), {CLUSTER(DESCRIBE)}},
    {CALL("assignRole", "{'role': 'viewer', 'user': 'nobody'}"), {CLUSTER(ALTER)}},
    {CALL("unassignRole", "{'role': 'admin', 'user': 'nobody'}"), {CLUSTER(ALTER)}, .result = ERR_NOT_FOUND},
    {CALL("deleteRole", "{'role': 'missing'}"), {CLUSTER(ALTER)}, .result = ERR_NOT_FOUND},
    {CALL("listAcls", "{}"), {CLUSTER(DESCRIBE)}},
    {CALL("explainAccess", "{'operation': 'read', 'resource': 'topic', 'name': '$TOPIC'}"), LOGIN_ONLY},
    {CALL("explainAccess", "{'user': 'bob', 'operation': 'read', 'resource': 'topic', 'name': '$TOPIC'}"), {CLUSTER(DESCRIBE)}},
    {CALL("alterQuota", "{'user': 'bob', 'fetch_bytes_per_s': 1000000}"), {CLUSTER(ALTER_CONFIGS)}},
    {CALL("listQuotas", "{}"), {CLUSTER(DESCRIBE_CONFIGS)}},
    {CALL("assignOwner", "{'user': 'bob', 'queue': 'unowned'}"), {CLUSTER(ALTER_CONFIGS)}, .result = ERR_UNKNOWN_QUEUE},
    {CALL("exportDefinitions", "{}"), LOGIN_ONLY}, /* unit/app/definitions tests their rights. */
    {CALL("planDefinitions", "{'document': '{}'}"), LOGIN_ONLY},
    {CALL("applyDefinitions", "{'document': '{}'}"), LOGIN_ONLY},
    {CALL("whoami", "{}"), LOGIN_ONLY},
    /* In the rows for transactions, $TOPIC is also the transactional id. */
    {FRAME_TRANSACTION_INIT, INIT_FIELDS, {TRANSACTION(WRITE)}},
    {FRAME_METADATA, "topics=__transaction_state", LOGIN_ONLY},
    {FRAME_TRANSACTION_END, "transactional_id=$TOPIC producer.id=1", {TRANSACTION(WRITE)}, .result = ERR_UNKNOWN_PRODUCER},
    {FRAME_COMMIT_OFFSETS, "transactional_id=$TOPIC group=$GROUP offsets.topic_id=$ID",
     {TRANSACTION(WRITE), GROUP(READ), TOPIC(READ)}, .result = ERR_UNKNOWN_PRODUCER},
    {CALL("listTransactions", "{}"), {TRANSACTION(DESCRIBE)}, .reveals = "$TOPIC"},
    {CALL("getTransaction", "{'id': '$TOPIC'}"), {TRANSACTION(DESCRIBE)}, .result = ERR_UNKNOWN_TRANSACTION},
    {CALL("listOpenTransactions", "{'topic': '$TOPIC', 'partition': 0}"), {TOPIC(READ)}},
    {CALL("abortTransaction", "{'id': '$TOPIC'}"), {TRANSACTION(WRITE)}, .result = ERR_UNKNOWN_TRANSACTION},
    {CALL("forceAbortTransaction", "{'topic': '$TOPIC', 'partition': 0, 'producer_id': 1, 'producer_epoch': 0}"), {CLUSTER(OPERATE), TOPIC(DESCRIBE)}, .result = ERR_INVALID_TRANSACTION_STATE},
    {CALL("putQueue", "{" THE_QUEUE "}"), {QUEUE(CREATE)}, .topic_is_new = true},
    {CALL("alterQueue", "{" THE_QUEUE ", 'settings': {'paused': 'true'}}"), {QUEUE(ALTER)}},
    {CALL("purgeQueue", "{" THE_QUEUE "}"), {QUEUE(DELETE)}},
    {CALL("seekQueue", "{" THE_QUEUE ", 'partition': 0, 'offset': 0}"), {QUEUE(READ)}, .result = ERR_INVALID_ARGUMENT},
    {CALL("deleteQueue", "{" THE_QUEUE "}"), {QUEUE(DELETE)}},
    {CALL("deleteQueue", "{" THE_QUEUE ", 'if_empty': true}"), {QUEUE(DELETE)}},
    {CALL("putExchange", "{" THE_EXCHANGE ", 'type': 'topic'}"), {EXCHANGE(CREATE)}, .topic_is_new = true},
    {CALL("deleteExchange", "{" THE_EXCHANGE "}"), {EXCHANGE(DELETE)}},
    {CALL("bind", BINDING), {EXCHANGE(READ), QUEUE(WRITE)}},
    {CALL("unbind", BINDING), {EXCHANGE(READ), QUEUE(WRITE)}},
    {CALL("putPolicy", "{'policy': 'p', 'pattern': '^none$'}"), {CLUSTER(ALTER)}},
    {CALL("putPolicy", "{'policy': 'p', 'pattern': '^none$', 'operator': true}"), {CLUSTER(ALTER)}},
    {CALL("deletePolicy", "{'policy': 'missing'}"), {CLUSTER(ALTER)}, .result = ERR_NOT_FOUND},
    {CALL("getPolicy", "{'policy': 'missing'}"), {CLUSTER(MONITOR)}, .result = ERR_NOT_FOUND},
    {CALL("previewRemovals", "{'changes': [{'action': 'change', 'kind': 'queue', 'name': '$TOPIC'}]}"),
     {QUEUE(DESCRIBE)}},
    {CALL("listPolicies", "{}"), LOGIN_ONLY},
    {CALL("putVhost", "{'vhost': '$TOPIC'}"), {CLUSTER(ALTER)}},
    {CALL("deleteVhost", "{'vhost': '$TOPIC'}"), {CLUSTER(ALTER)}, .result = ERR_UNKNOWN_VHOST},
    {CALL("listVhosts", "{}"), LOGIN_ONLY},
    {CALL("listQueues", "{}"), {QUEUE(DESCRIBE)}, .reveals = "$TOPIC"},
    {CALL("getQueue", "{" THE_QUEUE "}"), {QUEUE(DESCRIBE)}},
    {CALL("listConsumers", "{" THE_QUEUE "}"), {QUEUE(DESCRIBE)}},
    {CALL("getQueueHistory", "{" THE_QUEUE "}"), {QUEUE(DESCRIBE)}},
    {CALL("listExchanges", "{}"), {EXCHANGE(DESCRIBE)}, .reveals = "$TOPIC"},
    {CALL("getExchange", "{" THE_EXCHANGE "}"), {EXCHANGE(DESCRIBE)}},
    {CALL("listBindings", "{}"), {EXCHANGE(DESCRIBE), QUEUE(DESCRIBE)}, .reveals = "$TOPIC"},
    {CALL("browseQueue", "{'queue': '$TOPIC'}"), {QUEUE(READ)}},
    {CALL("followQueue", "{'queue': '$TOPIC'}"), {QUEUE(READ)}},
    {CALL("countMessages", "{'queue': '$TOPIC'}"), {QUEUE(READ)}},
    {CALL("discardMessages", "{'queue': '$TOPIC'}"), {QUEUE(DELETE)}},
    {CALL("redriveMessages", "{'queue': '$TOPIC', 'to': '$TOPIC'}"), {QUEUE(READ), QUEUE(WRITE)}, .result = ERR_INVALID_ARGUMENT},
    {CALL("startRedrive", "{'queue': '$TOPIC', 'id': '1', 'to': '$TOPIC'}"), {QUEUE(READ), QUEUE(WRITE)}, .result = ERR_INVALID_ARGUMENT},
    {CALL("editDeadLetter", "{'queue': '$TOPIC', 'partition': 0, 'offset': 0, 'to': '$TOPIC'}"), {QUEUE(READ), QUEUE(WRITE)}, .result = ERR_INVALID_ARGUMENT},
    {CALL("checkQueueSecrets", "{'queue': '$TOPIC'}"), {QUEUE(DESCRIBE)}},
    {CALL("listRedrives", "{'queue': '$TOPIC'}"), {QUEUE(DESCRIBE)}},
    {CALL("getRedrive", "{'queue': '$TOPIC', 'id': '1'}"), {QUEUE(DESCRIBE)}, .result = ERR_NOT_FOUND},
    {CALL("cancelRedrive", "{'queue': '$TOPIC', 'id': '1'}"), {QUEUE(READ)}, .result = ERR_NOT_FOUND},
    {FRAME_QUEUE_SEND, "vhost=/ routes.count=1 routes.routing_key=$TOPIC routes.is_mandatory=1", {QUEUE(WRITE)}},
    {FRAME_QUEUE_SEND, "vhost=/ routes.count=1 routes.exchange=$TOPIC routes.is_mandatory=1", {EXCHANGE(WRITE)}},
    {FRAME_QUEUE_RECEIVE, "vhost=/ queue=$TOPIC prefetch=1", {QUEUE(READ)}},
    {FRAME_QUEUE_SETTLE, "", LOGIN_ONLY, .result = ERR_NOT_FOUND},
};
/* clang-format on */

static void test_native_request_needs_exactly_its_rights(void **state)
{
    struct access_node *node = *state;
    for (size_t i = 0; i < COUNT(native_rows); i++)
        rule_row_check(node, &native_rows[i], false, 0);
}

static void test_every_request_type_has_a_documented_rule(void **state)
{
    (void)state;
    for (int type = 0; type <= UINT16_MAX; type++)
        if (dispatch_request_descriptor((uint16_t)type) != NULL)
            rule_rows_check_cover(native_rows, COUNT(native_rows), false, type, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_every_request_type_has_a_documented_rule),
        RIGHTS_TEST(test_native_request_needs_exactly_its_rights),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}

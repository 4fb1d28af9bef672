/* The table of Kafka handlers, and the decoding of requests. */
#include "node/frontend/kafka/dispatch.h"
#include "node/frontend/kafka/access/handlers.h"
#include "node/frontend/kafka/admin/handlers.h"
#include "node/frontend/kafka/data/handlers.h"
#include "node/frontend/kafka/groups/handlers.h"
#include "node/frontend/kafka/metadata/handlers.h"
#include "node/frontend/kafka/metadata/metadata_wait.h"
#include "node/frontend/kafka/share/handlers.h"
#include "node/frontend/kafka/transactions/handlers.h"
#include "proto/error.h"
#include "proto/frame.h"

static const struct {
    void (*handle)(struct request *r);
    enum kafka_metadata_need need;
} handlers[KAFKA_KEYS] = {
    [KAFKA_API_PRODUCE] = {kafka_produce, METADATA_ANY},
    [KAFKA_API_FETCH] = {kafka_fetch, METADATA_ANY},
    [KAFKA_API_SHARE_FETCH] = {kafka_share_fetch, METADATA_ANY},
    [KAFKA_API_SHARE_ACKNOWLEDGE] = {kafka_share_acknowledge, METADATA_ANY},
    [KAFKA_API_LIST_OFFSETS] = {kafka_list_offsets, METADATA_ANY},
    [KAFKA_API_METADATA] = {kafka_metadata, METADATA_LOADED},
    [KAFKA_API_OFFSET_COMMIT] = {kafka_offset_commit, METADATA_ANY},
    [KAFKA_API_OFFSET_FETCH] = {kafka_offset_fetch, METADATA_ANY},
    [KAFKA_API_FIND_COORDINATOR] = {kafka_find_coordinator, METADATA_LOADED},
    [KAFKA_API_JOIN_GROUP] = {kafka_join_group, METADATA_ANY},
    [KAFKA_API_HEARTBEAT] = {kafka_heartbeat, METADATA_ANY},
    [KAFKA_API_LEAVE_GROUP] = {kafka_leave_group, METADATA_ANY},
    [KAFKA_API_SYNC_GROUP] = {kafka_sync_group, METADATA_ANY},
    [KAFKA_API_CONSUMER_GROUP_HEARTBEAT] = {kafka_consumer_heartbeat, METADATA_ANY},
    [KAFKA_API_CONSUMER_GROUP_DESCRIBE] = {kafka_consumer_describe, METADATA_ANY},
    [KAFKA_API_SHARE_GROUP_HEARTBEAT] = {kafka_share_heartbeat, METADATA_ANY},
    [KAFKA_API_SHARE_GROUP_DESCRIBE] = {kafka_share_describe, METADATA_ANY},
    [KAFKA_API_DESCRIBE_SHARE_OFFSETS] = {kafka_describe_share_offsets, METADATA_ANY},
    [KAFKA_API_ALTER_SHARE_OFFSETS] = {kafka_alter_share_offsets, METADATA_CURRENT},
    [KAFKA_API_DELETE_SHARE_OFFSETS] = {kafka_delete_share_offsets, METADATA_CURRENT},
    [KAFKA_API_DESCRIBE_GROUPS] = {kafka_describe_groups, METADATA_ANY},
    [KAFKA_API_LIST_GROUPS] = {kafka_list_groups, METADATA_LOADED},
    [KAFKA_API_DELETE_GROUPS] = {kafka_delete_groups, METADATA_CURRENT},
    [KAFKA_API_OFFSET_DELETE] = {kafka_offset_delete, METADATA_ANY},
    [KAFKA_API_API_VERSIONS] = {kafka_api_versions, METADATA_ANY},
    [KAFKA_API_SASL_HANDSHAKE] = {kafka_sasl_handshake, METADATA_ANY},
    [KAFKA_API_SASL_AUTHENTICATE] = {kafka_sasl_authenticate, METADATA_ANY},
    [KAFKA_API_CREATE_TOPICS] = {kafka_create_topics, METADATA_CURRENT},
    [KAFKA_API_DELETE_TOPICS] = {kafka_delete_topics, METADATA_CURRENT},
    [KAFKA_API_DELETE_RECORDS] = {kafka_delete_records, METADATA_CURRENT},
    [KAFKA_API_INIT_PRODUCER_ID] = {kafka_init_producer_id, METADATA_ANY},
    [KAFKA_API_ADD_PARTITIONS_TO_TXN] = {kafka_add_partitions_to_txn, METADATA_ANY},
    [KAFKA_API_ADD_OFFSETS_TO_TXN] = {kafka_add_offsets_to_txn, METADATA_ANY},
    [KAFKA_API_END_TXN] = {kafka_end_txn, METADATA_ANY},
    [KAFKA_API_WRITE_TXN_MARKERS] = {kafka_write_txn_markers, METADATA_ANY},
    [KAFKA_API_TXN_OFFSET_COMMIT] = {kafka_txn_offset_commit, METADATA_ANY},
    [KAFKA_API_DESCRIBE_PRODUCERS] = {kafka_describe_producers, METADATA_ANY},
    [KAFKA_API_DESCRIBE_TRANSACTIONS] = {kafka_describe_transactions, METADATA_ANY},
    [KAFKA_API_LIST_TRANSACTIONS] = {kafka_list_transactions, METADATA_LOADED},
    [KAFKA_API_OFFSET_FOR_LEADER_EPOCH] = {kafka_offset_for_leader_epoch, METADATA_ANY},
    [KAFKA_API_DESCRIBE_CONFIGS] = {kafka_describe_configs, METADATA_LOADED},
    [KAFKA_API_LIST_CONFIG_RESOURCES] = {kafka_list_config_resources, METADATA_LOADED},
    [KAFKA_API_ALTER_CONFIGS] = {kafka_alter_configs, METADATA_CURRENT},
    [KAFKA_API_DESCRIBE_LOG_DIRS] = {kafka_describe_log_dirs, METADATA_LOADED},
    [KAFKA_API_CREATE_PARTITIONS] = {kafka_create_partitions, METADATA_CURRENT},
    [KAFKA_API_ALTER_REASSIGNMENTS] = {kafka_alter_reassignments, METADATA_CURRENT},
    [KAFKA_API_LIST_REASSIGNMENTS] = {kafka_list_reassignments, METADATA_ANY},
    [KAFKA_API_ELECT_LEADERS] = {kafka_elect_leaders, METADATA_LOADED},
    [KAFKA_API_UNREGISTER_BROKER] = {kafka_unregister_broker, METADATA_CURRENT},
    [KAFKA_API_INCREMENTAL_ALTER_CONFIGS] = {kafka_incremental_alter_configs, METADATA_CURRENT},
    [KAFKA_API_DESCRIBE_CLUSTER] = {kafka_describe_cluster, METADATA_LOADED},
    [KAFKA_API_DESCRIBE_QUORUM] = {kafka_describe_quorum, METADATA_ANY},
    [KAFKA_API_DESCRIBE_TOPIC_PARTITIONS] = {kafka_describe_topic_partitions, METADATA_LOADED},
    [KAFKA_API_DESCRIBE_ACLS] = {kafka_describe_acls, METADATA_LOADED},
    [KAFKA_API_CREATE_ACLS] = {kafka_create_acls, METADATA_CURRENT},
    [KAFKA_API_DELETE_ACLS] = {kafka_delete_acls, METADATA_CURRENT},
    [KAFKA_API_DESCRIBE_CLIENT_QUOTAS] = {kafka_describe_client_quotas, METADATA_LOADED},
    [KAFKA_API_ALTER_CLIENT_QUOTAS] = {kafka_alter_client_quotas, METADATA_CURRENT},
    [KAFKA_API_DESCRIBE_USERS] = {kafka_describe_users, METADATA_LOADED},
    [KAFKA_API_ALTER_USERS] = {kafka_alter_users, METADATA_CURRENT},
    [KAFKA_API_DESCRIBE_TOKENS] = {kafka_describe_tokens, METADATA_ANY},
    [KAFKA_API_STREAMS_GROUP_DESCRIBE] = {kafka_streams_describe, METADATA_ANY},
};

bool kafka_is_supported(int16_t key)
{
    return key >= 0 && key < KAFKA_KEYS && handlers[key].handle != NULL && kafka_api_find(key) != NULL;
}

static int decode(struct request *r, size_t header_size)
{
    int16_t key = kafka_request_key(r);
    void *message = arena_alloc(&r->arena, kafka_message_size(KAFKA_REQUEST, key));
    if (message == NULL)
        return ERR_TOO_LARGE;
    int rv = kafka_decode(KAFKA_REQUEST, key, r->version, r->payload.data + header_size,
                          r->payload.size - header_size, &r->arena, message);
    r->message = message;
    request_hold_arena(r);
    return rv;
}

static void reject_unreadable(struct request *r, const char *reason)
{
    kafka_frontend(r->server)->malformed++;
    kafka_reject(r, reason);
}

/* Closes the connection. A request for an unsupported API or version has no response format in which to
 * report an error. */
static void reject_unknown(struct request *r)
{
    reject_unreadable(r, kafka_is_supported(kafka_request_key(r)) ? "this version of the API is not supported"
                                                                  : "this API is not supported");
}

/* Returns true for the only APIs that are decoded before a required login. */
static bool precedes_login(int16_t key)
{
    return key == KAFKA_API_API_VERSIONS || key == KAFKA_API_SASL_HANDSHAKE ||
           key == KAFKA_API_SASL_AUTHENTICATE;
}

void kafka_dispatch(struct request *r)
{
    size_t header_size;
    struct kafka_request_header header = {0};
    int rv = kafka_request_header_decode(r->payload.data, r->payload.size, &header, &header_size);
    r->type = (uint16_t)header.api_key;
    r->version = header.api_version;
    r->correlation = (uint32_t)header.correlation_id;
    if (rv != 0) {
        reject_unreadable(r, "the request header is malformed");
        return;
    }
    int16_t key = header.api_key;
    if (!precedes_login(key) && login_admit(&r->connection->login) != 0) {
        kafka_reject(r, "the client has not logged in; it needs SASL or a client certificate");
        return;
    }
    bool known = kafka_is_supported(key) && header_size > 0;
    if (!known && key != KAFKA_API_API_VERSIONS) {
        reject_unknown(r);
        return;
    }
    kafka_frontend(r->server)->requests[key]++;
    struct kafka_string id = header.client_id;
    session_set_client_id(&r->connection->session, id.data, id.size > 0 ? (size_t)id.size : 0);
    rv = known ? decode(r, header_size) : 0;
    if (rv == ERR_TOO_LARGE)
        reject_unreadable(r, "the request has too many entries; split it into smaller requests");
    else if (rv != 0)
        reject_unreadable(r, "the request is malformed");
    else
        kafka_await_metadata(r, handlers[key].need, handlers[key].handle);
}

/* Implements flotilla_offset_list, which finds a partition's offset by timestamp, and flotilla_topic_trim. */
#include "client/api/client.h"
#include "proto/schema/client_records.pb-c.h"

/* Directs the request to the partition's leader. Returns 0, or an error if the partition cannot exist. */
static int address_leader(struct client_request *request, const char *topic, int32_t partition,
                          int timeout_ms, char *error, size_t error_size)
{
    int rc = client_check_topic(topic, error, error_size);
    if (rc == 0 && partition < 0)
        rc = client_error(error, error_size, ERR_UNKNOWN_PARTITION, "%s has no partition %d", topic,
                          partition);
    request->call.target = CORE_LEADER;
    request->call.topic = topic;
    request->call.partition = (uint32_t)partition;
    request->call.timeout_ns = client_timeout_ns(timeout_ms);
    return rc;
}

int flotilla_offset_list(struct flotilla_client *client, const char *topic, int32_t partition,
                         int64_t timestamp_ms, int timeout_ms, int64_t *offset, char *error,
                         size_t error_size)
{
    Flotilla__ListOffsetRequest m = FLOTILLA__LIST_OFFSET_REQUEST__INIT;
    Flotilla__ListOffsetResponse *response = NULL;
    struct client_request request = {
        .call.type = FRAME_LIST_OFFSET, .message = &m.base, .topic_id = &m.topic_id};
    struct arena arena;
    int rc = address_leader(&request, topic, partition, timeout_ms, error, error_size);

    *offset = -1;
    if (rc != 0)
        return rc;
    m.partition = (uint32_t)partition;
    m.timestamp_ms = timestamp_ms;
    m.read_uncommitted = client->settings.read_uncommitted != 0;
    arena_init(&arena, 1024 * 1024);
    rc = client_request_run(client, &request, &arena, &flotilla__list_offset_response__descriptor, &response,
                            NULL, error, error_size);
    if (rc == 0)
        *offset = response->offset;
    arena_close(&arena);
    return rc;
}

int flotilla_topic_trim(struct flotilla_client *client, const char *topic, int32_t partition, int64_t offset,
                        int timeout_ms, int64_t *log_start_offset, char *error, size_t error_size)
{
    Flotilla__Records__DeleteRequest m = FLOTILLA__RECORDS__DELETE_REQUEST__INIT;
    Flotilla__Records__DeleteResponse *response = NULL;
    struct client_request request = {.call.type = FRAME_DELETE_RECORDS, .message = &m.base};
    struct arena arena;
    int rc = address_leader(&request, topic, partition, timeout_ms, error, error_size);

    /* The end is resolved once. Otherwise a retry would also delete the records that arrived meanwhile. */
    if (rc == 0 && offset == FLOTILLA_OFFSET_END)
        rc = flotilla_offset_list(client, topic, partition, offset, timeout_ms, &offset, error, error_size);
    if (rc != 0)
        return rc;
    m.topic = (char *)(uintptr_t)topic;
    m.partition = (uint32_t)partition;
    m.offset = offset;
    m.timeout_ms = client_node_timeout_ms(timeout_ms);
    arena_init(&arena, 1024 * 1024);
    rc = client_request_run(client, &request, &arena, &flotilla__records__delete_response__descriptor,
                            &response, NULL, error, error_size);
    if (rc == 0 && log_start_offset != NULL)
        *log_start_offset = response->log_start_offset;
    arena_close(&arena);
    return rc;
}

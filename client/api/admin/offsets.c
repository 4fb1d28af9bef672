/* Implements flotilla_offset_list, which finds a partition's offset by timestamp. */
#include "client/api/client.h"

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

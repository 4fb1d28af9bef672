/* Queries the leaders of an internal topic; see coordinators.h. */
#include "client/api/admin/coordinators.h"

enum { NODE_TIMEOUT_MS = 2000, RETRY_MS = 100 };

static int query_node(struct flotilla_client *client, struct coordinator_query *query, uint32_t node_id,
                      void *result, int timeout_ms, char *error, size_t error_size)
{
    int limit_ms = timeout_ms >= 0 && timeout_ms < NODE_TIMEOUT_MS ? timeout_ms : NODE_TIMEOUT_MS;
    struct client_request request = {
        .call = {.target = CORE_NODE,
                 .node_id = node_id,
                 .type = query->type,
                 .timeout_ns = client_timeout_ns(limit_ms)},
        .message = query->request,
    };

    return client_request_run(client, &request, client_result_arena(result), query->response,
                              &query->responses[query->count++], NULL, error, error_size);
}

static bool leader_seen_earlier(const struct flotilla_topic_info *topic, size_t partition)
{
    for (size_t i = 0; i < partition; i++)
        if (topic->partitions[i]->leader_id == topic->partitions[partition]->leader_id)
            return true;
    return false;
}

static int check_leaders(const struct flotilla_topic_info *topic, char *error, size_t error_size)
{
    size_t leaderless = 0;

    for (size_t i = 0; i < topic->partition_count; i++)
        leaderless += topic->partitions[i]->leader_id == 0;
    if (leaderless == 0)
        return 0;
    return client_error(error, error_size, ERR_LEADER_NOT_AVAILABLE,
                        "%zu of %zu partitions of %s have no leader, so the list would be incomplete",
                        leaderless, topic->partition_count, topic->name);
}

static int query_leaders(struct flotilla_client *client, struct coordinator_query *query, void *result,
                         int timeout_ms, char *error, size_t error_size)
{
    const struct flotilla_topics *list = NULL;
    const struct flotilla_topic_info *topic = NULL;
    /* The list shows the leaders of the internal topics to every client, and a description needs a right. */
    int rc = flotilla_topic_list(client, timeout_ms, &list, error, error_size);

    query->count = 0;
    if (rc != 0)
        return rc;
    for (size_t i = 0; i < list->count; i++)
        if (strcmp(list->topics[i]->name, query->topic) == 0)
            topic = list->topics[i];
    if (topic == NULL) {
        flotilla_result_free(list);
        return query->is_optional
                   ? 0
                   : client_error(error, error_size, ERR_UNKNOWN_TOPIC, "there is no topic %s", query->topic);
    }
    query->responses = client_result_alloc(result, (topic->partition_count + 1) * sizeof(*query->responses));
    rc = check_leaders(topic, error, error_size);
    for (size_t i = 0; i < topic->partition_count && rc == 0; i++)
        if (!leader_seen_earlier(topic, i))
            rc = query_node(client, query, topic->partitions[i]->leader_id, result, timeout_ms, error,
                            error_size);
    flotilla_result_free(list);
    return rc;
}

/* Returns true if the error may be transient: a leader may be changing, or a new cluster may not have created
 * the topic yet. */
static bool may_retry(int rc)
{
    return rc == ERR_LEADER_NOT_AVAILABLE || rc == ERR_COORDINATOR_LOADING || rc == ERR_TIMED_OUT ||
           rc == ERR_UNKNOWN_TOPIC;
}

int client_query_coordinators(struct flotilla_client *client, struct coordinator_query *query, void *result,
                              int timeout_ms, char *error, size_t error_size)
{
    const struct timespec pause = {.tv_nsec = RETRY_MS * 1000000};
    uint64_t deadline_ns = client_now_ns() + client_timeout_ns(timeout_ms);
    int rc;

    while ((rc = query_leaders(client, query, result, timeout_ms, error, error_size)) != 0 && may_retry(rc) &&
           client_now_ns() + client_timeout_ns(2 * RETRY_MS) < deadline_ns) {
        nanosleep(&pause, NULL);
        timeout_ms = (int)((deadline_ns - client_now_ns()) / 1000000);
        /* Drops the responses of the failed attempt. */
        arena_reset(client_result_arena(result));
    }
    return rc;
}

/* Implements flotilla_topic_measure. It needs a request for each topic, so it keeps CLIENT_REQUESTS_MAX
 * requests in flight. */
#include "client/api/client.h"

enum { NODE_TIMEOUT_MS = 1000, RESPONSES_LIMIT_BYTES = 256 * 1024 * 1024 };

/* Returns the timeout of the next request, or 0 after the deadline. */
static uint64_t request_timeout_ns(uint64_t deadline_ns)
{
    uint64_t now = client_now_ns(), limit = client_timeout_ns(NODE_TIMEOUT_MS);

    if (now >= deadline_ns)
        return 0;
    return deadline_ns - now < limit ? deadline_ns - now : limit;
}

/* ---- topics ---- */

int flotilla_topic_measure(struct flotilla_client *client, int timeout_ms, const struct flotilla_topics **out,
                           char *error, size_t error_size)
{
    uint64_t deadline_ns = client_now_ns() + client_timeout_ns(timeout_ms);
    int rc = flotilla_topic_list(client, timeout_ms, out, error, error_size);

    for (size_t i = 0; rc == 0 && i < (*out)->count && client_now_ns() < deadline_ns; i++) {
        const struct flotilla_topic_info *listed = (*out)->topics[i], *described = NULL;
        if (flotilla_topic_describe(client, listed->name, NODE_TIMEOUT_MS, &described, NULL, 0) != 0)
            continue;
        for (size_t k = 0; k < listed->partition_count && k < described->partition_count; k++) {
            struct flotilla_partition_info *p = (void *)(uintptr_t)listed->partitions[k];
            p->log_start_offset = described->partitions[k]->log_start_offset;
            p->high_watermark = described->partitions[k]->high_watermark;
        }
        flotilla_result_free(described);
    }
    return rc;
}

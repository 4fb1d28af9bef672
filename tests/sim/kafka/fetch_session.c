/* Computes the incremental requests of a fetch session. */
#include "tests/sim/kafka/fetch_session.h"

/* Removes the unchanged partitions from `topic`. Returns the bit mask of all partitions that it had. */
static unsigned keep_changes(struct model_session *s, int t, struct kafka_fetch_request_topic *topic)
{
    unsigned wanted = 0;
    int32_t kept = 0;
    for (int32_t i = 0; i < topic->partitions.count; i++) {
        const struct kafka_fetch_request_partition item = topic->partitions.items[i];
        int32_t p = item.partition;
        if (s->epoch == 0 || !s->sent[t][p].is_included || s->sent[t][p].offset != item.fetch_offset ||
            s->sent[t][p].leader_epoch != item.current_leader_epoch)
            topic->partitions.items[kept++] = item;
        s->sent[t][p].is_included = true;
        s->sent[t][p].offset = item.fetch_offset;
        s->sent[t][p].leader_epoch = item.current_leader_epoch;
        wanted |= 1u << p;
    }
    topic->partitions.count = kept;
    return wanted;
}

static void forget_others(struct model_session *s, const struct model_client *c, unsigned t, unsigned wanted,
                          struct kafka_fetch_request *request)
{
    struct kafka_fetch_request_forgotten_topic topic = {.topic = kafka_string_of(c->topics[t].name),
                                                        .topic_id = c->topics[t].id,
                                                        .partitions = {s->forgotten_partitions[t], 0}};
    for (int32_t p = 0; p < HISTORY_PARTITIONS; p++) {
        if (s->sent[t][p].is_included && (wanted >> p & 1) == 0) {
            s->sent[t][p].is_included = false;
            topic.partitions.items[topic.partitions.count++] = p;
        }
    }
    if (s->epoch != 0 && topic.partitions.count > 0)
        s->forgotten[request->forgotten_topics_data.count++] = topic;
}

void model_session_prepare(struct model_session *s, struct model_client *c,
                           struct kafka_fetch_request *request)
{
    unsigned wanted[HISTORY_TOPICS] = {0};
    request->session_id = s->id;
    request->session_epoch = s->epoch;
    request->forgotten_topics_data.items = s->forgotten;
    for (int32_t i = 0; i < request->topics.count; i++) {
        struct kafka_fetch_request_topic *topic = &request->topics.items[i];
        int t = model_client_find_topic(c, topic->topic, topic->topic_id);
        wanted[t] = keep_changes(s, t, topic);
    }
    for (unsigned t = 0; t < HISTORY_TOPICS; t++)
        forget_others(s, c, t, wanted[t], request);
}

bool model_session_handle(struct model_session *s, struct model_client *c,
                          const struct kafka_fetch_response *response)
{
    if (response == NULL || response->error_code != KAFKA_ERR_NONE) {
        s->epoch = 0; /* The next request closes this session and opens another. */
        /* The model never skips an epoch, so INVALID_FETCH_SESSION_EPOCH would be the node's mistake. */
        return response != NULL && response->error_code == KAFKA_ERR_FETCH_SESSION_ID_NOT_FOUND;
    }
    if (s->epoch != 0)
        model_count(c, "model_incremental_fetches");
    s->id = response->session_id;
    s->epoch = s->id != 0 ? s->epoch + 1 : 0;
    return false;
}

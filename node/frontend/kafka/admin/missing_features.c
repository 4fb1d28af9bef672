/* Handles the questions about features that Flotilla lacks, to which the response is "none". Tools ask them
 * in passing, and would fail as a whole on an unsupported API. The responses reveal nothing, so they need no
 * right. The APIs that use these features are not advertised. */
#include "node/frontend/kafka/admin/handlers.h"

void kafka_describe_tokens(struct request *r)
{
    kafka_respond(r, &kafka_describe_tokens_response_default);
}

void kafka_streams_describe(struct request *r)
{
    const struct kafka_streams_describe_request *m = r->message;
    struct kafka_streams_describe_group *groups =
        KAFKA_NEW(&r->arena, streams_describe_group, (size_t)m->group_ids.count);
    if (groups == NULL) {
        kafka_reject_too_large(r);
        return;
    }
    for (int32_t i = 0; i < m->group_ids.count; i++) {
        groups[i].group_id = m->group_ids.items[i];
        groups[i].error_code = KAFKA_ERR_GROUP_ID_NOT_FOUND;
        groups[i].error_message =
            kafka_string_of("Flotilla has no streams groups; Kafka Streams needs group.protocol=classic");
    }
    kafka_respond(r, &(struct kafka_streams_describe_response){.groups = {groups, m->group_ids.count}});
}

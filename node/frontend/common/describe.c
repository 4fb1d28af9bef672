#include "node/api/values.h"
#include "node/frontend/common/describe.h"
#include "node/service/queues/definitions/definitions.h"

/* Only the leader knows the single active consumer. The node learns of it by the first delivery. */
json_t *describe_consumer(const struct session *session, const struct consumer_facts *facts)
{
    const struct queue_meta *q = view_queue(session, facts->queue_id);
    int64_t timeout_ms =
        facts->timeout_ms <= 0 && q != NULL ? q->settings.consumer_timeout_ms : facts->timeout_ms;
    bool is_single = facts->is_failover || (q != NULL && q->settings.single_active_consumer);
    return json_pack("{so so sb sb sb sI sI}", "tag", value_of_text(facts->tag), "queue",
                     value_of_text(facts->queue), "acknowledges", facts->acknowledges, "exclusive",
                     facts->is_exclusive, "active", facts->has_delivered || !is_single, "prefetch",
                     (json_int_t)facts->prefetch, "timeout_ms",
                     (json_int_t)(timeout_ms > 0 ? timeout_ms : 0));
}

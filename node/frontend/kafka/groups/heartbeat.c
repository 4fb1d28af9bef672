#include "node/frontend/kafka/dispatch.h"
#include "node/frontend/kafka/groups/groups.h"
#include "node/frontend/kafka/leader_wait.h"
#include "node/frontend/kafka/lookup.h"

static void respond(struct kafka_request *r)
{
    const struct kafka_heartbeat_request *m = r->message;
    struct kafka_heartbeat_response response = kafka_heartbeat_response_default;
    struct kafka_member_texts texts;
    struct kafka_group group;
    response.error_code = kafka_find_group(r, m->group_id, &group);
    if (response.error_code == KAFKA_ERR_NONE) {
        if (kafka_member_texts(r, m->member_id, m->group_instance_id, &texts))
            response.error_code =
                classic_coordinator_heartbeat(coordinator_classic(group.coordinator), group.name,
                                              texts.member_id, texts.instance_id, m->generation_id);
        else
            response.error_code = KAFKA_ERR_UNKNOWN_MEMBER_ID;
    }
    kafka_respond(r, &response);
}

/* Returns false while this node may be about to become the group's coordinator. */
static bool coordinator_is_settled(struct kafka_request *r, uint64_t *group_id)
{
    const struct kafka_heartbeat_request *m = r->message;
    struct kafka_group group;
    int16_t error = kafka_find_group(r, m->group_id, &group);
    if (error != KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS && error != KAFKA_ERR_COORDINATOR_NOT_AVAILABLE)
        return true;
    *group_id = kafka_coordinator_partition(r->server, group.name);
    return false;
}

/* FindCoordinator names a leader as soon as it is elected, a moment before it is ready. librdkafka does not
 * retry a rejected heartbeat before its next interval, and after a few of them it gives up its membership. So
 * the heartbeat waits for the coordinator. */
void kafka_heartbeat(struct kafka_request *r)
{
    uint64_t group_id;
    if (coordinator_is_settled(r, &group_id)) {
        respond(r);
        return;
    }
    kafka_request_state(r, sizeof(struct leader_wait));
    kafka_await_leaders(r, coordinator_is_settled, respond);
}

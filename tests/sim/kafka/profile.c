/* Lists the API versions and produce error handling of each modeled Kafka client library. */
#include "tests/sim/kafka/profile.h"
#include "node/base/assert.h"
#include "proto/kafka/errors.h"

/* Each row is X(API, version in librdkafka 2.0, version in librdkafka 2.10 and later, version in Java 4). */
#define VERSION_TABLE(X)                                                                                     \
    X(PRODUCE, 7, 10, 11)                                                                                    \
    X(FETCH, 11, 16, 17)                                                                                     \
    X(LIST_OFFSETS, 2, 7, 8)                                                                                 \
    X(METADATA, 4, 12, 12)                                                                                   \
    X(OFFSET_COMMIT, 7, 9, 9)                                                                                \
    X(OFFSET_FETCH, 7, 9, 9)                                                                                 \
    X(FIND_COORDINATOR, 2, 2, 4)                                                                             \
    X(JOIN_GROUP, 5, 5, 9)                                                                                   \
    X(HEARTBEAT, 3, 3, 4)                                                                                    \
    X(LEAVE_GROUP, 1, 1, 5)                                                                                  \
    X(SYNC_GROUP, 3, 3, 5)                                                                                   \
    X(CONSUMER_GROUP_HEARTBEAT, 0, 1, 1)                                                                     \
    X(SHARE_GROUP_HEARTBEAT, 0, 0, 1)                                                                        \
    X(SHARE_FETCH, 0, 0, 1)                                                                                  \
    X(SHARE_ACKNOWLEDGE, 0, 0, 1)                                                                            \
    X(SASL_HANDSHAKE, 1, 1, 1)                                                                               \
    X(SASL_AUTHENTICATE, 0, 1, 2)                                                                            \
    X(API_VERSIONS, 3, 3, 4)                                                                                 \
    X(DELETE_RECORDS, 1, 1, 2)                                                                               \
    X(INIT_PRODUCER_ID, 4, 4, 4)                                                                             \
    X(ADD_PARTITIONS_TO_TXN, 0, 0, 3)                                                                        \
    X(ADD_OFFSETS_TO_TXN, 0, 0, 4)                                                                           \
    X(END_TXN, 1, 1, 4)                                                                                      \
    X(TXN_OFFSET_COMMIT, 3, 3, 4)                                                                            \
    X(OFFSET_FOR_LEADER_EPOCH, 2, 2, 4)

#define OLD(api, old, current, java)     [KAFKA_API_##api] = old,
#define CURRENT(api, old, current, java) [KAFKA_API_##api] = current,
#define JAVA(api, old, current, java)    [KAFKA_API_##api] = java,

static const struct model_profile profiles[MODEL_PROFILES] = {
    {"librdkafka-2.0", MODEL_LIBRDKAFKA, OMITTED_BROKER_KEPT, {VERSION_TABLE(OLD)}},
    {"librdkafka", MODEL_LIBRDKAFKA, OMITTED_BROKER_DISCONNECTED, {VERSION_TABLE(CURRENT)}},
    {"java", MODEL_JAVA, OMITTED_BROKER_UNUSED, {VERSION_TABLE(JAVA)}},
};

const struct model_profile *model_profile_at(unsigned index)
{
    ASSERT(index < MODEL_PROFILES);
    return &profiles[index];
}

enum model_reaction model_produce_reaction(enum model_family family, int16_t error)
{
    bool java = family == MODEL_JAVA;
    switch (error) {
    case KAFKA_ERR_NONE:
    case KAFKA_ERR_DUPLICATE_SEQUENCE_NUMBER:
        return REACTION_SUCCEED;
    case KAFKA_ERR_REQUEST_TIMED_OUT:
    case KAFKA_ERR_NOT_ENOUGH_REPLICAS:
    case KAFKA_ERR_NOT_ENOUGH_REPLICAS_AFTER_APPEND:
        return REACTION_RETRY;
    case KAFKA_ERR_NOT_LEADER_OR_FOLLOWER:
    case KAFKA_ERR_LEADER_NOT_AVAILABLE:
    case KAFKA_ERR_REPLICA_NOT_AVAILABLE:
    case KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION:
    case KAFKA_ERR_KAFKA_STORAGE_ERROR:
        return REACTION_REFRESH_AND_RETRY;
    case KAFKA_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER:
        return REACTION_OUT_OF_ORDER;
    case KAFKA_ERR_UNKNOWN_PRODUCER_ID:
        return REACTION_UNKNOWN_PRODUCER;
    /* Java retries every RetriableException; librdkafka retries only the codes that it lists. */
    case KAFKA_ERR_NETWORK_EXCEPTION:
    case KAFKA_ERR_FENCED_LEADER_EPOCH:
        return java ? REACTION_REFRESH_AND_RETRY : REACTION_FAIL;
    case KAFKA_ERR_CORRUPT_MESSAGE:
    case KAFKA_ERR_UNKNOWN_LEADER_EPOCH:
    case KAFKA_ERR_THROTTLING_QUOTA_EXCEEDED:
        return java ? REACTION_RETRY : REACTION_FAIL;
    default:
        return REACTION_FAIL;
    }
}

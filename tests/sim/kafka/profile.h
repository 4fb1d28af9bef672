/* The Kafka client libraries that the model imitates, and the ways in which they differ. The sources are
 * librdkafka's rdkafka_request.c, rdkafka_broker.c and rdkafka_idempotence.c, and the Java client's Sender,
 * RecordAccumulator, TransactionManager and Metadata. */
#ifndef SIM_KAFKA_PROFILE_H
#define SIM_KAFKA_PROFILE_H

#include "proto/kafka/apis.h"

enum model_family { MODEL_LIBRDKAFKA, MODEL_JAVA };

/* The reaction to a Metadata response that omits a known broker. */
enum model_omitted_broker {
    OMITTED_BROKER_KEPT,
    OMITTED_BROKER_UNUSED, /* The broker gets no new requests. A response without brokers is ignored. */
    /* The connection is closed. A response without brokers stalls the client. */
    OMITTED_BROKER_DISCONNECTED,
};

struct model_profile {
    const char *name;
    enum model_family family;
    enum model_omitted_broker omitted_broker;
    /* API versions, indexed by API key. They determine whether the client gets leader epochs (KIP-320), topic
     * ids, leader hints (KIP-951) and session lifetimes (KIP-368). */
    int16_t versions[KAFKA_API_SHARE_ACKNOWLEDGE + 1];
};

enum { MODEL_PROFILES = 3, MODEL_FIRST_POLLING_PROFILE = 1 /* The first one with KIP-848. */ };

/* Returns a profile. `index` must be less than MODEL_PROFILES. */
const struct model_profile *model_profile_at(unsigned index);

/* The reaction of an idempotent producer to the error code of one batch. */
enum model_reaction {
    REACTION_SUCCEED,
    REACTION_RETRY,
    REACTION_REFRESH_AND_RETRY, /* The leader may have changed. */
    /* This and the next reaction depend on the batch's position in the pipeline. */
    REACTION_OUT_OF_ORDER,
    REACTION_UNKNOWN_PRODUCER,
    REACTION_FAIL, /* The application gets the error. */
};

enum model_reaction model_produce_reaction(enum model_family family, int16_t error);

#endif

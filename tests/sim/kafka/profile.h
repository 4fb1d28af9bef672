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
    OMITTED_BROKER_UNUSED,       /* no new requests; a response without any broker is ignored */
    OMITTED_BROKER_DISCONNECTED, /* a response without any broker leaves the client without a cluster */
};

struct model_profile {
    const char *name;
    enum model_family family;
    enum model_omitted_broker omitted_broker;
    /* By API key. The versions decide whether the client gets leader epochs (KIP-320), topic ids and leader
     * hints (KIP-951). */
    int16_t versions[KAFKA_API_OFFSET_FOR_LEADER_EPOCH + 1];
};

enum { MODEL_PROFILES = 3 };

/* `index` is less than MODEL_PROFILES. */
const struct model_profile *model_profile_at(unsigned index);

/* The reaction of an idempotent producer to the error code of one batch. */
enum model_reaction {
    REACTION_SUCCEED,
    REACTION_RETRY,
    REACTION_REFRESH_AND_RETRY, /* the leader may have changed */
    REACTION_OUT_OF_ORDER,      /* depends on the batch's position in the pipeline, as does the next one */
    REACTION_UNKNOWN_PRODUCER,
    REACTION_FAIL, /* the application gets the error */
};

enum model_reaction model_produce_reaction(enum model_family family, int16_t error);

#endif

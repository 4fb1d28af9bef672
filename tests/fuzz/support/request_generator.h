/* Generates well-formed requests of both protocols from fuzzer input, using the message descriptor tables.
 * Most fields get a value that a real client would send, so requests pass the first validation. The others
 * get unusual values. Generated data lives in the generator's arena until the caller resets it. */
#ifndef FUZZ_SUPPORT_REQUEST_GENERATOR_H
#define FUZZ_SUPPORT_REQUEST_GENERATOR_H

#include "proto/kafka/codec.h"

#define FUZZED_TOPIC "orders" /* Also the name of a queue and of an exchange. */
/* A topic that no generated request refers to. */
#define UNRELATED_TOPIC "an-unrelated-topic-name"

struct generator;

/* Lets a test choose the values by the names of their fields. An array then repeats one element. */
struct generator_choices {
    int64_t (*number)(struct generator *g, const char *name, int64_t usual);
    /* `type` names the message. It is empty for a byte string. */
    struct kafka_string (*text)(struct generator *g, const char *type, const char *name,
                                struct kafka_string usual);
    int32_t (*count)(struct generator *g, const char *name, bool is_nullable);
    struct kafka_bytes (*batch)(struct generator *g);
};

struct generator {
    struct reader input; /* Fuzzer input. Once it is exhausted, every field gets its usual value. */
    struct arena arena;  /* Memory of all generated data. */
    int64_t now_ms;
    /* Identifiers that the node has returned in earlier responses. */
    uint8_t topic_id[16];
    char member_id[256];
    int64_t member_epoch;
    int32_t share_session_epoch; /* The next one. */
    bool resource_is_group;      /* Describes the last generated resource type. */

    const struct generator_choices *choices; /* NULL in a fuzzer. */
    int16_t version; /* With `choices`, only the fields of this Kafka version are generated. */
};

ProtobufCMessage *generate_native(struct generator *g, const ProtobufCMessageDescriptor *descriptor);
/* Returns a generated struct kafka_<api>_request of this type. */
void *generate_kafka(struct generator *g, const struct kafka_type *type);
/* Returns a generated record batch with a valid CRC. */
struct kafka_bytes generate_batch(struct generator *g);

#endif

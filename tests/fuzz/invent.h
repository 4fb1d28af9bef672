/* Well-formed requests of both protocols from a fuzzer's bytes, by the tables that describe them. A field
 * mostly gets what a client would say there, so that requests get past the first check, and else an odd
 * value. */
#ifndef TESTS_FUZZ_INVENT_H
#define TESTS_FUZZ_INVENT_H

#include "proto/kafka/codec.h"

#define INVENT_TOPIC "orders"
/* No request names it. */
#define INVENT_BYSTANDER "a-topic-of-somebody-else"

struct inventor {
    struct reader input; /* used up: every field gets its usual value */
    struct arena arena;  /* of all that is invented */
    int64_t now_ms;
    /* As the node has told them. */
    uint8_t topic_id[16];
    char member_id[256];
    int64_t member_epoch;
};

ProtobufCMessage *invent_native(struct inventor *v, const ProtobufCMessageDescriptor *descriptor);
/* A struct kafka_<api>_request. */
void *invent_kafka(struct inventor *v, const struct kafka_type *type);
/* Its checksum is right. */
struct kafka_bytes invent_batch(struct inventor *v);

#endif

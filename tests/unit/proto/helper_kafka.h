/* Helpers for the Kafka codec tests: golden files and random messages. */
#ifndef TESTS_PROTO_HELPER_KAFKA_H
#define TESTS_PROTO_HELPER_KAFKA_H

#include "node/base/prng.h"
#include "proto/kafka/codec.h"
#include "proto/kafka/tables.h"

enum { GOLDEN_MAX_SIZE = 64 * 1024, KAFKA_TEST_ARENA = 1024 * 1024 };

/* One message of tests/golden/kafka/<key>.bin. */
struct golden {
    const struct kafka_api *api;
    enum kafka_direction direction;
    int16_t version;
    /* True if each field's value derives from its name; otherwise fields are defaults or nulls. */
    bool filled;
    const unsigned char *data;
    size_t size;
};

/* Calls `check` with every golden message of every API; returns their number. */
size_t golden_each(void (*check)(const struct golden *g, void *data), void *data);

/* Returns true if the buffer's contents equal `data`. Handles an empty buffer, whose pointer is NULL. */
bool bytes_hold(const struct bytes *b, const void *data, size_t size);

/* Returns a message of `type` with random values in the fields of `version`, allocated in the arena. */
void *kafka_random(struct prng *p, const struct kafka_type *type, int16_t version, struct arena *arena);

#endif

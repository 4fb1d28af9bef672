/* Finds the entries of a request that have the same name. Kafka responds once per name, and librdkafka
 * rejects a whole response that lists a name twice. Internal to this module. */
#ifndef FRONTEND_KAFKA_METADATA_DUPLICATE_NAMES_H
#define FRONTEND_KAFKA_METADATA_DUPLICATE_NAMES_H

#include "proto/arena.h"
#include "proto/kafka/types.h"

enum repeat {
    REPEAT_NONE,  /* No other entry has this name. */
    REPEAT_FIRST, /* This is the first of several entries with this name. */
    REPEAT_LATER, /* An earlier entry has this name. */
};

/* Returns the name of the entry `index` of `entries`. A null name equals no other name. */
typedef struct kafka_string repeats_name_fn(const void *entries, size_t index);

/* Classifies `count` entries in O(count log count). Returns an array of `count` values in the arena, or NULL
 * if the arena is full. */
const enum repeat *repeats_find(struct arena *arena, const void *entries, size_t count,
                                repeats_name_fn *name);

#endif

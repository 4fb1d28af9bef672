/* The attacks of the protocols whose messages have field tables. They start from the usual request of
 * request_generator.h, with numbers that ask for as much as possible.
 *
 * A handler may reject the largest value of a field and accept a smaller one. The connections of one attack
 * therefore send different *variants*: each enlarges one field to one of several sizes. */
#ifndef HOSTILE_GENERATED_H
#define HOSTILE_GENERATED_H

#include "tests/fuzz/support/request_generator.h"
#include "tests/hostile/world.h"

enum shape {
    SHAPE_SMALL,         /* The response may be large. */
    SHAPE_DISTINCT,      /* Each request names a new group, subscription and so on. */
    SHAPE_MANY,          /* An array repeats its element. */
    SHAPE_MANY_DISTINCT, /* Likewise, with new names. */
    SHAPE_LONG,          /* A text or a byte string is long, and the names are new. */
    SHAPE_LARGEST,       /* Padding fills the largest frame. */
    SHAPE_LARGE_BATCHES, /* Like the first, but the topic begins with a batch of 32 MiB. */
    SHAPES
};

struct variant {
    struct generator generator;
    const struct attack *attack;
    unsigned field;    /* The index of the enlarged field among the candidates. */
    unsigned size;     /* An index into the tables of sizes. */
    bool is_alternate; /* Selects waits, and lists of everything. */
    size_t text_max;   /* The encoder may lower this. */
    int32_t elements;  /* Of an enlarged array. */
    unsigned candidates;
    unsigned records; /* In the last batch. */
};

/* Generates a request, and returns its frame. That is empty if the node could not decode so many elements. */
typedef struct bytes variant_encoder(struct variant *v);

const char *generated_shape_name(unsigned type, unsigned shape);
void generated_prepare(struct attack *a);
/* Implements hostile_protocol.send, and owns attack.state. */
size_t generated_send(struct attacker *c, variant_encoder *encode);

#endif

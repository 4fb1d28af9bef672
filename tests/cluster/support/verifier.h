/* The verifier detects lost, duplicated, reordered and altered records. The fault tests use it.
 *
 * A struct verifier records which messages were acknowledged, and at which offsets. A struct verifier_reader
 * records the messages that one consumer received. verifier_check compares the two. The verifier uses only
 * the client library's record types, none of its logic.
 *
 * Each record carries its message number in the header "n" (8 bytes, big-endian). The value of every number
 * is known in advance, so any changed byte is detected. One producer sends the numbers in increasing order,
 * so they must be read in increasing order within a partition. */
#ifndef TESTS_CLUSTER_SUPPORT_VERIFIER_H
#define TESTS_CLUSTER_SUPPORT_VERIFIER_H

#include "flotilla.h"
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

enum { VERIFIER_PARTITIONS_MAX = 64, VERIFIER_HEADER_SIZE = 8 };

/* Marks a record that was acknowledged without an offset. The record must still be read, but may be at any
 * offset. */
#define VERIFIER_ANY_OFFSET INT64_MAX

struct verifier {
    uint64_t count;
    /* These arrays are indexed by message number. The delivery thread writes them, and other threads may read
     * them only after it has stopped. */
    int64_t *offset; /* The acknowledged offset, or -1 if the message was not acknowledged. */
    int16_t *partition;
    _Atomic uint64_t acknowledged;
    /* Number of acknowledgements per partition. */
    _Atomic uint64_t acknowledged_in[VERIFIER_PARTITIONS_MAX];
    _Atomic uint64_t failed;
};

void verifier_init(struct verifier *l, uint64_t count);
void verifier_close(struct verifier *l);
void verifier_header(unsigned char bytes[VERIFIER_HEADER_SIZE], uint64_t number,
                     struct flotilla_header *header);
void verifier_acknowledge(struct verifier *l, uint64_t number, const struct flotilla_delivery *delivery);

/* The records that one reader has received. Only the reader's thread writes; other threads may read the
 * atomic totals. */
struct verifier_reader {
    const char *name;
    uint64_t count;
    uint8_t *seen;   /* By message number: 0 if never read, 1 if read once, 2 if read repeatedly. */
    int64_t *offset; /* By message number: the offset at which it was last read. */
    int64_t last_number[VERIFIER_PARTITIONS_MAX];
    int64_t last_offset[VERIFIER_PARTITIONS_MAX];
    _Atomic uint64_t distinct;
    _Atomic uint64_t duplicated;
    _Atomic uint64_t out_of_order;
    _Atomic uint64_t altered; /* Number of records that had a wrong value or were never sent. */
};

void verifier_reader_init(struct verifier_reader *r, const char *name, uint64_t count);
void verifier_reader_close(struct verifier_reader *r);
/* Checks and counts a received record. `expected` must return the value that was sent for a message
 * number. */
void verifier_read(struct verifier_reader *r, const struct flotilla_record *record,
                   const void *(*expected)(void *data, uint64_t number, size_t *size), void *data);

struct verifier_result {
    uint64_t acknowledged;
    uint64_t read; /* Number of distinct messages read. */
    /* Number of acknowledged messages that were never read, or were read at a different offset. */
    uint64_t lost;
    uint64_t duplicated;
    uint64_t out_of_order;
    uint64_t altered;
};
struct verifier_result verifier_check(const struct verifier *l, const struct verifier_reader *r);
bool verifier_is_clean(const struct verifier_result *v);

#endif

/* Describes how a reader sees transactions. Frontends may include this header. */
#ifndef PARTITION_TRANSACTIONS_ISOLATION_H
#define PARTITION_TRANSACTIONS_ISOLATION_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* All zeros selects every batch below the high watermark. */
struct isolation {
    /* The partition ends at the last stable offset, and the reader does not want aborted transactions. */
    bool read_committed;
    /* The node removes the markers and, with `read_committed`, the aborted batches. Otherwise the reader
     * receives both, together with a list of the aborted transactions, as in Kafka's protocol. */
    bool is_filtered;
};

struct aborted_transaction {
    int64_t producer_id;
    int64_t first_offset;
    int64_t marker_offset;
};

/* All zeros is an empty list. The owner frees `items`. */
struct aborted_list {
    struct aborted_transaction *items;
    size_t count;
    size_t capacity;
};

/* Sorts the list by first offset, and removes duplicates and the transactions that begin at or after
 * `end_offset`. */
void aborted_list_finish(struct aborted_list *list, int64_t end_offset);

#endif

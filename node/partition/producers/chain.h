/* A chained producer is identified by a name that outlives its connection, and does not number its records
 * consecutively (decision 160). Each of its batches carries a *mark*, which is opaque to the partition, and
 * names the offset of the producer's previous record. The leader appends the batch only if that is correct.
 *
 * The batch header holds both. The epoch and the last sequence number are the mark, so the producer table
 * replicates, limits and expires it like any other producer's state. The base offset, until the leader
 * replaces it, is that of the previous record, or -1. Only nodes append such batches.
 *
 * The low bits of the producer id are the *writer*, which distinguishes the producers that have used one
 * name. They share one chain, and the table keeps the id of the last batch.
 *
 * The other bits are a hash of the name, and too few to exclude a collision. A state entry ahead of a chain's
 * first batch therefore records a second hash, the *name check*, and the leader rejects any other. */
#ifndef PARTITION_PRODUCERS_CHAIN_H
#define PARTITION_PRODUCERS_CHAIN_H

#include "node/partition/produce_req.h"
#include "proto/bytes.h"
#include <inttypes.h>

#define PRODUCER_ID_FIRST_CHAINED (INT64_C(1) << 61)
#define CHAIN_MARK_MAX            ((INT64_C(1) << 46) - 1)
#define CHAIN_WRITER_MAX          INT64_C(0xffff)
/* A batch with one of these base offsets is a *query*, because it always conflicts. The second kind gets
 * another error while the partition accepts no records. */
#define CHAIN_QUERY             (-2)
#define CHAIN_QUERY_IF_WRITABLE (-3)
/* The message of ERR_CONFLICT, which rejects a batch that names another offset. The router parses it. The
 * last number is a writer for a new producer if the batch has the writer 0, and otherwise 0. */
#define CHAIN_CONFLICT_FORMAT                                                                                \
    "the producer's last record has offset %" PRId64 ", mark %" PRId64 " and writer %" PRId64                \
    "; next writer %" PRId64

/* All fields are -1 if the producer is unknown. */
struct chain_end {
    int64_t offset, mark, writer;
};

static inline bool producer_is_chained(int64_t id)
{
    return id >= PRODUCER_ID_FIRST_CHAINED && id < PRODUCER_ID_FIRST_KEY;
}

/* The state entry has this first byte, the producer id and the name check. */
enum { CHAIN_ENTRY_FORMAT = 0x43, CHAIN_ENTRY_SIZE = 17 };

static inline bool chain_is_entry(const void *entry, size_t size)
{
    return size == CHAIN_ENTRY_SIZE && *(const unsigned char *)entry == CHAIN_ENTRY_FORMAT;
}

static inline void chain_entry_encode(unsigned char entry[CHAIN_ENTRY_SIZE], int64_t producer_id,
                                      uint64_t name_check)
{
    entry[0] = CHAIN_ENTRY_FORMAT;
    store_be64(entry + 1, (uint64_t)producer_id);
    store_be64(entry + 9, name_check);
}

struct producer_table;
/* Applies a committed state entry, and adds its producer if necessary. `offset` is that of the next record.
 */
void producer_table_apply_chain_entry(struct producer_table *t, const unsigned char entry[CHAIN_ENTRY_SIZE],
                                      int64_t offset, uint64_t now_ns);
/* Returns the chain's committed name check, or 0 if it has none. */
uint64_t producer_table_name_check(const struct producer_table *t, int64_t producer_id);
/* Stores the producer's committed state. Returns false if it also has a pending batch. */
bool producer_table_chain_end(const struct producer_table *t, int64_t producer_id, struct chain_end *end);
/* Returns the writers from 1 to CHAIN_WRITER_MAX in turn. `random` chooses the table's first one. */
int64_t producer_table_next_writer(struct producer_table *t, uint64_t random);

#endif

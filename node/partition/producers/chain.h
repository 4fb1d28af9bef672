/* A chained producer is identified by a name that outlives its connection, and does not number its records
 * consecutively (decision 48). Each of its batches carries a *mark*, which is opaque to the partition, and
 * names the offset of the producer's previous record. The leader appends the batch only if that is correct.
 *
 * The batch header holds both. The epoch and the last sequence number are the mark, so the producer table
 * replicates, limits and expires it like any other producer's state. The base offset, until the leader
 * replaces it, is that of the previous record, or -1. Only nodes append such batches.
 *
 * The producer id is a hash of the name, and too short to exclude a collision. A state entry ahead of a
 * producer's first batch therefore records the chain's *owner* (batch_origin.h): a second hash, for which the
 * leader accepts no other, and a ticket, which distinguishes the producers that have used the name. */
#ifndef PARTITION_PRODUCERS_CHAIN_H
#define PARTITION_PRODUCERS_CHAIN_H

#include "node/partition/producers/batch_origin.h"
#include "proto/batch.h"
#include "proto/bytes.h"
#include <inttypes.h>

#define PRODUCER_ID_FIRST_CHAINED (INT64_C(1) << 61)
#define CHAIN_MARK_MAX            ((INT64_C(1) << 46) - 1)
#define CHAIN_ID_HASH_BITS        45 /* So few that the tests can use two names that collide. */
/* A batch with one of these base offsets is a *query*, because it always conflicts. The second kind gets
 * another error while the partition accepts no records. */
#define CHAIN_QUERY             (-2)
#define CHAIN_QUERY_IF_WRITABLE (-3)
/* The message of ERR_CONFLICT, which rejects a batch that names another offset. */
#define CHAIN_CONFLICT_FORMAT                                                                                \
    "the producer's last record has offset %" PRId64 ", mark %" PRId64 " and ticket %" PRIu64

static inline bool producer_is_chained(int64_t id)
{
    return id >= PRODUCER_ID_FIRST_CHAINED && id < PRODUCER_ID_FIRST_KEY;
}

/* The state entry has its kind, the producer id and the owner. */
enum { CHAIN_ENTRY_TICKET_AT = 17, CHAIN_ENTRY_SIZE = 25 };

static inline void chain_entry_encode(unsigned char entry[CHAIN_ENTRY_SIZE], int64_t producer_id,
                                      struct chain_owner owner)
{
    entry[0] = BATCH_STATE_CHAIN;
    store_be64(entry + 1, (uint64_t)producer_id);
    store_be64(entry + 9, owner.name_check);
    store_be64(entry + CHAIN_ENTRY_TICKET_AT, owner.ticket);
}

struct producer_pending;
struct producer_table;
/* Registers a proposed state entry, until producer_table_end. */
void producer_table_begin_chain_entry(struct producer_table *t, int64_t producer_id,
                                      struct producer_pending *pending);
/* Applies a committed state entry, and adds its producer if necessary. `offset` is that of the next record.
 */
void producer_table_apply_chain_entry(struct producer_table *t, const unsigned char *entry, int64_t offset,
                                      uint64_t now_ns);
/* Returns the chain's committed owner, or zeros if it has none. */
struct chain_owner producer_table_chain_owner(const struct producer_table *t, int64_t producer_id);
/* Stores the producer's committed state. Returns false if it also has a pending batch or state entry. */
bool producer_table_chain_end(const struct producer_table *t, int64_t producer_id, struct chain_end *end);

#endif

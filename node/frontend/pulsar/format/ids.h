/* Maps the entries of a partition to Pulsar's message ids, and back (decision 48). An *entry* is a
 * producer's batch, or any other record by itself. Clients name it by two numbers, which therefore hold all
 * that a node must know about it. In decimal:
 *
 *    ledger   the topic's first ledger + offset / PULSAR_LEDGER_OFFSETS
 *    entry    offset % PULSAR_LEDGER_OFFSETS, followed by six digits:
 *
 *               SSSSS2   a batch of SSSSS messages with one key
 *               SSSSS6   a batch with several keys
 *               999998   one record
 *               odd      the place before or after an entry, which clients name by subtracting or adding 1
 *
 * All functions are pure. */
#ifndef FRONTEND_PULSAR_FORMAT_IDS_H
#define FRONTEND_PULSAR_FORMAT_IDS_H

#include "node/frontend/pulsar/format/names.h"

/* Lower ledgers are those of a real Pulsar. */
#define PULSAR_LEDGER_BASE    UINT64_C(1000000000000)
#define PULSAR_LEDGER_OFFSETS INT64_C(8000000000000)
enum { PULSAR_TOPIC_LEDGERS = 1000, PULSAR_BATCH_MESSAGES_MAX = 32768 };

/* The offsets [first, end). An empty entry is the place before `first`. */
struct pulsar_entry {
    int64_t first, end;
    bool is_batch, has_several_keys;
    bool has_own_times; /* Its messages become due or expire separately. Ids do not show this. */
};

/* The result has no batch index. `entry.first` is not negative. */
Pulsar__MessageId pulsar_entry_id(const struct pulsar_topic *topic, struct pulsar_entry entry);
/* Returns an empty entry at INT64_MAX for the latest id, and at 0 for the earliest and for any id of another
 * topic. */
struct pulsar_entry pulsar_entry_of_id(const struct pulsar_topic *topic, const Pulsar__MessageId *id);
/* Returns the offset if the id is that of one record, or differs from it by 1. Returns -1 otherwise. */
int64_t pulsar_record_near_id(const struct pulsar_topic *topic, const Pulsar__MessageId *id);
/* Returns true if the id is from another system or topic. With `except_deleted`, those of a deleted topic do
 * not count, because they precede all messages. */
bool pulsar_id_is_foreign(const struct pulsar_topic *topic, const Pulsar__MessageId *id, bool except_deleted);

enum { PULSAR_BATCH_HEADER_SIZE = 16 };
struct record;
/* Writes the value of HEADER_BATCH for a message of a batch, and returns its length. */
size_t pulsar_batch_header(struct pulsar_entry entry, int64_t offset, char text[PULSAR_BATCH_HEADER_SIZE]);
struct pulsar_entry pulsar_entry_of_record(const struct record *record);

struct topic_meta;
/* Returns the first ledger of the topic's message ids. A new topic of the same name has a higher one. */
uint64_t pulsar_ledger(const struct topic_meta *topic);

#endif

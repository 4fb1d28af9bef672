#include "node/frontend/pulsar/format/ids.h"

#include "node/service/metadata_view.h"
#include "proto/queue/death.h"
#include "proto/queue/message.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { BEFORE = 1, ONE_KEY = 2, SEVERAL_KEYS = 6, RECORD = 999998, CODES = 1000000 };

Pulsar__MessageId pulsar_entry_id(const struct pulsar_topic *topic, struct pulsar_entry entry)
{
    Pulsar__MessageId id = PULSAR__MESSAGE_ID__INIT;
    int64_t size = entry.end - entry.first;
    int64_t code = size == 0         ? BEFORE
                   : !entry.is_batch ? RECORD
                                     : 10 * size + (entry.has_several_keys ? SEVERAL_KEYS : ONE_KEY);
    id.ledger = topic->ledger + (uint64_t)(entry.first / PULSAR_LEDGER_OFFSETS);
    id.entry = entry.end == 0 ? UINT64_MAX : (uint64_t)(entry.first % PULSAR_LEDGER_OFFSETS * CODES + code);
    id.has_partition = topic->has_suffix;
    id.partition = topic->has_suffix ? (int32_t)topic->partition : -1;
    return id;
}

struct pulsar_entry pulsar_entry_of_id(const struct pulsar_topic *topic, const Pulsar__MessageId *id)
{
    int64_t number = (int64_t)id->entry, code = number % CODES;
    if (number < 0 || id->ledger > INT64_MAX || pulsar_id_is_foreign(topic, id, false))
        return (struct pulsar_entry){0};
    if (id->ledger == INT64_MAX || number == INT64_MAX)
        return (struct pulsar_entry){.first = INT64_MAX, .end = INT64_MAX};
    int64_t first = (int64_t)(id->ledger - topic->ledger) * PULSAR_LEDGER_OFFSETS + number / CODES;
    if (code > RECORD)
        first++;
    else if (code / 10 <= PULSAR_BATCH_MESSAGES_MAX &&
             (code % 10 == ONE_KEY + 1 || code % 10 == SEVERAL_KEYS + 1))
        first += code / 10;
    if (code / 10 > PULSAR_BATCH_MESSAGES_MAX || (code % 10 != ONE_KEY && code % 10 != SEVERAL_KEYS))
        return (struct pulsar_entry){.first = first, .end = first + (code == RECORD)};
    return (struct pulsar_entry){first, first + code / 10, true,
                                 .has_several_keys = code % 10 == SEVERAL_KEYS};
}

int64_t pulsar_record_near_id(const struct pulsar_topic *topic, const Pulsar__MessageId *id)
{
    int64_t code = (int64_t)id->entry % CODES;
    if (code < RECORD - 1 || pulsar_id_is_foreign(topic, id, false))
        return -1;
    return pulsar_entry_of_id(topic, id).first - (code > RECORD);
}

bool pulsar_id_is_foreign(const struct pulsar_topic *topic, const Pulsar__MessageId *id, bool except_deleted)
{
    return (int64_t)id->entry >= 0 && id->ledger < INT64_MAX &&
           (id->ledger < (except_deleted ? PULSAR_LEDGER_BASE : topic->ledger) ||
            id->ledger >= topic->ledger + PULSAR_TOPIC_LEDGERS);
}

size_t pulsar_batch_header(struct pulsar_entry entry, int64_t offset, char text[PULSAR_BATCH_HEADER_SIZE])
{
    return (size_t)snprintf(text, PULSAR_BATCH_HEADER_SIZE, "%u/%u%s%s", (uint16_t)(offset - entry.first),
                            (uint16_t)(entry.end - entry.first), entry.has_several_keys ? "k" : "",
                            entry.has_own_times ? "t" : "");
}

struct pulsar_entry pulsar_entry_of_record(const struct record *record)
{
    const struct pulsar_entry alone = {.first = record->offset, .end = record->offset + 1};
    const struct record_header *h = message_header(record, HEADER_BATCH);
    char text[PULSAR_BATCH_HEADER_SIZE] = "", *at;
    /* A dead letter or a redriven message keeps its headers, but not its neighbors. */
    if (h == NULL || h->value_size == 0 || h->value_size >= sizeof text ||
        record->offset >= INBOX_FIRST_OFFSET || message_header(record, HEADER_DEAD_CHAIN) != NULL)
        return alone;
    int64_t index = strtoll(memcpy(text, h->value, h->value_size), &at, 10);
    int64_t size = *at == '/' ? strtoll(at + 1, &at, 10) : 0, first = record->offset - index;
    if (index < 0 || index >= size || size > PULSAR_BATCH_MESSAGES_MAX || first < 0)
        return alone;
    return (struct pulsar_entry){first, first + size, true, strchr(at, 'k') != NULL, strchr(at, 't') != NULL};
}

uint64_t pulsar_ledger(const struct topic_meta *topic)
{
    return PULSAR_LEDGER_BASE + PULSAR_TOPIC_LEDGERS * topic->partitions[0].raft_group_id;
}

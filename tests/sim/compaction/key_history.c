/* Compares the responses of a compacted partition with its uncompacted log; see key_history.h. */
#include "tests/sim/compaction/key_history.h"
#include "node/base/assert.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

/* A tombstone has no value, so a header identifies each record. Its name makes the record traceable. */
#define NUMBER_HEADER "correlation-id"

#define RECORD_FORMAT       "the %s of key %u at offset %" PRId64 " of " COMPACTED_TOPIC
#define RECORD_ARGUMENTS(r) is_tombstone(r) ? "tombstone" : "value", (r)->key, (r)->offset

struct key_slot {
    struct keyed_record *record; /* NULL for a marker, or while the record's offset is unknown. */
    bool was_missing;
};

static bool is_tombstone(const struct keyed_record *r)
{
    return r->value_size < 0;
}

static int64_t rank_at(const struct key_history *h, int64_t offset)
{
    return rank_of(h->history, COMPACTED_TOPIC, 0, offset);
}

static struct key_slot *slot_at(struct key_history *h, int64_t rank)
{
    if (rank >= h->slot_count) {
        int64_t count = 2 * rank + 256;
        h->slots = memory_realloc(h->slots, (size_t)count * sizeof(*h->slots));
        memset(h->slots + h->slot_count, 0, (size_t)(count - h->slot_count) * sizeof(*h->slots));
        h->slot_count = count;
    }
    return &h->slots[rank];
}

/* ---- records ---- */

/* Only the second half of a value is compressible. */
static void fill_value(const struct keyed_record *r, unsigned char value[KEY_VALUE_MAX])
{
    uint32_t state = r->number;
    for (int i = 0; i < r->value_size; i++) {
        if (i <= r->value_size / 2)
            state = state * 1664525 + 1013904223;
        value[i] = (unsigned char)(state >> 24);
    }
}

struct keyed_record *key_history_write(struct key_history *h, const struct keyed_record *record,
                                       struct batch_builder *batch)
{
    unsigned char key = (unsigned char)record->key, number[4], value[KEY_VALUE_MAX];
    const struct record_header header = {NUMBER_HEADER, strlen(NUMBER_HEADER), number, sizeof(number)};
    struct keyed_record *r = memory_alloc(sizeof(*r));
    ASSERT(record->key < KEY_COUNT && record->value_size <= KEY_VALUE_MAX);
    *r = *record;
    r->number = h->count;
    r->offset = -1;
    if ((h->count & (h->count - 1)) == 0)
        h->records = memory_realloc(h->records, (2 * h->count + 1) * sizeof(*h->records));
    h->records[h->count++] = r;
    store_be32(number, r->number);
    fill_value(r, value);
    batch_builder_add(batch, r->timestamp_ms, &key, 1, is_tombstone(r) ? NULL : value,
                      is_tombstone(r) ? 0 : (size_t)r->value_size, &header, 1);
    return r;
}

/* Returns the record that was written with exactly this content, or NULL. */
static struct keyed_record *identify(const struct key_history *h, const struct record *record)
{
    unsigned char value[KEY_VALUE_MAX];
    if (record->header_count != 1 || record->headers->value_size != 4 ||
        load_be32(record->headers->value) >= h->count)
        return NULL;
    struct keyed_record *r = h->records[load_be32(record->headers->value)];
    if (record->key_size != 1 || record->key[0] != r->key || record->timestamp_ms != r->timestamp_ms)
        return NULL;
    if (record->value == NULL || is_tombstone(r))
        return record->value == NULL && is_tombstone(r) ? r : NULL;
    fill_value(r, value);
    bool is_equal =
        record->value_size == (size_t)r->value_size && memcmp(record->value, value, record->value_size) == 0;
    return is_equal ? r : NULL;
}

static void locate(struct key_history *h, struct keyed_record *r, int64_t offset)
{
    struct key_slot *slot = slot_at(h, rank_at(h, offset));
    if (r->offset >= 0 && r->offset != offset)
        history_fail(h->history, RECORD_FORMAT " is also at offset %" PRId64, RECORD_ARGUMENTS(r), offset);
    if (slot->record != NULL && slot->record != r)
        history_fail(h->history, RECORD_FORMAT " shares its offset", RECORD_ARGUMENTS(slot->record));
    r->offset = offset;
    slot->record = r;
}

void key_history_fetched(struct key_history *h, const struct record *record, bool is_aborted)
{
    struct keyed_record *r = identify(h, record);
    if (r == NULL) {
        history_fail(h->history,
                     "offset %" PRId64 " of " COMPACTED_TOPIC " has a record that was not written",
                     record->offset);
        return;
    }
    locate(h, r, record->offset);
    if (r->is_in_doubt)
        r->was_read[is_aborted] = true;
    else if (r->is_undecided || r->is_aborted != is_aborted)
        history_fail(h->history, RECORD_FORMAT " is read as %s, but it is not", RECORD_ARGUMENTS(r),
                     is_aborted ? "aborted" : "committed");
}

/* Orders the committed records of each key. All records below `offset` must be acknowledged. */
static void link_below(struct key_history *h, int64_t offset)
{
    for (int64_t end = rank_at(h, offset); h->linked_rank < end; h->linked_rank++) {
        struct keyed_record *r = slot_at(h, h->linked_rank)->record;
        if (r == NULL || r->is_aborted)
            continue;
        r->earlier = h->last[r->key];
        if (r->earlier != NULL)
            r->earlier->later = r;
        h->last[r->key] = r;
    }
}

static bool is_superseded(const struct keyed_record *r, const struct key_response *response)
{
    return r->later != NULL && r->later->offset < response->stable_offset;
}

/* ---- deleted keys ---- */

/* A reader that has received the value needs the tombstone, from whichever replica it continues to read. */
static void check_deletion(struct key_history *h, const struct key_response *response,
                           const struct keyed_record *value, const struct keyed_record *tombstone)
{
    if (is_tombstone(value) || value->served_ms == 0 || tombstone->removed_ms == 0)
        return;
    int64_t kept_ms = tombstone->removed_ms - value->served_ms;
    if (kept_ms < 0)
        history_fail(h->history,
                     "a deleted key has returned: node %d serves " RECORD_FORMAT
                     " after the removal of the tombstone at offset %" PRId64,
                     value->served_by, RECORD_ARGUMENTS(value), tombstone->offset);
    else if (kept_ms + response->skew_ms < h->delete_retention_ms)
        history_fail(
            h->history,
            RECORD_FORMAT " is removed %" PRId64 " ms after node %d served the value at offset %" PRId64
                          ", but delete.retention.ms is %" PRId64,
            RECORD_ARGUMENTS(tombstone), kept_ms, value->served_by, value->offset, h->delete_retention_ms);
}

static void verify_served(struct key_history *h, const struct key_response *response, struct keyed_record *r)
{
    bool is_expired = is_tombstone(r) && r->offset + 1 < h->end_offset; /* The log's last record stays. */
    if (response->scan->is_final && (r->is_aborted || is_expired || is_superseded(r, response)))
        history_fail(h->history, "node %d still has " RECORD_FORMAT " after its last pass", response->node,
                     RECORD_ARGUMENTS(r));
    if (r->is_aborted)
        return;
    response->scan->table[r->key] = r;
    if (response->request_ms <= r->served_ms)
        return;
    r->served_ms = response->request_ms;
    r->served_by = response->node;
    for (const struct keyed_record *later = r->later; later != NULL; later = later->later)
        check_deletion(h, response, r, later);
}

/* ---- missing records ---- */

/* Checks that a record is at least as old as a setting requires for the removal of `offset`. */
static void check_age(struct key_history *h, const struct key_response *response, int64_t offset,
                      const struct keyed_record *r, const char *setting, int64_t min_ms)
{
    int64_t age_ms = response->response_ms - r->timestamp_ms;
    if (age_ms + response->skew_ms < min_ms)
        history_fail(h->history,
                     "node %d has removed offset %" PRId64 " although " RECORD_FORMAT " is %" PRId64
                     " ms old, and %s is %" PRId64,
                     response->node, offset, RECORD_ARGUMENTS(r), age_ms, setting, min_ms);
}

static void verify_missing_tombstone(struct key_history *h, const struct key_response *response,
                                     struct keyed_record *r)
{
    if (r->removed_ms != 0)
        return;
    r->removed_ms = response->response_ms;
    counters_add(h->history->counters, "compaction_tombstones_removed", 1);
    check_age(h, response, r->offset, r, "delete.retention.ms", h->delete_retention_ms);
    for (const struct keyed_record *earlier = r->earlier; earlier != NULL; earlier = earlier->earlier)
        check_deletion(h, response, earlier, r);
}

static void verify_missing_record(struct key_history *h, const struct key_response *response,
                                  struct keyed_record *r)
{
    check_age(h, response, r->offset, r, "min.compaction.lag.ms", h->min_lag_ms);
    if (r->is_aborted)
        return;
    if (!is_superseded(r, response) && !is_tombstone(r))
        history_fail(h->history, "node %d has lost " RECORD_FORMAT ", the key's last below offset %" PRId64,
                     response->node, RECORD_ARGUMENTS(r), response->stable_offset);
    else if (!is_superseded(r, response))
        verify_missing_tombstone(h, response, r);
    else if (!is_tombstone(r))
        check_age(h, response, r->offset, r->later, "min.compaction.lag.ms", h->min_lag_ms);
}

/* A marker is younger than any record before it. */
static void verify_missing_marker(struct key_history *h, const struct key_response *response, int64_t offset)
{
    int64_t before = rank_at(h, offset);
    while (before > 0 && slot_at(h, before)->record == NULL)
        before--;
    const struct keyed_record *r = slot_at(h, before)->record;
    if (r != NULL)
        check_age(h, response, offset, r, "delete.retention.ms", h->delete_retention_ms);
}

static void verify_missing(struct key_history *h, const struct key_response *response, int64_t offset)
{
    struct key_slot *slot = slot_at(h, rank_at(h, offset));
    struct keyed_record *r = slot->record;
    if (r == NULL && h->unlocated > 0 && offset < h->restored_end_offset)
        return; /* It need not be a marker. */
    if (!slot->was_missing)
        counters_add(h->history->counters,
                     r == NULL       ? "compaction_markers_removed"
                     : r->is_aborted ? "compaction_aborted_records_removed"
                                     : "compaction_records_removed",
                     1);
    slot->was_missing = true;
    if (r != NULL)
        verify_missing_record(h, response, r);
    else
        verify_missing_marker(h, response, offset);
}

/* ---- responses ---- */

static const struct keyed_record *value_of(const struct keyed_record *r)
{
    return r != NULL && !is_tombstone(r) ? r : NULL;
}

/* `response` is the last of its scan. */
static void verify_table(struct key_history *h, const struct key_response *response)
{
    const struct key_scan *scan = response->scan;
    if (response->response_ms - scan->start_ms + response->skew_ms >= h->delete_retention_ms)
        return;
    counters_add(h->history->counters, "compaction_tables_compared", 1);
    for (unsigned key = 0; key < KEY_COUNT; key++) {
        const struct keyed_record *last = h->last[key];
        while (last != NULL && last->offset >= response->to_offset)
            last = last->earlier;
        if (last != NULL && last->offset >= scan->start_offset &&
            value_of(last) != value_of(scan->table[key]))
            history_fail(h->history, "a scan ends on node %d with a table that contradicts " RECORD_FORMAT,
                         response->node, RECORD_ARGUMENTS(last));
    }
}

static void verify(struct key_history *h, const struct key_response *response)
{
    const int64_t *served = (const void *)response->offsets.data;
    size_t left = response->offsets.size / sizeof(*served);
    link_below(h, response->stable_offset);
    for (int64_t end = rank_at(h, response->to_offset), rank = rank_at(h, response->from_offset); rank < end;
         rank++) {
        int64_t offset = rank_to_offset(h->history, COMPACTED_TOPIC, 0, rank);
        if (left == 0 || *served != offset) {
            verify_missing(h, response, offset);
            continue;
        }
        served++;
        left--;
        if (slot_at(h, rank)->record != NULL)
            verify_served(h, response, slot_at(h, rank)->record);
    }
    if (response->to_offset >= response->stable_offset)
        verify_table(h, response);
}

static void verify_due(struct key_history *h)
{
    while (h->oldest != NULL && h->doubt_count == 0 && h->oldest->record_count <= h->acknowledged) {
        struct key_response *response = h->oldest;
        h->oldest = response->next;
        /* The archive may have a removed value together with its tombstone, whose removal then starts over.
         */
        if (h->site_lost_ms != 0 && response->request_ms >= h->site_lost_ms) {
            h->site_lost_ms = 0;
            for (uint32_t i = 0; i < h->count; i++)
                h->records[i]->removed_ms = 0;
        }
        verify(h, response);
        bytes_close(&response->offsets);
        free(response);
    }
}

void key_history_responded(struct key_history *h, const struct key_response *response)
{
    struct key_response *copy = memory_alloc(sizeof(*copy));
    *copy = *response;
    copy->record_count = h->count;
    copy->skew_ms = h->ahead_ms + h->behind_ms;
    copy->next = NULL;
    *(h->oldest == NULL ? &h->oldest : &h->newest->next) = copy;
    h->newest = copy;
    verify_due(h);
}

static void complete_write(struct key_history *h, struct keyed_record *r)
{
    r->is_acknowledged = true;
    while (h->acknowledged < h->count && h->records[h->acknowledged]->is_acknowledged)
        h->acknowledged++;
    verify_due(h);
}

void key_history_acknowledged(struct key_history *h, struct keyed_record *r, int64_t offset)
{
    locate(h, r, offset);
    if (offset >= h->end_offset)
        h->end_offset = offset + 1;
    complete_write(h, r);
}

void key_history_doubt(struct key_history *h, struct keyed_record *r)
{
    r->is_in_doubt = true;
    h->doubt_count++;
}

void key_history_decided(struct key_history *h, struct keyed_record *r, bool is_aborted)
{
    if (r->was_read[!is_aborted])
        history_fail(h->history, RECORD_FORMAT " was read as %s, but it is not", RECORD_ARGUMENTS(r),
                     is_aborted ? "committed" : "aborted");
    h->unlocated += r->is_in_doubt && r->offset < 0;
    h->doubt_count -= r->is_in_doubt;
    r->is_aborted = is_aborted;
    r->is_in_doubt = r->is_undecided = false;
    complete_write(h, r);
}

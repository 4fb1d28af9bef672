/* Implements the public batch accessors, which iterate over a received batch without copying its records. */
#include "client/core/consumer/inbox.h"
#include "proto/util/memory.h"

/* Limit on the decompressed size of a batch. It is larger than the largest uncompressed batch that a node
 * accepts. */
enum { MAX_UNCOMPRESSED = 1 << 30 };

enum flotilla_batch_kind flotilla_batch_kind(const struct flotilla_batch *batch)
{
    return batch->kind == INBOX_END ? FLOTILLA_BATCH_END : FLOTILLA_BATCH_RECORDS;
}

const char *flotilla_batch_topic(const struct flotilla_batch *batch)
{
    return inbox_partition_topic(batch->partition);
}

int32_t flotilla_batch_partition(const struct flotilla_batch *batch)
{
    return inbox_partition_index(batch->partition);
}

int64_t flotilla_batch_offset(const struct flotilla_batch *batch)
{
    return batch->first_offset;
}

int64_t flotilla_batch_high_watermark(const struct flotilla_batch *batch)
{
    return batch->high_watermark;
}

int32_t flotilla_batch_leader_epoch(const struct flotilla_batch *batch)
{
    return batch->leader_epoch;
}

void flotilla_batch_release(struct flotilla_batch *batch)
{
    if (batch != NULL)
        inbox_release(batch);
}

static void use_headers(struct flotilla_batch *batch, const struct record *from)
{
    if (from->header_count > batch->header_capacity) {
        batch->headers = memory_realloc(batch->headers, from->header_count * sizeof(*batch->headers));
        batch->header_capacity = from->header_count;
    }
    for (size_t i = 0; i < from->header_count; i++) {
        const struct record_header *h = &from->headers[i];
        batch->headers[i] = (struct flotilla_header){h->key, h->key_size, h->value, h->value_size};
    }
    batch->record.headers = batch->headers;
    batch->record.header_count = from->header_count;
}

static const struct flotilla_record *use_record(struct flotilla_batch *batch, const struct record *from)
{
    struct flotilla_record *record = &batch->record;

    record->topic = flotilla_batch_topic(batch);
    record->partition = flotilla_batch_partition(batch);
    record->offset = from->offset;
    record->timestamp_ms = from->timestamp_ms;
    record->is_append_time = batch_is_log_append_time(&batch->reader.header);
    record->key = from->key;
    record->key_size = from->key_size;
    record->value = from->value;
    record->value_size = from->value_size;
    use_headers(batch, from);
    return record;
}

static bool start_reading(struct flotilla_batch *batch)
{
    int rc = batch_reader_init(&batch->reader, batch->data, batch->size, MAX_UNCOMPRESSED);

    batch->status = rc;
    batch->is_reading = rc == 0;
    batch->records_left = rc == 0 ? batch->reader.header.record_count : 0;
    return batch->is_reading;
}

const struct flotilla_record *flotilla_batch_next(struct flotilla_batch *batch)
{
    struct record record;
    int rc;

    if (batch->kind != INBOX_RECORDS || batch->status != 0)
        return NULL;
    if (batch->is_put_back) {
        batch->is_put_back = !inbox_batch_may_continue(batch);
        return batch->is_put_back ? NULL : &batch->record;
    }
    if (batch->record.topic != NULL)
        atomic_store_explicit(&batch->finished, batch->record.offset + 1, memory_order_release);
    batch->record.topic = NULL;
    bool has_unread = !batch->is_reading || batch->records_left > 0;
    if ((has_unread && !inbox_batch_may_continue(batch)) || (!batch->is_reading && !start_reading(batch)))
        return NULL;
    /* Skips records before the requested offset. */
    do {
        rc = batch_reader_next(&batch->reader, &record);
        batch->records_left -= rc > 0;
    } while (rc > 0 && record.offset < batch->first_offset);
    if (rc > 0) {
        inbox_note_record(batch->inbox);
        return use_record(batch, &record);
    }
    if (rc < 0)
        batch->status = rc;
    else
        atomic_store(&batch->finished, batch->next_offset);
    return NULL;
}

void flotilla_batch_put_back(struct flotilla_batch *batch)
{
    batch->is_put_back = batch->record.topic != NULL;
}

void flotilla_batch_preview(const struct flotilla_batch *batch,
                            int (*cb)(void *data, const struct flotilla_record *record), void *data)
{
    if (batch->record.topic == NULL)
        return;
    /* The copy shares the bytes of the records, but must not overwrite the headers of the current one. */
    struct flotilla_batch copy = {.partition = batch->partition, .reader = batch->reader};
    copy.reader.headers = NULL;
    copy.reader.header_capacity = 0;
    struct record record;
    while (batch_reader_next(&copy.reader, &record) > 0 && cb(data, use_record(&copy, &record)) != 0)
        continue;
    free(copy.reader.headers);
    free(copy.headers);
}

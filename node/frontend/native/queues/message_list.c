/* Encodes messages and references to them; see message_list.h. */
#include "node/frontend/native/queues/message_list.h"
#include "node/base/assert.h"

void ref_list_add(struct ref_list *list, struct message_ref ref)
{
    bytes_append(&list->partitions, &ref.partition, sizeof(ref.partition));
    bytes_append(&list->offsets, &ref.offset, sizeof(ref.offset));
    bytes_append(&list->deliveries, &ref.delivery, sizeof(ref.delivery));
    list->count++;
}

Flotilla__Queues__Refs *ref_list_encode(struct ref_list *list)
{
    Flotilla__Queues__Refs *wire = &list->wire;
    if (list->count == 0)
        return NULL;
    flotilla__queues__refs__init(wire);
    wire->n_partitions = wire->n_offsets = wire->n_deliveries = list->count;
    wire->partitions = (void *)list->partitions.data;
    wire->offsets = (void *)list->offsets.data;
    wire->deliveries = (void *)list->deliveries.data;
    return wire;
}

void ref_list_close(struct ref_list *list)
{
    bytes_close(&list->partitions);
    bytes_close(&list->offsets);
    bytes_close(&list->deliveries);
    *list = (struct ref_list){0};
}

static void add_record(struct batch_builder *builder, const struct record *record)
{
    batch_builder_add(builder, record->timestamp_ms, record->key, record->key_size, record->value,
                      record->value_size, record->headers, record->header_count);
}

static struct slice finish_batch(struct batch_builder *builder)
{
    static const struct batch_options plain = {.producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    struct bytes batch = {0};
    int rv = batch_builder_finish_into(builder, &plain, &batch);
    ASSERT(rv == 0);
    struct slice copy = slice_copy(batch.data, batch.size);
    bytes_close(&batch);
    return copy;
}

void message_list_add(struct message_list *list, struct message_ref ref, uint32_t failures,
                      const struct record *record)
{
    ref_list_add(&list->refs, ref);
    bytes_append(&list->failures, &failures, sizeof(failures));
    add_record(&list->records, record);
}

Flotilla__Queues__Messages *message_list_encode(struct message_list *list, struct slice *payload)
{
    Flotilla__Queues__Messages *wire = &list->wire;
    *payload = slice_none();
    if (list->refs.count == 0)
        return NULL;
    flotilla__queues__messages__init(wire);
    wire->refs = ref_list_encode(&list->refs);
    wire->n_failures = list->refs.count;
    wire->failures = (void *)list->failures.data;
    *payload = finish_batch(&list->records);
    return wire;
}

void message_list_close(struct message_list *list)
{
    ref_list_close(&list->refs);
    batch_builder_close(&list->records);
    bytes_close(&list->failures);
    *list = (struct message_list){0};
}

struct slice message_encode_one(const struct record *record)
{
    struct batch_builder builder;
    batch_builder_init(&builder);
    add_record(&builder, record);
    struct slice batch = finish_batch(&builder);
    batch_builder_close(&builder);
    return batch;
}

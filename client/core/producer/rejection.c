/* Removes the records that a leader has rejected from their batch, so that the others can be sent again. The
 * leader names them as in Kafka's KIP-467. */
#include "client/core/producer/producer.h"
#include "proto/util/memory.h"

static bool names_records_of(const struct core_batch *batch, const Flotilla__ProduceResponse *m)
{
    for (size_t i = 1; i < m->n_record_errors; i++)
        if (m->record_errors[i]->index <= m->record_errors[i - 1]->index)
            return false;
    return m->n_record_errors > 0 &&
           m->record_errors[m->n_record_errors - 1]->index < (uint32_t)batch->builder.count;
}

static char *create_message(const char *where, const char *why)
{
    char message[2 * CORE_MESSAGE_SIZE];

    snprintf(message, sizeof(message), "%s: %s", where,
             why[0] != '\0' ? why : error_text(ERR_CONTRACT_VIOLATED));
    size_t size = strlen(message) + 1;
    return memcpy(memory_zalloc(size), message, size);
}

bool core_producer_batch_remove_rejected(struct core *core, struct core_batch *batch,
                                         const Flotilla__ProduceResponse *m)
{
    char where[CORE_MESSAGE_SIZE];
    struct batch_reader reader;
    struct record r;
    size_t next = 0;

    if (!names_records_of(batch, m) ||
        batch_reader_init(&reader, batch->wire->bytes.data, batch->wire->bytes.size, INT32_MAX) != 0)
        return false;
    core_describe_partition(core, batch->owner->topic, batch->owner->index, where, sizeof(where));
    if (batch->rejections == NULL)
        batch->rejections = memory_zalloc((size_t)batch->builder.count * sizeof(*batch->rejections));
    batch_builder_reset(&batch->builder);
    /* The response counts the records that were sent, and `rejections` those that were appended. */
    for (uint32_t sent = 0, appended = 0; batch_reader_next(&reader, &r) > 0; sent++, appended++) {
        while (batch->rejections[appended] != NULL)
            appended++;
        if (next < m->n_record_errors && m->record_errors[next]->index == sent)
            batch->rejections[appended] = create_message(where, m->record_errors[next++]->message);
        else
            batch_builder_add(&batch->builder, r.timestamp_ms, r.key, r.key_size, r.value, r.value_size,
                              r.headers, r.header_count);
    }
    batch->rejected += (int32_t)m->n_record_errors;
    core->totals.records_failed += m->n_record_errors;
    batch_reader_close(&reader);
    core_wire_unref(batch->wire);
    batch->wire = NULL;
    return true;
}

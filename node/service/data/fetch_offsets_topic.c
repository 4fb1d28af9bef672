/* Presents __consumer_offsets to Kafka clients in Kafka's format. */
#include "node/coordinator/coordinator.h"
#include "node/coordinator/kafka_format.h"
#include "node/service/data/fetch_op.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"
#include <string.h>

bool fetch_translates(const struct fetch_op *f, const struct partition *partition)
{
    return f->call->is_kafka_client && strcmp(partition_topic(partition), OFFSETS_TOPIC) == 0;
}

static void note_missed(struct partition *partition, int64_t end_offset)
{
    if (coordinator_of(partition) != NULL)
        coordinator_repeat_state(coordinator_of(partition), end_offset);
}

void fetch_prepare_translation(struct partition *partition, int64_t offset)
{
    if (offset == partition_start_offset(partition))
        note_missed(partition, offset);
}

int fetch_translate(const struct fetch_op *f, struct partition *partition, struct log_read_req *read,
                    int64_t offset, size_t max_bytes)
{
    const struct kafka_format format = {partition, view_missing_error(f->service, 0) != 0};
    struct batch_header header;
    struct bytes out;
    int status = 0;
    bool is_full = false;
    bytes_init(&out);
    for (struct slice *s = read->slices; s < read->slices + read->n; s++) {
        for (size_t at = 0; at < s->size && status == 0 && !is_full; at += header.size) {
            size_t before = out.size;
            status = batch_header_decode(s->data + at, s->size - at, s->size - at, &header);
            if (status != 0 || (status = kafka_format_translate(&format, s->data + at, &header, &out)) != 0)
                break;
            /* An erasure leaves gaps above the log start offset. */
            if (header.record_count == 0)
                note_missed(partition, batch_next_offset(&header));
            else if (header.base_offset > offset)
                note_missed(partition, header.base_offset);
            offset = batch_next_offset(&header);
            is_full = out.size > max_bytes;
            if (is_full && before > 0)
                out.size = before;
            else
                read->next_offset = batch_next_offset(&header);
        }
        slice_unref(s);
    }
    read->n = out.size > 0;
    read->size = out.size;
    if (out.size > 0)
        read->slices[0] = slice_copy(out.data, out.size);
    bytes_close(&out);
    return read->n > 0 ? 0 : status;
}

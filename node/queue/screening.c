#include "node/queue/screening.h"

#include "proto/error.h"
#include "proto/schema/queue_peer.pb-c.h"

void screening_clear(struct screening *s)
{
    bytes_clear(&s->verdicts);
    bytes_clear(&s->originals);
}

void screening_close(struct screening *s)
{
    bytes_close(&s->verdicts);
    bytes_close(&s->originals);
}

int screening_find_duplicates(struct screening *s, struct recent_ids *ids, const struct batch_header *header,
                              const struct slice *batch)
{
    size_t count = (size_t)header->record_count;
    int64_t *originals = (int64_t *)bytes_extend(&s->originals, count * sizeof *originals);
    int duplicates = recent_ids_check(ids, header, batch, originals);
    if (duplicates <= 0) {
        screening_clear(s);
        return duplicates;
    }
    for (size_t i = 0; i < count; i++)
        bytes_put_u8(&s->verdicts, originals[i] == ORIGINAL_NONE
                                       ? FLOTILLA__APPEND_VERDICT__VERDICT_ACCEPTED
                                       : FLOTILLA__APPEND_VERDICT__VERDICT_DUPLICATE);
    return duplicates;
}

/* ---- topics ---- */

static struct batch_header without_codec(struct batch_header header)
{
    header.attributes ^= (uint16_t)batch_codec_of(&header);
    return header;
}

int topic_screen_admit(struct topic_screen *t, struct queue_log *log, const struct topic_append *append,
                       const struct batch_header *header, struct screening *s)
{
    if (append->dedup_window_ms > 0) {
        struct batch_header sent = without_codec(*header);
        if (t->ids == NULL)
            t->ids = recent_ids_create_for_topic(log, append->dedup_window_ms, append->offset);
        recent_ids_set_window(t->ids, append->dedup_window_ms);
        int duplicates = screening_find_duplicates(s, t->ids, &sent, &append->batch);
        if (duplicates != 0)
            return duplicates < 0 ? duplicates : ERR_QUEUE_FULL;
    }
    return append->has_expected_offset && append->expected_offset != append->offset ? ERR_CONFLICT : 0;
}

void topic_screen_proposed(struct topic_screen *t, const struct topic_append *append,
                           const struct batch_header *header)
{
    struct batch_header sent = without_codec(*header);
    if (append->dedup_window_ms > 0)
        recent_ids_add(t->ids, &sent, &append->batch);
}

void topic_screen_reset(struct topic_screen *t)
{
    if (t->ids != NULL)
        recent_ids_destroy(t->ids);
    t->ids = NULL;
}

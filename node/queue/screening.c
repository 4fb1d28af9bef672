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

/* A repeated id is a duplicate only if its original is stored, which a condition or a limit may prevent. */
static void defer_repeated_ids(struct screening *s)
{
    const int64_t *originals = (const int64_t *)s->originals.data;
    size_t i = 0;
    while (i < s->verdicts.size && !original_is_in_batch(originals[i]))
        i++;
    memset(s->verdicts.data + i, FLOTILLA__APPEND_VERDICT__VERDICT_DEFERRED, s->verdicts.size - i);
}

static int check_conditions(struct topic_append *append, struct screening *s)
{
    struct append_screen *result = &append->screen;
    if (!result->is_done && append_screen_needs_index(result, NULL))
        return ERR_QUEUE_LOADING; /* This node does not know yet that the topic is indexed. */
    if (!result->is_done && result->conditions.size > 0) {
        struct screen *screen = screen_create(append->batch.data, append->batch.size, BATCH_MAX_SIZE, result);
        if (screen == NULL)
            return ERR_CORRUPT;
        while (!result->is_done)
            screen_step(screen, &(struct screen_view){.end = append->offset});
        screen_destroy(screen);
    }
    if (result->verdicts.size == 0)
        return 0;
    bytes_append(&s->verdicts, result->verdicts.data, result->verdicts.size);
    bytes_append(&s->originals, result->ends.data, result->ends.size);
    append->is_rejected = true;
    return ERR_QUEUE_FULL;
}

int topic_screen_admit(struct topic_screen *t, struct queue_log *log, struct topic_append *append,
                       const struct batch_header *header, struct screening *s)
{
    if (append->dedup_window_ms > 0) {
        struct batch_header sent = without_codec(*header);
        if (t->ids == NULL)
            t->ids = recent_ids_create_for_topic(log, append->dedup_window_ms, append->offset);
        recent_ids_set_window(t->ids, append->dedup_window_ms);
        int duplicates = screening_find_duplicates(s, t->ids, &sent, &append->batch);
        if (duplicates > 0 && (append->screen.is_done || append->screen.conditions.size > 0))
            defer_repeated_ids(s);
        if (duplicates != 0)
            return duplicates < 0 ? duplicates : ERR_QUEUE_FULL;
    }
    return check_conditions(append, s);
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

#include "node/queue/stream/screening.h"

#include "node/queue/records/original.h"
#include "proto/error.h"
#include "proto/schema/queue_peer.pb-c.h"

void screening_clear(struct screening *s)
{
    bytes_clear(&s->verdicts);
    bytes_clear(&s->originals);
    bytes_clear(&s->nonces);
}

void screening_close(struct screening *s)
{
    bytes_close(&s->verdicts);
    bytes_close(&s->originals);
    bytes_close(&s->nonces);
}

void screening_defer_repeated_ids(struct screening *s)
{
    const int64_t *originals = (const int64_t *)s->originals.data;
    size_t i = 0;
    while (i < s->verdicts.size && !original_is_in_batch(originals[i]))
        i++;
    memset(s->verdicts.data + i, FLOTILLA__APPEND_VERDICT__VERDICT_DEFERRED, s->verdicts.size - i);
}

int screening_check_conditions(struct screening *s, struct topic_append *append)
{
    struct append_screen *result = &append->screen;
    if (!result->is_done && append_screen_needs_index(result, NULL))
        return ERR_QUEUE_LOADING; /* This node does not know yet that the topic is indexed. */
    if (!result->is_done && result->conditions.size > 0) {
        struct screen *screen = screen_create(append->batch.data, append->batch.size, BATCH_MAX_SIZE, result);
        if (screen == NULL)
            return ERR_CORRUPT;
        while (!result->is_done)
            screen_step(screen, &(struct screen_view){.end = append->offset, .skips = append->skips});
        screen_destroy(screen);
    }
    if (result->verdicts.size == 0)
        return 0;
    bytes_append(&s->verdicts, result->verdicts.data, result->verdicts.size);
    bytes_append(&s->originals, result->ends.data, result->ends.size);
    append->is_rejected = true;
    return ERR_QUEUE_FULL;
}

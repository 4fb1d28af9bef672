#include "proto/queue/removal_causes.h"
#include <string.h>

static bool is_lowered(int64_t before, int64_t after)
{
    return after != QUEUE_NO_LIMIT && (before == QUEUE_NO_LIMIT || after < before);
}

/* The other kinds of overflow keep a backlog that exceeds the limit. */
static int64_t dropping_limit(const struct queue_settings *s, int64_t limit)
{
    return s->overflow == OVERFLOW_DROP_HEAD ? limit : QUEUE_NO_LIMIT;
}

unsigned removal_causes_of(const struct queue_settings *before, const struct queue_settings *after)
{
    const bool holds[] = {
        is_lowered(before->ttl_ms, after->ttl_ms),
        is_lowered(dropping_limit(before, before->max_length), dropping_limit(after, after->max_length)),
        is_lowered(dropping_limit(before, before->max_bytes), dropping_limit(after, after->max_bytes)),
        is_lowered(before->max_attempts, after->max_attempts),
        is_lowered(before->max_age_ms, after->max_age_ms),
        is_lowered(before->expires_ms, after->expires_ms),
        before->hold && !after->hold,
        (queue_keeps_unroutable(before) && !queue_keeps_unroutable(after)) ||
            (before->dead_letter != DEAD_LETTER_DROP && after->dead_letter == DEAD_LETTER_DROP)};
    unsigned causes = 0;
    for (size_t i = 0; i < sizeof holds / sizeof holds[0]; i++)
        causes |= (unsigned)holds[i] << i;
    return causes;
}

const char *removal_causes_text(unsigned causes, char out[REMOVAL_CAUSES_SIZE])
{
    static const char *const names[] = {"ttl",     "max-length", "max-bytes", "max-attempts",
                                        "max-age", "expires",    "hold",      "dead-letter"};
    char *end = stpcpy(out, "");
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
        if ((causes & 1u << i) != 0)
            end = stpcpy(stpcpy(end, end > out ? ", " : ""), names[i]);
    return out;
}

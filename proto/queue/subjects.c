#include "proto/queue/subjects.h"
#include "proto/subject.h"

#define FOR_EACH_PATTERN(p, s)                                                                               \
    for (const char *p = (s)->patterns; p < (s)->patterns + (s)->size; p += strlen(p) + 1)

bool queue_subjects_parse(struct queue_subjects *s, const char *text)
{
    text = text != NULL ? text : ">";
    s->count = s->size = 0;
    if (strlen(text) > QUEUE_SUBJECTS_BYTES_MAX)
        return false;
    for (char *rest = strcpy(s->patterns, text); rest != NULL; s->count++) {
        const char *pattern = strsep(&rest, " ");
        if (s->count == QUEUE_SUBJECTS_MAX || !subject_pattern_is_valid(pattern))
            return false;
        s->size += strlen(pattern) + 1;
    }
    return true;
}

bool queue_subjects_match(const struct queue_subjects *s, const char *subject)
{
    FOR_EACH_PATTERN(pattern, s)
    {
        if (subject_matches(pattern, subject))
            return true;
    }
    return false;
}

bool queue_subjects_overlap(const struct queue_subjects *a, const struct queue_subjects *b)
{
    FOR_EACH_PATTERN(left, a)
    {
        FOR_EACH_PATTERN(right, b)
        {
            if (subject_patterns_overlap(left, right))
                return true;
        }
    }
    return false;
}

/* Splits a subject or a pattern into its tokens. */
#ifndef SERVICE_SUBJECTS_SUBJECT_TOKEN_H
#define SERVICE_SUBJECTS_SUBJECT_TOKEN_H

#include <stdbool.h>
#include <string.h>

struct subject_token {
    const char *text; /* Not terminated. */
    size_t size;
    int wildcard; /* '*', '>' or 0. */
};

/* Returns the first token of `*rest`, which then points to the next one, or is NULL after the last. */
static inline struct subject_token subject_token_next(const char **rest)
{
    const char *text = *rest, *end = strchrnul(text, '.');
    bool is_wildcard = end == text + 1 && (text[0] == '*' || text[0] == '>');
    *rest = *end == '.' ? end + 1 : NULL;
    return (struct subject_token){text, (size_t)(end - text), is_wildcard ? text[0] : 0};
}

#endif

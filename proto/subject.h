/* The syntax of subjects and patterns (docs/reference/nats.md#subjects). All functions are pure. */
#ifndef PROTO_SUBJECT_H
#define PROTO_SUBJECT_H

#include <stdbool.h>
#include <string.h>

enum { SUBJECT_MAX = 4088 }; /* The longest one that fits into the control line of a publish. */

bool subject_is_valid(const char *subject); /* False if it has a wildcard. */
bool subject_pattern_is_valid(const char *pattern);
bool subject_matches(const char *pattern, const char *subject);
/* Returns true if some subject matches both patterns. */
bool subject_patterns_overlap(const char *a, const char *b);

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

#include "proto/subject.h"
#include "proto/subject_literal.h"

bool subject_literal_is_valid(const char *subject)
{
    char previous = '.';
    for (size_t i = 0; subject[i] != '\0'; previous = subject[i++])
        if (i == SUBJECT_MAX || (unsigned char)subject[i] <= ' ' || (subject[i] == '.' && previous == '.'))
            return false;
    return previous != '.';
}

static bool is_valid(const char *text, bool allows_wildcards)
{
    if (!subject_literal_is_valid(text))
        return false;
    if (strpbrk(text, "*>") == NULL)
        return true;
    while (text != NULL) {
        struct subject_token token = subject_token_next(&text);
        if ((token.wildcard != 0 && !allows_wildcards) || (token.wildcard == '>' && text != NULL))
            return false;
    }
    return true;
}

bool subject_is_valid(const char *subject)
{
    return is_valid(subject, false);
}

bool subject_pattern_is_valid(const char *pattern)
{
    return is_valid(pattern, true);
}

static bool overlap(const char *a, const char *b, bool b_is_pattern)
{
    while (a != NULL && b != NULL) {
        struct subject_token x = subject_token_next(&a), y = subject_token_next(&b);
        if (!b_is_pattern)
            y.wildcard = 0;
        if (x.wildcard == '>' || y.wildcard == '>')
            return true;
        if (x.wildcard == 0 && y.wildcard == 0 && (x.size != y.size || memcmp(x.text, y.text, x.size) != 0))
            return false;
    }
    return a == NULL && b == NULL;
}

bool subject_matches(const char *pattern, const char *subject)
{
    return overlap(pattern, subject, false);
}

bool subject_patterns_overlap(const char *a, const char *b)
{
    return overlap(a, b, true);
}

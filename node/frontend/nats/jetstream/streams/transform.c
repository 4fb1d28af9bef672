#include "node/frontend/nats/jetstream/streams/transform.h"

#include "proto/subject_literal.h"
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

enum { TRANSFORM_BYTES_MAX = 1024, WILDCARDS_MAX = 32, ARGUMENTS_MAX = WILDCARDS_MAX + 1 };

struct mapping {
    struct subject_token wildcards[WILDCARDS_MAX]; /* The tokens that each `*` has matched. */
    size_t wildcard_count;
    const char *rest; /* What `>` has matched, or NULL. */
    char *out;
    size_t size; /* Above SUBJECT_MAX after an overflow. */
};

static bool bind_wildcards(struct mapping *m, const char *source, const char *subject)
{
    while (source != NULL) {
        int wildcard = subject_token_next(&source).wildcard;
        if (wildcard == '>')
            m->rest = subject;
        struct subject_token token = subject_token_next(&subject);
        if (wildcard == '*' && m->wildcard_count == WILDCARDS_MAX)
            return false;
        if (wildcard == '*')
            m->wildcards[m->wildcard_count++] = token;
    }
    return true;
}

static void put(struct mapping *m, const char *text, size_t size)
{
    if (m->size + size <= SUBJECT_MAX)
        memcpy(m->out + m->size, text, size);
    m->size += size;
}

static const struct subject_token *wildcard_at(const struct mapping *m, long number)
{
    return number >= 1 && (size_t)number <= m->wildcard_count ? &m->wildcards[number - 1] : NULL;
}

static bool put_wildcard(struct mapping *m, long number)
{
    const struct subject_token *token = wildcard_at(m, number);
    if (token != NULL)
        put(m, token->text, token->size);
    return token != NULL;
}

/* NATS takes the 32-bit FNV-1a hash of the tokens. */
static bool put_partition(struct mapping *m, long partitions, const long *numbers, size_t count)
{
    uint32_t hash = 2166136261u;
    if (partitions < 1 || partitions > INT32_MAX)
        return false;
    for (size_t i = 0; i < count; i++) {
        const struct subject_token *token = wildcard_at(m, numbers[i]);
        if (token == NULL)
            return false;
        for (size_t at = 0; at < token->size; at++)
            hash = (hash ^ (unsigned char)token->text[at]) * 16777619u;
    }
    char text[16];
    put(m, text, (size_t)snprintf(text, sizeof text, "%u", hash % (uint32_t)partitions));
    return true;
}

/* Evaluates "NAME(NUMBER, ...)}}", which must end at `end`. */
static bool put_call(struct mapping *m, const char *at, const char *end)
{
    long arguments[ARGUMENTS_MAX];
    size_t count = 0;
    const char *name = at + strspn(at, " ");
    size_t name_size = strcspn(name, " (");
    at = name + name_size + strspn(name + name_size, " ");
    for (char separator = '('; *at == separator && count < ARGUMENTS_MAX; separator = ',') {
        char *after;
        arguments[count++] = strtol(at + 1, &after, 10);
        at = after + strspn(after, " ");
    }
    if (count == 0 || *at != ')' || at + 1 + strspn(at + 1, " ") != end - 2 || memcmp(end - 2, "}}", 2) != 0)
        return false;
    if (name_size == strlen("wildcard") && strncasecmp(name, "wildcard", name_size) == 0)
        return count == 1 && put_wildcard(m, arguments[0]);
    return name_size == strlen("partition") && strncasecmp(name, "partition", name_size) == 0 && count > 1 &&
           put_partition(m, arguments[0], arguments + 1, count - 1);
}

static bool put_token(struct mapping *m, struct subject_token token)
{
    const char *end = token.text + token.size;
    if (token.size > 1 && token.text[0] == '$' &&
        token.text + 1 + strspn(token.text + 1, "0123456789") == end)
        return put_wildcard(m, strtol(token.text + 1, NULL, 10));
    if (token.size > 4 && strncmp(token.text, "{{", 2) == 0)
        return put_call(m, token.text + 2, end);
    put(m, token.text, token.size);
    return token.wildcard == 0;
}

/* Returns the destination, or NULL. */
static const char *split(const char *transform, char source[TRANSFORM_BYTES_MAX])
{
    const char *space = strchr(transform, ' ');
    if (space == NULL || strlen(transform) >= TRANSFORM_BYTES_MAX)
        return NULL;
    snprintf(source, TRANSFORM_BYTES_MAX, "%.*s", (int)(space - transform), transform);
    if (source[0] == '\0')
        strcpy(source, ">");
    return subject_pattern_is_valid(source) ? space + 1 : NULL;
}

const char *js_transform_apply(const char *transform, const char *subject, char buffer[SUBJECT_MAX + 1])
{
    char source[TRANSFORM_BYTES_MAX];
    const char *destination = split(transform, source);
    struct mapping m = {.out = buffer};
    if (destination != NULL && !subject_matches(source, subject))
        return subject;
    if (destination == NULL || !bind_wildcards(&m, source, subject))
        return NULL;
    while (destination != NULL) {
        struct subject_token token = subject_token_next(&destination);
        if (destination == NULL && m.rest != NULL && token.wildcard != '>')
            return NULL;
        if (destination == NULL && m.rest != NULL)
            put(&m, m.rest, strlen(m.rest));
        else if (!put_token(&m, token))
            return NULL;
        if (destination != NULL)
            put(&m, ".", 1);
    }
    if (m.size > SUBJECT_MAX)
        return NULL;
    buffer[m.size] = '\0';
    return subject_literal_is_valid(buffer) ? buffer : NULL;
}

bool js_transform_is_valid(const char *transform)
{
    char example[TRANSFORM_BYTES_MAX], result[SUBJECT_MAX + 1];
    if (split(transform, example) == NULL)
        return false;
    js_subject_without_wildcards(example);
    return js_transform_apply(transform, example, result) != NULL;
}

void js_subject_without_wildcards(char *pattern)
{
    for (const char *rest = pattern; rest != NULL;) {
        struct subject_token token = subject_token_next(&rest);
        if (token.wildcard != 0)
            pattern[token.text - pattern] = '_';
    }
}

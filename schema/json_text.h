/* Measures untrusted JSON text before jansson parses it, because that parser has no limit on its memory. */
#ifndef SCHEMA_JSON_TEXT_H
#define SCHEMA_JSON_TEXT_H

#include <jansson.h>
#include <stdbool.h>
#include <string.h>

/* Bytes that jansson 2.14 takes from glibc's allocator, with the spare room of its tables. */
enum {
    PARSED_OBJECT_BYTES = 224, /* The most for one byte of text. */
    PARSED_ARRAY_BYTES = 128,
    PARSED_STRING_BYTES = 80,
    PARSED_ENTRY_BYTES = 48, /* A number, and its place in an array or object. */
};

/* Returns the position after the string or the single byte at `at`. It exceeds `size` for an open string. */
static inline size_t json_text_skip_token(const char *text, size_t size, size_t at)
{
    if (text[at++] != '"')
        return at;
    while (at < size && text[at] != '"')
        at += text[at] == '\\' ? 2 : 1;
    return at + 1;
}

/* Estimates the bytes of the parsed value. The text need not be valid. */
static inline size_t json_text_memory(const char *text, size_t size)
{
    size_t bytes = size;
    for (size_t at = 0; at < size; at = json_text_skip_token(text, size, at)) {
        if (text[at] == '{')
            bytes += PARSED_OBJECT_BYTES;
        else if (text[at] == '[')
            bytes += PARSED_ARRAY_BYTES;
        else if (text[at] == '"')
            bytes += PARSED_STRING_BYTES;
        else if (text[at] == ',')
            bytes += PARSED_ENTRY_BYTES;
    }
    return bytes;
}

/* Returns true if parsing the bytes as JSON could take more than `max_bytes`. */
static inline bool json_text_exceeds(const void *text, size_t size, size_t max_bytes)
{
    return size > max_bytes / (PARSED_OBJECT_BYTES + 1) &&
           json_text_memory((const char *)text, size) > max_bytes;
}

/* Works like json_loads for a setting or a policy that a request holds as a string. Returns NULL if it has
 * far more values than any valid one. The result is charged to nobody, so release it before any wait. */
static inline json_t *json_text_load_small(const char *text, size_t flags)
{
    enum { SMALL_BYTES = 256 * 1024 };
    return text == NULL || json_text_exceeds(text, strlen(text), SMALL_BYTES) ? NULL
                                                                              : json_loads(text, flags, NULL);
}

#endif

/* The value types of Kafka messages. Strings and bytes are views: after decoding they point into the input
 * buffer, and for encoding they point to the sender's memory. They are not zero-terminated and may contain
 * any byte. */
#ifndef PROTO_KAFKA_TYPES_H
#define PROTO_KAFKA_TYPES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* A size or count of -1 means null, so `for (int32_t i = 0; i < list.count; i++)` also handles null. */
enum { KAFKA_NULL = -1 };

struct kafka_string {
    const char *data;
    int32_t size; /* Size in bytes, or KAFKA_NULL. */
};

struct kafka_bytes {
    const unsigned char *data;
    int32_t size;
};

/* An all-zero UUID means no id. */
struct kafka_uuid {
    unsigned char bytes[16];
};

static inline struct kafka_string kafka_string_null(void)
{
    return (struct kafka_string){NULL, KAFKA_NULL};
}

/* Returns a view of a zero-terminated string shorter than 2 GiB, or a null string for NULL. */
static inline struct kafka_string kafka_string_of(const char *text)
{
    return text != NULL ? (struct kafka_string){text, (int32_t)strlen(text)} : kafka_string_null();
}

static inline bool kafka_string_is_null(struct kafka_string s)
{
    return s.size < 0;
}

/* Returns true if the string is null or empty. */
static inline bool kafka_string_is_empty(struct kafka_string s)
{
    return s.size <= 0;
}

static inline bool kafka_string_equal(struct kafka_string a, struct kafka_string b)
{
    return a.size == b.size && (a.size <= 0 || memcmp(a.data, b.data, (size_t)a.size) == 0);
}

/* Orders strings by their bytes, like strcmp; null comes first. */
static inline int kafka_string_compare(struct kafka_string a, struct kafka_string b)
{
    int32_t common = a.size < b.size ? a.size : b.size;
    int order = common > 0 ? memcmp(a.data, b.data, (size_t)common) : 0;
    return order != 0 ? order : (a.size > b.size) - (a.size < b.size);
}

/* Returns true if the string equals `text`. A null string equals nothing. */
static inline bool kafka_string_is(struct kafka_string s, const char *text)
{
    return s.size >= 0 && kafka_string_equal(s, kafka_string_of(text));
}

static inline bool kafka_uuid_is_zero(struct kafka_uuid id)
{
    static const struct kafka_uuid zero;
    return memcmp(id.bytes, zero.bytes, sizeof(id.bytes)) == 0;
}

#endif

/* Tests read the rows from this file, and docs/reference/messages.md explains each header. */
#include "proto/reserved_headers.h"

#define STORED(name, setter)      name, sizeof(name) - 1, setter, true, false, 0
#define MAPPED(name, setter)      name, sizeof(name) - 1, setter, true, true, 0
#define UNSTORED(name, setter)    name, sizeof(name) - 1, setter, false, false, 0
#define NUMBER(name, setter, max) name, sizeof(name) - 1, setter, true, false, max

const struct reserved_header reserved_headers[] = {
    /* The route. A publisher's destination replaces the first two. */
    {STORED("flotilla-routing-key", SET_BY_SUBJECT)},
    {STORED("flotilla-exchange", SET_BY_IMPORT)},
    {STORED("flotilla-cc", SET_FOR_ROUTING)},
    {STORED("flotilla-bcc", SET_BY_BROKER)},
    {UNSTORED("flotilla-origin", SET_FOR_ROUTING)},

    /* Instructions. */
    {UNSTORED("flotilla-key", SET_BY_ANYONE)}, /* It becomes the record's key. */
    {NUMBER("flotilla-due", SET_BY_ANYONE, INT64_MAX)},
    {NUMBER("flotilla-ttl", SET_BY_ANYONE, INT64_MAX)},
    {NUMBER("flotilla-expires", SET_BY_ANYONE, INT64_MAX)},
    {NUMBER("flotilla-priority", SET_BY_ANYONE, UINT8_MAX)},
    {STORED("flotilla-dedup-id", SET_BY_ANYONE)},
    {STORED("message-id", SET_BY_ANYONE)},
    {STORED("reply-to", SET_BY_ANYONE)}, /* The reply needs the responder's own right. */
    {STORED("Nats-Rollup", SET_BY_SUBJECT)},
    {UNSTORED("flotilla-import", SET_FOR_ROUTING)}, /* See admission_authorize_import. */
    {UNSTORED("flotilla-dead-report", SET_BY_ANYONE)},

    /* What the sender's protocol needs to restore its message. */
    {MAPPED("flotilla-types", SET_BY_ANYONE)},
    {MAPPED("flotilla-created", SET_BY_ANYONE)},
    {MAPPED("flotilla-amqp1", SET_BY_ANYONE)},
    {MAPPED("flotilla-ends-key", SET_BY_ANYONE)},
    {MAPPED("flotilla-x-delay", SET_BY_ANYONE)},
    {MAPPED("flotilla-stomp-body", SET_BY_ANYONE)},
    {MAPPED("flotilla-nats-headers", SET_BY_ANYONE)},
    {MAPPED("flotilla-sqs-type", SET_BY_ANYONE)},
    {MAPPED("flotilla-sqs-trace", SET_BY_ANYONE)},
    {MAPPED("flotilla-sns-subject", SET_BY_ANYONE)},
    {MAPPED("flotilla-pulsar-producer", SET_BY_ANYONE)},
    {MAPPED("flotilla-pulsar-sequence", SET_BY_ANYONE)},
    {MAPPED("flotilla-pulsar-event-time", SET_BY_ANYONE)},
    {MAPPED("flotilla-pulsar-schema", SET_BY_ANYONE)},
    {MAPPED("flotilla-pulsar-key", SET_BY_ANYONE)},
    {MAPPED("flotilla-pulsar-binary-key", SET_BY_ANYONE)},

    /* What the broker vouches for. */
    {MAPPED("flotilla-user", SET_BY_USER)},
    {STORED("flotilla-batch", SET_BY_IMPORT)},
    {STORED("flotilla-sns-type", SET_BY_IMPORT)},
    {STORED("flotilla-sns-sequence", SET_BY_IMPORT)},
    {STORED("flotilla-sqs-id", SET_BY_IMPORT)},
    {UNSTORED("flotilla-sns-protocol", SET_BY_BROKER)},
    {STORED("flotilla-edit", SET_BY_IMPORT)},
    {STORED("flotilla-was-", SET_BY_IMPORT)},
    {STORED("flotilla-relocated", SET_BY_BROKER)},
    {STORED("flotilla-delayed-until", SET_BY_BROKER)},

    /* Dead letters. Retry libraries publish the history again to continue its counts, so the broker trusts
     * only the entries that the chain covers. */
    {STORED("flotilla-death", SET_BY_ANYONE)},
    {STORED("flotilla-first-death", SET_BY_IMPORT)},
    {STORED("flotilla-first-position", SET_BY_BROKER)},
    {STORED("flotilla-dead-chain", SET_BY_BROKER)},
    {STORED("flotilla-dead-position", SET_BY_BROKER)},
    {STORED("flotilla-dead-queue", SET_BY_WRITER)},
    {STORED("flotilla-dead-reason", SET_BY_REPORTER)},
    {STORED("flotilla-dead-error", SET_BY_REPORTER)},
    {STORED("flotilla-dead-deliveries", SET_BY_REPORTER)},

    /* These describe one delivery. */
    {UNSTORED("flotilla-omitted-headers", SET_BY_BROKER)},
    {UNSTORED("flotilla-encoding", SET_BY_BROKER)},

    /* No log has any other name, so a later version can trust the ones that it introduces. */
    {UNSTORED("flotilla-", SET_BY_BROKER)},
};
const size_t reserved_header_count = sizeof reserved_headers / sizeof reserved_headers[0];

const struct reserved_header *reserved_header_find(const struct record_header *h)
{
    /* Unrolled, the table's names and sizes become constants. A Pulsar message needs four searches. */
#pragma GCC unroll 64
    for (size_t i = 0; i < reserved_header_count; i++) {
        const struct reserved_header *row = &reserved_headers[i];
        bool is_prefix = row->name[row->name_size - 1] == '-';
        if ((is_prefix ? h->key_size >= row->name_size : h->key_size == row->name_size) &&
            memcmp(h->key, row->name, row->name_size) == 0)
            return row;
    }
    return NULL;
}

bool header_is_mapped(const struct record_header *h)
{
    return header_may_be_restricted(h) && reserved_header_find(h)->is_mapped;
}

/* ---- other spellings ---- */

/* It does not use ctype.h, whose classes depend on the locale. */
static char fold(char c)
{
    if (c >= 'A' && c <= 'Z')
        return (char)(c - 'A' + 'a');
    return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') ? c : '-';
}

struct record_header header_trimmed(const struct record_header *h)
{
    struct record_header trimmed = *h;
    for (; trimmed.key_size > 0 && (unsigned char)trimmed.key[0] <= ' '; trimmed.key_size--)
        trimmed.key++;
    while (trimmed.key_size > 0 && (unsigned char)trimmed.key[trimmed.key_size - 1] <= ' ')
        trimmed.key_size--;
    return trimmed;
}

static bool begins_like(const struct record_header *h, const char *name, size_t size)
{
    for (size_t i = 0; i < size; i++)
        if (i == h->key_size || fold(h->key[i]) != fold(name[i]))
            return false;
    return true;
}

bool header_resembles(const struct record_header *h, const char *name)
{
    const struct record_header trimmed = header_trimmed(h);
    return trimmed.key_size == strlen(name) && begins_like(&trimmed, name, trimmed.key_size);
}

bool header_imitates_reserved(const struct record_header *h)
{
    const struct record_header trimmed = header_trimmed(h);
    return begins_like(&trimmed, HEADER_RESERVED_PREFIX, strlen(HEADER_RESERVED_PREFIX)) &&
           !message_header_is_reserved(h);
}

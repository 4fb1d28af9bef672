/* Implements the interpretation of records as messages, and the run reader. */
#include "proto/queue/message.h"

#include "proto/error.h"
#include "proto/queue/expiry.h"
#include "proto/record.h"

/* ---- headers ---- */

static inline bool has_name(const struct record_header *header, const char *name)
{
    size_t size = strlen(name);
    return header->key_size == size && memcmp(header->key, name, size) == 0;
}

const struct record_header *message_header(const struct record *record, const char *name)
{
    for (size_t i = 0; i < record->header_count; i++)
        if (has_name(&record->headers[i], name))
            return &record->headers[i];
    return NULL;
}

const struct record_header *message_dedup_id(const struct record *record)
{
    const struct record_header *id = message_header(record, HEADER_DEDUP_ID);
    if (id == NULL)
        id = message_header(record, HEADER_MESSAGE_ID);
    return id != NULL && id->value_size > 0 ? id : NULL;
}

bool message_header_number(const struct record_header *header, int64_t *value)
{
    if (header == NULL || header->value_size == 0)
        return false;
    int64_t number = 0;
    for (size_t i = 0; i < header->value_size; i++) {
        int digit = header->value[i] - '0';
        if (digit < 0 || digit > 9 || __builtin_mul_overflow(number, 10, &number) ||
            __builtin_add_overflow(number, digit, &number))
            return false;
    }
    *value = number;
    return true;
}

bool message_header_has_name(const struct record_header *header, const char *name)
{
    return has_name(header, name);
}

bool message_header_is_reserved(const struct record_header *header)
{
    size_t size = sizeof HEADER_RESERVED_PREFIX - 1;
    return header->key_size >= size && memcmp(header->key, HEADER_RESERVED_PREFIX, size) == 0;
}

/* ---- facts ---- */

/* Returns the 64-bit FNV-1a hash (Fowler, Noll and Vo). State entries store it, so it must never change. It
 * needs no secret, because two keys that collide are merely delivered in one order. */
static uint64_t hash_key(const unsigned char *key, size_t size)
{
    if (size == 0)
        return 0;
    uint64_t hash = UINT64_C(0xcbf29ce484222325);
    for (size_t i = 0; i < size; i++)
        hash = (hash ^ key[i]) * UINT64_C(0x100000001b3);
    return hash != 0 ? hash : 1;
}

static struct message_facts facts_without_headers(int64_t timestamp_ms, const unsigned char *key,
                                                  size_t key_size, size_t body_size)
{
    return (struct message_facts){.timestamp_ms = timestamp_ms,
                                  .ttl_ms = MESSAGE_NO_TTL,
                                  .key_hash = hash_key(key, key_size),
                                  .body_size = (uint32_t)body_size,
                                  .priority = MESSAGE_NO_PRIORITY};
}

enum { SEEN_ID = 1, SEEN_DUE = 2, SEEN_TTL = 4, SEEN_PRIORITY = 8, SEEN_EXPIRES = 16 };

struct facts_scan {
    unsigned seen;
    int64_t expires_ms; /* 0 if there is none. */
};

/* Returns true for the first header of a name, which is the one that message_header finds. */
static inline bool is_first(const struct record_header *header, const char *name, unsigned bit,
                            unsigned *seen)
{
    if ((*seen & bit) != 0 || !has_name(header, name))
        return false;
    *seen |= bit;
    return true;
}

static uint16_t batch_position(struct record_header header)
{
    const unsigned char *slash = header.value_size > 0 ? memchr(header.value, '/', header.value_size) : NULL;
    int64_t index;
    header.value_size = slash != NULL ? (size_t)(slash - header.value) : 0;
    return message_header_number(&header, &index) && index < UINT16_MAX ? (uint16_t)(index + 1) : 0;
}

static void facts_add_header(struct message_facts *facts, const struct record_header *header,
                             struct facts_scan *scan)
{
    unsigned *seen = &scan->seen;
    int64_t priority;
    if (is_first(header, HEADER_MESSAGE_ID, SEEN_ID, seen))
        facts->has_id = header->value_size > 0;
    else if (has_name(header, HEADER_ENDS_KEY))
        facts->ends_key = true;
    else if (has_name(header, HEADER_BATCH))
        facts->batch_position = batch_position(*header);
    else if (is_first(header, HEADER_DUE, SEEN_DUE, seen))
        message_header_number(header, &facts->due_ms);
    else if (is_first(header, HEADER_TTL, SEEN_TTL, seen))
        message_header_number(header, &facts->ttl_ms);
    else if (is_first(header, HEADER_EXPIRES, SEEN_EXPIRES, seen))
        message_header_number(header, &scan->expires_ms);
    else if (is_first(header, HEADER_PRIORITY, SEEN_PRIORITY, seen) &&
             message_header_number(header, &priority))
        facts->priority =
            (int16_t)(priority < MESSAGE_PRIORITY_LEVELS ? priority : MESSAGE_PRIORITY_LEVELS - 1);
}

/* Converts HEADER_EXPIRES to a lifetime, which starts at the append or the due time. */
static void facts_finish(struct message_facts *facts, const struct facts_scan *scan)
{
    if (scan->expires_ms == 0)
        return;
    int64_t since_ms = facts->timestamp_ms > facts->due_ms ? facts->timestamp_ms : facts->due_ms;
    int64_t left_ms = scan->expires_ms > since_ms ? scan->expires_ms - since_ms : MESSAGE_EXPIRED_TTL;
    if (facts->ttl_ms == MESSAGE_NO_TTL || left_ms < facts->ttl_ms)
        facts->ttl_ms = left_ms;
}

void message_facts_of(const struct record *record, struct message_facts *facts)
{
    struct facts_scan scan = {0};
    *facts = facts_without_headers(record->timestamp_ms, record->key, record->key_size, record->value_size);
    for (size_t i = 0; i < record->header_count; i++)
        facts_add_header(facts, &record->headers[i], &scan);
    facts_finish(facts, &scan);
}

/* ---- runs ---- */

struct record_run record_run_of_batch(const struct batch_header *header)
{
    bool is_log_append_time = batch_is_log_append_time(header);
    return (struct record_run){
        .first_offset = header->base_offset,
        .count = (uint32_t)header->record_count,
        .base_timestamp_ms = is_log_append_time ? header->max_timestamp_ms : header->base_timestamp_ms,
        .is_log_append_time = is_log_append_time,
        .time_fraction = batch_time_fraction(header),
    };
}

void run_reader_start(struct run_reader *r, const struct record_run *run, const void *bytes, size_t size)
{
    r->run = *run;
    r->index = 0;
    reader_init(&r->at, bytes, size);
}

static int run_reader_fail(struct run_reader *r)
{
    r->at.failed = true;
    return ERR_CORRUPT;
}

static int run_reader_read(struct run_reader *r, struct record_fields *f)
{
    if (r->at.failed)
        return ERR_CORRUPT;
    if (r->index == r->run.count)
        return reader_left(&r->at) == 0 ? 0 : run_reader_fail(r);
    if (!record_read(&r->at, f))
        return run_reader_fail(r);
    r->index++;
    return 1;
}

/* The sum wraps around, as in record_create_time. */
static int64_t run_timestamp_ms(const struct record_run *run, const struct record_fields *f)
{
    uint64_t delta = run->is_log_append_time ? 0 : (uint64_t)f->timestamp_delta;
    return (int64_t)((uint64_t)run->base_timestamp_ms + delta);
}

static inline bool read_relocated(const struct record_header *last, int64_t *timestamp_ms)
{
    return has_name(last, HEADER_RELOCATED) && message_header_number(last, timestamp_ms);
}

/* Moves HEADER_BCC from the reader's `count` headers to `bcc`, and returns the number of the others. */
static size_t take_bcc(struct run_reader *r, size_t count)
{
    size_t kept = 0;
    r->bcc = (struct record_header){0};
    for (size_t i = 0; i < count; i++) {
        if (has_name(&r->headers[i], HEADER_BCC))
            r->bcc = r->headers[i];
        else
            r->headers[kept++] = r->headers[i];
    }
    return kept;
}

int run_reader_next(struct run_reader *r, struct record *record)
{
    struct record_fields f;
    int status = run_reader_read(r, &f);
    if (status != 1)
        return status;
    if (!record_decode(&f, &r->headers, &r->header_capacity, record))
        return run_reader_fail(r);
    record->offset = (int64_t)((uint64_t)r->run.first_offset + r->index - 1);
    record->timestamp_ms = run_timestamp_ms(&r->run, &f);
    record->extra_us = batch_extra_us(r->run.time_fraction, f.offset_delta);
    if (record->header_count > 0 &&
        read_relocated(&record->headers[record->header_count - 1], &record->timestamp_ms))
        record->header_count--;
    record->header_count = take_bcc(r, record->header_count);
    return 1;
}

int run_reader_next_facts(struct run_reader *r, struct message_facts *facts)
{
    struct record_fields f;
    int status = run_reader_read(r, &f);
    if (status != 1)
        return status;
    struct facts_scan scan = {0};
    *facts = facts_without_headers(run_timestamp_ms(&r->run, &f), f.key, f.key_size, f.value_size);
    for (size_t i = 0; i < f.header_count; i++) {
        struct record_header header;
        if (!record_header_read(&f.headers, &header))
            return run_reader_fail(r);
        facts_add_header(facts, &header, &scan);
        if (i + 1 == f.header_count)
            read_relocated(&header, &facts->timestamp_ms);
    }
    facts_finish(facts, &scan);
    return reader_left(&f.headers) == 0 ? 1 : run_reader_fail(r);
}

int run_reader_skip(struct run_reader *r, uint32_t count)
{
    if (count > r->run.count - r->index)
        return run_reader_fail(r);
    for (uint32_t i = 0; i < count && !r->at.failed; i++)
        reader_bytes(&r->at, (size_t)record_read_int(&r->at)); /* A negative length exceeds every size. */
    r->index += count;
    return r->at.failed ? ERR_CORRUPT : 0;
}

void run_reader_close(struct run_reader *r)
{
    free(r->headers);
    *r = (struct run_reader){0};
}

void record_run_to_batch(const struct record_run *run, const void *bytes, size_t size, struct bytes *out)
{
    const struct batch_options options = {.producer_id = -1,
                                          .producer_epoch = -1,
                                          .base_sequence = -1,
                                          .attributes = run->is_log_append_time ? BATCH_LOG_APPEND_TIME : 0};
    const size_t start = out->size;
    struct batch_builder builder;
    struct run_reader reader = {0};
    struct record r;
    batch_builder_init(&builder);
    run_reader_start(&reader, run, bytes, size);
    while (run_reader_next(&reader, &r) == 1)
        batch_builder_add(&builder, r.timestamp_ms, r.key, r.key_size, r.value, r.value_size, r.headers,
                          r.header_count);
    if (builder.count > 0 && batch_builder_finish(&builder, &options, out) == 0)
        batch_stamp(out->data + start, run->first_offset, -1);
    run_reader_close(&reader);
    batch_builder_close(&builder);
}

/* ---- reproducible ids ---- */

/* The digits of the nonce and of the hash, each from the lowest, in a UUID of version 4. */
static const char id_layout[MESSAGE_ID_TEXT_SIZE] = "nnnnnnnn-nnnn-4nnn-8hhh-hhhhhhhhhhhh";

uint64_t message_dedup_hash(const struct record *record)
{
    const struct record_header *id = message_header(record, HEADER_DEDUP_ID);
    return id != NULL ? hash_key(id->value, id->value_size) : 0;
}

void message_id_format(uint64_t nonce, uint64_t dedup_hash, char id[MESSAGE_ID_TEXT_SIZE])
{
    memcpy(id, id_layout, sizeof id_layout);
    for (; *id != '\0'; id++) {
        if (*id != 'n' && *id != 'h')
            continue;
        uint64_t *digits = *id == 'n' ? &nonce : &dedup_hash;
        *id = "0123456789abcdef"[*digits % 16];
        *digits /= 16;
    }
}

uint64_t message_id_nonce(const struct record *record)
{
    char expected[MESSAGE_ID_TEXT_SIZE];
    const struct record_header *id = message_header(record, HEADER_MESSAGE_ID);
    if (id == NULL || id->value_size != sizeof expected - 1)
        return 0;
    uint64_t nonce = 0; /* The comparison rejects invalid digits. */
    for (size_t i = id->value_size; i-- > 0;)
        if (id_layout[i] == 'n')
            nonce = nonce * 16 + (uint64_t)(id->value[i] - (id->value[i] >= 'a' ? 'a' - 10 : '0'));
    message_id_format(nonce, message_dedup_hash(record), expected);
    return memcmp(id->value, expected, id->value_size) == 0 ? nonce : 0;
}

#include "node/queue/move/letter.h"

#include "proto/queue/exchange_delay.h"
#include "proto/queue/expiry.h"
#include "proto/reserved_headers.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { ADDED_HEADERS_MAX = 13 + EXCHANGE_DELAY_HEADERS };

/* ---- envelopes ---- */

static size_t put_name(unsigned char *out, const char *name)
{
    size_t size = strnlen(name, QUEUE_NAME_MAX);
    memcpy(out, name, size);
    out[size] = 0;
    return size + 1;
}

struct slice envelope_of(const struct queue_settings *settings, unsigned char memory[ENVELOPE_MAX])
{
    if (settings->dead_letter != DEAD_LETTER_EXCHANGE)
        return slice_none();
    size_t size =
        put_name(memory, settings->dead_letter_exchange != NULL ? settings->dead_letter_exchange : "");
    if (settings->dead_letter_routing_key != NULL)
        size += put_name(memory + size, settings->dead_letter_routing_key);
    return (struct slice){.data = memory, .size = size};
}

bool envelope_is_valid(const unsigned char *data, size_t size)
{
    return size == 0 || (size <= ENVELOPE_MAX && data[size - 1] == 0);
}

bool envelope_equals(const struct slice *a, const struct slice *b)
{
    return a->size == b->size && (a->size == 0 || memcmp(a->data, b->data, a->size) == 0);
}

/* Returns the routing key of an envelope that is not empty, or NULL. */
static const char *envelope_routing_key(const struct slice *envelope)
{
    const char *exchange = (const char *)envelope->data;
    size_t exchange_size = strlen(exchange) + 1;
    return exchange_size < envelope->size ? exchange + exchange_size : NULL;
}

/* ---- headers ---- */

/* Copies a header's value as a name. A Kafka client can write any value, so it is truncated if necessary. */
static void copy_name(const struct record_header *header, char name[QUEUE_NAME_MAX + 1])
{
    size_t size = header->value_size < QUEUE_NAME_MAX ? header->value_size : QUEUE_NAME_MAX;
    if (size > 0)
        memcpy(name, header->value, size);
    name[size] = 0;
}

static void add_header(struct letter *letter, const char *name, const void *value, size_t size)
{
    letter->headers[letter->record.header_count++] = (struct record_header){name, strlen(name), value, size};
}

static void add_text(struct letter *letter, const char *name, const char *text)
{
    add_header(letter, name, text, strlen(text));
}

/* Returns true if the letter leaves the header out, or gets a new value for it. */
static bool is_replaced(const struct record_header *header, const struct letter_input *input)
{
    if (!message_header_is_reserved(header) || input->target == LETTER_TO_REOPEN)
        return false;
    if (message_header_has_name(header, HEADER_DEAD_QUEUE) ||
        message_header_has_name(header, HEADER_DEAD_REASON) ||
        message_header_has_name(header, HEADER_DEAD_ERROR) ||
        message_header_has_name(header, HEADER_DEAD_DELIVERIES) ||
        message_header_has_name(header, HEADER_DEAD_POSITION) ||
        message_header_has_name(header, HEADER_DEAD_CHAIN))
        return true;
    if (input->departure->reason == 0)
        return false;
    if (message_header_has_name(header, HEADER_TTL) || message_header_has_name(header, HEADER_DUE) ||
        message_header_has_name(header, HEADER_EXPIRES) || message_header_has_name(header, HEADER_DEATH))
        return true;
    if (input->envelope->size == 0)
        return false;
    return message_header_has_name(header, HEADER_EXCHANGE) ||
           message_header_has_name(header, HEADER_ROUTING_KEY) ||
           (message_header_has_name(header, HEADER_CC) && envelope_routing_key(input->envelope) != NULL);
}

/* ---- routing keys ---- */

static void add_key(struct letter *letter, const struct record_header *header)
{
    char key[QUEUE_NAME_MAX + 1];
    copy_name(header, key);
    bytes_append(&letter->keys, key, strlen(key) + 1);
    letter->routing_key_count++;
}

/* Sets the letter's routing keys to those with which the message was published. */
static void collect_keys(struct letter *letter, const struct letter_input *input)
{
    const struct record *record = input->record;
    const struct record_header *first = message_header(record, HEADER_ROUTING_KEY);
    struct record_header queue = {.value = (const unsigned char *)input->queue,
                                  .value_size = strlen(input->queue)};
    bytes_clear(&letter->keys);
    add_key(letter, first != NULL ? first : &queue);
    for (size_t i = 0; i < record->header_count; i++)
        if (message_header_has_name(&record->headers[i], HEADER_CC))
            add_key(letter, &record->headers[i]);

    const char *key = (const char *)letter->keys.data;
    for (size_t i = 0; i < letter->routing_key_count; i++, key += strlen(key) + 1)
        letter->routing_keys[i] = key;
}

static void add_route(struct letter *letter, const struct slice *envelope)
{
    letter->exchange = (const char *)envelope->data;
    if (envelope_routing_key(envelope) != NULL) {
        letter->routing_keys[0] = envelope_routing_key(envelope);
        letter->routing_key_count = 1;
    }
    if (letter->exchange[0] != 0)
        add_text(letter, HEADER_EXCHANGE, letter->exchange);
    add_text(letter, HEADER_ROUTING_KEY, letter->routing_keys[0]);
}

/* ---- the history ---- */

static bool read_death(const struct record_header *header, struct death *death)
{
    return message_header_has_name(header, HEADER_DEATH) &&
           death_decode(header->value, header->value_size, death);
}

static void describe_death(const struct letter *letter, const struct letter_input *input, struct death *death)
{
    *death = (struct death){.reason = input->departure->reason, .time_ms = letter->record.timestamp_ms};
    snprintf(death->queue, sizeof(death->queue), "%s", input->queue);
    const struct record_header *exchange = message_header(input->record, HEADER_EXCHANGE);
    if (exchange != NULL)
        copy_name(exchange, death->exchange);
    for (size_t i = 0; i < letter->routing_key_count && i < DEATH_ROUTING_KEYS_MAX; i++)
        strcpy(death->routing_keys[death->routing_key_count++], letter->routing_keys[i]);
    if (!message_header_number(message_header(input->record, HEADER_TTL), &death->original_ttl_ms))
        death->original_ttl_ms = MESSAGE_NO_TTL;
}

/* Adds the history. An earlier entry for the same queue and reason moves to the front with a higher count. */
static void add_history(struct letter *letter, const struct letter_input *input)
{
    struct death newest, earlier;
    describe_death(letter, input, &newest);
    struct record_header *front = &letter->headers[letter->record.header_count];
    add_header(letter, HEADER_DEATH, NULL, 0);

    unsigned count = 1;
    int64_t chain_left = 0;
    message_header_number(message_header(input->record, HEADER_DEAD_CHAIN), &chain_left);
    letter->chain_length = 1;
    for (size_t i = 0; i < input->record->header_count; i++) {
        const struct record_header *header = &input->record->headers[i];
        if (!read_death(header, &earlier))
            continue;
        bool is_in_chain = chain_left-- > 0;
        if (earlier.reason == newest.reason && strcmp(earlier.queue, newest.queue) == 0) {
            newest = earlier;
        } else if (count++ < DEATHS_MAX) {
            letter->headers[letter->record.header_count++] = *header;
            letter->chain_length += is_in_chain;
        }
    }
    if (newest.count < INT64_MAX)
        newest.count++;
    bytes_clear(&letter->newest_death);
    death_encode(&newest, &letter->newest_death);
    front->value = letter->newest_death.data;
    front->value_size = letter->newest_death.size;
    if (message_header(input->record, HEADER_FIRST_DEATH) == NULL)
        add_header(letter, HEADER_FIRST_DEATH, front->value, front->value_size);
}

bool letter_completes_cycle(const struct letter *letter, const char *queue,
                            bool (*readmits_exhausted)(const void *data, const char *queue), const void *data)
{
    struct death death;
    for (size_t i = 0, seen = 0; i < letter->record.header_count && seen < letter->chain_length; i++) {
        if (!read_death(&letter->record.headers[i], &death))
            continue;
        seen++;
        if (death.reason == DEATH_REJECTED ||
            (death.reason == DEATH_DELIVERY_LIMIT &&
             (readmits_exhausted(data, death.queue) || readmits_exhausted(data, queue))))
            return false;
        if (strcmp(death.queue, queue) == 0)
            return true;
    }
    return false;
}

/* ---- composing ---- */

static void add_dead_letter_headers(struct letter *letter, const struct letter_input *input)
{
    const struct departure *departure = input->departure;
    collect_keys(letter, input);
    add_history(letter, input);
    if (input->envelope->size > 0)
        add_route(letter, input->envelope);
    add_text(letter, HEADER_DEAD_QUEUE, input->queue);
    add_text(letter, HEADER_DEAD_REASON, death_reason_name(departure->reason));
    if (departure->error[0] != 0)
        add_text(letter, HEADER_DEAD_ERROR, departure->error);
    snprintf(letter->deliveries, sizeof(letter->deliveries), "%" PRIu32, departure->deliveries);
    add_text(letter, HEADER_DEAD_DELIVERIES, letter->deliveries);
    snprintf(letter->chain, sizeof(letter->chain), "%u", letter->chain_length);
    add_text(letter, HEADER_DEAD_CHAIN, letter->chain);
    if (input->is_from_topic)
        add_text(letter, HEADER_DEAD_POSITION,
                 message_position_format(letter->position, input->partition, departure->offset));
}

/* A move needs the header only if a consumer has seen the position. A dead letter that lacks it has died at a
 * lower feature level, and its position is lost. */
static void add_first_position(struct letter *letter, const struct letter_input *input)
{
    const struct record *record = input->record;
    const struct record_header *id = message_header(record, HEADER_MESSAGE_ID);
    if ((id != NULL && id->value_size > 0) || message_header(record, HEADER_FIRST_POSITION) != NULL ||
        (input->departure->reason == 0 &&
         (input->departure->deliveries == 0 || message_header(record, HEADER_DEAD_QUEUE) != NULL)))
        return;
    snprintf(letter->first_position, sizeof(letter->first_position), "%s:%" PRIu32 ":%" PRId64 ":%" PRId64,
             input->queue, input->partition,
             input->departure->offset + (input->is_from_inbox ? INBOX_FIRST_OFFSET : 0),
             record->timestamp_ms);
    add_text(letter, HEADER_FIRST_POSITION, letter->first_position);
}

/* Returns the number of keys in a HEADER_BCC, and stores them unless `keys` is NULL. */
static size_t split_bcc(const struct record_header *bcc, const char **keys)
{
    size_t count = 0;
    for (size_t start = 0, at = 0; at < bcc->value_size; at++) {
        if (bcc->value[at] != 0)
            continue;
        if (keys != NULL)
            keys[count] = (const char *)bcc->value + start;
        count++;
        start = at + 1;
    }
    return count;
}

/* It follows the history, which must not show these keys. A dead-letter routing key replaces them. */
static void add_bcc(struct letter *letter, const struct letter_input *input)
{
    if (input->bcc.key == NULL || (letter->exchange != NULL && envelope_routing_key(input->envelope) != NULL))
        return;
    letter->routing_key_count += split_bcc(&input->bcc, letter->routing_keys + letter->routing_key_count);
    if (input->target == LETTER_TO_QUEUE)
        letter->headers[letter->record.header_count++] = input->bcc;
}

static void add_delay(struct letter *letter, const struct letter_input *input)
{
    const struct letter_delay delay = input->delay;
    int64_t due_ms;
    if (__builtin_add_overflow(input->departure->time_ms, delay.duration_ms, &due_ms))
        due_ms = INT64_MAX;
    if (delay.is_of_exchange) {
        letter->record.header_count =
            exchange_delay_mark(letter->headers, letter->record.header_count, due_ms, letter->due);
    } else {
        snprintf(letter->due, sizeof(letter->due), "%" PRId64, due_ms);
        add_text(letter, HEADER_DUE, letter->due);
    }
}

static void remove_subject(struct letter *letter)
{
    size_t count = 0;
    for (size_t i = 0; i < letter->record.header_count; i++) {
        const struct reserved_header *row = reserved_header_find(&letter->headers[i]);
        if (row == NULL || row->setter != SET_BY_SUBJECT)
            letter->headers[count++] = letter->headers[i];
    }
    letter->record.header_count = count;
}

void letter_compose(struct letter *letter, const struct letter_input *input)
{
    const struct record *record = input->record;
    size_t capacity = record->header_count + split_bcc(&input->bcc, NULL) + ADDED_HEADERS_MAX;
    if (letter->capacity < capacity) {
        letter->capacity = capacity;
        letter->headers = memory_realloc(letter->headers, letter->capacity * sizeof(*letter->headers));
        letter->routing_keys = memory_realloc(letter->routing_keys, letter->capacity * sizeof(char *));
    }
    letter->record = *record;
    letter->record.timestamp_ms = input->timestamp_ms != 0 ? input->timestamp_ms : input->departure->time_ms;
    letter->record.headers = letter->headers;
    letter->record.header_count = 0;
    letter->exchange = NULL;
    letter->routing_key_count = 0;
    letter->chain_length = 0;

    for (size_t i = 0; i < record->header_count; i++)
        if (!is_replaced(&record->headers[i], input))
            letter->headers[letter->record.header_count++] = record->headers[i];
    if (input->adds_first_position)
        add_first_position(letter, input);
    if (input->departure->reason != 0)
        add_dead_letter_headers(letter, input);
    if (input->delay.duration_ms > 0)
        add_delay(letter, input);
    add_bcc(letter, input);
    if (input->target == LETTER_TO_GUARDED_SUBJECTS)
        remove_subject(letter);
}

void letter_close(struct letter *letter)
{
    free(letter->headers);
    free(letter->routing_keys);
    bytes_close(&letter->keys);
    bytes_close(&letter->newest_death);
    *letter = (struct letter){0};
}

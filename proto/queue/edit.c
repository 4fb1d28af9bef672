#include "proto/queue/edit.h"

#include "proto/amqp/message.h"
#include "proto/error.h"
#include "proto/queue/fields.h"
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

/* Limit on the product of a message's headers and the changed ones, which are compared with each other. */
enum { COMPARISONS_MAX = 1000 * 1000 };

static bool equals(const void *a, size_t a_size, const void *b, size_t b_size)
{
    return a == NULL || b == NULL ? a == b : a_size == b_size && memcmp(a, b, a_size) == 0;
}

/* ---- reading the history ---- */

static bool parse_field(void *data, const char *name, size_t size, const char *value, const char *end)
{
    struct edit_entry *entry = data;
    if (equals(name, size, "time", strlen("time")))
        return field_parse_number(value, end, &entry->time_ms);
    char *text = NULL;
    if (equals(name, size, "user", strlen("user")))
        text = entry->user;
    else if (equals(name, size, "queue", strlen("queue")))
        text = entry->queue;
    else if (equals(name, size, "to", strlen("to")))
        text = entry->target;
    return text == NULL || field_parse_text(value, end, text);
}

bool edit_entry_decode(const struct record_header *header, struct edit_entry *entry)
{
    if (!message_header_has_name(header, HEADER_EDIT))
        return false;
    *entry = (struct edit_entry){0};
    return fields_parse(header->value, header->value_size, parse_field, entry) && entry->queue[0] != 0 &&
           entry->target[0] != 0;
}

bool edit_is_replaced_value(const struct record_header *header)
{
    return header->key_size > strlen(HEADER_WAS_PREFIX) &&
           memcmp(header->key, HEADER_WAS_PREFIX, strlen(HEADER_WAS_PREFIX)) == 0;
}

struct record edit_original(const struct record *record)
{
    struct record original = *record;
    const struct record_header *h;
    if ((h = message_header(record, HEADER_WAS_KEY)) != NULL) {
        original.key = h->value;
        original.key_size = h->value_size;
    }
    if ((h = message_header(record, HEADER_WAS_BODY)) != NULL) {
        original.value = h->value;
        original.value_size = h->value_size;
    }
    return original;
}

/* ---- editing ---- */

static struct record_header header_of(const char *name, const void *value, size_t size)
{
    return (struct record_header){name, strlen(name), value, size};
}

static void push(struct bytes *list, struct record_header header)
{
    bytes_append(list, &header, sizeof(header));
}

static const struct record_header *find_namesake(const struct record *record, const struct record_header *h)
{
    for (size_t i = 0; i < record->header_count; i++)
        if (equals(record->headers[i].key, record->headers[i].key_size, h->key, h->key_size))
            return &record->headers[i];
    return NULL;
}

/* Adds the previous value of a header to the history. `names` may still move, so the key is set later. */
static void keep_header(struct edited *e, struct record_header previous)
{
    bytes_append(&e->names, HEADER_WAS_HEADER, strlen(HEADER_WAS_HEADER));
    bytes_append(&e->names, previous.key, previous.key_size);
    previous.key = NULL;
    previous.key_size += strlen(HEADER_WAS_HEADER);
    push(&e->history, previous);
}

static void append_history(struct edited *e)
{
    const char *name = (const char *)e->names.data;
    for (size_t at = 0; at < e->history.size; at += sizeof(struct record_header)) {
        struct record_header h;
        memcpy(&h, e->history.data + at, sizeof(h));
        if (h.key == NULL) {
            h.key = name;
            name += h.key_size;
        }
        push(&e->headers, h);
    }
}

/* Returns the original's HEADER_TYPES if it has a letter for each header that is not reserved, or NULL. */
static const struct record_header *find_types(const struct record *original, bool *has_table)
{
    const struct record_header *types = message_header(original, HEADER_TYPES);
    size_t count = 0;
    for (size_t i = 0; i < original->header_count; i++)
        count += !message_header_is_reserved(&original->headers[i]);
    *has_table =
        types != NULL && types->value_size == count + 1 && types->value[count] == AMQP_EMPTY_TABLE_LETTER;
    return types != NULL && types->value_size == count + *has_table ? types : NULL;
}

/* Copies or changes a header that is not reserved. Returns false if the edit removes it. */
static bool edit_header(struct edited *e, const struct record *original, const struct record *changes,
                        const struct record_header *h)
{
    const struct record_header *change = find_namesake(changes, h);
    bool stays = change == NULL || (change->value != NULL && find_namesake(original, change) == h);
    if (stays)
        push(&e->headers, change != NULL ? *change : *h);
    if (!stays || (change != NULL && !equals(h->value, h->value_size, change->value, change->value_size))) {
        keep_header(e, *h);
        e->changed_headers++;
    }
    return stays;
}

/* The broker has verified HEADER_USER, so the publisher's name must not vouch for the editor's content. */
static void edit_user(struct edited *e, const struct record_header *h, const char *user)
{
    if (user[0] != 0)
        push(&e->headers, header_of(HEADER_USER, user, strlen(user)));
    if (!equals(h->value, h->value_size, user, strlen(user)))
        keep_header(e, *h);
}

static void edit_headers(struct edited *e, const struct record *original, const struct record *changes,
                         const char *user)
{
    bool has_table;
    const struct record_header *types = find_types(original, &has_table);
    for (size_t i = 0, letter = 0; i < original->header_count; i++) {
        const struct record_header *h = &original->headers[i];
        if (!message_header_is_reserved(h)) {
            if (edit_header(e, original, changes, h) && types != NULL)
                bytes_put_u8(&e->types, types->value[letter]);
            letter++;
        } else if (message_header_has_name(h, HEADER_USER)) {
            edit_user(e, h, user);
        } else if (!message_header_has_name(h, HEADER_TYPES)) {
            push(&e->headers, *h);
        }
    }
    for (size_t i = 0; i < changes->header_count; i++) {
        const struct record_header *h = &changes->headers[i];
        if (h->value == NULL || find_namesake(original, h) != NULL)
            continue;
        push(&e->headers, *h);
        bytes_put_u8(&e->types, AMQP_PROPERTY_LETTER);
        keep_header(e, (struct record_header){h->key, h->key_size, NULL, 0});
        e->changed_headers++;
    }
    if (has_table)
        bytes_put_u8(&e->types, AMQP_EMPTY_TABLE_LETTER);
    if (types != NULL && e->types.size > 0)
        push(&e->headers, header_of(HEADER_TYPES, e->types.data, e->types.size));
}

/* Replaces the key or the body. Returns true if it has changed. */
static bool edit_bytes(struct edited *e, const char *kept_as, const unsigned char **data, size_t *size,
                       const unsigned char *new_data, size_t new_size)
{
    if (new_data == NULL || equals(*data, *size, new_data, new_size))
        return false;
    push(&e->history, header_of(kept_as, *data, *size));
    *data = new_data;
    *size = new_size;
    return true;
}

static void begin_history(struct edited *e, const struct edit_entry *entry)
{
    field_put_text(&e->entry, "user=", entry->user);
    field_put_number(&e->entry, "&time=", entry->time_ms);
    field_put_text(&e->entry, "&queue=", entry->queue);
    field_put_text(&e->entry, "&to=", entry->target);
    push(&e->history, header_of(HEADER_EDIT, e->entry.data, e->entry.size));
}

#define SEND_INSTEAD        "send a corrected message, and purge the dead letter"

static int check_request(const struct record *original, const struct record *changes, struct error *error)
{
    size_t edits = 0;
    for (size_t i = 0; i < changes->header_count; i++)
        if (changes->headers[i].key_size == 0 || message_header_is_reserved(&changes->headers[i]))
            return error_set(
                error, ERR_INVALID_ARGUMENT,
                "the name of an edited header must not be empty or begin with " HEADER_RESERVED_PREFIX);
    for (size_t i = 0; i < original->header_count; i++)
        edits += message_header_has_name(&original->headers[i], HEADER_EDIT);
    if (edits >= EDITS_MAX)
        return error_set(error, ERR_TOO_LARGE,
                         "the message has been edited %d times, which is the limit; " SEND_INSTEAD,
                         EDITS_MAX);
    if ((original->header_count + changes->header_count) * changes->header_count > COMPARISONS_MAX ||
        (changes->header_count > 0 && original->header_count * original->header_count > COMPARISONS_MAX))
        return error_set(error, ERR_TOO_LARGE,
                         "the message has too many headers to edit them; " SEND_INSTEAD);
    return 0;
}

/* ---- AMQP's types ---- */

enum { NUMBER_SIZE = 8, NUMBER_TEXT_SIZE = 64, DECIMAL_SIZE = 5 };

/* These two functions store the wire form of a number, and return its size, or 0 if the text is invalid. */
static size_t encode_real(int letter, const char *text, unsigned char out[NUMBER_SIZE])
{
    char *end;
    union {
        double number;
        uint64_t bits;
    } wide = {strtod(text, &end)};
    union {
        float number;
        uint32_t bits;
    } narrow = {strtof(text, NULL)};
    store_be64(out, letter == AMQP_DOUBLE ? wide.bits : (uint64_t)narrow.bits << 32);
    if (end == text || *end != '\0' || !isfinite(letter == AMQP_DOUBLE ? wide.number : (double)narrow.number))
        return 0;
    return letter == AMQP_DOUBLE ? sizeof(wide) : sizeof(narrow);
}

/* A decimal is its scale and 32 bits, which clients read as signed. */
static size_t encode_decimal(const char *text, unsigned char out[NUMBER_SIZE])
{
    const char *point = strchr(text, '.');
    char digits[NUMBER_TEXT_SIZE], *end;
    size_t size = 0;
    for (const char *at = text; *at != '\0'; at++)
        if (at != point)
            digits[size++] = *at;
    digits[size] = '\0';
    long long number = strtoll(digits, &end, 10);
    uint64_t scale = point != NULL ? strlen(point + 1) : 0;
    store_be64(out, scale << 56 | (uint64_t)(uint32_t)number << 24);
    bool is_valid =
        end != digits && *end == '\0' && (point == NULL || strspn(point + 1, "0123456789") == scale);
    return is_valid && number >= INT32_MIN && number <= INT32_MAX ? DECIMAL_SIZE : 0;
}

/* Turns the text of `change` into the stored form of the type. Returns NULL, or what the type needs. */
static const char *convert(int letter, struct record_header *change, unsigned char buffer[NUMBER_SIZE])
{
    struct amqp_text text = {(const char *)change->value, change->value_size};
    struct amqp_value value;
    char number[NUMBER_TEXT_SIZE] = "";
    if (letter == AMQP_TABLE || letter == AMQP_ARRAY)
        return "a table or an array, which text cannot replace";
    if (letter == AMQP_BOOLEAN)
        return amqp_value_from_text(letter, text, buffer, &value) ? NULL : "true or false";
    if (letter != 0 && strchr("bBsuIilLT", letter) != NULL)
        return amqp_value_from_text(letter, text, buffer, &value) ? NULL : "an integer of the same width";
    if (letter != AMQP_FLOAT && letter != AMQP_DOUBLE && letter != AMQP_DECIMAL)
        return NULL;
    if (text.size < sizeof(number))
        memcpy(number, text.data, text.size);
    change->value = buffer;
    change->value_size =
        letter == AMQP_DECIMAL ? encode_decimal(number, buffer) : encode_real(letter, number, buffer);
    return change->value_size > 0 ? NULL : "a number within the range of its type";
}

/* Replaces the headers of `changes` with copies that have the types of the original's headers. */
static int convert_headers(struct edited *e, const struct record *original, struct record *changes,
                           struct error *error)
{
    bool has_table;
    const struct record_header *types = find_types(original, &has_table);
    if (types == NULL || changes->header_count == 0)
        return 0;
    for (size_t i = 0; i < changes->header_count; i++) {
        push(&e->changes, changes->headers[i]);
        bytes_append(&e->numbers, (char[NUMBER_SIZE]){0}, NUMBER_SIZE);
    }
    struct record_header *copies = (struct record_header *)e->changes.data;
    changes->headers = copies;
    for (size_t i = 0, index = 0; i < original->header_count; i++) {
        const struct record_header *h = &original->headers[i], *change = find_namesake(changes, h);
        if (message_header_is_reserved(h))
            continue;
        int letter = types->value[index++];
        if (change == NULL || change->value == NULL || find_namesake(original, change) != h)
            continue;
        size_t at = (size_t)(change - copies);
        const char *need = convert(letter, &copies[at], e->numbers.data + at * NUMBER_SIZE);
        if (need != NULL)
            return error_set(error, ERR_INVALID_ARGUMENT,
                             "the header '%.*s' has the AMQP type %c, so its value must be %s",
                             (int)(h->key_size < 64 ? h->key_size : 64), h->key, letter, need);
    }
    return 0;
}

/* ---- the edit ---- */

int edit_apply(struct edited *e, const struct record *original, const struct record *changes,
               const struct edit_entry *entry, struct error *error)
{
    struct record typed = *changes;
    int status = check_request(original, changes, error);
    if (status == 0)
        status = convert_headers(e, original, &typed, error);
    if (status != 0)
        return status;
    struct record *r = &e->record;
    *r = *original;
    begin_history(e, entry);
    e->has_new_body =
        edit_bytes(e, HEADER_WAS_BODY, &r->value, &r->value_size, changes->value, changes->value_size);
    e->has_new_key = edit_bytes(e, HEADER_WAS_KEY, &r->key, &r->key_size, changes->key, changes->key_size);
    edit_headers(e, original, &typed, entry->user);
    append_history(e);
    r->headers = (const struct record_header *)e->headers.data;
    r->header_count = e->headers.size / sizeof(*r->headers);

    if (!e->has_new_body && !e->has_new_key && e->changed_headers == 0)
        return error_set(error, ERR_INVALID_ARGUMENT,
                         "the edit changes nothing; redrive the message instead");
    if (batch_record_size_bound(r->key_size, 0, r->headers, r->header_count) > MESSAGE_HEADER_BYTES_MAX)
        return error_set(error, ERR_TOO_LARGE,
                         "the key, the headers and the replaced values that the history keeps exceed %d "
                         "KiB; " SEND_INSTEAD,
                         MESSAGE_HEADER_BYTES_MAX / 1024);
    if (batch_record_size_bound(r->key_size, r->value_size, r->headers, r->header_count) > EDITED_BYTES_MAX)
        return error_set(error, ERR_TOO_LARGE,
                         "the edited message with its history exceeds %d KiB; " SEND_INSTEAD,
                         EDITED_BYTES_MAX / 1024);
    return 0;
}

void edited_close(struct edited *e)
{
    bytes_close(&e->headers);
    bytes_close(&e->history);
    bytes_close(&e->names);
    bytes_close(&e->entry);
    bytes_close(&e->types);
    bytes_close(&e->changes);
    bytes_close(&e->numbers);
}

/* ---- the stored form ---- */

void edited_encode(const struct record *r, struct bytes *out)
{
    struct batch_builder builder;
    struct bytes batch = {0};
    batch_builder_init(&builder);
    batch_builder_add(&builder, 0, r->key, r->key_size, r->value, r->value_size, r->headers, r->header_count);
    if (batch_builder_finish_into(&builder, &(struct batch_options){0}, &batch) == 0)
        bytes_append(out, batch.data + BATCH_HEADER_SIZE, batch.size - BATCH_HEADER_SIZE);
    bytes_close(&batch);
    batch_builder_close(&builder);
}

bool edited_decode(struct run_reader *reader, const void *bytes, size_t size, struct record *record)
{
    run_reader_start(reader, &(struct record_run){.count = 1}, bytes, size);
    return run_reader_next(reader, record) == 1;
}

#include "tests/golden/data/observer.h"
#include "node/base/file_format.h"
#include "node/queue/dedup/recent_ids.h"
#include "node/queue/history/event.h"
#include "node/queue/move/move_table.h"
#include "node/queue/table/operation.h"
#include "node/storage/format.h"
#include "node/storage/inspect/inspect.h"
#include "node/storage/text_file.h"
#include "proto/schema/archive.pb-c.h"
#include "proto/schema/group.pb-c.h"
#include "proto/schema/metadata.pb-c.h"
#include "proto/schema/restore.pb-c.h"
#include "proto/schema/storage.pb-c.h"
#include "proto/schema/transaction.pb-c.h"
#include "tests/golden/data/driver.h"
#include <limits.h>
#include <stdio.h>
#include <string.h>

enum { NAME_SIZE = 160 };

/* All other stored messages are fields of these. */
static const ProtobufCMessageDescriptor *const stored_messages[] = {
    &flotilla__snapshot_record__descriptor,      &flotilla__metadata_entry__descriptor,
    &flotilla__metadata_snapshot__descriptor,    &flotilla__partition_state__descriptor,
    &flotilla__offset_table__descriptor,         &flotilla__restored_value__descriptor,
    &flotilla__transaction_snapshot__descriptor, &flotilla__archive__cut__descriptor,
    &flotilla__archive__integrity__descriptor,   &flotilla__remote__log__descriptor,
    &flotilla__remote__change__descriptor,       &flotilla__remote__listing__descriptor,
    &flotilla__remote__location__descriptor,     &flotilla__restore__cluster_job__descriptor,
};

static struct bytes golden;

static json_t *child(json_t *object, const char *key)
{
    if (json_object_get(object, key) == NULL)
        json_object_set_new(object, key, json_object());
    return json_object_get(object, key);
}

static json_t *table(const char *name)
{
    static json_t *tables;
    if (tables == NULL)
        tables = json_object();
    return child(tables, name);
}

/* ---- files ---- */

/* Returns a path such as "n1/data/journal", which is valid until the next call. */
static const char *host_path(struct env *env, const char *path)
{
    static char text[PATH_MAX];
    snprintf(text, sizeof text, "%s%s", sim_host_name(sim_host_of(env)), path);
    return text;
}

static void note_action(const char *path, const char *action, uint64_t position)
{
    if (path == NULL)
        return;
    json_t *actions = child(table("files"), path), *lowest = json_object_get(actions, action);
    if (lowest == NULL || (json_int_t)position < json_integer_value(lowest))
        json_object_set_new(actions, action, json_integer((json_int_t)position));
}

/* Returns NULL for a file that wraps another. */
static const char *path_of(const struct env_file *file)
{
    return json_string_value(json_object_getn(table("paths"), (const char *)&file, sizeof file));
}

WRAP(int, env_file_open, struct env *env, const char *path, int flags, struct env_file **file)
{
    int rv = __real_env_file_open(env, path, flags, file);
    if (rv == 0)
        json_object_setn_new_nocheck(table("paths"), (const char *)file, sizeof *file,
                                     json_string(host_path(env, path)));
    if (rv == 0 && (flags & ENV_TRUNCATE) != 0)
        note_action(host_path(env, path), "truncated", 0);
    return rv;
}

WRAP(void, env_file_close, struct env *env, struct env_file *file)
{
    json_object_deln(table("paths"), (const char *)&file, sizeof file);
    __real_env_file_close(env, file);
}

WRAP(ssize_t, env_file_read, struct env_file *file, void *data, size_t size, uint64_t position)
{
    note_action(path_of(file), "read", position);
    return __real_env_file_read(file, data, size, position);
}

WRAP(bool, env_file_read_cached, struct env_file *file, void *data, size_t size, uint64_t position)
{
    note_action(path_of(file), "read", position);
    return __real_env_file_read_cached(file, data, size, position);
}

WRAP(int, env_file_write, struct env_file *file, const struct env_iovec *iov, unsigned n, uint64_t position)
{
    note_action(path_of(file), "written", position);
    return __real_env_file_write(file, iov, n, position);
}

WRAP(int, env_file_truncate, struct env_file *file, uint64_t size)
{
    note_action(path_of(file), "truncated", size);
    return __real_env_file_truncate(file, size);
}

WRAP(int, env_rename, struct env *env, const char *from, const char *to)
{
    note_action(host_path(env, from), "removed", 0);
    note_action(host_path(env, to), "written", 0);
    return __real_env_rename(env, from, to);
}

WRAP(int, env_remove, struct env *env, const char *path)
{
    note_action(host_path(env, path), "removed", 0);
    return __real_env_remove(env, path);
}

WRAP(int, env_dir_remove, struct env *env, const char *path)
{
    note_action(host_path(env, path), "removed", 0);
    return __real_env_dir_remove(env, path);
}

/* A node silently does without some of these files if it cannot decode them. */
WRAP(int, text_file_read, struct env *env, enum file_kind kind, const char *path, size_t max_bytes,
     char **text)
{
    int rv = __real_text_file_read(env, kind, path, max_bytes, text);
    if (rv == ERR_CORRUPT || rv == ERR_UNSUPPORTED_VERSION)
        fprintf(stderr, "level=warn msg=\"a node cannot decode %s\"\n", path);
    return rv;
}

WRAP(int, format_marker_decode, const void *data, size_t size, struct clean_marker *marker)
{
    int rv = __real_format_marker_decode(data, size, marker);
    if (rv != 0)
        fprintf(stderr, "level=warn msg=\"a node cannot decode the marker of a clean stop\"\n");
    return rv;
}

void observer_clear_files(void)
{
    json_object_clear(table("files"));
}

/* ---- entries ---- */

void observer_add_content(const void *data, size_t size)
{
    static const char zeros[64]; /* A file arrives without the zeros at its end. */
    bytes_append(&golden, data, size);
    bytes_append(&golden, zeros, sizeof zeros);
}

static bool is_golden(const void *data, size_t size)
{
    return size > 0 && golden.size > 0 && memmem(golden.data, golden.size, data, size) != NULL;
}

/* `data` is the encoded entry, or NULL if it is known to be golden. */
static void note_number(const char *enumeration, unsigned number, const void *data, size_t size)
{
    char name[NAME_SIZE];
    snprintf(name, sizeof name, "%s %u", enumeration, number);
    if (json_object_get(table("kinds"), name) == NULL && (data == NULL || is_golden(data, size)))
        json_object_set_new(table("kinds"), name, json_true());
}

static void on_journal_record(void *data, const struct inspect_journal_record *record)
{
    (void)data;
    note_number("journal_record_type", record->type, NULL, 0);
}

void observer_add_journal(struct env *env, const char *path)
{
    const struct inspect_callbacks callbacks = {.journal_record = on_journal_record};
    struct inspect_summary summary;
    struct error error;
    (void)inspect_path(env, path, &callbacks, NULL, &summary, &error);
}

WRAP(struct file_format, file_format_of, enum file_kind kind)
{
    note_number("file_kind", kind, NULL, 0);
    return __real_file_format_of(kind);
}

WRAP(int, batch_control_decode, const void *data, size_t size, struct batch_control *control)
{
    int rv = __real_batch_control_decode(data, size, control);
    if (rv == 0)
        note_number("batch_control_type", control->type, data, size);
    if (rv == 0 && control->type == BATCH_CONTROL_STATE && control->payload_size > 0) {
        note_number("batch_state_kind", control->payload[0], data, size);
        const enum id_kind kind = recent_ids_kind_of(control->payload, control->payload_size);
        if (kind != ID_KINDS)
            note_number("id_kind", kind, data, size);
    }
    return rv;
}

WRAP(int, batch_header_decode, const void *data, size_t available, size_t max_size, struct batch_header *h)
{
    int rv = __real_batch_header_decode(data, available, max_size, h);
    if (rv != 0)
        return rv;
    note_number("batch_codec", batch_codec_of(h), data, BATCH_HEADER_SIZE);
    for (unsigned bit = 1; bit <= h->attributes; bit <<= 1)
        if ((h->attributes & bit) != 0)
            note_number("batch_attribute", (bit & BATCH_TIME_FRACTION) != 0 ? BATCH_TIME_FRACTION : bit, data,
                        BATCH_HEADER_SIZE);
    return 0;
}

WRAP(int, operation_decode, struct reader *r, struct operation *op)
{
    const struct reader start = *r;
    int rv = __real_operation_decode(r, op);
    if (rv == 0)
        note_number("operation_type", op->type, start.at, reader_left(&start));
    if (rv == 0 && op->type == OPERATION_EVENT)
        note_number("message_event_kind", message_event_kind_of(op->event.data, op->event.size), start.at,
                    reader_left(&start));
    return rv;
}

/* The mover has no function that decodes one operation, but each valid prefix ends where the next begins. */
WRAP(int, move_table_apply, struct move_table *t, const void *operations, size_t size)
{
    for (size_t at = is_golden(operations, size) ? 0 : size; at < size; at++) {
        struct move_table scratch;
        move_table_init(&scratch);
        if (__real_move_table_apply(&scratch, operations, at) == 0)
            note_number("move_operation", ((const uint8_t *)operations)[at], NULL, 0);
        move_table_clear(&scratch);
    }
    return __real_move_table_apply(t, operations, size);
}

/* ---- Protobuf messages ---- */

static const char *field_name(const ProtobufCMessageDescriptor *d, const char *field, char name[NAME_SIZE])
{
    snprintf(name, NAME_SIZE, "%s.%s", strchr(d->name, '.') + 1, field);
    return name;
}

static uint64_t read_varint(struct reader *r)
{
    uint64_t value = 0;
    for (unsigned shift = 0, byte = 0x80; byte >= 0x80 && shift < 64; shift += 7) {
        byte = reader_u8(r);
        value |= (uint64_t)(byte & 0x7f) << shift;
    }
    return value;
}

/* Adds the fields of a valid message to `found`, unless they were decoded before. */
static void find_new_fields(const ProtobufCMessageDescriptor *d, const void *data, size_t size, json_t *found)
{
    char name[NAME_SIZE];
    struct reader r;
    for (reader_init(&r, data, size); reader_left(&r) > 0 && !r.failed;) {
        const uint64_t tag = read_varint(&r), type = tag & 7;
        const uint64_t number = type == PROTOBUF_C_WIRE_TYPE_64BIT   ? 8
                                : type == PROTOBUF_C_WIRE_TYPE_32BIT ? 4
                                                                     : read_varint(&r);
        const void *content = type == PROTOBUF_C_WIRE_TYPE_VARINT ? NULL : reader_bytes(&r, number);
        const ProtobufCFieldDescriptor *f = protobuf_c_message_descriptor_get_field(d, (unsigned)(tag >> 3));
        if (f != NULL && json_object_get(table("kinds"), field_name(d, f->name, name)) == NULL)
            json_object_set_new(found, name, json_true());
        if (f != NULL && f->type == PROTOBUF_C_TYPE_MESSAGE)
            find_new_fields(f->descriptor, content, number, found);
    }
}

static void list_fields(const ProtobufCMessageDescriptor *d)
{
    char name[NAME_SIZE];
    if (json_object_get(table("messages"), d->name) != NULL)
        return;
    json_object_set_new(table("messages"), d->name, json_true());
    for (const ProtobufCFieldDescriptor *f = d->fields; f < d->fields + d->n_fields; f++) {
        json_object_set_new(table("fields"), field_name(d, f->name, name), json_true());
        if (f->type == PROTOBUF_C_TYPE_MESSAGE)
            list_fields(f->descriptor);
    }
}

static bool is_stored(const ProtobufCMessageDescriptor *d)
{
    if (json_object_size(table("messages")) == 0)
        for (size_t i = 0; i < sizeof stored_messages / sizeof *stored_messages; i++)
            list_fields(stored_messages[i]);
    return json_object_get(table("messages"), d->name) != NULL;
}

WRAP(ProtobufCMessage *, protobuf_c_message_unpack, const ProtobufCMessageDescriptor *d,
     ProtobufCAllocator *allocator, size_t size, const uint8_t *data)
{
    ProtobufCMessage *message = __real_protobuf_c_message_unpack(d, allocator, size, data);
    if (message == NULL || golden.size == 0 || !is_stored(d))
        return message;
    json_t *found = json_object();
    find_new_fields(d, data, size, found);
    if (json_object_size(found) > 0 && is_golden(data, size))
        json_object_update(table("kinds"), found);
    json_decref(found);
    return message;
}

json_t *observer_report(void)
{
    return json_pack("{sO sO sO}", "files", table("files"), "kinds", table("kinds"), "fields",
                     table("fields"));
}

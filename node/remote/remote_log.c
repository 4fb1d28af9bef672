#include "node/remote/remote_log.h"
#include "proto/batch.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include "proto/unknown_fields.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

void remote_log_close(struct remote_log *log)
{
    free(log->parts);
    *log = (struct remote_log){0};
}

void remote_log_copy(struct remote_log *empty, const struct remote_log *log)
{
    *empty = *log;
    empty->parts = log->count > 0 ? memory_dup(log->parts, log->count * sizeof *log->parts) : NULL;
}

int64_t remote_log_end_offset(const struct remote_log *log)
{
    return log->count > 0 ? log->parts[log->count - 1].end_offset : log->first_offset;
}

uint64_t remote_log_end_byte(const struct remote_log *log)
{
    return log->count > 0 ? log->parts[log->count - 1].end_byte : log->first_byte;
}

size_t remote_log_full_run(const struct remote_log *log, size_t fanout)
{
    for (size_t first = 0, i = 0; i < log->count; i++) {
        if (log->parts[i].level != log->parts[first].level)
            first = i;
        if (i + 1 - first == fanout)
            return first;
    }
    return log->count;
}

struct remote_part remote_parts_summarize(const struct remote_part *parts, size_t count)
{
    const struct remote_part *last = &parts[count - 1];
    struct remote_part sum = {.first_offset = parts->first_offset,
                              .end_offset = last->end_offset,
                              .first_byte = parts->first_byte,
                              .end_byte = last->end_byte,
                              .max_timestamp_ms = -1,
                              .last_epoch = last->last_epoch};
    for (; parts <= last; parts++) {
        sum.level = parts->level >= sum.level ? parts->level + 1 : sum.level;
        sum.max_timestamp_ms = max_i64(sum.max_timestamp_ms, parts->max_timestamp_ms);
    }
    return sum;
}

/* Returns true if the parts add up to `parent`. */
static bool are_children(const struct remote_part *parent, const struct remote_part *parts, size_t count)
{
    if (count == 0)
        return false;
    struct remote_part sum = remote_parts_summarize(parts, count);
    return sum.level == parent->level && sum.first_offset == parent->first_offset &&
           sum.end_offset == parent->end_offset && sum.first_byte == parent->first_byte &&
           sum.end_byte == parent->end_byte && sum.max_timestamp_ms == parent->max_timestamp_ms &&
           sum.last_epoch == parent->last_epoch;
}

static bool follows(const struct remote_part *part, const struct remote_part *previous)
{
    return part->first_offset == previous->end_offset && part->first_byte == previous->end_byte;
}

/* ---- parts as messages ---- */

void remote_part_to_message(const struct remote_part *part, Flotilla__Remote__Part *m)
{
    flotilla__remote__part__init(m);
    m->level = part->level;
    m->term = part->object.term;
    m->sequence = part->object.sequence;
    m->nonce = part->object.nonce;
    m->position = part->position;
    m->size = part->size;
    m->first_offset = part->first_offset;
    m->end_offset = part->end_offset;
    m->first_byte = part->first_byte;
    m->end_byte = part->end_byte;
    m->max_timestamp_ms = part->max_timestamp_ms;
    m->last_epoch = part->last_epoch;
    m->listing_crc = part->listing_crc;
}

bool remote_part_from_message(const Flotilla__Remote__Part *m, struct remote_part *part)
{
    *part = (struct remote_part){.level = m->level,
                                 .object = {m->term, m->sequence, m->nonce},
                                 .position = m->position,
                                 .size = m->size,
                                 .first_offset = m->first_offset,
                                 .end_offset = m->end_offset,
                                 .first_byte = m->first_byte,
                                 .end_byte = m->end_byte,
                                 .max_timestamp_ms = m->max_timestamp_ms,
                                 .last_epoch = m->last_epoch,
                                 .listing_crc = m->listing_crc};
    return m->level <= REMOTE_LEVEL_MAX && m->size > 0 &&
           (uint64_t)m->position + m->size <= BUCKET_OBJECT_MAX_BYTES && m->first_offset >= 0 &&
           m->first_offset < m->end_offset && m->first_byte <= m->end_byte;
}

/* Returns an array of pointers to the messages, in one allocation that the caller frees. */
static Flotilla__Remote__Part **parts_to_messages(const struct remote_part *parts, size_t count)
{
    Flotilla__Remote__Part **pointers = memory_alloc((count + 1) * (sizeof *pointers + sizeof **pointers));
    Flotilla__Remote__Part *messages = (void *)(pointers + count);
    for (size_t i = 0; i < count; i++)
        remote_part_to_message(&parts[i], pointers[i] = &messages[i]);
    return pointers;
}

/* Returns NULL unless the parts are valid and consecutive. */
static struct remote_part *parts_from_messages(Flotilla__Remote__Part *const *messages, size_t count)
{
    struct remote_part *parts = memory_alloc((count + 1) * sizeof *parts);
    for (size_t i = 0; i < count; i++) {
        if (!remote_part_from_message(messages[i], &parts[i]) ||
            (i > 0 && !follows(&parts[i], &parts[i - 1]))) {
            free(parts);
            return NULL;
        }
    }
    return parts;
}

static void append_message(const ProtobufCMessage *message, struct bytes *out)
{
    size_t size = protobuf_c_message_get_packed_size(message);
    if (size > 0)
        protobuf_c_message_pack(message, bytes_extend(out, size));
}

/* ---- changes ---- */

void remote_change_encode(const struct remote_change *change, struct bytes *out)
{
    Flotilla__Remote__Change m = FLOTILLA__REMOTE__CHANGE__INIT;
    Flotilla__Remote__Part part;
    remote_part_to_message(&change->part, &part);
    m.sequence = change->sequence;
    m.part = change->kind == REMOTE_TRIM ? NULL : &part;
    m.end_index = change->end_index;
    m.first_offset = change->first_offset;
    m.first_byte = change->first_byte;
    bytes_put_u8(out, BATCH_STATE_REMOTE);
    append_message(&m.base, out);
}

static bool add_chunk(struct remote_log *log, const struct remote_part *chunk, uint64_t end_index)
{
    if (log->count > 0 && !follows(chunk, &log->parts[log->count - 1]))
        return false;
    if (log->count == 0) {
        log->first_offset = chunk->first_offset;
        log->first_byte = chunk->first_byte;
    }
    log->parts = memory_realloc(log->parts, (log->count + 1) * sizeof *log->parts);
    log->parts[log->count++] = *chunk;
    log->end_index = end_index;
    return true;
}

static void remove_parts(struct remote_log *log, size_t from, size_t to)
{
    memmove(&log->parts[from], &log->parts[to], (log->count - to) * sizeof *log->parts);
    log->count -= to - from;
}

/* Returns the number of leading parts that end at or below the offset. */
static size_t count_below(const struct remote_log *log, int64_t offset)
{
    size_t count = 0;
    while (count < log->count && log->parts[count].end_offset <= offset)
        count++;
    return count;
}

static bool add_page(struct remote_log *log, const struct remote_part *page)
{
    size_t from = count_below(log, page->first_offset), to = count_below(log, page->end_offset);
    if (from == to || !are_children(page, &log->parts[from], to - from))
        return false;
    log->parts[from] = *page;
    remove_parts(log, from + 1, to);
    return true;
}

static bool trim(struct remote_log *log, int64_t first_offset, uint64_t first_byte)
{
    if (first_offset == log->first_offset && first_byte == log->first_byte)
        return true;
    if (log->count == 0 || first_offset <= log->first_offset || first_offset > remote_log_end_offset(log) ||
        first_byte < log->first_byte || first_byte > remote_log_end_byte(log))
        return false;
    remove_parts(log, 0, count_below(log, first_offset));
    log->first_offset = first_offset;
    log->first_byte = first_byte;
    return true;
}

static int apply_change(struct remote_log *log, const Flotilla__Remote__Change *m)
{
    struct remote_part part;
    if (m->part != NULL && (!remote_part_from_message(m->part, &part) || part.level == REMOTE_BLOCK ||
                            part.object.sequence != m->sequence))
        return ERR_CORRUPT;
    if (m->sequence != log->sequence + 1)
        return ERR_CONFLICT;
    bool fits = m->part == NULL              ? trim(log, m->first_offset, m->first_byte)
                : part.level == REMOTE_CHUNK ? add_chunk(log, &part, m->end_index)
                                             : add_page(log, &part);
    log->sequence += fits;
    return fits ? 0 : ERR_CONFLICT;
}

int remote_log_apply(struct remote_log *log, const void *entry, size_t size)
{
    Flotilla__Remote__Change *m =
        batch_state_kind_of(entry, size) == BATCH_STATE_REMOTE
            ? flotilla__remote__change__unpack(NULL, size - 1, (const uint8_t *)entry + 1)
            : NULL;
    if (m == NULL)
        return ERR_CORRUPT;
    int status = unknown_fields_find(&m->base) != NULL ? ERR_UNSUPPORTED_VERSION : apply_change(log, m);
    flotilla__remote__change__free_unpacked(m, NULL);
    return status;
}

/* ---- encoding ---- */

void remote_log_encode(const struct remote_log *log, struct bytes *out)
{
    Flotilla__Remote__Log m = FLOTILLA__REMOTE__LOG__INIT;
    if (log->sequence == 0)
        return;
    m.sequence = log->sequence;
    m.first_offset = log->first_offset;
    m.first_byte = log->first_byte;
    m.end_index = log->end_index;
    m.parts = parts_to_messages(log->parts, m.n_parts = log->count);
    append_message(&m.base, out);
    free(m.parts);
}

static bool is_valid(const struct remote_log *log)
{
    const struct remote_part *first = log->parts;
    for (size_t i = 0; i < log->count; i++)
        if (log->parts[i].level == REMOTE_BLOCK)
            return false;
    return log->count == 0 ||
           (first->first_offset <= log->first_offset && log->first_offset < first->end_offset &&
            log->first_byte <= remote_log_end_byte(log));
}

int remote_log_decode(struct remote_log *log, const void *data, size_t size)
{
    remote_log_close(log);
    if (size == 0)
        return 0;
    Flotilla__Remote__Log *m = flotilla__remote__log__unpack(NULL, size, data);
    if (m == NULL)
        return ERR_CORRUPT;
    *log = (struct remote_log){
        m->sequence, m->first_offset, m->first_byte, m->end_index, parts_from_messages(m->parts, m->n_parts),
        m->n_parts};
    bool is_known = unknown_fields_find(&m->base) == NULL;
    flotilla__remote__log__free_unpacked(m, NULL);
    if (is_known && log->parts != NULL && is_valid(log))
        return 0;
    remote_log_close(log);
    return is_known ? ERR_CORRUPT : ERR_UNSUPPORTED_VERSION;
}

void remote_listing_encode(const struct remote_listing *listing, struct bytes *out)
{
    Flotilla__Remote__Listing m = FLOTILLA__REMOTE__LISTING__INIT;
    m.parts = parts_to_messages(listing->parts, m.n_parts = listing->count);
    m.filter_position = listing->filter_position;
    m.filter_size = listing->filter_size;
    append_message(&m.base, out);
    free(m.parts);
}

/* Only a chunk lists blocks, and they lie in its own object, before the Listing. */
static bool has_valid_blocks(const struct remote_part *parent, const struct remote_listing *listing)
{
    for (const struct remote_part *p = listing->parts; p < listing->parts + listing->count; p++)
        if (p->level == REMOTE_BLOCK &&
            (parent->level != REMOTE_CHUNK || p->object.term != parent->object.term ||
             p->object.sequence != parent->object.sequence || p->object.nonce != parent->object.nonce ||
             p->position + p->size > listing->filter_position))
            return false;
    return (uint64_t)listing->filter_position + listing->filter_size <= parent->position;
}

int remote_listing_decode(const struct remote_part *parent, const void *data, size_t size,
                          struct remote_listing *listing)
{
    Flotilla__Remote__Listing *m = flotilla__remote__listing__unpack(NULL, size, data);
    *listing = (struct remote_listing){0};
    if (m == NULL)
        return ERR_CORRUPT;
    struct remote_listing result = {parts_from_messages(m->parts, m->n_parts), m->n_parts, m->filter_position,
                                    m->filter_size};
    flotilla__remote__listing__free_unpacked(m, NULL);
    if (result.parts == NULL || !are_children(parent, result.parts, result.count) ||
        !has_valid_blocks(parent, &result)) {
        free(result.parts);
        return ERR_CORRUPT;
    }
    *listing = result;
    return 0;
}

/* Completes a part that has only its object, position and size, if those are the place of its Listing. */
static bool summarize_listing(const unsigned char *data, struct remote_part *part)
{
    const struct remote_part place = *part;
    Flotilla__Remote__Listing *m = flotilla__remote__listing__unpack(NULL, place.size, data + place.position);
    struct remote_part *children =
        m != NULL && m->n_parts > 0 && m->filter_position + m->filter_size == place.position
            ? parts_from_messages(m->parts, m->n_parts)
            : NULL;
    bool is_listing = children != NULL;
    if (is_listing) {
        *part = remote_parts_summarize(children, m->n_parts);
        part->object = place.object;
        part->position = place.position;
        part->size = place.size;
        part->listing_crc = crc32c(0, data + place.position, place.size);
    }
    free(children);
    flotilla__remote__listing__free_unpacked(m, NULL);
    return is_listing;
}

/* A Listing follows the filter, and its last two fields give the filter's place. A page has neither field. */
bool remote_part_from_content(struct remote_object object, const unsigned char *data, size_t size,
                              struct remote_part *part)
{
    enum { FILTER_FIELDS_MAX_BYTES = 12, LISTING_MAX_BYTES = 64 << 10 };
    for (size_t tail = 0; tail <= min_size(size, FILTER_FIELDS_MAX_BYTES); tail++) {
        Flotilla__Remote__Listing *m = flotilla__remote__listing__unpack(NULL, tail, data + size - tail);
        uint32_t position = m != NULL ? m->filter_position + m->filter_size : UINT32_MAX;
        flotilla__remote__listing__free_unpacked(m, NULL);
        *part =
            (struct remote_part){.object = object, .position = position, .size = (uint32_t)size - position};
        if (position < size && part->size <= LISTING_MAX_BYTES && summarize_listing(data, part))
            return true;
    }
    return false;
}

/* A term fits 32 bits, because it is also a leader epoch. */
const char *remote_object_name(uint64_t raft_group_id, struct remote_object object,
                               char name[BUCKET_NAME_SIZE])
{
    snprintf(name, BUCKET_NAME_SIZE, REMOTE_FOLDER "%016" PRIx64 "-%016" PRIx64 "-%08" PRIx32 "-%08" PRIx32,
             raft_group_id, object.sequence, (uint32_t)object.term, object.nonce);
    return name;
}

bool remote_parse_name(const char *name, uint64_t *raft_group_id, struct remote_object *object)
{
    char canonical[BUCKET_NAME_SIZE];
    return sscanf(name, REMOTE_FOLDER "%16" SCNx64 "-%16" SCNx64 "-%8" SCNx64 "-%8" SCNx32, raft_group_id,
                  &object->sequence, &object->term, &object->nonce) == 4 &&
           strcmp(name, remote_object_name(*raft_group_id, *object, canonical)) == 0;
}

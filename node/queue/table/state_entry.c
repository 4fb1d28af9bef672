#include "node/queue/table/state_entry.h"
#include "proto/batch.h"
#include "proto/error.h"
#include <string.h>

enum { SNAPSHOT_FORMAT = 1 };
/* These kinds of ids belong to feature level 1. The others follow at the end, as far as they are used. */
enum { FIRST_ID_KINDS = 2 };

void state_entry_encode(const struct state_entry *entry, struct bytes *out)
{
    bytes_put_u8(out, entry->is_tied ? BATCH_STATE_TIED : BATCH_STATE_QUEUE);
    bytes_put_u32(out, (uint32_t)entry->table_size);
    bytes_append(out, entry->table_operations, entry->table_size);
    bytes_append(out, entry->mover_operations, entry->mover_size);
}

int state_entry_decode(const void *data, size_t size, struct state_entry *entry)
{
    struct reader r;
    reader_init(&r, data, size);
    uint8_t kind = reader_u8(&r);
    if (kind != BATCH_STATE_QUEUE && kind != BATCH_STATE_TIED)
        return ERR_UNSUPPORTED_VERSION;
    entry->is_tied = kind == BATCH_STATE_TIED;
    entry->table_size = reader_u32(&r);
    entry->table_operations = reader_bytes(&r, entry->table_size);
    entry->mover_size = reader_left(&r);
    entry->mover_operations = r.at;
    return r.failed ? ERR_CORRUPT : 0;
}

static void put_section(struct bytes *out, const void *data, size_t size)
{
    bytes_put_u32(out, (uint32_t)size);
    bytes_append(out, data, size);
}

void engine_snapshot_encode(const struct engine_snapshot *s, struct bytes *out)
{
    bytes_put_u8(out, SNAPSHOT_FORMAT);
    put_section(out, s->table, s->table_size);
    put_section(out, s->mover, s->mover_size);
    put_section(out, s->tied, s->tied_size);
    size_t kind = 0, end = SNAPSHOT_ID_KINDS;
    for (; kind < FIRST_ID_KINDS; kind++)
        put_section(out, s->ids[kind].data, s->ids[kind].size);
    bytes_put_u64(out, s->tied_index);
    while (end > kind && s->ids[end - 1].size == 0)
        end--;
    for (; kind < end; kind++)
        put_section(out, s->ids[kind].data, s->ids[kind].size);
}

static const void *get_section(struct reader *r, size_t *size)
{
    *size = reader_u32(r);
    return reader_bytes(r, *size);
}

int engine_snapshot_decode(const void *data, size_t size, struct engine_snapshot *s)
{
    struct reader r;
    reader_init(&r, data, size);
    if (reader_u8(&r) != SNAPSHOT_FORMAT)
        return ERR_UNSUPPORTED_VERSION;
    s->table = get_section(&r, &s->table_size);
    s->mover = get_section(&r, &s->mover_size);
    s->tied = get_section(&r, &s->tied_size);
    memset(s->ids, 0, sizeof s->ids);
    size_t kind = 0;
    for (; kind < FIRST_ID_KINDS; kind++)
        s->ids[kind].data = get_section(&r, &s->ids[kind].size);
    s->tied_index = reader_u64(&r);
    for (; kind < SNAPSHOT_ID_KINDS && reader_left(&r) > 0; kind++)
        s->ids[kind].data = get_section(&r, &s->ids[kind].size);
    return r.failed || reader_left(&r) > 0 ? ERR_CORRUPT : 0;
}

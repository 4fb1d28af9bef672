#include "node/queue/table/state_entry.h"
#include "proto/error.h"

enum { FORMAT_PLAIN = 1, FORMAT_TIED };

void state_entry_encode(const struct state_entry *entry, struct bytes *out)
{
    bytes_put_u8(out, entry->is_tied ? FORMAT_TIED : FORMAT_PLAIN);
    bytes_put_u32(out, (uint32_t)entry->table_size);
    bytes_append(out, entry->table_operations, entry->table_size);
    bytes_append(out, entry->mover_operations, entry->mover_size);
}

int state_entry_decode(const void *data, size_t size, struct state_entry *entry)
{
    struct reader r;
    reader_init(&r, data, size);
    uint8_t format = reader_u8(&r);
    entry->is_tied = format == FORMAT_TIED;
    entry->table_size = reader_u32(&r);
    entry->table_operations = reader_bytes(&r, entry->table_size);
    entry->mover_size = reader_left(&r);
    entry->mover_operations = r.at;
    return r.failed || (format != FORMAT_PLAIN && format != FORMAT_TIED) ? ERR_CORRUPT : 0;
}

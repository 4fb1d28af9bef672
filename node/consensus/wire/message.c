/* Ownership of the entries and the snapshot in a received message. */
#include "node/consensus/wire/message.h"
#include "node/base/assert.h"
#include "node/consensus/libraft/heap.h"
#include <string.h>

void message_clear(struct message *message)
{
    if (message->type == MESSAGE_APPEND_ENTRIES && message->append_entries.entries) {
        heap_batch_destroy(message->append_entries.entries);
        message->append_entries.entries = NULL;
    } else if (message->type == MESSAGE_INSTALL_SNAPSHOT) {
        slice_unref(&message->install_snapshot.configuration);
        slice_unref(&message->install_snapshot.data);
    }
}

struct message message_move(struct message *message)
{
    struct message moved = *message;
    if (message->type == MESSAGE_APPEND_ENTRIES)
        message->append_entries.entries = NULL;
    else if (message->type == MESSAGE_INSTALL_SNAPSHOT)
        message->install_snapshot.configuration = message->install_snapshot.data = slice_none();
    return moved;
}

void message_drop_entries(struct message *message, unsigned n)
{
    struct append_entries *a = &message->append_entries;
    ASSERT(message->type == MESSAGE_APPEND_ENTRIES && n <= a->n_entries);
    a->n_entries -= n;
    if (a->n_entries == 0) {
        message_clear(message);
        return;
    }
    for (unsigned i = 0; i < n; i++)
        slice_unref(&a->entries[i].bytes);
    memmove(a->entries, a->entries + n, a->n_entries * sizeof *a->entries);
    /* Freeing the block releases these slots too. */
    memset(a->entries + a->n_entries, 0, n * sizeof *a->entries);
}

/* The table of pending offsets (see pending_offsets.h). Each write is in two lists: that of its key, in log
 * order, and that of its producer. A key or a producer exists only while it has a write. */
#include "node/coordinator/offsets/pending_offsets.h"

#include "node/base/assert.h"
#include "node/base/hash.h"
#include "node/base/list.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* Maximum size of a snapshot entry, excluding its key and value. */
enum { WRITE_BYTES = 32 };

struct pending_key {
    struct list writes;
    UT_hash_handle hh;
    size_t size;
    uint8_t bytes[];
};

struct pending_producer {
    int64_t id;
    size_t bytes;
    struct list writes;
    UT_hash_handle hh;
};

struct pending_write {
    struct pending_key *key;
    struct pending_producer *producer;
    struct list key_node;
    struct list producer_node;
    size_t size;
    uint8_t value[];
};

static struct pending_key *find_key(const struct pending_offsets *p, ProtobufCBinaryData key)
{
    struct pending_key *found;
    HASH_FIND(hh, p->keys, key.data, key.len, found);
    return found;
}

static struct pending_producer *find_producer(const struct pending_offsets *p, int64_t id)
{
    struct pending_producer *found;
    HASH_FIND(hh, p->producers, &id, sizeof id, found);
    return found;
}

static struct pending_write *oldest_write(const struct pending_key *key)
{
    return LIST_ITEM(key->writes.next, struct pending_write, key_node);
}

static ProtobufCBinaryData key_of(struct pending_write *w)
{
    return (ProtobufCBinaryData){w->key->size, w->key->bytes};
}

static ProtobufCBinaryData value_of(struct pending_write *w)
{
    return (ProtobufCBinaryData){w->size, w->value};
}

static void remove_write(struct pending_offsets *p, struct pending_write *w)
{
    size_t bytes = WRITE_BYTES + w->key->size + w->size;
    ASSERT(bytes <= w->producer->bytes && w->producer->bytes <= p->bytes);
    p->bytes -= bytes;
    w->producer->bytes -= bytes;

    list_remove(&w->key_node);
    list_remove(&w->producer_node);
    if (list_empty(&w->key->writes)) {
        HASH_DEL(p->keys, w->key);
        free(w->key);
    }
    if (list_empty(&w->producer->writes)) {
        HASH_DEL(p->producers, w->producer);
        free(w->producer);
    }
    free(w);
}

void pending_offsets_clear(struct pending_offsets *p)
{
    while (p->keys != NULL)
        remove_write(p, oldest_write(p->keys));
    ASSERT(p->producers == NULL && p->bytes == 0); /* A producer exists only while it has a write. */
}

/* ---- writes ---- */

static struct pending_key *find_or_add_key(struct pending_offsets *p, ProtobufCBinaryData key)
{
    struct pending_key *k = find_key(p, key);
    if (k != NULL)
        return k;
    k = memory_zalloc(sizeof *k + key.len);
    list_init(&k->writes);
    k->size = key.len;
    memcpy(k->bytes, key.data, key.len);
    HASH_ADD_KEYPTR(hh, p->keys, k->bytes, k->size, k);
    return k;
}

static struct pending_producer *find_or_add_producer(struct pending_offsets *p, int64_t id)
{
    struct pending_producer *producer = find_producer(p, id);
    if (producer != NULL)
        return producer;
    producer = memory_zalloc(sizeof *producer);
    producer->id = id;
    list_init(&producer->writes);
    HASH_ADD(hh, p->producers, id, sizeof producer->id, producer);
    return producer;
}

static struct pending_write *find_write(const struct pending_key *key,
                                        const struct pending_producer *producer)
{
    LIST_FOR_EACH (node, &key->writes) {
        struct pending_write *w = LIST_ITEM(node, struct pending_write, key_node);
        if (w->producer == producer)
            return w;
    }
    return NULL;
}

void pending_offsets_add(struct pending_offsets *p, int64_t producer_id, ProtobufCBinaryData key,
                         ProtobufCBinaryData value)
{
    struct pending_write *w = memory_zalloc(sizeof *w + value.len);
    w->key = find_or_add_key(p, key);
    w->producer = find_or_add_producer(p, producer_id);
    w->size = value.len;
    if (value.len > 0)
        memcpy(w->value, value.data, value.len);
    struct pending_write *replaced = find_write(w->key, w->producer);
    list_push(&w->key->writes, &w->key_node);
    list_push(&w->producer->writes, &w->producer_node);
    p->bytes += WRITE_BYTES + key.len + value.len;
    w->producer->bytes += WRITE_BYTES + key.len + value.len;
    if (replaced != NULL)
        remove_write(p, replaced);
}

void pending_offsets_supersede(struct pending_offsets *p, ProtobufCBinaryData key)
{
    for (struct pending_key *k; (k = find_key(p, key)) != NULL;)
        remove_write(p, oldest_write(k));
}

void pending_offsets_end(struct pending_offsets *p, int64_t producer_id, pending_offset_cb apply, void *data)
{
    for (struct pending_producer *producer; (producer = find_producer(p, producer_id)) != NULL;) {
        struct pending_write *w =
            LIST_ITEM(list_first(&producer->writes), struct pending_write, producer_node);
        if (apply != NULL) {
            apply(data, key_of(w), value_of(w));
            while (oldest_write(w->key) != w)
                remove_write(p, oldest_write(w->key));
        }
        remove_write(p, w);
    }
}

/* ---- reads ---- */

size_t pending_offsets_bytes_of(const struct pending_offsets *p, int64_t producer_id)
{
    const struct pending_producer *producer = find_producer(p, producer_id);
    return producer != NULL ? producer->bytes : 0;
}

bool pending_offsets_has(const struct pending_offsets *p, ProtobufCBinaryData key)
{
    return find_key(p, key) != NULL;
}

void pending_offsets_each(const struct pending_offsets *p, pending_offset_cb each, void *data)
{
    for (const struct pending_key *k = p->keys; k != NULL; k = k->hh.next) {
        struct pending_write *latest = LIST_ITEM(k->writes.prev, struct pending_write, key_node);
        each(data, key_of(latest), value_of(latest));
    }
}

void pending_offsets_pack(const struct pending_offsets *p, struct bytes *out)
{
    Flotilla__PendingOffset entry = FLOTILLA__PENDING_OFFSET__INIT, *pointer = &entry;
    Flotilla__OffsetTable table = FLOTILLA__OFFSET_TABLE__INIT;
    table.pending = &pointer;
    table.n_pending = 1;
    for (const struct pending_key *k = p->keys; k != NULL; k = k->hh.next) {
        LIST_FOR_EACH (node, &k->writes) {
            struct pending_write *w = LIST_ITEM(node, struct pending_write, key_node);
            entry.producer_id = w->producer->id;
            entry.key = key_of(w);
            entry.value = value_of(w);
            /* Concatenated protobuf messages merge when decoded. */
            flotilla__offset_table__pack(&table,
                                         bytes_extend(out, flotilla__offset_table__get_packed_size(&table)));
        }
    }
}

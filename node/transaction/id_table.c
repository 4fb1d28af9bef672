/* Stores, encodes and decodes the states of transactional ids (see id_table.h). */
#include "node/transaction/id_table.h"

#include "node/base/assert.h"
#include "proto/error.h"
#include "proto/schema/transaction.pb-c.h"
#include "proto/unknown_fields.h"
#include "proto/util/memory.h"
#include <stdlib.h>

/* ---- usage ---- */

struct id_usage id_usage_of(const char *id, const struct transaction *t)
{
    if (!transaction_exists(t))
        return (struct id_usage){0};
    const size_t partition_bytes = t->partition_count * sizeof(t->partitions[0]);
    return (struct id_usage){.ids = 1,
                             .unfinished = transaction_is_unfinished(t),
                             .bytes = ID_OVERHEAD_BYTES + strlen(id) +
                                      (t->user != NULL ? strlen(t->user) : 0) + partition_bytes,
                             .partition_bytes = partition_bytes};
}

void id_usage_add(struct id_usage *total, struct id_usage part)
{
    total->ids += part.ids;
    total->unfinished += part.unfinished;
    total->bytes += part.bytes;
    total->partition_bytes += part.partition_bytes;
}

void id_usage_subtract(struct id_usage *total, struct id_usage part)
{
    ASSERT(total->ids >= part.ids && total->unfinished >= part.unfinished);
    ASSERT(total->bytes >= part.bytes && total->partition_bytes >= part.partition_bytes);

    total->ids -= part.ids;
    total->unfinished -= part.unfinished;
    total->bytes -= part.bytes;
    total->partition_bytes -= part.partition_bytes;
}

/* ---- encoding ---- */

/* A message with the storage for its submessages. It refers to the partitions of its transaction. */
struct value_message {
    Flotilla__TransactionValue value;
    Flotilla__ProducerIdentity producer, previous, marked;
};

static Flotilla__ProducerIdentity *encode_identity(struct producer_identity identity,
                                                   Flotilla__ProducerIdentity *out)
{
    flotilla__producer_identity__init(out);
    out->id = identity.id;
    out->epoch = identity.epoch;
    return identity.id >= 0 ? out : NULL;
}

static void encode(const struct transaction *t, struct value_message *m)
{
    Flotilla__TransactionValue *v = &m->value;
    flotilla__transaction_value__init(v);
    v->state = t->state;
    v->producer = encode_identity(t->producer, &m->producer);
    v->previous = encode_identity(t->previous, &m->previous);
    v->marked = encode_identity(t->marked, &m->marked);
    v->timeout_ms = t->timeout_ms;
    v->start_time_ms = t->start_time_ms;
    v->start_time_trusted = t->start_time_trusted;
    v->update_time_ms = t->update_time_ms;
    v->creator = t->creator;
    if (t->user != NULL)
        v->user = t->user;
    v->is_user_stored = t->is_user_stored;
    v->partitions = t->partitions;
    v->n_partitions = t->partition_count;
}

static void pack(const ProtobufCMessage *message, struct bytes *out)
{
    protobuf_c_message_pack(message, bytes_extend(out, protobuf_c_message_get_packed_size(message)));
}

void id_table_encode_value(const struct transaction *t, struct bytes *out)
{
    struct value_message m;
    encode(t, &m);
    pack(&m.value.base, out);
}

static bool identity_is_valid(const Flotilla__ProducerIdentity *identity, int32_t epoch_max)
{
    return identity != NULL && identity->id >= 0 && identity->epoch >= 0 && identity->epoch <= epoch_max;
}

static bool value_is_valid(const Flotilla__TransactionValue *v)
{
    if (v == NULL || v->timeout_ms <= 0)
        return false;
    for (size_t i = 1; i < v->n_partitions; i++)
        if (v->partitions[i - 1] >= v->partitions[i])
            return false;
    bool is_ending = v->state == TRANSACTION_PREPARE_COMMIT || v->state == TRANSACTION_PREPARE_ABORT;
    return identity_is_valid(v->producer, PRODUCER_EPOCH_LAST) &&
           (!is_ending || identity_is_valid(v->marked, INT16_MAX));
}

static struct producer_identity decode_identity(const Flotilla__ProducerIdentity *identity)
{
    return identity != NULL ? (struct producer_identity){identity->id, (int16_t)identity->epoch}
                            : NO_PRODUCER_IDENTITY;
}

static void decode(const Flotilla__TransactionValue *v, struct transaction *t)
{
    const struct transaction borrowed = {.state = (enum transaction_state)v->state,
                                         .producer = decode_identity(v->producer),
                                         .previous = decode_identity(v->previous),
                                         .marked = decode_identity(v->marked),
                                         .timeout_ms = v->timeout_ms,
                                         .start_time_ms = v->start_time_ms,
                                         .start_time_trusted = v->start_time_trusted,
                                         .update_time_ms = v->update_time_ms,
                                         .creator = v->creator,
                                         .user = v->user[0] != '\0' ? v->user : NULL,
                                         .is_user_stored = v->is_user_stored,
                                         .partitions = v->partitions,
                                         .partition_count = v->n_partitions};
    transaction_copy(t, &borrowed);
}

/* ---- entries ---- */

static struct id_entry *find(const struct id_table *table, const char *id, size_t size)
{
    struct id_entry *e;
    HASH_FIND(hh, table->entries, id, size, e);
    return e;
}

const struct id_entry *id_table_find(const struct id_table *table, const char *id)
{
    return find(table, id, strlen(id));
}

static void remove_entry(struct id_table *table, struct id_entry *e)
{
    id_usage_subtract(&table->usage, id_usage_of(e->id, &e->transaction));
    HASH_DEL(table->entries, e);
    transaction_close(&e->transaction);
    free(e);
}

void id_table_clear(struct id_table *table)
{
    while (table->entries != NULL)
        remove_entry(table, table->entries);
}

static int store(struct id_table *table, const char *id, size_t size, const Flotilla__TransactionValue *value,
                 int64_t offset, uint64_t now_ns)
{
    if (value != NULL && (value->state >= TRANSACTION_STATES || unknown_fields_find(&value->base) != NULL))
        return ERR_UNSUPPORTED_VERSION;
    if (size == 0 || size > TRANSACTIONAL_ID_MAX || memchr(id, '\0', size) != NULL || !value_is_valid(value))
        return ERR_CORRUPT;
    struct id_entry *e = find(table, id, size);
    if (e == NULL) {
        e = memory_zalloc(sizeof(*e) + size + 1);
        memcpy(e->id, id, size);
        transaction_reset(&e->transaction);
        HASH_ADD_KEYPTR(hh, table->entries, e->id, size, e);
    }
    if (e->transaction.state != TRANSACTION_ONGOING || value->state != TRANSACTION_ONGOING)
        e->since_ns = now_ns;
    id_usage_subtract(&table->usage, id_usage_of(e->id, &e->transaction));
    transaction_close(&e->transaction);
    decode(value, &e->transaction);
    id_usage_add(&table->usage, id_usage_of(e->id, &e->transaction));
    e->offset = offset;
    return 0;
}

int id_table_apply(struct id_table *table, const struct record *record, uint64_t now_ns)
{
    const char *id = (const char *)record->key;
    if (id == NULL)
        return ERR_CORRUPT;
    if (record->value == NULL) {
        struct id_entry *e = find(table, id, record->key_size);
        if (e != NULL)
            remove_entry(table, e);
        return 0;
    }
    Flotilla__TransactionValue *value =
        flotilla__transaction_value__unpack(NULL, record->value_size, record->value);
    if (value == NULL)
        return ERR_CORRUPT;
    int status = store(table, id, record->key_size, value, record->offset, now_ns);
    flotilla__transaction_value__free_unpacked(value, NULL);
    return status;
}

/* ---- snapshots ---- */

void id_table_snapshot(const struct id_table *table, struct bytes *out)
{
    /* Concatenated protobuf messages merge when decoded, so each entry is packed as a snapshot of its own. */
    for (struct id_entry *e = table->entries; e != NULL; e = e->hh.next) {
        struct value_message m;
        Flotilla__TransactionEntry entry = FLOTILLA__TRANSACTION_ENTRY__INIT, *entries[] = {&entry};
        Flotilla__TransactionSnapshot snapshot = FLOTILLA__TRANSACTION_SNAPSHOT__INIT;
        encode(&e->transaction, &m);
        entry.transactional_id = e->id;
        entry.value = &m.value;
        entry.offset = e->offset;
        snapshot.entries = entries;
        snapshot.n_entries = 1;
        pack(&snapshot.base, out);
    }
}

int id_table_restore(struct id_table *table, const void *bytes, size_t size, uint64_t now_ns)
{
    id_table_clear(table);
    if (size == 0)
        return 0;
    Flotilla__TransactionSnapshot *snapshot = flotilla__transaction_snapshot__unpack(NULL, size, bytes);
    if (snapshot == NULL)
        return ERR_CORRUPT;
    int status = unknown_fields_find(&snapshot->base) != NULL ? ERR_UNSUPPORTED_VERSION : 0;
    for (size_t i = 0; i < snapshot->n_entries && status == 0; i++) {
        const Flotilla__TransactionEntry *e = snapshot->entries[i];
        status = store(table, e->transactional_id, strlen(e->transactional_id), e->value, e->offset, now_ns);
    }
    flotilla__transaction_snapshot__free_unpacked(snapshot, NULL);
    if (status != 0)
        id_table_clear(table);
    return status;
}

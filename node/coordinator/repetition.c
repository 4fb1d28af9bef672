/* Repeats the offsets and the classic groups in the log, for a Kafka client that reads it from its start.
 *
 * Kafka compacts __consumer_offsets, so such a client finds the last commit of a group that has been idle for
 * days. Here the log is trimmed behind its snapshot. The repeated records change no state, so they need no
 * order with commits and deletions; kafka_format.c hides those that have been overtaken. */
#include "node/coordinator/coordinator_internal.h"
#include "node/partition/trim_delay.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum {
    STEP_BYTES = 256 * 1024, /* A step ends with the first group that reaches this size. */
    READING_MS =
        60 * 1000, /* A large repetition causes a snapshot, which must not trim it before it is read. */
};

struct repetition {
    struct group_coordinator *coordinator; /* NULL after the coordinator has stopped. */
    struct {
        char *name;
        bool is_classic; /* True for the group's members, and false for its offsets. */
    } * items;
    size_t count, capacity, next;
    struct group_records records;
    unsigned writes; /* Number of batches in flight. */
    bool has_failed;
};

static void add_item(struct repetition *r, const char *name, bool is_classic)
{
    if (r->count == r->capacity) {
        r->capacity = r->capacity * 2 + 16;
        r->items = memory_realloc(r->items, r->capacity * sizeof(r->items[0]));
    }
    r->items[r->count].name = memory_strdup(name);
    r->items[r->count++].is_classic = is_classic;
}

static void add_group_with_offsets(void *data, const char *name)
{
    add_item(data, name, false);
}

static void end(struct repetition *r)
{
    if (r->coordinator != NULL)
        r->coordinator->repetition = NULL;
    if (r->coordinator != NULL && r->has_failed)
        r->coordinator->repeated_offset = 0;
    for (size_t i = 0; i < r->count; i++)
        free(r->items[i].name);
    group_records_close(&r->records);
    free(r->items);
    free(r);
}

static void step(struct repetition *r);

static void on_written(struct outbox_req *req, int status, const char *message)
{
    struct repetition *r = req->data;
    (void)message;
    free(req);
    r->has_failed |= status != 0;
    if (--r->writes > 0)
        return;
    if (r->coordinator == NULL || r->has_failed)
        end(r);
    else
        step(r);
}

static void write_records(struct repetition *r, size_t min_bytes)
{
    if (r->records.count == 0 || r->records.bytes.size < min_bytes)
        return;
    struct outbox_req *req = memory_zalloc(sizeof(*req));
    req->data = r;
    r->writes++;
    outbox_add(&r->coordinator->state->outbox, &r->records, req, on_written);
    group_records_close(&r->records);
    group_records_init(&r->records);
}

static void repeat_offset(void *data, const struct offsets_entry *entry)
{
    struct repetition *r = data;
    Flotilla__GroupKey key = offsets_key(r->items[r->next].name, entry->topic_id, entry->partition);
    Flotilla__OffsetValue value = FLOTILLA__OFFSET_VALUE__INIT;
    key.record = FLOTILLA__GROUP_RECORD__GROUP_RECORD_REPEATED_OFFSET;
    value.offset = entry->offset;
    value.leader_epoch = entry->leader_epoch;
    value.metadata = (ProtobufCBinaryData){entry->metadata_size, (uint8_t *)(uintptr_t)entry->metadata};
    value.commit_time_ms = entry->commit_time_ms;
    value.retention_ms = entry->retention_ms;
    group_records_add(&r->records, &key, &value.base);
    write_records(r, STEP_BYTES);
}

static void step(struct repetition *r)
{
    partition_delay_trim(r->coordinator->state->partition, READING_MS);
    for (; r->next < r->count && r->writes == 0; r->next++) {
        Flotilla__GroupKey key = FLOTILLA__GROUP_KEY__INIT;
        key.group = r->items[r->next].name;
        key.record = FLOTILLA__GROUP_RECORD__GROUP_RECORD_REPEATED_CLASSIC;
        if (r->items[r->next].is_classic)
            group_records_add(&r->records, &key, NULL);
        else
            offsets_table_each(r->coordinator->state->offsets, key.group, repeat_offset, r);
        write_records(r, STEP_BYTES);
    }
    write_records(r, 0);
    if (r->writes == 0)
        end(r);
}

void coordinator_repeat_state(struct group_coordinator *c, int64_t offset)
{
    struct group_state *state = c->state;
    if (c->repetition != NULL || offset <= c->repeated_offset)
        return;
    struct repetition *r = c->repetition = memory_zalloc(sizeof(*r));
    r->coordinator = c;
    group_records_init(&r->records);
    /* The commits in flight are not in the table yet, so the log must keep them too. */
    c->repeated_offset = partition_high_watermark(state->partition);
    for (const struct classic_entry *e = state->classic.entries; e != NULL; e = e->hh.next)
        add_item(r, e->group, true);
    offsets_table_each_group(state->offsets, add_group_with_offsets, r);
    step(r);
}

void coordinator_stop_repetition(struct group_coordinator *c)
{
    if (c->repetition != NULL)
        c->repetition->coordinator = NULL;
}

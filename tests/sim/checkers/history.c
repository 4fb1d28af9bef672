/* Checks acknowledgements and reads against the records that were sent. */
#include "tests/sim/checkers/history.h"
#include "node/base/assert.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

enum outcome { OUTCOME_PENDING, OUTCOME_WRITTEN, OUTCOME_UNKNOWN, OUTCOME_NOT_WRITTEN };

struct history_record {
    uint8_t topic, partition;
    uint8_t outcome;
    int64_t timestamp_ms;
    int64_t acked_offset; /* This and `read_offset` are -1 while unknown. */
    int64_t read_offset;
};

struct history_producer {
    int acks;
    bool idempotent, has_lost_ack, has_id;
    int64_t id;
    struct history_record *records;
    uint32_t count, capacity;
};

struct history_slot {
    /* `producer` is the producer's number plus 1, or 0 if the record is unknown. */
    uint32_t producer, sequence;
    bool read;
};

struct history_partition {
    struct history_slot *slots; /* Indexed by rank. */
    int64_t end, capacity;
    int64_t first_lost; /* Valid after history_roll_back. */
};

/* The first bytes of a record's value. The padding that follows is derived from `check`. */
struct value_header {
    uint32_t producer, sequence;
    uint64_t check;
};

void history_init(struct history *h, struct counters *counters)
{
    memset(h, 0, sizeof(*h));
    h->counters = counters;
    for (unsigned t = 0; t < HISTORY_TOPICS; t++)
        for (unsigned p = 0; p < HISTORY_PARTITIONS; p++)
            h->partitions[t][p] = memory_zalloc(sizeof(struct history_partition));
}

void history_clear(struct history *h)
{
    for (unsigned t = 0; t < HISTORY_TOPICS; t++) {
        for (unsigned p = 0; p < HISTORY_PARTITIONS; p++) {
            free(h->partitions[t][p]->slots);
            free(h->partitions[t][p]);
        }
    }
    for (unsigned i = 0; i < h->producer_count; i++) {
        free(h->producers[i]->records);
        free(h->producers[i]);
    }
}

_Static_assert(HISTORY_TOPICS <= 10, "a topic name ends in one digit");

void history_topic_name(unsigned topic, char out[16])
{
    memcpy(out, "topic0", sizeof("topic0"));
    out[5] = (char)('0' + topic);
}

int history_topic_index(const char *name)
{
    if (strncmp(name, "topic", 5) != 0 || name[5] < '0' || name[5] >= '0' + HISTORY_TOPICS || name[6] != '\0')
        return -1;
    return name[5] - '0';
}

void history_fail(struct history *h, const char *format, ...)
{
    va_list arguments;
    if (h->violation[0] != '\0')
        return;
    va_start(arguments, format);
    vsnprintf(h->violation, sizeof(h->violation), format, arguments);
    va_end(arguments);
}

/* ---- values ---- */

static uint64_t mix(uint64_t x)
{
    x = (x ^ (x >> 31)) * 0x7fb5d329728ea185u;
    x = (x ^ (x >> 27)) * 0x81dadef4bc2dd44du;
    return x ^ (x >> 33);
}

static uint64_t checksum_of(uint32_t producer, uint32_t sequence, size_t size)
{
    return mix(mix(((uint64_t)producer << 32) + sequence) + size);
}

static void fill(unsigned char *out, size_t size, uint64_t check)
{
    size_t at = sizeof(struct value_header);
    for (; at + sizeof(check) <= size; at += sizeof(check))
        memcpy(out + at, &check, sizeof(check));
    memcpy(out + at, &check, size - at);
}

void history_identified(struct history *h, unsigned producer, int64_t id)
{
    struct history_producer *p = h->producers[producer];
    if (p->has_id && p->id == id)
        return;
    for (unsigned i = 0; i < h->producer_count; i++)
        if (h->producers[i]->has_id && h->producers[i]->id == id)
            history_fail(h, "producers %u and %u share the producer id %" PRId64, i, producer, id);
    p->has_id = true;
    p->id = id;
}

size_t history_next_value(struct history *h, unsigned producer, size_t padding,
                          unsigned char out[HISTORY_VALUE_MAX])
{
    struct value_header head = {producer, h->producers[producer]->count, 0};
    size_t size = sizeof(head) + padding;
    ASSERT(size <= HISTORY_VALUE_MAX);
    head.check = checksum_of(head.producer, head.sequence, size);
    memcpy(out, &head, sizeof(head));
    fill(out, size, head.check);
    return size;
}

static bool value_is_intact(const struct value_header *head, const unsigned char *value, size_t size)
{
    unsigned char expected[HISTORY_VALUE_MAX];
    if (size > sizeof(expected) || head->check != checksum_of(head->producer, head->sequence, size))
        return false;
    memcpy(expected, head, sizeof(*head));
    fill(expected, size, head->check);
    return memcmp(expected, value, size) == 0;
}

/* ---- producers ---- */

unsigned history_add_producer(struct history *h, int acks, bool idempotent)
{
    ASSERT(h->producer_count < HISTORY_PRODUCERS);
    struct history_producer *p = memory_zalloc(sizeof(*p));
    p->acks = acks;
    p->idempotent = idempotent;
    h->producers[h->producer_count] = p;
    return h->producer_count++;
}

uint32_t history_sent(struct history *h, unsigned producer, unsigned topic, unsigned partition,
                      int64_t timestamp_ms)
{
    struct history_producer *p = h->producers[producer];
    if (p->count == p->capacity) {
        p->capacity = p->capacity == 0 ? 256 : 2 * p->capacity;
        p->records = memory_realloc(p->records, p->capacity * sizeof(*p->records));
    }
    p->records[p->count] = (struct history_record){.topic = (uint8_t)topic,
                                                   .partition = (uint8_t)partition,
                                                   .timestamp_ms = timestamp_ms,
                                                   .acked_offset = -1,
                                                   .read_offset = -1};
    counters_add(h->counters, "records_sent", 1);
    return p->count++;
}

/* ---- offsets ---- */

int64_t history_rank(struct history *h, unsigned topic, unsigned partition, int64_t offset)
{
    char name[16];
    history_topic_name(topic, name);
    return rank_of(h, name, partition, offset);
}

bool history_is_same_position(struct history *h, unsigned topic, unsigned partition, int64_t a, int64_t b)
{
    return a == b || history_rank(h, topic, partition, a) == history_rank(h, topic, partition, b);
}

static struct history_slot *slot_at(struct history_partition *p, int64_t rank)
{
    if (rank >= p->capacity) {
        int64_t capacity = p->capacity == 0 ? 1024 : p->capacity;
        while (rank >= capacity)
            capacity *= 2;
        p->slots = memory_realloc(p->slots, (size_t)capacity * sizeof(*p->slots));
        memset(p->slots + p->capacity, 0, (size_t)(capacity - p->capacity) * sizeof(*p->slots));
        p->capacity = capacity;
    }
    return &p->slots[rank];
}

/* Records that a record is committed at `offset`, and fails the run if the offset held a different record
 * before. Returns the offset's slot. */
static struct history_slot *record_committed(struct history *h, const char *source, unsigned topic,
                                             unsigned partition, int64_t offset, uint32_t producer,
                                             uint32_t sequence)
{
    struct history_partition *p = h->partitions[topic][partition];
    struct history_slot *slot = slot_at(p, history_rank(h, topic, partition, offset));
    if (slot->producer == 0) {
        slot->producer = producer + 1;
        slot->sequence = sequence;
    } else if (slot->producer != producer + 1 || slot->sequence != sequence) {
        history_fail(h,
                     "%s: offset %" PRId64 " of topic%u/%u holds record %u of producer %u, but was record %u "
                     "of producer %u before",
                     source, offset, topic, partition, sequence, producer, slot->sequence,
                     slot->producer - 1);
    }
    if (offset >= p->end)
        p->end = offset + 1;
    return slot;
}

static void check_one_offset(struct history *h, const struct history_record *r, uint32_t producer,
                             uint32_t sequence)
{
    if (r->acked_offset >= 0 && r->read_offset >= 0 && r->acked_offset != r->read_offset)
        history_fail(h,
                     "record %u of producer %u was acknowledged at offset %" PRId64
                     " of topic%u/%u, but read at %" PRId64,
                     sequence, producer, r->acked_offset, r->topic, r->partition, r->read_offset);
    if (r->outcome == OUTCOME_NOT_WRITTEN && r->read_offset >= 0)
        history_fail(
            h,
            "record %u of producer %u (acks %d) was reported as definitely not written, but was read "
            "at offset %" PRId64 " of topic%u/%u",
            sequence, producer, h->producers[producer]->acks, r->read_offset, r->topic, r->partition);
}

static enum outcome outcome_of(int status)
{
    if (status == 0)
        return OUTCOME_WRITTEN;
    return error_class_of(status) == ERROR_OUTCOME_UNKNOWN ? OUTCOME_UNKNOWN : OUTCOME_NOT_WRITTEN;
}

static void count_delivery(struct history *h, const struct history_producer *p, enum outcome outcome)
{
    static const char *const acked[] = {"records_acked_all", "records_acked_none", "records_acked_leader"};
    if (outcome == OUTCOME_WRITTEN)
        counters_add(h->counters, acked[p->acks + 1], 1);
    else
        counters_add(h->counters, outcome == OUTCOME_UNKNOWN ? "records_unknown" : "records_rejected", 1);
}

void history_delivered(struct history *h, unsigned producer, uint32_t sequence, int status, int64_t offset)
{
    struct history_producer *p = h->producers[producer];
    struct history_record *r = &p->records[sequence];
    if (r->outcome != OUTCOME_PENDING) {
        history_fail(h, "record %u of producer %u was reported twice", sequence, producer);
        return;
    }
    if (status == ERR_UNKNOWN_TOPIC || status == ERR_UNKNOWN_PARTITION)
        history_fail(h, "producer %u got the error that topic%u/%u does not exist", producer, r->topic,
                     r->partition);
    r->outcome = (uint8_t)outcome_of(status);
    count_delivery(h, p, (enum outcome)r->outcome);
    if (status == 0 && p->acks != 0) {
        r->acked_offset = offset;
        h->acked += p->acks < 0;
        if (p->acks < 0 && offset >= 0)
            record_committed(h, "an acknowledgement", r->topic, r->partition, offset, producer, sequence);
    }
    check_one_offset(h, r, producer, sequence);
}

/* ---- readers ---- */

static void read_record(struct history *h, const char *reader, unsigned topic, unsigned partition,
                        int64_t offset, const struct value_header *head)
{
    struct history_producer *p = h->producers[head->producer];
    struct history_record *r = &p->records[head->sequence];
    if (r->topic != topic || r->partition != partition) {
        history_fail(h, "%s: record %u of producer %u was sent to topic%u/%u, but read from topic%u/%u",
                     reader, head->sequence, head->producer, r->topic, r->partition, topic, partition);
        return;
    }
    record_committed(h, reader, topic, partition, offset, head->producer, head->sequence)->read = true;
    if (r->read_offset >= 0 && r->read_offset != offset)
        history_fail(h,
                     "%s: record %u of producer %u (acks %d, %s) is stored twice in topic%u/%u: at %" PRId64
                     " and %" PRId64,
                     reader, head->sequence, head->producer, p->acks, p->idempotent ? "idempotent" : "plain",
                     topic, partition, r->read_offset, offset);
    r->read_offset = offset;
    check_one_offset(h, r, head->producer, head->sequence);
}

void history_read(struct history *h, const char *reader, unsigned topic, unsigned partition, int64_t offset,
                  const unsigned char *value, size_t size)
{
    struct value_header head = {0};
    counters_add(h->counters, "records_read", 1);
    if (size >= sizeof(head))
        memcpy(&head, value, sizeof(head));
    if (size < sizeof(head) || head.producer >= h->producer_count ||
        head.sequence >= h->producers[head.producer]->count || !value_is_intact(&head, value, size)) {
        history_fail(h, "%s: offset %" PRId64 " of topic%u/%u holds a record that was never sent", reader,
                     offset, topic, partition);
        return;
    }
    if (!history_is_lost(h, topic, partition, offset))
        read_record(h, reader, topic, partition, offset, &head);
}

void history_first_from_time(struct history *h, const char *reader, unsigned topic, unsigned partition,
                             int64_t offset, int64_t time_ms)
{
    const struct history_partition *p = h->partitions[topic][partition];
    for (int64_t at = 0, end = history_rank(h, topic, partition, offset); at < end && at < p->capacity;
         at++) {
        const struct history_slot *slot = &p->slots[at];
        if (slot->producer == 0 ||
            h->producers[slot->producer - 1]->records[slot->sequence].timestamp_ms < time_ms)
            continue;
        history_fail(h,
                     "%s reads topic%u/%u from time %" PRId64 " and starts at offset %" PRId64
                     ", but rank %" PRId64 " is not older than that time",
                     reader, topic, partition, time_ms, offset, at);
        return;
    }
}

int64_t history_end(const struct history *h, unsigned topic, unsigned partition)
{
    return h->partitions[topic][partition]->end;
}

void history_end_reported(struct history *h, unsigned topic, unsigned partition, int64_t known_end,
                          int64_t reported_end)
{
    counters_add(h->counters, "end_offsets_checked", 1);
    if (reported_end < known_end)
        history_fail(h,
                     "the end of topic%u/%u was reported as %" PRId64 ", but it was %" PRId64
                     " before the request was sent",
                     topic, partition, reported_end, known_end);
}

/* ---- clients that are ahead of a restore ---- */

bool history_is_lost(const struct history *h, unsigned topic, unsigned partition, int64_t offset)
{
    return rank_predates_loss(h, offset) && offset >= h->partitions[topic][partition]->first_lost;
}

bool history_has_lost_ack(const struct history *h, unsigned producer)
{
    return h->producers[producer]->has_lost_ack;
}

static void roll_back_producer(struct history *h, struct history_producer *p)
{
    for (uint32_t i = 0; i < p->count; i++) {
        struct history_record *r = &p->records[i];
        if (history_is_lost(h, r->topic, r->partition, r->read_offset))
            r->read_offset = -1;
        if (history_is_lost(h, r->topic, r->partition, r->acked_offset))
            r->acked_offset = -1;
        if (r->outcome == OUTCOME_WRITTEN && r->acked_offset < 0 && r->read_offset < 0) {
            r->outcome = OUTCOME_UNKNOWN;
            p->has_lost_ack = true;
        }
    }
    counters_add(h->counters, "client_ahead idempotent producer", p->has_lost_ack && p->idempotent);
}

void history_roll_back(struct history *h)
{
    char name[16];
    h->is_rolled_back = true;
    for (unsigned t = 0; t < HISTORY_TOPICS; t++) {
        history_topic_name(t, name);
        for (unsigned i = 0; i < HISTORY_PARTITIONS; i++) {
            struct history_partition *p = h->partitions[t][i];
            p->first_lost = rank_count_kept(h, name, i, INT64_MAX);
            while (p->end > p->first_lost)
                p->slots[--p->end] = (struct history_slot){0};
        }
    }
    for (unsigned i = 0; i < h->producer_count; i++)
        roll_back_producer(h, h->producers[i]);
}

/* ---- final check ---- */

static void check_order(struct history *h, unsigned topic, unsigned partition, uint32_t *last,
                        const struct history_slot *slot, int64_t offset)
{
    uint32_t producer = slot->producer - 1;
    if (!h->producers[producer]->idempotent)
        return;
    if (slot->sequence + 1 <= last[producer])
        history_fail(h,
                     "idempotent producer %u sent record %u after %u, but at offset %" PRId64
                     " of topic%u/%u it is stored after the newer one",
                     producer, last[producer] - 1, slot->sequence, offset, topic, partition);
    last[producer] = slot->sequence + 1;
}

/* Verifies that records acknowledged without an offset were read. Comparing offsets cannot detect their
 * loss. */
static void check_acked_without_offset(struct history *h, unsigned topic, unsigned partition)
{
    for (unsigned producer = 0; producer < h->producer_count; producer++) {
        const struct history_producer *p = h->producers[producer];
        for (uint32_t i = 0; i < p->count && p->acks < 0; i++) {
            const struct history_record *r = &p->records[i];
            if (r->topic == topic && r->partition == partition && r->outcome == OUTCOME_WRITTEN &&
                r->acked_offset < 0 && r->read_offset < 0)
                history_fail(h, "lost: record %u of producer %u was acknowledged, but is not in topic%u/%u",
                             i, producer, topic, partition);
        }
    }
}

void history_check_complete(struct history *h, unsigned topic, unsigned partition, int64_t end)
{
    const struct history_partition *p = h->partitions[topic][partition];
    uint32_t last[HISTORY_PRODUCERS] = {0};
    if (end < p->end)
        history_fail(h, "topic%u/%u ends at %" PRId64 ", but offset %" PRId64 " was acknowledged or read",
                     topic, partition, end, p->end - 1);
    if (topic != HISTORY_RETAINED)
        check_acked_without_offset(h, topic, partition);
    char name[16];
    history_topic_name(topic, name);
    int64_t first = 0, count = rank_of(h, name, partition, p->end);
    while (topic == HISTORY_RETAINED && first < count && !p->slots[first].read)
        first++;
    for (int64_t rank = first; rank < count; rank++) {
        const struct history_slot *slot = &p->slots[rank];
        int64_t offset = rank_to_offset(h, name, partition, rank);
        if (topic == HISTORY_RETAINED && !slot->read)
            continue;
        if (!slot->read)
            history_fail(h, "lost: offset %" PRId64 " of topic%u/%u (record %u of producer %d) is missing",
                         offset, topic, partition, slot->sequence, (int)slot->producer - 1);
        else
            check_order(h, topic, partition, last, slot, offset);
    }
}

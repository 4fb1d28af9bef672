/* Decides which records are lost, duplicated, reordered or unverified; see checker.h. */
#include "client/cli/drill/checker.h"

enum { GAPS_MAX = 16384 };

static bool add(struct checker *c, struct ranges *set, uint64_t sequence)
{
    c->is_full |= set->count >= GAPS_MAX;
    return ranges_add(set, sequence);
}

void checker_produced(struct checker *c, unsigned partition, uint64_t sequence, bool is_acknowledged)
{
    struct checker_partition *p = &c->partitions[partition];
    add(c, is_acknowledged ? &p->acknowledged : &p->failed, sequence);
    *(is_acknowledged ? &c->acknowledged : &c->failed) += 1;
    for (unsigned reader = 0; reader < READER_AUDIT; reader++) {
        uint64_t end = ranges_end(&p->reads[reader].seen);
        p->reads[reader].was_far_behind |=
            is_acknowledged && sequence >= end && sequence - end >= c->retained;
    }
}

void checker_received(struct checker *c, enum checker_reader reader, unsigned partition, uint64_t sequence)
{
    struct checker_partition *p = &c->partitions[partition];
    struct checker_reads *reads = &p->reads[reader];
    bool is_late = sequence < ranges_end(&reads->seen);
    if (!add(c, &reads->seen, sequence)) {
        reads->repeated++;
        return;
    }
    c->received[reader]++;
    /* A record that the producer has given up may still arrive after later ones. */
    if (is_late && reader != READER_QUEUE && !ranges_contain(&p->failed, sequence, NULL))
        reads->reordered++;
}

void checker_altered(struct checker *c, uint64_t number)
{
    c->altered += add(c, &c->altered_numbers, number);
}

bool checker_is_behind(const struct checker *c, enum checker_reader reader, unsigned partition)
{
    const struct checker_partition *p = &c->partitions[partition];
    return ranges_end(&p->acknowledged) > ranges_end(&p->reads[reader].seen);
}

bool checker_is_complete(const struct checker *c, enum checker_reader reader)
{
    for (unsigned i = 0; i < c->partition_count; i++)
        if (!c->partitions[i].reads[reader].is_complete)
            return false;
    return true;
}

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* Returns the sequence number below which retention may have deleted the records before the audit. */
static uint64_t retention_end(const struct checker *c, const struct checker_partition *p)
{
    const struct ranges *audit = &p->reads[READER_AUDIT].seen;
    uint64_t end = larger(ranges_end(&p->reads[READER_TAIL].seen), ranges_end(audit));
    end = end > c->retained ? end - c->retained : 0;
    return audit->count > 0 && audit->items[0].first < end ? audit->items[0].first : end;
}

enum finding { RECEIVED, PASSED_OVER, NOT_REACHED };

/* Lowers `until` to the next sequence number that may have another finding, except for `deleted_end`. */
static enum finding find(const struct checker_partition *p, enum checker_reader reader, uint64_t sequence,
                         uint64_t deleted_end, uint64_t *until)
{
    const struct checker_reads *reads = &p->reads[reader];
    if (ranges_contain(&reads->seen, sequence, until))
        return RECEIVED;
    if (sequence < deleted_end && (reader == READER_AUDIT || reads->was_far_behind))
        return NOT_REACHED;
    bool has_later = reader != READER_QUEUE && sequence < ranges_end(&reads->seen);
    return reads->is_complete || has_later ? PASSED_OVER : NOT_REACHED;
}

/* Counts the records from `sequence` on that share their fate. Returns the number after them. */
static uint64_t check_run(const struct checker_partition *p, uint64_t sequence, uint64_t deleted_end,
                          struct checker_result *r)
{
    uint64_t until = sequence < deleted_end ? deleted_end : UINT64_MAX;
    if (!ranges_contain(&p->acknowledged, sequence, &until))
        return until;
    enum finding found[READERS];
    for (enum checker_reader reader = 0; reader < READERS; reader++)
        found[reader] = find(p, reader, sequence, deleted_end, &until);
    enum finding log = found[READER_AUDIT];
    if (log == NOT_REACHED && (sequence < deleted_end || found[READER_TAIL] == PASSED_OVER))
        log = found[READER_TAIL];

    uint64_t count = until - sequence;
    if (log == PASSED_OVER) {
        r->lost += count;
        return until;
    }
    if (log == NOT_REACHED || found[READER_GROUP] == NOT_REACHED || found[READER_QUEUE] == NOT_REACHED)
        r->unverified += count;
    for (unsigned reader = 0; log == RECEIVED && reader <= READER_QUEUE; reader++)
        r->skipped[reader] += found[reader] == PASSED_OVER ? count : 0;
    return until;
}

struct checker_result checker_check(const struct checker *c)
{
    if (c->is_topic_deleted)
        return (struct checker_result){.unverified = c->acknowledged};
    struct checker_result r = {.altered = c->altered};
    for (const struct checker_partition *p = c->partitions; p < c->partitions + c->partition_count; p++) {
        const struct checker_reads *reads = p->reads;
        uint64_t deleted_end = retention_end(c, p);
        for (uint64_t sequence = 0; sequence < ranges_end(&p->acknowledged);)
            sequence = check_run(p, sequence, deleted_end, &r);
        /* Several readers see the same fault of the log. */
        r.duplicated += larger(reads[READER_TAIL].repeated, reads[READER_AUDIT].repeated);
        r.reordered += larger(reads[READER_GROUP].reordered,
                              larger(reads[READER_TAIL].reordered, reads[READER_AUDIT].reordered));
        for (unsigned reader = 0; reader <= READER_QUEUE; reader++)
            r.redelivered[reader] += reads[reader].repeated;
    }
    return r;
}

bool checker_has_fault(const struct checker_result *r)
{
    uint64_t skipped = r->skipped[READER_GROUP] + r->skipped[READER_QUEUE];
    return r->lost + r->duplicated + r->reordered + r->altered + skipped > 0;
}

void checker_close(struct checker *c)
{
    ranges_close(&c->altered_numbers);
    for (struct checker_partition *p = c->partitions; p < c->partitions + c->partition_count; p++) {
        ranges_close(&p->acknowledged);
        ranges_close(&p->failed);
        for (unsigned reader = 0; reader < READERS; reader++)
            ranges_close(&p->reads[reader].seen);
    }
}

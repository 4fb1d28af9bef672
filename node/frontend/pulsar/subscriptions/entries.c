/* Reassembles a producer's batch from the records of a source, and spends the client's permits (decision
 * 48).
 *
 * Most clients acknowledge a batch only when the application has acknowledged every index of one frame, so a
 * batch must not be cut where the credit or a read ends. Its first records wait here, and the source gets
 * credit for the others. Those may be gone, which shows when a later record arrives, or when a drain finds
 * none. */
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/frontend/pulsar/subscriptions/consumer.h"
#include "node/service/data/record_copy.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

enum { SHORT_WAIT_MS = 1, LONG_WAIT_MS = 1000 }; /* Before a drain, if a gap is likely or unlikely. */
enum { INTACT_RANGES_MAX = 4096 }; /* Beyond this, a consumer forgets them, as it does in a reconnect. */
enum { CHECK_BUFFER_BYTES = 1 << 20 };

struct waiting_record {
    struct record record;
    struct pulsar_entry entry;
    uint32_t redeliveries;
    size_t size_bytes;
    bool is_repeated; /* The client may have acknowledged other messages of its batch. */
    bool is_last;     /* No later record of its entry is expected. */
    struct record_header memory[];
};

static struct waiting_record *waiting_at(const struct topic_consumer *c, size_t index)
{
    return container_of(c->entries.records[index], struct waiting_record, record);
}

/* Returns the number of waiting records below the offset. */
static size_t rank_of(const struct topic_consumer *c, int64_t offset)
{
    size_t low = 0;
    for (size_t high = c->entries.count; low < high;) {
        size_t middle = (low + high) / 2;
        if (c->entries.records[middle]->offset < offset)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Returns the number of waiting records of the first entry. One must exist. */
static size_t head_count(const struct topic_consumer *c)
{
    return rank_of(c, waiting_at(c, 0)->entry.end);
}

int64_t entries_next_waiting(const struct topic_consumer *c, int64_t offset)
{
    size_t rank = rank_of(c, offset);
    return rank < c->entries.count ? c->entries.records[rank]->offset : INT64_MAX;
}

int64_t entries_skip_waiting(const struct topic_consumer *c, int64_t offset)
{
    const size_t first = rank_of(c, offset);
    size_t low = 0;
    for (size_t high = c->entries.count - first; low < high;) {
        size_t middle = (low + high) / 2;
        if (c->entries.records[first + middle]->offset - offset == (int64_t)middle)
            low = middle + 1;
        else
            high = middle;
    }
    return offset + (int64_t)low;
}

static void remove_range(struct topic_consumer *c, size_t first, size_t end)
{
    struct entries *e = &c->entries;
    if (first >= end)
        return;
    gaps_forget(c);
    size_t bytes = 0;
    for (size_t i = first; i < end; i++) {
        bytes += waiting_at(c, i)->size_bytes;
        free(waiting_at(c, i));
    }
    fair_hold_set(&e->memory, e->memory.amount - bytes);
    memmove(e->records + first, e->records + end, (e->count - end) * sizeof *e->records);
    if ((e->count -= end - first) > 0)
        return;
    free(e->records);
    e->records = NULL;
    e->capacity = 0;
    fair_hold_close(&e->memory);
}

/* ---- which batches are divided ---- */

/* Returns true if an operator's setting can withhold or remove any message of a batch. */
static bool queue_divides_batches(const struct topic_consumer *c)
{
    const struct queue_meta *q = view_opened_queue(c->session.service, c->queue_id);
    if (q == NULL)
        return false;
    const struct queue_settings *s = &q->settings;
    return (q->management.rules & RULE_KEEPS_BATCHES) == 0 || s->filter != NULL || s->priorities > 1 ||
           s->ordered_by_key || s->key_affinity != KEY_AFFINITY_NONE || s->rate != QUEUE_NO_LIMIT ||
           s->max_in_flight != QUEUE_NO_LIMIT || s->max_length != QUEUE_NO_LIMIT ||
           s->max_bytes != QUEUE_NO_LIMIT;
}

bool topic_consumer_shares_entry(const struct topic_consumer *c, struct pulsar_entry entry)
{
    return entry.end - entry.first > 1 && !topic_sharing_is_ordered(c->options.sharing) &&
           (c->entries.divides_all || (entry.has_several_keys && c->options.sharing == SHARING_BY_KEY));
}

/* Returns true if the entry may lack messages that the client has not acknowledged by their index. */
static bool may_have_gaps(const struct topic_consumer *c, struct pulsar_entry entry)
{
    const struct topic_meta *topic =
        view_visible_topic(&c->session, c->options.topic, strlen(c->options.topic));
    return topic_consumer_shares_entry(c, entry) ||
           (topic != NULL && (topic->config.cleanup & TOPIC_CLEANUP_COMPACT) != 0);
}

static bool expects_rest(const struct topic_consumer *c, const struct waiting_record *w)
{
    return !w->is_repeated && !may_have_gaps(c, w->entry);
}

bool entries_divides(const struct topic_consumer *c, struct pulsar_entry entry)
{
    if (c->options.subscription == NULL)
        return entry.first <= c->options.divided_offset && c->options.divided_offset < entry.end;
    /* Ids must not fall, so a batch that has begun in parts continues in parts. */
    return entry.end - entry.first > 1 &&
           (c->entries.divides_all || entry.has_own_times || entry.end == c->entries.divided_end);
}

bool topic_consumer_got_parts(const struct topic_consumer *c, struct pulsar_entry entry)
{
    return entry.first < c->entries.parts_end;
}

/* Returns the entry of one record of a divided batch. */
static struct pulsar_entry take_part(struct topic_consumer *c, struct pulsar_entry batch, int64_t offset)
{
    c->entries.parts_end = max_i64(c->entries.parts_end, batch.end);
    return (struct pulsar_entry){.first = offset, .end = offset + 1};
}

/* ---- shared entries that the client has got in one frame ---- */

static struct lease_range range_of(int64_t first, int64_t end)
{
    return (struct lease_range){.first = first, .count = (uint32_t)(end - first)};
}

static void limit_intact(struct topic_consumer *c)
{
    if (c->entries.intact.range_count > INTACT_RANGES_MAX)
        lease_set_clear(&c->entries.intact);
}

bool topic_consumer_got_intact(const struct topic_consumer *c, struct pulsar_entry entry)
{
    return topic_consumer_shares_entry(c, entry) &&
           lease_set_overlaps(&c->entries.intact, range_of(entry.first, entry.end));
}

int topic_consumer_acknowledge_intact(struct topic_consumer *c, int64_t first, int64_t end)
{
    for (struct lease_range r; lease_set_find(&c->entries.intact, first, end, &r);) {
        int status = topic_consumer_acknowledge(c, r.first, r.first + r.count, TOPIC_ACK_ANY);
        if (status != 0)
            return status;
        lease_set_remove(&c->entries.intact, r);
    }
    limit_intact(c);
    return topic_consumer_acknowledge(c, first, end, TOPIC_ACK_OWN); /* A redelivery may have crossed. */
}

/* Returns true if the client has acknowledged, by their index, all messages of the entry that do not wait. */
static bool has_caused_gaps(const struct topic_consumer *c, struct pulsar_entry entry)
{
    struct lease_range r = {.first = entry.first};
    while (lease_set_find(&c->entries.intact, r.first + r.count, entry.end, &r))
        if (rank_of(c, r.first + r.count) - rank_of(c, r.first) < r.count)
            return false;
    return topic_consumer_got_intact(c, entry);
}

/* ---- delivering ---- */

static bool may_deliver(const struct topic_consumer *c)
{
    return c->source != NULL && c->credit > 0 && !c->is_paused && c->gaps.check == NULL;
}

static void deliver(struct topic_consumer *c, struct pulsar_entry entry, const struct record *const *records,
                    size_t count, uint32_t redeliveries)
{
    c->credit -= (int64_t)count;
    if ((int64_t)count == entry.end - entry.first && topic_consumer_shares_entry(c, entry)) {
        lease_set_add(&c->entries.intact, range_of(entry.first, entry.end));
        limit_intact(c);
    }
    c->options.deliver(c->options.data, entry, records, count, redeliveries);
}

/* An import can store a batch's header without its neighbors. Its id would then cover other messages. */
static bool is_one_entry(const struct topic_consumer *c, size_t count, struct pulsar_entry entry)
{
    for (size_t i = 0; i < count; i++)
        if (waiting_at(c, i)->entry.first != entry.first || waiting_at(c, i)->entry.end != entry.end)
            return false;
    return true;
}

/* A frame with gaps can be acknowledged only by index or cumulatively. Where the client has not caused them,
 * a subscription therefore gets each record as an entry of its own. */
static void deliver_head(struct topic_consumer *c, size_t count)
{
    const struct waiting_record *last = waiting_at(c, count - 1);
    const struct pulsar_entry entry = last->entry;
    bool is_cut = last->record.offset + 1 < entry.end && !last->is_repeated;
    bool has_gaps = c->receiver != NULL && (int64_t)count < entry.end - entry.first;
    bool is_divided = !is_one_entry(c, count, entry) ||
                      (has_gaps && (is_cut || may_have_gaps(c, entry)) && !has_caused_gaps(c, entry));
    /* The acknowledgement of the batch's id covers the gaps too, and may arrive at any node. */
    if (has_gaps && !is_divided) {
        const enum gap_state gaps = gaps_check(c, entry);
        if (gaps == GAPS_CHECKING)
            return;
        is_divided = gaps != GAPS_SETTLED;
    }
    if (is_divided)
        c->entries.divided_end = entry.end;
    else
        deliver(c, entry, c->entries.records, count, last->redeliveries);
    for (size_t i = 0; is_divided && i < count && c->source != NULL; i++) {
        int64_t offset = c->entries.records[i]->offset;
        deliver(c, take_part(c, entry, offset), &c->entries.records[i], 1, waiting_at(c, i)->redeliveries);
    }
    remove_range(c, 0, min_size(count, c->entries.count));
}

void entries_deliver(struct topic_consumer *c)
{
    c->references++;
    for (size_t count;
         c->entries.count > 0 && may_deliver(c) && waiting_at(c, (count = head_count(c)) - 1)->is_last;)
        deliver_head(c, count);
    entries_update_flow(c);
    topic_consumer_unref(c);
}

static void on_wait_ended(struct env_timer *timer);

static void wait_for(struct topic_consumer *c, uint64_t delay_ms)
{
    env_timer_start(c->session.service->env, &c->entries.timer, delay_ms * NS_PER_MS, on_wait_ended);
}

/* A pause, or a limit on unacknowledged messages, also ends a drain, although the rest of the batch will
 * come. */
static bool is_rest_withheld(const struct topic_consumer *c, const struct waiting_record *last)
{
    if (c->receiver == NULL)
        return false;
    const struct queue_meta *q = view_opened_queue(c->session.service, c->queue_id);
    uint32_t unsettled = receiver_unsettled(c->receiver);
    bool is_at_limit = unsettled >= limit_value(c->session.service->env, LIMIT_UNACKNOWLEDGED_MESSAGES);
    return (q != NULL && q->settings.paused != QUEUE_RUNNING) ||
           (unsettled > c->entries.count && (is_at_limit || expects_rest(c, last)));
}

static void on_drained(void *data)
{
    struct topic_consumer *c = data;
    struct waiting_record *last = waiting_at(c, head_count(c) - 1);
    last->is_last = !is_rest_withheld(c, last);
    if (!last->is_last)
        wait_for(c, LONG_WAIT_MS);
    entries_deliver(c);
}

/* A drain withdraws the credit, so consumers of a lower priority get the messages meanwhile. A redelivery
 * needs none if the client has acknowledged the rest of the batch. */
static void find_end(struct topic_consumer *c, struct waiting_record *last)
{
    const enum gap_state gaps =
        c->receiver != NULL && last->is_repeated ? gaps_check(c, last->entry) : GAPS_UNKNOWN;
    if (gaps == GAPS_SETTLED) {
        last->is_last = true;
        entries_deliver(c);
    } else if (gaps != GAPS_CHECKING) {
        gaps_forget(c);
        source_drain(c->source, on_drained);
    }
}

/* One consumer may exceed its user's share, so that a batch of any size can be delivered. */
static bool has_memory(struct fair_hold *hold)
{
    uint64_t amount = hold->amount;
    fair_hold_set(hold, 0);
    bool is_admitted = fair_hold_admits(hold, 0);
    fair_hold_set(hold, amount);
    return is_admitted;
}

static void on_wait_ended(struct env_timer *timer)
{
    struct topic_consumer *c = container_of(timer, struct topic_consumer, entries.timer);
    struct waiting_record *last = waiting_at(c, head_count(c) - 1);
    if (last->is_last && may_deliver(c)) {
        entries_deliver(c);
    } else if (!has_memory(&c->entries.memory)) {
        topic_consumer_finish(c, NULL, NULL);
        c->options.ended(c->options.data, ERR_OVERLOADED, error_text(ERR_OVERLOADED));
    } else if (may_deliver(c) && !c->entries.has_waited && expects_rest(c, last)) {
        c->entries.has_waited = true;
        wait_for(c, LONG_WAIT_MS);
    } else if (may_deliver(c)) {
        find_end(c, last);
    }
}

/* Ends the wait for the first entry, because its result would no longer apply. */
static void stop_waiting(struct topic_consumer *c)
{
    if (c->source != NULL && c->source->drained != NULL)
        source_drain(c->source, NULL);
    if (c->entries.count == 0 || c->entries.has_waited || waiting_at(c, head_count(c) - 1)->is_last)
        env_timer_stop(c->session.service->env, &c->entries.timer);
    c->entries.has_waited = false;
}

void entries_update_flow(struct topic_consumer *c)
{
    int64_t credit = c->credit - (int64_t)c->entries.count;
    if (c->entries.count == 0 || !may_deliver(c))
        stop_waiting(c);
    if (c->source == NULL)
        return;
    if (c->entries.count > 0) {
        const struct waiting_record *last = waiting_at(c, head_count(c) - 1);
        if (c->credit > 0 && !last->is_last)
            credit = max_i64(credit, last->entry.end - last->record.offset - 1);
        if (c->source->drained == NULL && !env_timer_running(&c->entries.timer))
            wait_for(c, SHORT_WAIT_MS);
    }
    source_set_credit(c->source, (uint32_t)max_i64(credit, 0));
    /* A pause lets consumers of a lower priority take the messages, so a check of gaps first buffers them. */
    const bool is_buffer_full = c->gaps.check != NULL && c->entries.memory.amount > CHECK_BUFFER_BYTES;
    source_pause(c->source, c->is_paused || is_buffer_full);
}

/* ---- adding and dropping ---- */

static struct pulsar_entry entry_for(struct topic_consumer *c, const struct record *record)
{
    struct pulsar_entry entry = pulsar_entry_of_record(record);
    if (c->receiver != NULL && entry.end - entry.first > 1 && c->entries.count == 0)
        c->entries.divides_all |= queue_divides_batches(c);
    return entries_divides(c, entry) ? take_part(c, entry, record->offset) : entry;
}

static void insert(struct topic_consumer *c, struct waiting_record *w)
{
    struct entries *e = &c->entries;
    size_t rank = rank_of(c, w->record.offset);
    remove_range(c, rank, rank_of(c, w->record.offset + 1));
    if (e->count == 0)
        fair_hold_copy(&e->memory, &c->source->read_ahead);
    if (e->count == e->capacity)
        e->records = memory_realloc(e->records, (e->capacity = 2 * e->capacity + 16) * sizeof *e->records);
    memmove(e->records + rank + 1, e->records + rank, (e->count++ - rank) * sizeof *e->records);
    e->records[rank] = &w->record;
    fair_hold_set(&e->memory, e->memory.amount + w->size_bytes);
    /* A source delivers the lowest offset that it has, apart from the inbox. */
    bool is_in_order = w->record.offset < INBOX_FIRST_OFFSET;
    for (size_t end = rank_of(c, w->entry.first); is_in_order && end > 0;
         end = rank_of(c, waiting_at(c, end - 1)->entry.first))
        waiting_at(c, end - 1)->is_last = true;
}

void entries_add(struct topic_consumer *c, const struct record *record, uint32_t redeliveries,
                 bool is_repeated)
{
    const struct pulsar_entry entry = entry_for(c, record);
    if (entry.end - entry.first == 1 && c->entries.count == 0) {
        deliver(c, entry, &record, 1, redeliveries);
        return;
    }
    size_t size = sizeof(struct waiting_record) + record_copy_size(record);
    struct waiting_record *w = memory_alloc(size);
    *w = (struct waiting_record){.entry = entry,
                                 .redeliveries = redeliveries,
                                 .size_bytes = size,
                                 .is_repeated = is_repeated,
                                 .is_last =
                                     record->offset + 1 == entry.end ||
                                     env_sabotaged(c->session.service->env, SABOTAGE_PULSAR_BATCH_DIVIDED)};
    w->record = record_copy(record, w->memory);
    insert(c, w);
    if (entry.first == c->gaps.first) /* A check may have found this record missing. */
        gaps_forget(c);
    stop_waiting(c);
    entries_deliver(c);
}

void entries_drop(struct topic_consumer *c, int64_t first, int64_t end)
{
    size_t count = c->entries.count;
    remove_range(c, rank_of(c, first), rank_of(c, end));
    if (c->entries.count == count)
        return;
    stop_waiting(c);
    entries_update_flow(c);
}

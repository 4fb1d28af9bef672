#include "node/queue/stream/screen.h"

#include "node/base/hash.h"
#include "node/env/sabotage.h"
#include "node/partition/removal/offset_set.h"
#include "proto/queue/message.h"
#include "proto/schema/queue_peer.pb-c.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum {
    ACCEPTED = FLOTILLA__APPEND_VERDICT__VERDICT_ACCEPTED,
    DEFERRED = FLOTILLA__APPEND_VERDICT__VERDICT_DEFERRED,
    NOT_IN_MEMORY = -1,
};

/* A subject of which the batch has accepted records. */
struct touched {
    uint64_t count;
    int64_t end;
    UT_hash_handle hh;
    char name[];
};

struct screen {
    struct append_screen *result;
    struct batch_reader records;
    struct reader conditions;
    bool has_record; /* The next four fields describe the record that awaits its verdict. */
    struct record record;
    struct stream_record derived;
    uint32_t size;
    struct stream_conditions wanted;

    uint64_t count, bytes; /* This field and the following ones describe the accepted records. */
    bool has_rollup_of_all;
    struct record_header last_id;
    struct touched *subjects;
};

void append_screen_close(struct append_screen *s)
{
    bytes_close(&s->conditions);
    bytes_close(&s->verdicts);
    bytes_close(&s->ends);
}

static bool rejects_at_subject_limit(const struct topic_config *c)
{
    return c->discard == TOPIC_DISCARD_NEW_PER_SUBJECT && c->retention_subject_messages >= 0;
}

bool append_screen_needs_index(const struct append_screen *s, const struct topic_config *c)
{
    if (c != NULL && c->discard != TOPIC_DISCARD_OLD &&
        (c->retention_messages >= 0 || c->retention_bytes >= 0 || rejects_at_subject_limit(c)))
        return true;
    if (s == NULL)
        return false;
    struct reader r;
    for (reader_init(&r, s->conditions.data, s->conditions.size); reader_left(&r) > 0;) {
        struct stream_conditions wanted = stream_conditions_next(&r);
        if (wanted.has_subject_end || wanted.last_id != NULL)
            return true;
    }
    return false;
}

struct screen *screen_create(const void *batch, size_t size, size_t max_bytes, struct append_screen *result)
{
    struct screen *s = memory_zalloc(sizeof *s);
    s->result = result;
    bytes_clear(&result->verdicts);
    bytes_clear(&result->ends);
    reader_init(&s->conditions, result->conditions.data, result->conditions.size);
    if (batch_reader_init(&s->records, batch, size, max_bytes) == 0)
        return s;
    screen_destroy(s);
    return NULL;
}

void screen_destroy(struct screen *s)
{
    struct touched *t = s->subjects;
    HASH_CLEAR(hh, s->subjects);
    for (struct touched *next; t != NULL; t = next) {
        next = t->hh.next;
        free(t);
    }
    batch_reader_close(&s->records);
    free(s);
}

/* ---- the verdict on one record ---- */

static bool reaches(uint64_t amount, int64_t limit)
{
    return limit >= 0 && amount >= (uint64_t)limit;
}

/* Returns true if the accepted records may remove messages of other subjects. */
static bool may_displace(const struct screen *s, const struct screen_view *v)
{
    const struct topic_config *c = v->config;
    return s->has_rollup_of_all || (s->count > 0 && c->discard == TOPIC_DISCARD_OLD &&
                                    (reaches(v->messages + s->count - 1, c->retention_messages) ||
                                     reaches(v->bytes + s->bytes - 1, c->retention_bytes)));
}

static int reject_unless_dependent(const struct screen *s, enum stream_rejection rejection)
{
    return s->count > 0 ? DEFERRED : (int)rejection;
}

static int check_subject_end(const struct screen *s, const struct screen_view *v, const struct touched *t,
                             int64_t *end)
{
    struct subject_facts facts = {0};
    if (t != NULL && !SABOTAGED(v->ignores_batch))
        return t->end == s->wanted.subject_end && !may_displace(s, v) ? ACCEPTED : DEFERRED;
    if (!v->lookup(v->data, s->derived.subject, false, &facts))
        return NOT_IN_MEMORY;
    if (facts.count > 0 && may_displace(s, v))
        return DEFERRED;
    if (facts.end == s->wanted.subject_end)
        return ACCEPTED;
    *end = facts.end;
    return REJECTED_SUBJECT_END;
}

static int check_last_id(struct screen *s, const struct screen_view *v)
{
    const void *id = s->count > 0 ? s->last_id.value : v->last_id->data;
    size_t size = s->count > 0 ? s->last_id.value_size : v->last_id->size;
    if (size == s->wanted.last_id_size && (size == 0 || memcmp(id, s->wanted.last_id, size) == 0))
        return ACCEPTED;
    if (s->count == 0 && size > 0)
        memcpy(s->result->last_id, id, min_size(size, sizeof s->result->last_id - 1));
    return reject_unless_dependent(s, REJECTED_LAST_ID);
}

/* As in NATS, a message that replaces one of its subject may pass the limit on messages, and also that on
 * bytes if it is the smaller one. For its memory store, it may also have the same size. */
static int check_limits(const struct screen *s, const struct screen_view *v, const struct touched *t)
{
    const struct topic_config *c = v->config;
    bool lacks_messages = reaches(v->messages + s->count, c->retention_messages);
    bool lacks_bytes = reaches(v->bytes + s->bytes + s->size, c->retention_bytes);
    if (!lacks_messages && !lacks_bytes && !rejects_at_subject_limit(c))
        return ACCEPTED;
    if (v->lacks_interest(v->data, s->derived.subject))
        return ACCEPTED;
    struct subject_facts facts = {0};
    if (c->retention_subject_messages >= 0 && !v->lookup(v->data, s->derived.subject, lacks_bytes, &facts))
        return NOT_IN_MEMORY;
    bool replaces = reaches(facts.count + (t != NULL ? t->count : 0), c->retention_subject_messages);
    if (replaces && (t != NULL || s->has_rollup_of_all))
        return DEFERRED;
    if (replaces && rejects_at_subject_limit(c))
        return REJECTED_SUBJECT_LIMIT;
    if (lacks_messages && !replaces)
        return reject_unless_dependent(s, REJECTED_MESSAGES);
    bool is_smaller = facts.first_size > s->size || (c->counts_as_memory && facts.first_size == s->size);
    if (lacks_bytes && !(replaces && is_smaller))
        return reject_unless_dependent(s, REJECTED_BYTES);
    return ACCEPTED;
}

static void note_accepted(struct screen *s, const struct screen_view *v, struct touched *t)
{
    const struct record_header *id = message_dedup_id(&s->record);
    s->last_id = id != NULL ? *id : (struct record_header){0};
    s->count++;
    if (v->config == NULL)
        return;
    s->bytes += s->size;
    s->has_rollup_of_all |= v->config->allows_rollup && s->derived.rollup == ROLLUP_ALL;
    if (t == NULL) {
        t = memory_zalloc(sizeof *t + s->derived.subject_size);
        memcpy(t->name, s->derived.subject, s->derived.subject_size);
        HASH_ADD_KEYPTR(hh, s->subjects, t->name, s->derived.subject_size, t);
    }
    t->count++;
    t->end = v->end + (int64_t)s->count;
}

int64_t stream_last_sequence(const struct offset_set *skips, int64_t end_offset)
{
    return min_i64(offset_set_from(skips, end_offset - 1).first, end_offset);
}

/* Checks in the order of NATS. */
static int decide(struct screen *s, const struct screen_view *v, int64_t *end)
{
    if (v->is_behind_transaction && (s->wanted.has_subject_end || s->wanted.last_id != NULL ||
                                     append_screen_needs_index(NULL, v->config)))
        return FLOTILLA__APPEND_VERDICT__VERDICT_BEHIND_TRANSACTION;
    struct touched *t;
    HASH_FIND(hh, s->subjects, s->derived.subject, s->derived.subject_size, t);
    int verdict = s->wanted.has_subject_end ? check_subject_end(s, v, t, end) : ACCEPTED;
    if (verdict == ACCEPTED && s->wanted.has_end &&
        s->wanted.end != stream_last_sequence(v->skips, v->end + (int64_t)s->count)) {
        *end = stream_last_sequence(v->skips, v->end);
        verdict = reject_unless_dependent(s, REJECTED_END);
    }
    if (verdict == ACCEPTED && s->wanted.last_id != NULL)
        verdict = check_last_id(s, v);
    if (verdict == ACCEPTED && v->config != NULL && v->config->discard != TOPIC_DISCARD_OLD)
        verdict = check_limits(s, v, t);
    if (verdict == ACCEPTED)
        note_accepted(s, v, t);
    return verdict;
}

/* ---- the batch ---- */

static void put_verdict(struct append_screen *result, int verdict, int64_t end)
{
    bytes_put_u8(&result->verdicts, (uint8_t)verdict);
    bytes_append(&result->ends, &end, sizeof end);
}

static void finish(struct screen *s)
{
    struct append_screen *result = s->result;
    size_t count = (size_t)s->records.header.record_count;
    while (result->verdicts.size < count)
        put_verdict(result, DEFERRED, -1);
    if (s->count == count) {
        bytes_clear(&result->verdicts);
        bytes_clear(&result->ends);
    }
    result->is_done = true;
}

bool screen_step(struct screen *s, const struct screen_view *view)
{
    if (!s->has_record) {
        if (batch_reader_next(&s->records, &s->record) != 1) {
            finish(s);
            return true;
        }
        if (view->config != NULL) {
            stream_record_of(&s->record, view->topic, &s->derived);
            s->size = stream_record_size(&s->derived, view->config->counts_as_memory);
        }
        s->wanted = stream_conditions_next(&s->conditions);
    }
    int64_t end = -1;
    int verdict = decide(s, view, &end);
    s->has_record = verdict == NOT_IN_MEMORY;
    if (verdict == DEFERRED)
        finish(s);
    else if (!s->has_record)
        put_verdict(s->result, verdict, end);
    return !s->has_record;
}

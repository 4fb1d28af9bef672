/* The work of a call. With filters, it first visits the subjects that begin like one of them. That gives the
 * result, or else the range of offsets in which it then visits the messages.
 *
 *   START --> SUBJECTS --> KEPT (a purge passes its last messages) --> MESSAGES --> DONE
 *
 * Any phase may be left out. Each step visits one subject or message. */
#include "node/queue/stream/index_internal.h"

#include "proto/util/minmax.h"
#include <stdlib.h>

enum {
    PROBED_MESSAGES =
        32, /* A wildcard often matches a nearby message, which saves the visit of its subjects. */
    SORTED_OFFSETS_MAX = 4096,
    MERGED_SUBJECTS = 16384, /* With more, a visit of all messages is likely to be cheaper. */
    VISITS_PER_PAGE = 16 * MERGED_SUBJECTS,
    FILTER_BYTE_COST = 4, /* As in pace.h. */
};

#define FOR_EACH_FILTER(filter, s)                                                                           \
    for (const char *filter = (s)->request.filters;                                                          \
         filter < (s)->request.filters + (s)->request.filters_size; filter += strlen(filter) + 1)

static bool has_filters(const struct index_search *s)
{
    return s->request.filters_size > 0;
}

static bool matches(const struct index_search *s, const char *subject)
{
    FOR_EACH_FILTER (filter, s)
        if (subject_matches(filter, subject))
            return true;
    return !has_filters(s);
}

/* Returns the bytes with which every name that matches the filter begins. */
static struct tree_key prefix_of(const char *filter)
{
    for (const char *rest = filter; rest != NULL;) {
        struct subject_token token = subject_token_next(&rest);
        if (token.wildcard != 0)
            return (struct tree_key){filter, (size_t)(token.text - filter)};
    }
    return (struct tree_key){filter, strlen(filter) + 1};
}

static enum step finish(struct index_search *s, int status)
{
    s->phase = SEARCH_DONE;
    s->status = status;
    return STEP_TAKEN;
}

/* Ends the search with an error if the partition has too many removed runs to remove this message. */
static bool rejects_removal(struct stream_index *x, struct index_search *s, int64_t offset)
{
    if (offset == x->catalog.first_offset || partition_may_remove(x->partition, offset, offset + 1))
        return false;
    finish(s, s->has_removed ? ERR_OUTCOME_UNKNOWN : ERR_LIMIT_REACHED);
    return true;
}

static enum step finish_at(struct index_search *s, int64_t offset)
{
    s->result.offset = offset;
    return finish(s, offset >= 0 ? 0 : ERR_NOT_FOUND);
}

static bool is_page_full(const struct index_search *s, size_t item_size)
{
    return (s->request.limit > 0 && s->items >= s->request.limit) ||
           s->result.items.size + item_size > STREAM_ITEMS_BYTES_MAX;
}

static enum step put_offset(struct index_search *s, int64_t offset)
{
    if (is_page_full(s, 8)) {
        s->result.next_offset = offset;
        return finish(s, 0);
    }
    bytes_put_u64(&s->result.items, (uint64_t)offset);
    s->items++;
    return STEP_TAKEN;
}

/* Returns true if every offset from the first message on has a message, or was skipped. */
static bool is_dense(const struct stream_index *x)
{
    return x->catalog.messages == 0 ||
           x->catalog.messages ==
               (uint64_t)queue_log_distance(x->log, x->catalog.first_offset, x->end_offset);
}

static void note_change(struct stream_index *x, struct index_search *s, uint64_t count)
{
    s->has_removed = x->needs_entry = true;
    s->result.count += count;
}

/* ---- messages ---- */

static bool purge_message(struct stream_index *x, int64_t offset)
{
    x->is_purging = true;
    bool is_removed = index_remove(x, offset);
    x->is_purging = false;
    return is_removed;
}

static enum step purge_prefix(struct stream_index *x, struct index_search *s)
{
    const struct stream_catalog *c = &x->catalog;
    if (c->messages > 0 && s->high > c->first_offset) {
        note_change(x, s,
                    s->high == x->end_offset
                        ? c->messages
                        : (uint64_t)queue_log_distance(x->log, c->first_offset, s->high));
        index_remove_below(x, s->high);
    }
    return finish(s, 0);
}

static enum step pass_kept(struct stream_index *x, struct index_search *s)
{
    struct indexed_message m;
    if (!has_filters(s) && is_dense(x)) {
        s->high = skips_move(x->log->skips, s->high,
                             -(int64_t)min_u64(s->request.keep - s->items, (uint64_t)s->high));
        return purge_prefix(x, s);
    }
    if (s->items == s->request.keep) {
        s->phase = SEARCH_MESSAGES;
        return !has_filters(s) && s->high == x->end_offset ? purge_prefix(x, s) : STEP_TAKEN;
    }
    enum lookup lookup = stream_catalog_message_before(&x->catalog, s->high, &m);
    if (lookup == LOOKUP_PENDING)
        return STEP_BLOCKED;
    if (lookup == LOOKUP_NONE || m.offset < s->low)
        return finish(s, 0);
    bool is_match = matches(s, m.subject);
    s->high = is_match && s->is_literal ? m.previous + 1 : m.offset;
    s->items += is_match;
    return STEP_TAKEN;
}

static enum step list_deleted(struct index_search *s, enum lookup lookup, const struct indexed_message *m)
{
    if (s->low >= s->high)
        return finish(s, 0);
    int64_t offset = s->low++;
    return lookup == LOOKUP_FOUND && m->offset == offset ? STEP_TAKEN : put_offset(s, offset);
}

static enum step visit_message(struct stream_index *x, struct index_search *s)
{
    struct indexed_message m;
    enum stream_action action = s->request.action;
    s->low = offset_set_skip(x->log->skips, s->low);
    enum lookup lookup = stream_catalog_message_from(&x->catalog, s->low, &m);
    if (lookup == LOOKUP_PENDING)
        return STEP_BLOCKED;
    if (action == STREAM_DELETED)
        return list_deleted(s, lookup, &m);
    if (lookup == LOOKUP_NONE || m.offset >= s->high)
        return finish(s, action == STREAM_NEXT ? ERR_NOT_FOUND : 0);
    bool is_match = matches(s, m.subject);
    if (is_match && action == STREAM_PURGE && rejects_removal(x, s, m.offset))
        return STEP_TAKEN;
    if (is_match && action == STREAM_PURGE && !purge_message(x, m.offset))
        return STEP_BLOCKED;
    if (!is_match || !s->is_literal)
        s->low = m.offset + 1;
    else if (m.next >= 0)
        s->low = m.next;
    else
        s->low = INT64_MAX;
    if (!is_match)
        return STEP_TAKEN;
    if (action == STREAM_NEXT)
        return finish_at(s, m.offset);
    if (action == STREAM_PURGE)
        note_change(x, s, 1);
    s->result.count += action == STREAM_COUNT;
    return action == STREAM_LAST_OFFSETS && (m.next < 0 || m.next >= s->end) ? put_offset(s, m.offset)
                                                                             : STEP_TAKEN;
}

/* Visits every message until it has met each matching subject, and then only follows their links. */
static enum step list_match(struct stream_index *x, struct index_search *s)
{
    const int64_t head = offset_set_from(&s->heads, 0).first;
    struct indexed_message m = {.offset = INT64_MAX};
    if (!s->is_inexact && s->unlocated == 0)
        s->low = head;
    if (s->low < s->high && stream_catalog_message_from(&x->catalog, s->low, &m) == LOOKUP_PENDING)
        return STEP_BLOCKED;
    if (m.offset >= s->high || ++s->visits > VISITS_PER_PAGE) {
        s->result.next_offset = m.offset < s->high ? m.offset : -1;
        return finish(s, 0);
    }
    s->is_inexact |= head < m.offset; /* It was removed meanwhile, together with its link. */
    s->low = m.offset + 1;
    if (!matches(s, m.subject))
        return STEP_TAKEN;
    if (!s->is_inexact) {
        s->unlocated -= m.offset != head;
        offset_set_remove(&s->heads, 0, s->low);
        if (m.next >= 0)
            offset_set_add(&s->heads, m.next, m.next + 1);
    }
    return put_offset(s, m.offset);
}

/* ---- subjects ---- */

static int compare_offsets(const void *a, const void *b)
{
    return memcmp(a, b, 8);
}

static enum step leave_subjects(struct index_search *s)
{
    enum stream_action action = s->request.action;
    bool is_empty = s->low >= s->high;
    if (action == STREAM_LAST_OFFSETS && is_empty)
        bytes_clear(&s->result.items);
    if (action == STREAM_LAST || (action == STREAM_NEXT && is_empty))
        return finish_at(s, is_empty ? -1 : s->high - 1);
    if (action == STREAM_LAST_OFFSETS && !s->is_inexact && !is_empty)
        qsort(s->result.items.data, s->items, 8, compare_offsets);
    if (is_empty || action == STREAM_SUBJECTS ||
        (!s->is_inexact && action != STREAM_NEXT && action != STREAM_PURGE && action != STREAM_OFFSETS))
        return finish(s, 0);
    if (action == STREAM_NEXT) { /* A subject may have got its first message after its visit. */
        s->low = min_i64(s->low, max_i64(s->from, s->start_end_offset));
        s->high = INT64_MAX;
    }
    s->items = s->result.count = 0;
    bytes_clear(&s->result.items);
    s->phase = action == STREAM_PURGE ? SEARCH_KEPT : SEARCH_MESSAGES;
    return STEP_TAKEN;
}

static void list_subject(struct index_search *s, const struct indexed_subject *subject)
{
    size_t size = strlen(subject->name) + 1;
    if (s->result.count++ < s->request.skip || s->is_inexact)
        return;
    if ((s->is_inexact = is_page_full(s, size + 8)))
        return;
    bytes_append(&s->result.items, subject->name, size);
    bytes_put_u64(&s->result.items, subject->count);
    s->items++;
}

/* Returns false if the remaining subjects need no visit. */
static bool note_subject(struct index_search *s, const struct indexed_subject *subject)
{
    if (s->request.action == STREAM_SUBJECTS) {
        list_subject(s, subject);
        return true;
    }
    if (subject->last < s->from || subject->first >= s->end)
        return true;
    s->low = min_i64(s->low, max_i64(subject->first, s->from));
    s->high = max_i64(s->high, min_i64(subject->last + 1, s->end));
    if (s->request.action == STREAM_OFFSETS) {
        if (subject->first < s->from)
            s->unlocated++;
        else
            offset_set_add(&s->heads, subject->first, subject->first + 1);
    } else if (s->request.action != STREAM_LAST_OFFSETS) {
        s->is_inexact |= subject->first < s->from;
        s->result.count += s->request.action == STREAM_COUNT ? subject->count : 0;
    } else if (is_page_full(s, 8) || s->items == SORTED_OFFSETS_MAX) {
        s->is_inexact = true;
        s->low = s->from;
        s->high = s->end;
        return false;
    } else {
        s->is_inexact |= subject->last >= s->end;
        put_offset(s, subject->last);
    }
    return true;
}

static int compare_keys(struct tree_key a, struct tree_key b)
{
    int order = memcmp(a.data, b.data, min_size(a.size, b.size));
    return order != 0 ? order : (a.size > b.size) - (a.size < b.size);
}

/* Moves behind `name`, and on to the next prefix of a filter if none fits it. Returns false if there is none.
 */
static bool pass_name(struct index_search *s, const char *name)
{
    const struct tree_key own = {name, strlen(name) + 1};
    struct tree_key next = {0};
    bool has_prefix = !has_filters(s);
    FOR_EACH_FILTER (filter, s) {
        struct tree_key prefix = prefix_of(filter);
        has_prefix |= prefix.size < own.size && memcmp(prefix.data, name, prefix.size) == 0;
        if (compare_keys(prefix, own) > 0 && (next.data == NULL || compare_keys(prefix, next) < 0))
            next = prefix;
    }
    bytes_clear(&s->name);
    bytes_append(&s->name, has_prefix ? own.data : next.data, has_prefix ? own.size : next.size);
    if (has_prefix)
        bytes_put_u8(&s->name, 0);
    return s->name.size > 0;
}

static enum step visit_subject(struct stream_index *x, struct index_search *s)
{
    struct indexed_subject subject;
    enum lookup lookup =
        stream_catalog_subject_from(&x->catalog, (struct tree_key){s->name.data, s->name.size}, &subject);
    if (lookup == LOOKUP_PENDING)
        return STEP_BLOCKED;
    if (s->request.action == STREAM_OFFSETS &&
        (int64_t)++s->visits > min_i64(MERGED_SUBJECTS, s->end - s->from)) {
        s->is_inexact = true;
        s->low = s->from;
        s->high = s->end;
        return leave_subjects(s);
    }
    bool continues = lookup == LOOKUP_FOUND && (!matches(s, subject.name) || note_subject(s, &subject)) &&
                     pass_name(s, subject.name);
    return continues ? STEP_TAKEN : leave_subjects(s);
}

static enum step enter_subjects(struct index_search *s)
{
    s->low = INT64_MAX;
    s->high = 0;
    s->phase = SEARCH_SUBJECTS;
    pass_name(s, "");
    return STEP_TAKEN;
}

/* ---- the start ---- */

static enum step probe_last(struct stream_index *x, struct index_search *s)
{
    struct indexed_message m = {.offset = INT64_MAX};
    for (unsigned i = 0; i < PROBED_MESSAGES && !s->is_literal; i++) {
        enum lookup lookup = stream_catalog_message_before(&x->catalog, m.offset, &m);
        if (lookup == LOOKUP_PENDING)
            return STEP_BLOCKED;
        if (lookup == LOOKUP_NONE || matches(s, m.subject))
            return finish_at(s, lookup == LOOKUP_NONE ? -1 : m.offset);
    }
    return enter_subjects(s);
}

/* A reader continues behind its last message, which links to the next one of its subject. */
static enum step probe_next(struct stream_index *x, struct index_search *s)
{
    struct indexed_message m = {.offset = s->from - 2};
    for (unsigned i = 0; i < PROBED_MESSAGES; i++) {
        enum lookup lookup = stream_catalog_message_from(&x->catalog, m.offset + 1, &m);
        if (lookup == LOOKUP_PENDING)
            return STEP_BLOCKED;
        if (lookup == LOOKUP_NONE)
            return finish_at(s, -1);
        if ((m.offset >= s->from || s->is_literal) && matches(s, m.subject))
            return finish_at(s, m.offset >= s->from ? m.offset : m.next);
    }
    return enter_subjects(s);
}

static enum step visit_offset(struct stream_index *x, struct index_search *s)
{
    struct indexed_message m;
    int64_t offset = s->request.offset;
    enum lookup lookup = stream_catalog_message_from(&x->catalog, offset, &m);
    if (lookup == LOOKUP_PENDING)
        return STEP_BLOCKED;
    if (lookup == LOOKUP_NONE || m.offset != offset)
        return finish_at(s, -1);
    if (s->request.action == STREAM_DELETE) {
        if (rejects_removal(x, s, offset))
            return STEP_TAKEN;
        if (!index_remove(x, offset))
            return STEP_BLOCKED;
        if (s->request.erases)
            partition_erase(x->partition, offset, offset + 1);
        note_change(x, s, 1);
    }
    return finish_at(s, offset);
}

static enum step count_all(struct stream_index *x, struct index_search *s)
{
    const struct stream_catalog *c = &x->catalog;
    if (c->messages > 0 && s->from > c->first_offset && !is_dense(x)) {
        s->phase = SEARCH_MESSAGES;
        return STEP_TAKEN;
    }
    s->result.count = min_u64(c->messages, (uint64_t)queue_log_distance(x->log, s->from, x->end_offset));
    return finish(s, 0);
}

static void read_request(const struct stream_index *x, struct index_search *s)
{
    struct stream_request *r = &s->request;
    FOR_EACH_FILTER (filter, s)
        if (strcmp(filter, ">") == 0)
            r->filters_size = 0;
    s->is_literal = has_filters(s) && prefix_of(r->filters).size == r->filters_size;
    bool has_end =
        r->action == STREAM_OFFSETS || r->action == STREAM_LAST_OFFSETS || r->action == STREAM_PURGE;
    s->from = r->action == STREAM_LAST || r->action == STREAM_PURGE ? 0 : max_i64(r->offset, 0);
    s->end = has_end ? max_i64(min_i64(r->end_offset, x->end_offset), 0) : INT64_MAX;
    s->start_end_offset = x->end_offset;
    s->low = s->from;
    s->high = min_i64(s->end, x->end_offset);
    s->result.offset = s->result.next_offset = -1;
}

static enum step start(struct stream_index *x, struct index_search *s)
{
    read_request(x, s);
    switch (s->request.action) {
    case STREAM_GET:
    case STREAM_DELETE:
        return visit_offset(x, s);
    case STREAM_LAST:
        return probe_last(x, s);
    case STREAM_NEXT:
        return probe_next(x, s);
    case STREAM_COUNT:
        return has_filters(s) ? enter_subjects(s) : count_all(x, s);
    case STREAM_SUBJECTS:
    case STREAM_OFFSETS:
    case STREAM_LAST_OFFSETS:
        return enter_subjects(s);
    case STREAM_PURGE:
        s->phase = SEARCH_KEPT;
        return has_filters(s) ? enter_subjects(s) : STEP_TAKEN;
    case STREAM_DELETED:
        s->low = max_i64(s->low, x->catalog.first_offset);
        s->phase = is_dense(x) ? SEARCH_DONE : SEARCH_MESSAGES;
        return STEP_TAKEN;
    case STREAM_STATE:
        break;
    }
    return finish(s, 0);
}

static struct stream_state state_of(const struct stream_index *x)
{
    const struct stream_catalog *c = &x->catalog;
    int64_t end = stream_last_sequence(x->log->skips, x->end_offset),
            first = c->messages > 0 ? c->first_offset : end;
    return (struct stream_state){.messages = c->messages,
                                 .bytes = c->bytes,
                                 .subjects = c->subjects,
                                 .deleted = (uint64_t)queue_log_distance(x->log, first, end) - c->messages,
                                 .first_offset = first,
                                 .end_offset = end,
                                 .first_time_us = c->messages > 0 ? c->first_time_us : -1,
                                 .last_time_us = x->intake.last_time_us};
}

enum step index_search_step(struct stream_index *x, struct index_search *s)
{
    pace_charge(x->log->env, s->request.filters_size * FILTER_BYTE_COST);
    switch (s->phase) {
    case SEARCH_START:
        return start(x, s);
    case SEARCH_SUBJECTS:
        return visit_subject(x, s);
    case SEARCH_KEPT:
        return pass_kept(x, s);
    case SEARCH_MESSAGES:
        return s->request.action == STREAM_OFFSETS ? list_match(x, s) : visit_message(x, s);
    case SEARCH_DONE:
        break;
    }
    s->result.state = state_of(x);
    return STEP_IDLE;
}

void index_search_close(struct index_search *s)
{
    bytes_close(&s->name);
    offset_set_clear(&s->heads);
    bytes_close(&s->result.items);
    slice_unref(&s->result.batch);
}

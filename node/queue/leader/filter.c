/* Implements the filters of queues and scans. */
#include "node/queue/leader/filter.h"
#include "node/env/costly_job.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/selector/selector.h"
#include "proto/error.h"
#include "proto/queue/stream_record.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum {
    INLINE_COST_MAX = 2 * 1000 * 1000,
    PATTERN_COST = 20,
    /* Each pass examines the records at the cursors again, which must not use up the queue's turns. */
    REMEMBERED_COST_MIN = 5000,
    /* Each cursor and step of a pass waits at one record, and none may displace another's verdict. */
    VERDICTS = 2 * MESSAGE_PRIORITY_LEVELS,
};

/* Exists from the first costly record on. */
struct evaluator {
    struct costly_job job;
    struct filter *filter;
    struct leader *leader; /* NULL once the filter is destroyed. */
    bool is_running;
    struct record_run run; /* The worker owns these three fields. */
    struct slice encoded;
    bool matches;
    struct verdict {
        int64_t end_offset; /* The record's offset plus 1. */
        bool matches;
    } verdicts[VERDICTS];
    unsigned next_verdict;
};

struct filter {
    struct selector *selector;       /* NULL if the filter has only subjects. */
    struct queue_subjects *subjects; /* May be NULL. */
    char *topic;                     /* Set together with `subjects`. */
    struct evaluator *evaluator;
    struct shown_position origin;
};

int filter_create(enum selector_syntax syntax, const char *text, struct filter **filter, struct error *error)
{
    struct filter f = {0};
    bool has_text = text != NULL && *text != '\0';
    int status = has_text ? selector_compile_as(syntax, text, &f.selector, error) : 0;
    *filter = status == 0 && f.selector != NULL ? memory_dup(&f, sizeof(f)) : NULL;
    return status;
}

void filter_destroy(struct filter *f)
{
    if (f == NULL)
        return;
    struct evaluator *e = f->evaluator;
    if (e != NULL && e->is_running && !costly_job_try_stop(&e->job)) {
        e->leader = NULL;
        return;
    }
    if (e != NULL)
        slice_unref(&e->encoded);
    selector_destroy(f->selector);
    free(f->subjects);
    free(f->topic);
    free(e);
    free(f);
}

void filter_set_subjects(struct filter **filter, const char *subjects, const char *topic)
{
    if (*filter == NULL)
        *filter = memory_zalloc(sizeof(**filter));
    struct filter *f = *filter;
    free(f->subjects);
    free(f->topic);
    f->subjects = subjects != NULL ? memory_alloc(sizeof(*f->subjects)) : NULL;
    f->topic = subjects != NULL ? memory_strdup(topic) : NULL;
    if (subjects != NULL) {
        queue_subjects_parse(f->subjects, subjects);
    } else if (f->selector == NULL) {
        filter_destroy(f);
        *filter = NULL;
    }
}

const struct queue_subjects *filter_subjects(const struct filter *f)
{
    return f != NULL ? f->subjects : NULL;
}

bool filter_admits_subject(const struct filter *f, const struct record *record)
{
    if (filter_subjects(f) == NULL)
        return true;
    struct stream_record stored;
    stream_record_of(record, f->topic, &stored);
    return queue_subjects_match(f->subjects, stored.subject);
}

const struct selector *filter_selector(const struct filter *f)
{
    return f != NULL ? f->selector : NULL;
}

void filter_set_origin(struct filter *f, const struct shown_position *origin)
{
    if (f != NULL)
        f->origin = *origin;
}

static bool selects(const struct filter *f, const struct record *record)
{
    struct shown_position position = f->origin;
    position.offset += record->offset;
    return selector_matches_at(f->selector, record, &position);
}

static void remember(struct evaluator *e, int64_t offset, bool matches)
{
    e->verdicts[e->next_verdict++ % VERDICTS] = (struct verdict){offset + 1, matches};
}

static void evaluate(struct costly_job *job)
{
    struct evaluator *e = container_of(job, struct evaluator, job);
    struct run_reader reader = {0};
    struct record record;
    run_reader_start(&reader, &e->run, e->encoded.data, e->encoded.size);
    e->matches = run_reader_next(&reader, &record) == 1 && selects(e->filter, &record);
    run_reader_close(&reader);
}

static void on_evaluated(struct costly_job *job)
{
    struct evaluator *e = container_of(job, struct evaluator, job);
    e->is_running = false;
    slice_unref(&e->encoded);
    remember(e, e->run.first_offset, e->matches);
    if (e->leader != NULL)
        leader_wake(e->leader);
    else
        filter_destroy(e->filter);
}

static const struct verdict *find_verdict(struct filter *f, const struct cached_record *record)
{
    if (f->evaluator == NULL)
        f->evaluator = memory_zalloc(sizeof(*f->evaluator));
    for (unsigned i = 0; i < VERDICTS; i++)
        if (f->evaluator->verdicts[i].end_offset == record->run.first_offset + 1)
            return &f->evaluator->verdicts[i];
    return NULL;
}

static uint64_t cost_of(const struct filter *f, const struct cached_record *record)
{
    size_t other_bytes = record->encoded.size - record->facts.body_size;
    /* A header takes at least two bytes. Decoding costs about as much as one lookup. */
    return 4 * other_bytes + selector_cost(f->selector, (struct record_sizes){record->facts.body_size,
                                                                              other_bytes, other_bytes / 2});
}

static uint64_t remembered_cost_min(const struct env *env)
{
    return env_threshold(env, THRESHOLD_LOOP_WORK, REMEMBERED_COST_MIN, 0);
}

bool filter_prepare(struct filter *f, struct leader *l, uint32_t owner, const struct cached_record *record,
                    uint64_t *cost)
{
    struct env *env = l->log->env;
    if (filter_subjects(f) != NULL) /* Each pattern may have to find the end of the subject. */
        *cost += f->subjects->size +
                 f->subjects->count * (PATTERN_COST + (record->encoded.size - record->facts.body_size) / 16);
    uint64_t needed = filter_selector(f) != NULL ? cost_of(f, record) : 0;
    if (filter_selector(f) == NULL || (needed > remembered_cost_min(env) && find_verdict(f, record) != NULL))
        return true;
    /* The simulator sends some of its records, which are all cheap, to the workers. */
    if (needed <= env_threshold(env, THRESHOLD_LOOP_WORK, INLINE_COST_MAX,
                                record->run.first_offset % 8 != 0 ? INLINE_COST_MAX : 0) ||
        env_sabotaged(env, SABOTAGE_WORK_UNLIMITED)) {
        *cost += needed;
        return true;
    }
    struct evaluator *e = f->evaluator;
    if (e->is_running)
        return false;
    e->filter = f;
    e->leader = l;
    e->is_running = true;
    e->run = record->run;
    e->encoded = slice_ref(record->encoded);
    costly_job_start(env, &e->job, owner, needed, evaluate, on_evaluated);
    return false;
}

bool filter_matches(struct filter *f, struct leader *l, const struct cached_record *record)
{
    struct record decoded;
    if (filter_subjects(f) != NULL) {
        record_cache_decode(l->records, record, &decoded);
        if (!filter_admits_subject(f, &decoded))
            return false;
    }
    if (filter_selector(f) == NULL)
        return true;
    bool is_remembered = cost_of(f, record) > remembered_cost_min(l->log->env);
    const struct verdict *verdict = is_remembered ? find_verdict(f, record) : NULL;
    if (verdict != NULL)
        return verdict->matches;
    record_cache_decode(l->records, record, &decoded);
    bool matches = selects(f, &decoded);
    if (is_remembered)
        remember(f->evaluator, record->run.first_offset, matches);
    return matches;
}

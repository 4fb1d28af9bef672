/* Implements the filters of queues and scans. */
#include "node/queue/leader/filter.h"
#include "node/base/assert.h"
#include "node/env/costly_job.h"
#include "node/env/decode_pool.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/queue/leader/filter_schemas.h"
#include "node/selector/selector.h"
#include "proto/error.h"
#include "proto/queue/stream_record.h"
#include "proto/record.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>
#include <string.h>

enum {
    INLINE_COST_MAX = 2 * 1000 * 1000,
    PATTERN_COST = 20,
    /* What a decoding is expected to cost, and how much larger its JSON is expected to be. */
    DECODING_COST = 4000,
    DECODING_BYTE_COST = 40,
    DECODING_GROWTH = 2,
    INLINE_COMPILE_BYTES_MAX = 512 * 1024, /* As schema_unit_compile_memory counts them. */
    /* Each pass examines the records at the cursors again, which must not use up the queue's turns. */
    REMEMBERED_COST_MIN = 5000,
    /* Each cursor and step of a pass waits at one record, and none may displace another's verdict. */
    VERDICTS = 2 * MESSAGE_PRIORITY_LEVELS,
};

/* The decoder of one evaluation. */
struct decoding {
    struct content_decoder decoder;
    const struct selector *selector;
    struct found_schema schemas[CONTENT_PARTS];
    uint64_t cost, cost_max; /* Beyond the limit, the content is pending. */
};

/* A redrive can give an offset another content. */
struct record_id {
    int64_t end_offset; /* The record's offset plus 1. */
    int64_t reopened_ms;
};

/* Exists from the first record on that is costly or encoded. */
struct evaluator {
    struct costly_job job;
    struct decode_job decode_job; /* For an encoded record instead. */
    struct filter *filter;
    struct leader *leader; /* NULL once the filter is destroyed. */
    bool is_running;
    struct record_id running;
    uint64_t running_epoch;
    struct record_run run; /* The worker owns these four fields. */
    struct slice encoded;
    struct decoding decoding;
    struct selector_verdict result;

    struct verdict {
        struct record_id id;
        int32_t schema_id;
        uint8_t fault, part;
        bool matches;
    } verdicts[VERDICTS];
    unsigned next_verdict;
    int64_t verdicts_end;   /* No verdict has a higher `end_offset`. */
    uint64_t epoch;         /* That of filter_schemas_refresh, for the verdicts. */
    uint64_t decoding_cost; /* Of the latest record. It corrects the estimate for the next one. */
};

struct filter {
    struct selector *selector;       /* NULL if the filter has only subjects. */
    struct queue_subjects *subjects; /* May be NULL. */
    char *topic;                     /* Set together with `subjects`. */
    struct filter_schemas *schemas;  /* NULL unless the selector reads content. */
    uint64_t reported_epoch;
    bool must_decide;   /* filter_prepare has left the record to filter_decide. */
    uint64_t paid_cost; /* What the latter may spend on it. 0 leaves it to a worker. */
    struct evaluator *evaluator;
    struct shown_position origin;
};

static void close_decoding(struct decoding *d)
{
    for (enum content_part part = 0; part < CONTENT_PARTS; part++)
        schema_unit_unref(d->schemas[part].unit);
    *d = (struct decoding){0};
}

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
    filter_schemas_destroy(f->schemas);
    f->schemas = NULL;
    if (e != NULL && e->is_running && !costly_job_try_stop(&e->job) && !decode_job_try_stop(&e->decode_job)) {
        e->leader = NULL;
        return;
    }
    if (e != NULL) {
        slice_unref(&e->encoded);
        close_decoding(&e->decoding);
    }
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

static bool admits_subject(const struct filter *f, const struct record *record)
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

bool filter_reads_content(const struct filter *f)
{
    const struct selector *s = filter_selector(f);
    return s != NULL && (selector_reads(s, CONTENT_KEY) || selector_reads(s, CONTENT_VALUE));
}

void filter_bind(struct filter *f, struct leader *l, uint64_t queue_id, const Flotilla__FilterUser *user)
{
    if (filter_reads_content(f))
        f->schemas = filter_schemas_create(l, queue_id, user);
}

bool filter_take_change(struct filter *f)
{
    if (f == NULL || f->schemas == NULL)
        return false;
    const uint64_t previous = f->reported_epoch;
    f->reported_epoch = filter_schemas_refresh(f->schemas);
    return f->reported_epoch != previous;
}

/* ---- one evaluation ---- */

/* Returns the record without its headers, whose parsing a step must pay for. */
static struct record key_and_value_of(const struct cached_record *record)
{
    struct reader in;
    struct record_fields fields;
    reader_init(&in, record->encoded.data, record->encoded.size);
    ASSERT(record_read(&in, &fields));
    return (struct record){.key = fields.key,
                           .key_size = fields.key_size,
                           .value = fields.value,
                           .value_size = fields.value_size};
}

/* Returns the id of the schema that the selector needs for this part, or 0. */
static int32_t needed_id(const struct filter *f, const struct record *record, enum content_part part)
{
    return selector_reads(f->selector, part) ? content_schema_id(record, part) : 0;
}

static enum content_fault decode(struct content_decoder *decoder, enum content_part part,
                                 const unsigned char *data, size_t size, struct bytes *json)
{
    struct decoding *d = container_of(decoder, struct decoding, decoder);
    if (d->cost > d->cost_max)
        return CONTENT_PENDING;
    const int64_t limit = schema_decoding_steps(size),
                  steps = (int64_t)min_u64((uint64_t)limit, (d->cost_max - d->cost) / SCHEMA_STEP_COST);
    int64_t left = steps;
    const enum content_fault fault = found_schema_decode(&d->schemas[part], data, size, json, &left);
    d->cost +=
        (uint64_t)(steps - left) * SCHEMA_STEP_COST + selector_part_cost(d->selector, part, json->size);
    return (fault == CONTENT_TOO_LARGE && steps < limit) || d->cost > d->cost_max ? CONTENT_PENDING : fault;
}

static void open_decoding(struct decoding *d, struct filter *f, const struct record *record,
                          uint64_t cost_max)
{
    *d = (struct decoding){.decoder.decode = decode, .selector = f->selector, .cost_max = cost_max};
    if (f->schemas == NULL)
        return;
    d->decoder.promises = filter_schemas_promises(f->schemas);
    for (enum content_part part = 0; part < CONTENT_PARTS; part++)
        if (needed_id(f, record, part) != 0)
            d->schemas[part] = filter_schemas_find(f->schemas, needed_id(f, record, part));
}

static size_t compile_memory(const struct decoding *d)
{
    size_t bytes = 0;
    for (enum content_part part = 0; part < CONTENT_PARTS; part++)
        bytes += d->schemas[part].unit != NULL ? schema_unit_compile_memory(d->schemas[part].unit) : 0;
    return bytes;
}

static struct selector_verdict evaluate(const struct filter *f, const struct record *record,
                                        struct decoding *d)
{
    struct shown_position position = f->origin;
    position.offset += record->offset;
    return selector_judge(f->selector, record, &position, &d->decoder);
}

struct selector_verdict filter_verdict_now(struct filter *f, const struct record *record, uint64_t cost_max)
{
    struct selector_verdict verdict = {.matches = admits_subject(f, record)};
    if (!verdict.matches || filter_selector(f) == NULL)
        return verdict;
    if (f->schemas != NULL)
        (void)filter_schemas_refresh(f->schemas);
    struct decoding d;
    open_decoding(&d, f, record, cost_max);
    d.cost = selector_cost(f->selector, record_sizes_of(record));
    verdict = d.cost <= cost_max &&
                      compile_memory(&d) <= (cost_max >= INLINE_COST_MAX ? INLINE_COMPILE_BYTES_MAX : 0)
                  ? evaluate(f, record, &d)
                  : (struct selector_verdict){.problem.fault = CONTENT_PENDING};
    close_decoding(&d);
    return verdict;
}

/* ---- remembered verdicts ---- */

static struct record_id id_of(const struct cached_record *record)
{
    return (struct record_id){record->run.first_offset + 1,
                              record->is_reopened ? record->facts.timestamp_ms : 0};
}

static bool is_same(struct record_id a, struct record_id b)
{
    return a.end_offset == b.end_offset && a.reopened_ms == b.reopened_ms;
}

static void remember(struct evaluator *e, struct record_id id, struct selector_verdict v)
{
    e->verdicts[e->next_verdict++ % VERDICTS] = (struct verdict){
        id, v.problem.schema_id, (uint8_t)v.problem.fault, (uint8_t)v.problem.part, v.matches};
    e->verdicts_end = max_i64(e->verdicts_end, id.end_offset);
}

static const struct verdict *find_verdict(struct filter *f, const struct cached_record *record)
{
    if (f->evaluator == NULL)
        f->evaluator = memory_zalloc(sizeof(*f->evaluator));
    struct evaluator *e = f->evaluator;
    const uint64_t epoch = f->schemas != NULL ? filter_schemas_refresh(f->schemas) : 0;
    if (e->epoch != epoch) {
        e->epoch = epoch;
        memset(e->verdicts, 0, sizeof e->verdicts);
    }
    const struct record_id id = id_of(record);
    for (unsigned age = 1; age <= VERDICTS && id.end_offset <= e->verdicts_end; age++)
        if (is_same(e->verdicts[(e->next_verdict - age) % VERDICTS].id, id))
            return &e->verdicts[(e->next_verdict - age) % VERDICTS];
    return NULL;
}

/* ---- on a worker ---- */

static void evaluate_run(struct evaluator *e)
{
    struct run_reader reader = {0};
    struct record record;
    run_reader_start(&reader, &e->run, e->encoded.data, e->encoded.size);
    e->result = run_reader_next(&reader, &record) == 1 ? evaluate(e->filter, &record, &e->decoding)
                                                       : (struct selector_verdict){0};
    run_reader_close(&reader);
}

static void finish_run(struct evaluator *e)
{
    e->is_running = false;
    e->decoding_cost = e->decoding.cost;
    slice_unref(&e->encoded);
    close_decoding(&e->decoding);
    if (e->running_epoch == e->epoch)
        remember(e, e->running, e->result);
    if (e->leader != NULL)
        leader_wake(e->leader);
    else
        filter_destroy(e->filter);
}

static void evaluate_plain(struct costly_job *job)
{
    evaluate_run(container_of(job, struct evaluator, job));
}

static void on_plain_evaluated(struct costly_job *job)
{
    finish_run(container_of(job, struct evaluator, job));
}

/* A small job's limit also keeps a long evaluation from occupying its place. */
static void evaluate_encoded(struct decode_job *job)
{
    enum { SMALL_JOB_COST_MAX = 50 * 1000 * 1000 };
    struct evaluator *e = container_of(job, struct evaluator, decode_job);
    e->decoding.cost = 0;
    e->decoding.cost_max = job->max_bytes == SIZE_MAX ? UINT64_MAX : SMALL_JOB_COST_MAX;
    job->needs_more = compile_memory(&e->decoding) + DECODING_GROWTH * e->encoded.size > job->max_bytes;
    if (job->needs_more)
        return;
    evaluate_run(e);
    job->needs_more = e->result.problem.fault == CONTENT_PENDING;
}

static void on_encoded_evaluated(struct decode_job *job)
{
    finish_run(container_of(job, struct evaluator, decode_job));
}

/* The caller must then start one of the jobs. */
static struct evaluator *begin_run(struct filter *f, struct leader *l, const struct cached_record *record)
{
    const struct record parts = key_and_value_of(record);
    struct evaluator *e = f->evaluator;
    e->filter = f;
    e->leader = l;
    e->is_running = true;
    e->running = id_of(record);
    e->running_epoch = e->epoch;
    e->run = record->run;
    e->encoded = slice_ref(record->encoded);
    open_decoding(&e->decoding, f, &parts, UINT64_MAX);
    return e;
}

/* ---- steps ---- */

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

/* The simulator sends some of its records, which are all cheap, to the workers. */
static bool fits_loop(struct env *env, const struct cached_record *record, uint64_t cost)
{
    return cost <= env_threshold(env, THRESHOLD_LOOP_WORK, INLINE_COST_MAX,
                                 record->run.first_offset % 8 != 0 ? INLINE_COST_MAX : 0) ||
           env_sabotaged(env, SABOTAGE_WORK_UNLIMITED);
}

static bool is_encoded(const struct filter *f, const struct cached_record *record)
{
    if (f->schemas == NULL)
        return false;
    const struct record parts = key_and_value_of(record);
    return needed_id(f, &parts, CONTENT_KEY) != 0 || needed_id(f, &parts, CONTENT_VALUE) != 0;
}

/* Only the decoding shows its cost, so the step pays for an estimate, to which filter_decide then keeps. */
static bool prepare_encoded(struct filter *f, struct env *env, const struct cached_record *record,
                            uint64_t *cost)
{
    if (find_verdict(f, record) != NULL)
        return true;
    const struct evaluator *e = f->evaluator;
    if (e->is_running && is_same(e->running, id_of(record)))
        return false;
    const size_t size = record->encoded.size;
    const uint64_t stored = cost_of(f, record),
                   expected = DECODING_COST + DECODING_BYTE_COST * size + DECODING_GROWTH * stored;
    f->must_decide = true;
    f->paid_cost = fits_loop(env, record, stored + expected)
                       ? max_u64(expected, min_u64(2 * e->decoding_cost, INLINE_COST_MAX))
                       : 0;
    *cost += f->paid_cost > 0 ? stored + f->paid_cost : 0;
    return true;
}

bool filter_prepare(struct filter *f, struct leader *l, uint32_t owner, const struct cached_record *record,
                    uint64_t *cost)
{
    struct env *env = l->log->env;
    if (filter_subjects(f) != NULL) /* Each pattern may have to find the end of the subject. */
        *cost += f->subjects->size +
                 f->subjects->count * (PATTERN_COST + (record->encoded.size - record->facts.body_size) / 16);
    if (filter_selector(f) == NULL)
        return true;
    f->must_decide = false;
    if (is_encoded(f, record))
        return prepare_encoded(f, env, record, cost);
    const uint64_t needed = cost_of(f, record);
    if (needed > remembered_cost_min(env) && find_verdict(f, record) != NULL)
        return true;
    if (fits_loop(env, record, needed)) {
        *cost += needed;
        return true;
    }
    if (!f->evaluator->is_running)
        costly_job_start(env, &begin_run(f, l, record)->job, owner, needed, evaluate_plain,
                         on_plain_evaluated);
    return false;
}

bool filter_decide(struct filter *f, struct leader *l, uint32_t owner, const struct cached_record *record)
{
    if (f == NULL || !f->must_decide)
        return true;
    struct evaluator *e = f->evaluator;
    struct record parsed = key_and_value_of(record);
    struct decoding d;
    open_decoding(&d, f, &parsed, f->paid_cost);
    const bool has_schemas = (d.schemas[CONTENT_KEY].fault == CONTENT_READABLE &&
                              d.schemas[CONTENT_VALUE].fault == CONTENT_READABLE) ||
                             filter_schemas_are_current(f->schemas, record->run.first_offset);
    struct selector_verdict verdict = {.problem.fault = CONTENT_PENDING};
    if (has_schemas && f->paid_cost > 0 && compile_memory(&d) == 0) {
        record_cache_decode(l->records, record, &parsed);
        verdict = evaluate(f, &parsed, &d);
        e->decoding_cost = max_u64(d.cost, e->decoding_cost - e->decoding_cost / 8);
    }
    close_decoding(&d);
    if (verdict.problem.fault != CONTENT_PENDING) {
        remember(e, id_of(record), verdict);
        return true;
    }
    if (has_schemas && !e->is_running)
        decode_job_start(l->log->env, &begin_run(f, l, record)->decode_job, owner, evaluate_encoded,
                         on_encoded_evaluated);
    return false;
}

struct selector_verdict filter_verdict(struct filter *f, struct leader *l, const struct cached_record *record)
{
    if (f == NULL)
        return (struct selector_verdict){.matches = true};
    struct record parsed;
    if (f->subjects != NULL) {
        record_cache_decode(l->records, record, &parsed);
        const bool is_admitted = admits_subject(f, &parsed);
        if (!is_admitted || f->selector == NULL)
            return (struct selector_verdict){.matches = is_admitted};
    }
    const bool was_decided = is_encoded(f, record);
    const bool is_remembered = was_decided || cost_of(f, record) > remembered_cost_min(l->log->env);
    const struct verdict *v = is_remembered ? find_verdict(f, record) : NULL;
    if (v != NULL)
        return (struct selector_verdict){v->matches, {v->fault, v->part, v->schema_id}};
    ASSERT(!was_decided);
    record_cache_decode(l->records, record, &parsed);
    struct decoding d;
    open_decoding(&d, f, &parsed, 0);
    const struct selector_verdict verdict = evaluate(f, &parsed, &d);
    if (is_remembered)
        remember(f->evaluator, id_of(record), verdict);
    return verdict;
}

/* Tests compiled schemas against real resources: concurrent threads, their stacks, and the heap. */
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/schemas/schema_tables.h"
#include "node/cluster/schemas/compiler.h"
#include "proto/error.h"
#include "proto/util/thread.h"
#include <malloc.h>
#include <stdio.h>

#include "tests/runner/c_test.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define PROTO3       "syntax='proto3';"
#define RECORD       "{'type':'record','name':'R','fields':["

enum { THREADS = 4, CACHE_BYTES = 1 << 20, STEPS = 50 * 1000 * 1000 };

/* Stands for `head`, `count` times `open`, `middle`, `count` times `close`, and `tail`. In them, ' stands for
 * ", @ for the number of the repetition, and ~ for the next number. */
struct text {
    const char *head, *open, *middle, *close, *tail;
    unsigned count;
};

static void append(struct bytes *out, const char *part, unsigned number)
{
    char digits[16];
    for (; part != NULL && *part != '\0'; part++) {
        if (*part == '@' || *part == '~')
            bytes_append(out, digits, (size_t)sprintf(digits, "%u", number + (*part == '~')));
        else
            bytes_put_u8(out, (uint8_t)(*part == '\'' ? '"' : *part));
    }
}

static struct bytes expand(const struct text *t)
{
    struct bytes out = {0};
    append(&out, t->head, 0);
    for (unsigned i = 0; i < t->count; i++)
        append(&out, t->open, i);
    append(&out, t->middle, t->count);
    for (unsigned i = 0; i < t->count; i++)
        append(&out, t->close, i);
    append(&out, t->tail, t->count);
    return out;
}

static const struct schema_meta *store(struct metadata *m, enum schema_type type, const struct text *t)
{
    struct bytes text = expand(t);
    const struct schema_meta *stored =
        schema_tables_put(m->schemas, &(struct schema_meta){m->schemas->last_id + 1, type, (char *)text.data,
                                                            text.size, NULL, 0});
    bytes_close(&text);
    return stored;
}

/* ---- threads ---- */

struct job {
    const struct schema_format *format;
    struct schema_unit *unit, *twin;
    struct bytes json;
    pthread_barrier_t *start;
    pthread_t thread;
    const void *compiled;
    int status;
};

static void ignore_problem(void *data, const struct schema_problem *problem)
{
    (void)data, (void)problem;
}

/* Calls every function of the format. */
static void *run_job(void *data)
{
    struct job *j = data;
    const struct schema_format *f = j->format;
    struct schema_work work = {.steps_left = STEPS};
    struct bytes payload = {0}, out = {0};
    pthread_barrier_wait(j->start);
    const void *s = j->compiled = schema_unit_compile(j->unit, &work.problem);
    j->status = ERR_INVALID_SCHEMA;
    if (s == NULL)
        return NULL;
    f->print(s, &out);
    int compared = f->compare(s, schema_unit_compile(j->twin, &work.problem), ignore_problem, NULL, &work);
    int rc = f->from_json(s, NULL, (char *)j->json.data, j->json.size, &payload, &work);
    rc = rc != 0 ? rc : f->validate(s, payload.data, payload.size, &work);
    rc = rc != 0 ? rc : f->to_json(s, payload.data, payload.size, &out, &work);
    j->status = rc != 0 ? rc : compared;
    bytes_close(&payload);
    bytes_close(&out);
    return NULL;
}

struct workload {
    enum schema_type type;
    int status;
    struct text schema, json;
};

static void run_on_threads(const struct workload *w, unsigned count)
{
    struct metadata *m = metadata_create();
    const struct schema_meta *stored = store(m, w->type, &w->schema);
    pthread_barrier_t start;
    struct job jobs[THREADS], shared = {schema_format_of(w->type), schema_unit_create(m, stored),
                                        schema_unit_create(m, stored), expand(&w->json), .start = &start};
    pthread_barrier_init(&start, NULL, count);
    for (unsigned i = 0; i < count; i++) {
        jobs[i] = shared;
        assert_int_equal(thread_start(&jobs[i].thread, run_job, &jobs[i]), 0);
    }
    for (unsigned i = 0; i < count; i++)
        pthread_join(jobs[i].thread, NULL);
    for (unsigned i = 0; i < count; i++) {
        if (jobs[i].status != w->status)
            fail_msg("%s: %.80s", error_name(jobs[i].status), stored->text);
        assert_ptr_equal(jobs[i].compiled, jobs[0].compiled);
    }
    pthread_barrier_destroy(&start);
    schema_unit_unref(shared.unit);
    schema_unit_unref(shared.twin);
    bytes_close(&shared.json);
    metadata_destroy(m);
}

/* The build kind tsan turns a data race here into a failure. */
TEST(test_threads_share_one_compiled_schema)
{
    /* clang-format off */
    static const struct workload rows[] = {
        {SCHEMA_AVRO, 0,
         {.head = RECORD "{'name':'a','type':['null','R']},{'name':'m','type':{'type':'map','values':"
                  "{'type':'enum','name':'E','symbols':['X']}},'default':{'k':'X'}}]}"},
         {.head = "{'a':{'a':null}}"}},
        {SCHEMA_JSON, 0,
         {.head = "{'properties':{'a':{'$ref':'#'},'p':{'pattern':'^a+$'},'u':{'uniqueItems':true},"
                  "'e':{'enum':[{'x':[1]},2]},'c':{'const':['x']}}}"},
         {.head = "{'a':{'p':'aa','u':[1,2],'e':{'x':[1]},'c':['x']}}"}},
        {SCHEMA_PROTOBUF, 0,
         {.head = PROTO3 "import 'google/protobuf/timestamp.proto'; import 'confluent/meta.proto'; enum E {X=0;}"
                  "message M {google.protobuf.Timestamp sent_at=1; map<string,E> m=2;}"},
         {.head = "{'sentAt':'2020-01-01T00:00:00Z','m':{'k':'X'}}"}},
    };
    /* clang-format on */
    for (size_t i = 0; i < COUNT(rows); i++) {
        /* libprotobuf is not instrumented, so the sanitizer cannot see the guards of its static tables. */
        if (rows[i].type == SCHEMA_PROTOBUF)
            run_on_threads(&rows[i], 1);
        run_on_threads(&rows[i], THREADS);
    }
}

TEST(test_deepest_input_fits_the_stack)
{
    pthread_attr_t small; /* This has the effect of `ulimit -s 256`. */
    pthread_attr_init(&small);
    pthread_attr_setstacksize(&small, 256 << 10);
    assert_int_equal(pthread_setattr_default_np(&small), 0);
    pthread_attr_destroy(&small);
    /* clang-format off */
#define NESTED(depth) {"", "{'a':", "null", "}", "", depth}
    static const struct workload rows[] = {
        {SCHEMA_AVRO, 0, {.head = RECORD "{'name':'a','type':['null','R']}]}"}, NESTED(99)},
        {SCHEMA_AVRO, ERR_TOO_LARGE, {.head = RECORD "{'name':'a','type':['null','R']}]}"}, NESTED(2000)},
        {SCHEMA_AVRO, 0, {"", "['null',{'type':'map','values':", "'null'", "}]", "", 99}, NESTED(99)},
        {SCHEMA_AVRO, 0, {"{'type':'null','x':", "{'a':", "0", "}", "}", 2000}, NESTED(0)},
        {SCHEMA_JSON, 0, {"", "{'additionalProperties':", "{}", "}", "", 98}, NESTED(99)},
        {SCHEMA_JSON, ERR_TOO_LARGE, {"", "{'anyOf':[", "{'properties':{'a':{'$ref':'#'}}}", "]}", "", 40}, NESTED(99)},
        {SCHEMA_JSON, 0, {"{'pattern':'", "(", "a", ")", "'}", 240}, {.head = "'a'"}},
        /* A chain of definitions is deep although its text is flat. */
        {SCHEMA_JSON, ERR_TOO_LARGE,
         {"{'$ref':'#/$defs/0','$defs':{", "'@':{'items':{'$ref':'#/$defs/~'}},", "'@':{}}}", .count = 5000}, NESTED(0)},
        {SCHEMA_AVRO, 0,
         {"['null',{'type':'fixed','name':'R0','size':1}", ",{'type':'record','name':'R~','fields':[{'name':'a','type':'R@'}]}", "]", .count = 1000}, NESTED(0)},
        {SCHEMA_PROTOBUF, 0,
         {PROTO3 "import 'google/protobuf/descriptor.proto'; extend google.protobuf.FileOptions {M0 o=5000;} option (o)={a:{}};",
          "message M@ {M~ a=1;}", "message M@ {}", .count = 4900}, NESTED(99)},
        {SCHEMA_PROTOBUF, ERR_TOO_LARGE, {.head = PROTO3 "message M {M a=1;}"}, NESTED(2000)},
        {SCHEMA_PROTOBUF, 0, {PROTO3, "message M {", "", "}", "", 31}, {.head = "{}"}},
    };
    /* clang-format on */
    for (size_t i = 0; i < COUNT(rows); i++)
        run_on_threads(&rows[i], 1);
}

/* ---- memory ---- */

static size_t heap_bytes(void)
{
    struct mallinfo2 info = mallinfo2();
    return info.uordblks + info.hblkhd;
}

/* Returns the heap memory of a cache that copies of the schema have filled. */
static size_t measure_full_cache(enum schema_type type, const struct text *text)
{
    enum { COPIES = 110 };
    struct metrics metrics;
    struct schema_problem problem;
    struct metadata *m = metadata_create();
    metrics_init(&metrics);
    struct schema_compiler *compiler = schema_compiler_create(&metrics, CACHE_BYTES);
    for (unsigned i = 0; i < (text->count > 0 ? COPIES / 3 : COPIES); i++) {
        struct schema_unit *unit = schema_compiler_get(compiler, m, store(m, type, text));
        assert_non_null(schema_unit_compile(unit, &problem));
        schema_unit_unref(unit);
    }
    size_t bytes = heap_bytes();
    schema_compiler_destroy(compiler);
    bytes -= heap_bytes();
    metrics_close(&metrics);
    metadata_destroy(m);
    return bytes;
}

TEST(test_cache_stays_within_its_memory)
{
    /* clang-format off */
    static const struct {
        enum schema_type type;
        struct text text;
    } rows[] = {
        {SCHEMA_AVRO, {.head = "'int'"}},
        {SCHEMA_AVRO, {RECORD, "{'name':'field@','type':['null','string'],'default':null},", "{'name':'z','type':'int'}]}", .count = 30}},
        {SCHEMA_AVRO, {"{'type':'int','x':[", "{},", "{}]}", .count = 500}},
        {SCHEMA_JSON, {.head = "{}"}},
        {SCHEMA_JSON, {"{'properties':{", "'field@':{'type':'string','maxLength':9},", "'z':{}}}", .count = 30}},
        {SCHEMA_JSON, {"{'allOf':[", "{},", "{}]}", .count = 200}},
        {SCHEMA_JSON, {"{'x':[", "{},", "{}]}", .count = 500}},
        {SCHEMA_JSON, {"{'description':'", "some words", "'}", .count = 500}},
        {SCHEMA_JSON, {.head = "{'pattern':'(?:[ab]c){900}'}"}},
        {SCHEMA_PROTOBUF, {.head = PROTO3 "message M {}"}},
        {SCHEMA_PROTOBUF, {PROTO3 "message M {", "string field@ = ~;", "}", .count = 30}},
        {SCHEMA_PROTOBUF, {PROTO3 "message M {", "map<bool,M> f@=~;", "}", .count = 30}},
        {SCHEMA_PROTOBUF, {.head = PROTO3 "import 'confluent/meta.proto';"}},
    };
    /* clang-format on */
    for (size_t i = 0; i < COUNT(rows); i++) {
        size_t bytes = measure_full_cache(rows[i].type, &rows[i].text);
        if (bytes == 0)
            skip(); /* A sanitizer has replaced the allocator. */
        assert_in_range(bytes, CACHE_BYTES / 16, CACHE_BYTES);
    }
}

TEST(test_schema_that_needs_too_much_memory_is_rejected)
{
    run_on_threads(
        &(struct workload){SCHEMA_JSON, ERR_INVALID_SCHEMA,
                           .schema = {"{'allOf':[", "{'pattern':'(?:[ab]c){900}'},", "{}]}", .count = 1000}},
        1);
}

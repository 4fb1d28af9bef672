/* Tests the file of a pipe, its steps and its dry run. */
#include "client/cli/base/cli.h"
#include "client/cli/pipe/child.h"
#include "client/cli/pipe/dry_run.h"

#include <dlfcn.h>
#include <fcntl.h>
#include <glob.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/runner/c_test.h"

#define HEAD  "name: p\nfrom: {topic: in}\n"
#define STEPS HEAD "to: {topic: out}\nsteps:\n" /* The first step is on line 5. */
#define HEADER(name, value)                                                                                  \
    {                                                                                                        \
        name, sizeof(name) - 1, value, sizeof(value) - 1                                                     \
    }

static struct pipe_plan *plan;
static struct pipe_result result;
static char printed[8192];

struct capture {
    FILE *stream, *file;
    int saved;
};

static struct capture capture_begin(FILE *stream)
{
    fflush(stream);
    struct capture c = {stream, tmpfile(), dup(fileno(stream))};
    dup2(fileno(c.file), fileno(stream));
    return c;
}

static void capture_end(struct capture c)
{
    fflush(c.stream);
    dup2(c.saved, fileno(c.stream));
    close(c.saved);
    rewind(c.file);
    printed[fread(printed, 1, sizeof(printed) - 1, c.file)] = 0;
    fclose(c.file);
}

static void assert_contains(const char *text, const char *expected)
{
    if (strstr(text, expected) == NULL)
        fail_msg("expected \"%s\" in \"%s\"", expected, text);
}

static void try_load(const char *text)
{
    FILE *file = tmpfile();
    char path[32];
    fputs(text, file);
    fflush(file);
    snprintf(path, sizeof(path), "/proc/self/fd/%d", fileno(file));
    pipe_plan_destroy(plan);
    struct capture c = capture_begin(stderr);
    plan = pipe_plan_load(path);
    capture_end(c);
    fclose(file);
}

static void load(const char *text)
{
    try_load(text);
    assert_string_equal(printed, "");
}

static void describe(FILE *out, const struct pipe_output *o)
{
    const struct pipe_message *m = &o->message;
    if (o->to != NULL)
        fprintf(out, "%s ", o->to->name);
    else
        fprintf(out, "(%s %s %u) ", o->part.group, o->part.id, o->part.count);
    if (m->key != NULL)
        fprintf(out, "key=%.*s ", (int)m->key_size, (const char *)m->key);
    for (const struct flotilla_header *h = m->headers; h < m->headers + m->header_count; h++)
        fprintf(out, "%.*s=%.*s ", (int)h->key_size, h->key, (int)h->value_size, (const char *)h->value);
    if (m->value != NULL)
        fwrite(m->value, 1, m->value_size, out);
    fputs(m->value != NULL ? ";" : "tombstone;", out);
}

/* Returns a description of the outputs, or the error. */
static const char *run_with(const char *key, const char *value, const struct flotilla_header *headers,
                            size_t count)
{
    struct pipe_message m = {key, key ? strlen(key) : 0, value, value ? strlen(value) : 0, headers, count,
                             1234};
    if (!pipe_steps_run(plan->steps, &m, "3/812", &result)) {
        assert_int_equal(result.count, 0);
        return result.error;
    }
    printed[0] = 0;
    FILE *out = fmemopen(printed, sizeof(printed), "w");
    for (size_t i = 0; i < result.count; i++)
        describe(out, &result.outputs[i]);
    fclose(out);
    return printed;
}

static const char *run(const char *value)
{
    return run_with(NULL, value, NULL, 0);
}

static pid_t child_pid(void)
{
    char path[64];
    int pid = 0;
    glob_t found;
    assert_int_equal(glob("/proc/[0-9]*/stat", 0, NULL, &found), 0);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        int candidate, parent;
        FILE *file = fopen(found.gl_pathv[i], "r");
        if (file == NULL)
            continue;
        if (fscanf(file, "%d (%63[^)]) %*c %d", &candidate, path, &parent) == 3 && parent == getpid() &&
            strcmp(path, "flotilla-jq") == 0)
            pid = candidate;
        fclose(file);
    }
    globfree(&found);
    return pid;
}

TEST(test_crash_of_jq_fails_only_its_message)
{
    /* Every version of libjq overflows its stack when it compares such values. The stack is small, because
     * values that overflow the usual one can exceed the limit on CPU time while they are built. */
    struct rlimit usual;
    assert_int_equal(getrlimit(RLIMIT_STACK, &usual), 0);
    assert_int_equal(setrlimit(RLIMIT_STACK, &(struct rlimit){1 << 20, usual.rlim_max}), 0);
    load(STEPS
         "- filter: true\n- transform: '[(0, 1) as $v | reduce range(.) as $i ($v; [.])] | .[0] < .[1]'");
    assert_string_equal(run("2"), "out true;");
    assert_contains(run("50000"), "transform on line 6: ");
    assert_int_equal(setrlimit(RLIMIT_STACK, &usual), 0);
    if (strstr(result.error, "exited") == NULL) /* A sanitizer exits instead. */
        assert_contains(result.error, "jq crashed");
    assert_int_equal(result.status, 0);
    assert_string_equal(run("2"), "out true;");
}

TEST(test_exhausted_memory_fails_only_its_message)
{
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
    skip();
#endif
    load(STEPS "- transform: '(\"x\" * 1000000) as $s | [range(.) | $s + \"y\"] | length'");
    assert_contains(run("2000"), "transform on line 5: the expression exceeded 1024 MiB of memory");
    assert_string_equal(run("3"), "out 3;");
}

TEST(test_killed_child_costs_no_message)
{
    load(STEPS "- transform: . + 1");
    assert_string_equal(run("1"), "out 2;");
    pid_t first = child_pid();
    assert_true(first > 0);
    kill(first, SIGTERM);
    assert_string_equal(run("2"), "out 3;");
    assert_int_equal(child_pid(), first);
    kill(first, SIGKILL);
    assert_string_equal(run("3"), "out 4;");
    assert_int_not_equal(child_pid(), first);
    load(STEPS);
    assert_int_equal(child_pid(), 0);
}

TEST(test_child_inherits_no_descriptor_or_password)
{
    char path[64], environment[4096];
    int inheritable = fcntl(STDERR_FILENO, F_DUPFD, 50);
    setenv("FLOTILLA_PASSWORD", "secret", 1);
    load(STEPS "- filter: .");
    run("1");
    unsetenv("FLOTILLA_PASSWORD");
    close(inheritable);
    snprintf(path, sizeof(path), "/proc/%d/fd/%d", child_pid(), inheritable);
    assert_int_equal(access(path, F_OK), -1);
    snprintf(path, sizeof(path), "/proc/%d/environ", child_pid());
    FILE *file = fopen(path, "r");
    assert_non_null(file);
    assert_null(memmem(environment, fread(environment, 1, sizeof(environment), file), "secret", 6));
    fclose(file);
}

TEST(test_busy_child_ends_with_its_parent)
{
    load(STEPS "- filter: 'last(range(.))'");
    assert_int_equal(prctl(PR_SET_CHILD_SUBREAPER, 1), 0);
    fflush(stdout);
    pid_t parent = fork();
    if (parent == 0) {
        run("1");
        ualarm(100000, 0);
        run("1e15");
        _exit(1);
    }
    int status;
    assert_int_equal(waitpid(parent, &status, 0), parent);
    assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGALRM);
    assert_true(wait(&status) > 0);
    assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL);
}

TEST(test_mistakes_are_reported_with_their_lines)
{
    static const char *const cases[][2] = {
        {"", ":1: the file is empty"},
        {"a: [", "invalid YAML"},
        {"{}", "has no name"},
        {"name: p", "has no source"},
        {"name: a b", ":1: \"a b\" is not a pipe name"},
        {HEAD, "has no destination"},
        {HEAD "step: []", ":3: unknown key \"step\"; did you mean steps?"},
        {HEAD "name: q", ":3: name is already on line 1"},
        {HEAD "to: {topic: in}", ":3: in is the source"},
        {HEAD "dead-letter: {topic: in}", ":3: in is the source"},
        {HEAD "to: {topic: a, queue: b}", ":3: to needs either"},
        {HEAD "to: {topic: __consumer_offsets}", ":3: only the cluster"},
        {"name: p\nfrom: {queue: p.dead}", ":2: p.dead receives the dead letters"},
        {"from: {queue: q, start: end}", ":1: start applies only"},
        {STEPS "---\na: b", ":6: a second YAML document"},
        {STEPS "- translate: avro", ":5: translate takes json, or {schema: SUBJECT}"},
        {STEPS "- translate: {message-type: A}", ":5: translate takes json, or {schema: SUBJECT}"},
        {STEPS "- fliter: .a", ":5: unknown step \"fliter\"; did you mean filter?"},
        {STEPS "- filter: .a\n  key: .b", ":5: a step has exactly one key"},
        {STEPS "- transform: {a, b}", ":5: transform must be a jq expression"},
        {STEPS "- filter: .a >", ":5: invalid jq expression in filter: syntax error"},
        {STEPS "- key: |\n    .a |\n    nope", ":7: invalid jq expression in key: nope/0 is not defined\n"},
        {STEPS "- key: halt", ": halt is not available"},
        {STEPS "- key: input", ": input is not available"},
        {STEPS "- key: debug", ": debug is not available"},
        {STEPS "- key: env.HOME", ": env is not available"},
        {STEPS "- key: $ENV.HOME", ": $ENV is not available"},
        {STEPS "- key: import \"a\" as a; .", "modules are not available"},
        {STEPS "- route: []", ":5: route needs rules"},
        {STEPS "- route: [{topic: a}]", ":5: a rule needs when"},
        {STEPS "- route: [{topic: in}]", ":5: in is the source"},
        {STEPS "- route: []\n- key: .a", ":6: the route on line 5 must be the last"},
        {STEPS "- aggregate: {}\n- aggregate: {}", ":6: a pipe has at most one"},
        {STEPS "- aggregate: {count: -1}", ":5: count must be"},
        {STEPS "- aggregate: {count: 10001}", ":5: count must be"},
        {STEPS "- aggregate: {timeout: soon}", ":5: timeout must be"},
        {STEPS "- aggregate: {timeout: 30}", ":5: timeout must be a duration with a unit"},
    };
    for (size_t i = 0; i < CLI_COUNT(cases); i++) {
        try_load(cases[i][0]);
        assert_contains(printed, cases[i][1]);
        assert_null(plan);
    }
}

TEST(test_plan_has_the_settings_of_its_file)
{
    load("name: p\nfrom: {topic: a, start: end}\nto: {queue: a}\nsteps: [aggregate: {timeout: 2s, remember: "
         "1m}]");
    assert_true(plan->starts_at_end);
    assert_string_equal(plan->dead_letter.name, "p.dead");
    assert_int_equal(plan->destinations[0].kind, PIPE_QUEUE);
    assert_int_equal(plan->aggregate.timeout_ms, 2000);
    assert_int_equal(plan->aggregate.remember_ms, 60000);
}

TEST(test_unchanged_value_keeps_its_bytes)
{
    load(STEPS);
    assert_string_equal(run("\xff"), "out \xff;");
    load(STEPS "- transform: 'if .debug then .n = 2 else . end # comment'");
    assert_string_equal(run("{ \"n\": 1.10 }"), "out { \"n\": 1.10 };");
    assert_string_equal(run("{ \"debug\": 1 }"), "out {\"debug\":1,\"n\":2};");
    assert_string_equal(run(NULL), "out tombstone;");
}

TEST(test_filter_accepts_only_json)
{
    static const char *const invalid[] = {
        "",          "text", "nan",  "01",     "1.",       "+1",           "1 2",
        "[1,]",      "{",    "\"\\", "\"\t\"", "\"\xff\"", "\"\xc0\x80\"", "\"\xed\xa0\x80\"",
        "\"\xe2\x82"};
    load(STEPS "- filter: .");
    for (size_t i = 0; i < CLI_COUNT(invalid); i++)
        assert_contains(run(invalid[i]), "filter on line 5: the value is not JSON");
    assert_string_equal(run("[-0.5e+3, \"é€😀\\\"\\\\\"]"), "out [-0.5e+3, \"é€😀\\\"\\\\\"];");
    assert_string_equal(run("9007199254740993"), "out 9007199254740993;");
    assert_string_equal(run("false"), "");
    assert_string_equal(run(NULL), "");
}

TEST(test_transform_needs_exactly_one_result)
{
    load(STEPS "- transform: .[] + 1");
    assert_contains(run("[]"), "has no result");
    assert_contains(run("[1,2]"), "more than one result");
    assert_contains(run("[1,{}]"), "cannot be added");
    assert_string_equal(run("[1]"), "out 2;");
}

TEST(test_arguments_that_libjq_mishandles_are_rejected)
{
    load(STEPS "- transform: '. as [$format, $text] | 0 | strftime($format) | index($text)'");
    assert_contains(run("[null]"), "strftime needs a string");
    assert_contains(run("[\"%Y\",\"\"]"), "index cannot search");
    assert_string_equal(run("[\"%Y\",\"7\"]"), "out 2;");
}

TEST(test_endless_expression_fails_only_its_message)
{
    load(STEPS "- transform: 'reduce range(.) as $i (0; . + 1)'");
    assert_contains(run("1e15"), "CPU time");
    assert_string_equal(run("3"), "out 3;");
}

#define A "9007199254740993"
#define B "9007199254740992" /* The same double as A. */

static void expect_transform(const char *expression, const char *input, const char *expected)
{
    char file[1024];
    snprintf(file, sizeof(file), STEPS "- transform: '%s'", expression);
    load(file);
    assert_contains(run(input), expected);
}

TEST(test_number_that_is_not_computed_with_keeps_its_digits)
{
    expect_transform("{user}", "{\"user\":\"a\",\"time\":1700000000123456789}", "out {\"user\":\"a\"};");
    expect_transform("{b: .a, n: (.n + 1)}",
                     "{\"s\":\"\\\"1\",\"n\":1,\"t\":null,\"a\":[-" A ",1.10,1.000000000000000001]}",
                     "out {\"b\":[-" A ",1.10,1.000000000000000001],\"n\":2};");
    expect_transform("[tostring, \"\\(.)\", ([., 1] | tojson, join(\"-\"), @csv, length), type]", A,
                     "[\"" A "\",\"" A "\",\"[" A ",1]\",\"" A "-1\",\"" A ",1\",2,\"number\"]");
    expect_transform("[(.[0] | tonumber), (.[1] | fromjson), " A "]",
                     "[\"100000000000000000001\",\"[" A "]\"]", "[100000000000000000001,[" A "]," A "]");
    load(STEPS "- key: .");
    assert_contains(run("18446744073709551615"), "key=18446744073709551615 ");
}

TEST(test_different_long_numbers_are_never_equal)
{
    const char *ids = "[" A "," B "," A "]";
    expect_transform("[.[0] == .[1], .[0] == .[2], .[0] > .[1], .[1] == " A ", .[0] == " A ", "
                     "[.[0]] == [.[1]], {a: .[0]} <= {a: .[1]}, ([.[0]] | contains([" B "]))]",
                     ids, "[false,true,true,false,true,false,false,false]");
    expect_transform("[unique, min, . - [" A "], index(" B "), (map({id: .}) | group_by(.id) | map(length))]",
                     ids, "[[" B "," A "]," B ",[" B "],1,[1,2]]");
    expect_transform("sort", "[1.000000000000000001,1,-" B ",-" A ",0.999999999999999999]",
                     "[-" A ",-" B ",0.999999999999999999,1,1.000000000000000001]");
    expect_transform("[.[0] == .[1], .[2] == 1, .[3] == 0.1 + 0.2]",
                     "[" A ",900719925474099.30e1,1.0,0.30000000000000004]", "[true,true,true]");
}

TEST(test_computing_with_long_integer_fails)
{
    expect_transform(". + 1", A, "2^53");
    expect_transform("tonumber * 10", "\"" A "\"", "2^53");
    assert_contains(run("1e308"), "infinite");
    assert_string_equal(run("1.5"), "out 15;");
    expect_transform(". / 1000000000000000000", "5e17", "out 0.5;");
    if (dlsym(RTLD_DEFAULT, "jv_number_has_literal") != NULL) /* libjq 1.7 */
        return;
    expect_transform("try (. % 2) catch 0", A, "computes with an integer of 2^53");
    expect_transform("[.] | add + 0 | tostring", A, "computes with an integer of 2^53");
    expect_transform(". + 2 | tostring", "9007199254740991", "computes an integer of 2^53");
    expect_transform(". == -" B, "-" A, "computes an integer of 2^53");
    expect_transform("tonumber | tostring", "\"0100000000000000000001\"", "2^53");
    try_load(STEPS "- filter: " A " == " B);
    assert_contains(printed, "would round a constant");
}

TEST(test_expression_sees_the_current_variables)
{
    const struct flotilla_header headers[] = {HEADER("a", "1"), HEADER("flotilla-ttl", "5"),
                                              HEADER("b", "\xff")};
    load(STEPS "- key: $key + .\n- transform: '[$key, $headers, $timestamp]'");
    assert_string_equal(run_with("k", "\"2\"", headers, 3),
                        "out key=k2 a=1 b=\xff [\"k2\",{\"a\":\"1\",\"flotilla-ttl\":\"5\"},1234];");
    assert_contains(run_with("\xff", "null", NULL, 0), "the key is not UTF-8");
    assert_contains(run("null"), "the key is null");
}

TEST(test_parts_are_numbered_across_splits_and_filters)
{
    const struct flotilla_header headers[] = {HEADER("message-id", "m"), HEADER("part", "9")};
    load(STEPS "- split: .[]\n- split: .[]\n- filter: . > 0");
    assert_string_equal(run_with(NULL, "[[5,0,6],[],[7]]", headers, 2),
                        "out message-id=m/0 part=0 parts=3 5;"
                        "out message-id=m/1 part=1 parts=3 6;"
                        "out message-id=m/2 part=2 parts=3 7;");
    assert_contains(run("[[1],2]"), "split on line 6: Cannot iterate");
    assert_contains(run(NULL), "is a tombstone");
}

TEST(test_outputs_are_limited)
{
    load(STEPS "- split: 'range(.[0]) as $n | reduce range(.[1]) as $i (\"x\" * 1024; [., .])'");
    assert_contains(run("[1,60]"), "larger than 16 MiB");
    assert_contains(run("[9,13]"), "larger than 64 MiB");
    assert_contains(run("[1,200]"), "levels deep");
    load(STEPS "- split: range(.)");
    assert_contains(run("1e15"), "more than 10000 outputs");
    run("10000");
    assert_int_equal(result.count, 10000);
}

TEST(test_first_matching_rule_wins)
{
    load(HEAD "steps:\n- route: [{when: . > 5, topic: a}, {when: . > 1, queue: b}, {when: . < 0, topic: a}]");
    assert_int_equal(plan->destination_count, 2);
    assert_string_equal(run("6"), "a 6;");
    assert_string_equal(run("2"), "b 2;");
    assert_contains(run("0"), "no rule matches");
    load(STEPS "- route: [{when: ., topic: a}]");
    assert_string_equal(run("true"), "a true;");
    assert_string_equal(run("false"), "out false;");
}

TEST(test_aggregate_step_describes_parts)
{
    const struct flotilla_header headers[] = {HEADER("message-id", "m"), HEADER("part", "1"),
                                              HEADER("parts", "4"), HEADER("correlation-id", "c")};
    load(STEPS "- aggregate: {by: key}");
    assert_contains(run_with("k", "1", headers, 0), "(k 3/812 0)");
    assert_contains(run_with("k", "1", headers, 1), "(k m 0)");
    assert_contains(run_with("k", "1", headers, 3), "(k 1 4)");
    assert_contains(run_with("k", "x", headers, 3), "not JSON");
    assert_contains(run("1"), "the key is missing");
    load(STEPS "- aggregate: {by: correlation-id, part: first, count: last}");
    assert_contains(run_with("k", "[7,2.0]", headers, 4), "(c 7 2)");
    assert_contains(run_with("k", "[7,2.5]", headers, 4), "the count must be");
    assert_contains(run("[7,2]"), "correlation-id is missing");
}

static int dry_run(const char *input, bool uses_json)
{
    FILE *in = tmpfile();
    fputs(input, in);
    rewind(in);
    struct capture c = capture_begin(stdout);
    int status = pipe_dry_run(plan, in, uses_json, uses_json);
    capture_end(c);
    fclose(in);
    return status;
}

TEST(test_dry_run_prints_aggregates_and_dead_letters)
{
    load(STEPS "- key: .\n- aggregate: {count: 2}\n- transform: '[.complete, .parts]'");
    assert_int_equal(dry_run("1\n2\nx\n1", false), CLI_OK);
    assert_contains(printed, "line 3 -> queue p.dead (dead letter)\n  error: key on line 5");
    assert_contains(printed, "line 4 -> topic out\n  key: 1\n");
    assert_contains(printed, "  value: [true,[1,1]]\ntimeout -> topic out\n  key: 2\n");
    assert_contains(printed, "  value: [false,[2]]\n");
    load(STEPS);
    assert_int_equal(dry_run("{\"key\":\"k\",\"value\":null,\"timestamp\":5}\nx\n", true), CLI_FAILED);
    assert_string_equal(
        printed,
        "{\"line\":1,\"topic\":\"out\",\"timestamp\":5,\"key\":\"k\",\"value\":null,\"headers\":[]}\n");
}

static void preview(const char *value)
{
    struct pipe_message m = {.value = value, .value_size = strlen(value), .timestamp_ms = 1234};
    assert_true(pipe_steps_preview(plan->steps, &m, "3/812"));
}

TEST(test_announced_message_gets_its_own_result)
{
    load(STEPS "- transform: 'last(range(.))'");
    assert_true(pipe_steps_begin_preview(plan->steps));
    preview("3");
    preview("4");
    assert_string_equal(run("2"), "out 1;");
    assert_string_equal(run("3"), "out 2;");
    assert_string_equal(run("5"), "out 4;");

    assert_true(pipe_steps_begin_preview(plan->steps));
    preview("7");
    preview("1e15");
    assert_string_equal(run("6"), "out 5;");
    assert_string_equal(run("7"), "out 6;");
    assert_contains(run("1e15"), "CPU time");
    assert_true(pipe_steps_begin_preview(plan->steps));
}

int main(int argc, char **argv)
{
    if (argc == 2 && strcmp(argv[1], CHILD_ARGUMENT) == 0)
        return pipe_steps_serve();
    int failed = test_main(argc, argv);
    pipe_plan_destroy(plan);
    return failed;
}

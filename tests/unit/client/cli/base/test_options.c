/* Tests option parsing, usage errors, the help text, and the formatting of numbers and tables. */
#include "client/cli/base/cli.h"
#include "client/cli/util/position.h"
#include "proto/util/units.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tests/runner/c_test.h"

static const struct cli_command command = {
    .name = "topic create",
    .arguments = "NAME",
    .summary = "Create a topic",
    .examples = "  flotilla topic create x",
    .run = NULL,
};

/* Redirects a stream to a temporary file, so a test can check the output. */
struct capture {
    FILE *stream;
    FILE *file;
    int saved;
};

static struct capture capture_begin(FILE *stream)
{
    struct capture c = {.stream = stream, .file = tmpfile()};
    assert_non_null(c.file);
    fflush(stream);
    c.saved = dup(fileno(stream));
    assert_true(dup2(fileno(c.file), fileno(stream)) >= 0);
    return c;
}

static void capture_end(struct capture *c, char *out, size_t size)
{
    fflush(c->stream);
    dup2(c->saved, fileno(c->stream));
    close(c->saved);
    rewind(c->file);
    out[fread(out, 1, size - 1, c->file)] = 0;
    fclose(c->file);
}

struct parsed {
    int status;
    bool flag;
    const char *text;
    int64_t number, size, duration;
    struct cli_list list;
    char **rest;
    int rest_count;
    char output[4096]; /* Captured stderr. */
    char help[4096];   /* Captured stdout. */
};

static struct parsed parse(char **arguments)
{
    struct parsed p = {.text = "standard", .number = 5, .size = 65536, .duration = 1500};
    const struct cli_option options[] = {
        {"flag", 'f', CLI_FLAG, &p.flag, NULL, "a flag", 0, 0},
        {"text", 't', CLI_TEXT, &p.text, "TEXT", "a text", 0, 0},
        {"partitions", 'p', CLI_NUMBER, &p.number, "N", "a number", 1, 100},
        {"size", 0, CLI_SIZE, &p.size, "SIZE", "a size whose description is too long to fit on a single line",
         1024, 1 << 20},
        {"wait", 0, CLI_DURATION, &p.duration, "TIME", "a duration", 0, 0},
        {"item", 'i', CLI_LIST, &p.list, "ITEM", "many", 0, 0},
    };
    char *argv[16] = {(char *)(uintptr_t) "create"};
    int argc = 1;
    for (; arguments[argc - 1] != NULL; argc++) {
        argv[argc] = arguments[argc - 1];
    }
    static char *kept[16]; /* Static, because the positional arguments must outlive this call. */
    memcpy(kept, argv, sizeof(kept));
    struct capture out = capture_begin(stdout), err = capture_begin(stderr);
    p.status = cli_parse(&command, options, CLI_COUNT(options), argc, kept, &p.rest, 1, &p.rest_count, 2);
    capture_end(&err, p.output, sizeof(p.output));
    capture_end(&out, p.help, sizeof(p.help));
    return p;
}

#define PARSE(...) parse((char *[]){__VA_ARGS__, NULL})

static void assert_rejected(struct parsed p, const char *expected)
{
    cli_list_free(&p.list);
    assert_int_equal(p.status, CLI_USAGE);
    assert_non_null(strstr(p.output, "flotilla topic create:"));
    if (strstr(p.output, expected) == NULL) {
        fail_msg("no \"%s\" in: %s", expected, p.output);
    }
}

TEST(test_duration_with_unit_is_converted_to_ms)
{
    static const struct {
        const char *text;
        int64_t ms;
    } cases[] = {{"250ms", 250},  {"10s", 10000},    {"0.5s", 500},  {"5m", 300000}, {"5min", 300000},
                 {"2h", 7200000}, {"7d", 604800000}, {"1000", 1000}, {"5 s", 5000},  {"5x", -1},
                 {"-5s", -1},     {"s", -1},         {"", -1},       {"1M", -1},     {"1MS", 1}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        int64_t ms = -1;
        if (units_parse_duration(cases[i].text, &ms) != (cases[i].ms >= 0) || ms != cases[i].ms) {
            fail_msg("\"%s\" gives %lld", cases[i].text, (long long)ms);
        }
    }
}

TEST(test_options_of_every_kind_are_parsed)
{
    struct parsed p = PARSE("--flag", "name", "--text=a=b", "-p", "7", "--size", "2KiB", "--wait", "2s", "-i",
                            "one", "--item", "two");
    assert_int_equal(p.status, CLI_OK);
    assert_true(p.flag);
    assert_string_equal(p.text, "a=b");
    assert_int_equal(p.number, 7);
    assert_int_equal(p.size, 2048);
    assert_int_equal(p.duration, 2000);
    assert_int_equal(p.list.count, 2);
    assert_string_equal(p.list.items[1], "two");
    assert_int_equal(p.rest_count, 1);
    assert_string_equal(p.rest[0], "name");
    assert_string_equal(p.output, "");
    cli_list_free(&p.list);
}

TEST(test_omitted_options_keep_defaults)
{
    struct parsed p = PARSE("name", "--", "--flag");
    assert_int_equal(p.status, CLI_OK);
    assert_false(p.flag);
    assert_string_equal(p.text, "standard");
    assert_int_equal(p.number, 5);
    assert_int_equal(p.rest_count, 2);
    assert_string_equal(p.rest[1], "--flag");
}

TEST(test_invalid_options_are_rejected_with_reason)
{
    assert_rejected(PARSE("x", "--partitoins", "3"),
                    "unknown option --partitoins; did you mean --partitions?");
    assert_rejected(PARSE("x", "--partitoins=3"), "did you mean --partitions?");
    assert_rejected(PARSE("x", "--zzzzzzzz"), "`flotilla topic create --help-all` lists the options");
    assert_rejected(PARSE("x", "-q"), "unknown option -q");
    assert_rejected(PARSE("x", "--partitions", "0"), "--partitions 0 is out of range: 1 to 100");
    assert_rejected(PARSE("x", "--partitions", "101"), "out of range");
    assert_rejected(PARSE("x", "--partitions", "3x"), "takes an integer, not \"3x\"");
    assert_rejected(PARSE("x", "--partitions", "99999999999999999999"), "takes an integer");
    assert_rejected(PARSE("x", "--size", "1MB/s"), "takes a size such as");
    assert_rejected(PARSE("x", "--size", "2GiB"), "out of range");
    assert_rejected(PARSE("x", "--part", "3"), "unknown option --part; did you mean --partitions?");
    assert_rejected(PARSE("--fla", "x"), "unknown option --fla; did you mean --flag?");
    assert_rejected(PARSE("x", "--wait", "30"), "takes a duration such as");
    assert_rejected(PARSE("x", "--wait", "soon"), "takes a duration such as");
    assert_rejected(PARSE("x", "--partitions"), "--partitions needs a value");
    assert_rejected(PARSE("x", "--flag=yes"), "--flag takes no value");
    assert_rejected(PARSE("--flag"), "missing argument. Usage: flotilla topic create NAME");
    assert_rejected(PARSE("a", "b", "c"), "too many arguments");
}

TEST(test_help_shows_usage_and_defaults_within_80_columns)
{
    static const char *const shown[] = {"Create a topic",
                                        "Usage: flotilla topic create [OPTIONS] NAME",
                                        "-p, --partitions N",
                                        "[5]",
                                        "[64KiB]",
                                        "[1500ms]",
                                        "[standard]",
                                        "Examples:\n  flotilla topic create x"};
    struct parsed p = PARSE("--help");
    assert_int_equal(p.status, CLI_DONE);
    for (size_t i = 0; i < sizeof(shown) / sizeof(shown[0]); i++) {
        if (strstr(p.help, shown[i]) == NULL) {
            fail_msg("no \"%s\" in: %s", shown[i], p.help);
        }
    }
    for (const char *line = p.help; *line != 0; line += strspn(line, "\n")) {
        size_t length = strcspn(line, "\n");
        if (length > 80) {
            fail_msg("wider than a terminal: %.*s", (int)length, line);
        }
        line += length;
    }
}

TEST(test_counts_and_sizes_are_formatted_readably)
{
    char text[32];
    assert_string_equal(cli_count(text, sizeof(text), 0), "0");
    assert_string_equal(cli_count(text, sizeof(text), 999), "999");
    assert_string_equal(cli_count(text, sizeof(text), 1000), "1,000");
    assert_string_equal(cli_count(text, sizeof(text), 1234567), "1,234,567");
    assert_string_equal(cli_count(text, sizeof(text), UINT64_MAX), "18,446,744,073,709,551,615");
    assert_string_equal(cli_bytes(text, sizeof(text), 1023), "1023 B");
    assert_string_equal(cli_bytes(text, sizeof(text), 1536), "1.5 KiB");
    assert_string_equal(cli_bytes(text, sizeof(text), 1ull << 30), "1 GiB");
}

TEST(test_table_columns_are_aligned)
{
    static const char *const headings[] = {"NAME", "N", "LAST"};
    static const bool right[] = {false, true, false};
    char *text = NULL;
    size_t size = 0;
    FILE *out = open_memstream(&text, &size);
    struct cli_table *t = cli_table_create(headings, right, 3);
    for (int i = 0; i < 2; i++) {
        cli_table_cell(t, i == 0 ? "a" : "longer");
        cli_table_cell(t, "%d", i == 0 ? 7 : 1234);
        cli_table_cell(t, i == 0 ? "x" : "");
    }
    cli_table_print(t, out);
    cli_table_destroy(t);
    fclose(out);
    assert_string_equal(text, "NAME       N  LAST\n"
                              "a          7  x\n"
                              "longer  1234\n");
    free(text);
}

TEST(test_time_with_zone_is_converted_to_utc)
{
    static const char *const same[] = {"2026-03-01",
                                       "2026-03-01T00:00:00Z",
                                       "2026-03-01 00:00 UTC",
                                       "2026-03-01T05:45+05:45",
                                       "2026-02-28 20:30:00 -0330",
                                       "2026-03-01T14:00:00,000+14",
                                       "2026-02-28T23:30:00.0-00:30"};
    static const char *const invalid[] = {
        "2026-03-01T00:00+24:00",  "2026-03-01T00:00+01:60", "2026-03-01T00:00+1",     "2026-03-01T00:00+01:",
        "2026-03-01T00:00+01:000", "2026-03-01T00:00 IST",   "2026-02-29T00:00+01:00", "2026-03-01-10:00"};
    int64_t time_ms;
    for (size_t i = 0; i < CLI_COUNT(same); i++)
        if (!position_parse_time(same[i], &time_ms) || time_ms != INT64_C(1772323200000))
            fail_msg("%s", same[i]);
    for (size_t i = 0; i < CLI_COUNT(invalid); i++)
        if (position_parse_time(invalid[i], &time_ms))
            fail_msg("%s", invalid[i]);
}

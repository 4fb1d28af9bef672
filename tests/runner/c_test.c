/* Collects, selects and runs the tests of c_test.h. */
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { TESTS_MAX = 512, EXIT_USAGE = 2 };

/* The address of each is NULL if the program does not define it. */
extern const struct test_fixture test_file_fixture __attribute__((weak));
extern const struct test_fixture test_group_fixture __attribute__((weak));

static struct test_entry entries[TESTS_MAX];
static size_t entry_count;
static bool has_long_tests;

void test_register(const struct test_entry *entry)
{
    if (entry_count == TESTS_MAX) {
        fprintf(stderr, "a program can have at most %d tests\n", TESTS_MAX);
        exit(EXIT_FAILURE);
    }
    size_t i = entry_count++;
    for (; i > 0 && entries[i - 1].position > entry->position; i--)
        entries[i] = entries[i - 1];
    entries[i] = *entry;
    has_long_tests |= entry->is_long;
}

void test_add(struct CMUnitTest test)
{
    test_register(&(struct test_entry){.test = test, .position = INT_MAX});
}

static struct test_fixture fixture_or_none(const struct test_fixture *fixture)
{
    return fixture != NULL ? *fixture : (struct test_fixture){NULL, NULL};
}

static size_t select_tests(const char *pattern, bool is_long_run, struct CMUnitTest *selected)
{
    const struct test_fixture fixture = fixture_or_none(&test_file_fixture);
    size_t count = 0;

    for (size_t i = 0; i < entry_count; i++) {
        struct CMUnitTest test = entries[i].test;
        if (has_long_tests && entries[i].is_long != is_long_run)
            continue;
        if (fnmatch(pattern, test.name, 0) != 0)
            continue;
        if (entries[i].uses_file_fixture) {
            test.setup_func = fixture.set_up;
            test.teardown_func = fixture.tear_down;
        }
        selected[count++] = test;
    }
    return count;
}

int test_main(int argc, char **argv)
{
    static struct CMUnitTest selected[TESTS_MAX];
    const char *pattern = getenv("ONLY_TEST");
    bool lists = false, is_long_run = false;

    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--list") == 0) {
            lists = true;
        } else if (strcmp(argv[i], "--long") == 0) {
            is_long_run = true;
        } else if (argv[i][0] != '-' && i == argc - 1) {
            pattern = argv[i];
        } else {
            fprintf(stderr, "usage: %s [--list] [--long] [PATTERN]\n", argv[0]);
            return EXIT_USAGE;
        }
    }
    if (pattern == NULL || pattern[0] == '\0')
        pattern = "*";

    const size_t count = select_tests(pattern, is_long_run, selected);
    if (count == 0) {
        fprintf(stderr, "no test matches %s\n", pattern);
        return EXIT_FAILURE;
    }
    if (lists) {
        for (size_t i = 0; i < count; i++)
            puts(selected[i].name);
        return EXIT_SUCCESS;
    }

    /* cmocka returns the number of failures, and ctest would take an exit status of 77 for a skipped test. */
    const struct test_fixture group = fixture_or_none(&test_group_fixture);
    const int failures = _cmocka_run_group_tests("tests", selected, count, group.set_up, group.tear_down);
    return failures == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}

/* Defines C tests, which run under cmocka. A test registers itself, so a program needs no list and no main:
 *
 *     TEST_FIXTURE(set_up, tear_down);
 *
 *     TEST(test_append_to_full_disk_fails)
 *     {
 *         struct fixture *f = *state;
 *         assert_int_equal(append(f), ERR_NO_SPACE);
 *     }
 *
 * Tests run in the order of the file. Define them in the program's own file, because the linker drops an
 * unreferenced member of a static library. Every program takes these arguments:
 *
 *     PROGRAM [--list] [--long] [PATTERN]
 *
 * PATTERN, or else the variable ONLY_TEST, selects tests by name with the wildcards of the shell. A program
 * fails if it selects no test. --list prints the selected names and runs nothing. */
#ifndef TESTS_RUNNER_C_TEST_H
#define TESTS_RUNNER_C_TEST_H

#include <setjmp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

/* Starts the definition of a test, whose body can use cmocka's `void **state`. */
#define TEST(name) TEST_DEFINE(name, .test = {#name, name, NULL, NULL, NULL}, .uses_file_fixture = true)

/* Like TEST, but with a fixture that replaces the file's TEST_FIXTURE. Either function may be NULL. */
#define TEST_WITH(name, set_up, tear_down) TEST_WITH_STATE(name, set_up, tear_down, NULL)

/* Like TEST_WITH, and `*state` starts as the constant `initial`. */
#define TEST_WITH_STATE(name, set_up, tear_down, initial)                                                    \
    TEST_DEFINE(name, .test = {#name, name, set_up, tear_down, initial})

/* Like TEST and TEST_WITH, but the test runs only with --long, which omits the program's other tests. */
#define LONG_TEST(name)                                                                                      \
    TEST_DEFINE(name, .test = {#name, name, NULL, NULL, NULL}, .uses_file_fixture = true, .is_long = true)
#define LONG_TEST_WITH(name, set_up, tear_down)                                                              \
    TEST_DEFINE(name, .test = {#name, name, set_up, tear_down, NULL}, .is_long = true)

/* These two run one function several times, with different fixtures or states. Each TEST_CASE registers a run
 * under `label`, and TEST_FUNCTION starts the definition. A file can combine them in a macro of its own. */
#define TEST_CASE(label, function, set_up, tear_down, initial)                                               \
    static void function(void **state);                                                                      \
    TEST_REGISTER(__COUNTER__, .test = {label, function, set_up, tear_down, initial})
#define TEST_FUNCTION(name) static void name([[maybe_unused]] void **state)

/* Names the functions that run before and after each TEST and LONG_TEST. A program has at most one. */
#define TEST_FIXTURE(set_up, tear_down) const struct test_fixture test_file_fixture = {set_up, tear_down}

/* Names the functions that run once, before the first test and after the last. A program has at most one. */
#define GROUP_FIXTURE(set_up, tear_down) const struct test_fixture test_group_fixture = {set_up, tear_down}

/* Runs the tests that the arguments select, and returns the exit status. A program can define its own main,
 * which prepares something and then calls this function. If the program has used the arguments itself, it
 * passes 1 for `argc`. */
int test_main(int argc, char **argv);

/* Adds a test after the others. A main calls it for each row of a table that is known only at run time. */
void test_add(struct CMUnitTest test);

/* The rest is private to the macros. */

struct test_fixture {
    CMFixtureFunction set_up, tear_down;
};

struct test_entry {
    struct CMUnitTest test;
    bool uses_file_fixture, is_long;
    int position; /* Constructors run in no defined order. */
};

void test_register(const struct test_entry *entry);

#define TEST_DEFINE(name, ...)                                                                               \
    static void name(void **state);                                                                          \
    TEST_REGISTER(__COUNTER__, __VA_ARGS__);                                                                 \
    TEST_FUNCTION(name)

/* The extra level expands __COUNTER__ before it is pasted. */
#define TEST_REGISTER(number, ...) TEST_REGISTER_AT(number, __VA_ARGS__)
#define TEST_REGISTER_AT(number, ...)                                                                        \
    static const struct test_entry test_entry_##number;                                                      \
    __attribute__((constructor)) static void test_register_##number(void)                                    \
    {                                                                                                        \
        test_register(&test_entry_##number);                                                                 \
    }                                                                                                        \
    static const struct test_entry test_entry_##number = {.position = number, __VA_ARGS__}

#endif

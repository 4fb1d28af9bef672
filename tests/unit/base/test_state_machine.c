/* Tests that a state machine stops the process at a forbidden transition or a broken invariant. */
#include "node/base/assert.h"
#include "node/base/state_machine.h"
#include "proto/util/memory.h"
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/runner/c_test.h"

enum { OPENING, OPEN, CLOSED };

struct file {
    struct state_machine sm;
    int readers;
};

static void check_file(const struct state_machine *m)
{
    const struct file *f = container_of(m, const struct file, sm);
    ASSERT(sm_is_any(m, SM_BIT(OPENING) | SM_BIT(OPEN)) || f->readers == 0);
}

static const struct sm_state states[] = {
    [OPENING] = {"opening", SM_BIT(OPEN) | SM_BIT(CLOSED)},
    [OPEN] = {"open", SM_BIT(CLOSED)},
    [CLOSED] = {"closed", 0},
};
static const struct sm_type file_type = SM_TYPE("file", states, check_file);

/* Returns true if a file with this many readers aborts on its way through the two states. */
static bool aborts(int readers, unsigned first, unsigned second)
{
    int status;
    pid_t child = fork();
    if (child == 0) {
        signal(SIGABRT, SIG_DFL);
        setrlimit(RLIMIT_CORE, &(struct rlimit){0});
        close(STDERR_FILENO);
        struct file f = {.readers = readers};
        sm_init(&f.sm, &file_type);
        sm_move(&f.sm, first);
        sm_move(&f.sm, second);
        ASSERT(sm_is(&f.sm, second));
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    return WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT;
}

TEST(test_only_the_transitions_of_the_table_are_allowed)
{
    assert_false(aborts(0, OPEN, CLOSED));
    assert_true(aborts(0, CLOSED, OPEN));
    assert_true(aborts(0, OPEN, OPEN));
    assert_true(aborts(0, OPEN, CLOSED + 1));
}

TEST(test_broken_invariant_aborts)
{
    assert_true(aborts(1, OPEN, CLOSED));
}

TEST(test_dump_shows_the_last_transitions_once)
{
    char text[8192] = "", last[80];
    int ends[2];
    struct file f = {0};
    for (int i = 0; i < 100; i++) {
        sm_init(&f.sm, &file_type);
        sm_move(&f.sm, i < 99 ? CLOSED : OPEN);
    }

    assert_int_equal(pipe(ends), 0);
    sm_dump_recent(ends[1]);
    sm_dump_recent(ends[1]);
    ssize_t size = read(ends[0], text, sizeof text - 1);
    close(ends[0]);
    close(ends[1]);

    int last_size = snprintf(last, sizeof last, "0x%012lx file: opening -> open\n", (unsigned long)&f.sm);
    assert_string_equal(text + size - last_size, last);
    assert_ptr_equal(strstr(text, last), text + size - last_size);
    assert_non_null(strstr(text, "file: opening -> closed\n"));
}

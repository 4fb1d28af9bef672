/* Tests that each breach of the contract in async.h fails an assertion. */
#include "node/env/async.h"
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

static void deliver(struct async *a)
{
    (void)a;
}

static void complete_inside_cancel(struct async *a)
{
    async_complete(a, ERR_CANCELED);
}

/* The steps are (t)imeout, (b)egin, (s)ubmitted, (c)ancel and (d)one. */
static void run(const char *steps)
{
    static const struct async_type type = {.deliver = deliver, .cancel = complete_inside_cancel};
    struct async a = {0};
    for (; *steps != '\0'; steps++) {
        if (*steps == 't')
            a.timeout_ms = 1;
        else if (*steps == 'b')
            async_begin(&a, &type, NULL, NULL);
        else if (*steps == 's')
            async_submitted(&a);
        else if (*steps == 'c')
            async_cancel(&a);
        else
            async_complete(&a, 0);
    }
}

static bool aborts(const char *steps)
{
    int status;
    pid_t child = fork();
    if (child == 0) {
        signal(SIGABRT, SIG_DFL);
        setrlimit(RLIMIT_CORE, &(struct rlimit){0});
        close(STDERR_FILENO);
        run(steps);
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    return WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT;
}

static void test_breach_of_the_contract_aborts(void **state)
{
    (void)state;
    assert_false(aborts("cbsdcbsd"));
    assert_true(aborts("bd"));   /* Completed inside the submission. */
    assert_true(aborts("bsc"));  /* Completed inside the cancellation. */
    assert_true(aborts("bsdd")); /* Completed twice. */
    assert_true(aborts("bsb"));  /* Submitted twice. */
    assert_true(aborts("tb"));   /* A timeout that would be ignored. */
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_breach_of_the_contract_aborts)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}

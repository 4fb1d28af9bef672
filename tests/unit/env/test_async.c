/* Tests that each breach of the contract in async.h fails an assertion. */
#include "node/env/async.h"
#include <signal.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/runner/c_test.h"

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
            async_begin(&a, &type, NULL);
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

TEST(test_breach_of_the_contract_aborts)
{
    assert_false(aborts("cbsdcbsd"));
    assert_true(aborts("bd"));   /* Completed inside the submission. */
    assert_true(aborts("bsc"));  /* Completed inside the cancellation. */
    assert_true(aborts("bsdd")); /* Completed twice. */
    assert_true(aborts("bsb"));  /* Submitted twice. */
    assert_true(aborts("tb"));   /* A timeout that would be ignored. */
}

static struct error delivered;

static void keep_error(struct async *a)
{
    assert_int_equal(error_copy(&delivered, a->error), a->status);
}

TEST(test_callback_gets_the_error_of_its_own_submission)
{
    static const struct async_type type = {.deliver = keep_error};
    static const struct error cause = {ERR_IO, .may_quote_secret = true, .message = "cause"};
    struct async a = {0};

    async_begin(&a, &type, NULL);
    async_submitted(&a);
    async_explain(&a, "step %d", 1);
    async_explain(&a, "%s failed", a.error->message);
    async_complete(&a, ERR_TIMED_OUT);
    assert_string_equal(delivered.message, "step 1 failed");

    async_begin(&a, &type, NULL);
    async_submitted(&a);
    async_explain_with(&a, &cause);
    async_complete(&a, ERR_CORRUPT);
    assert_true(delivered.may_quote_secret);

    async_begin(&a, &type, NULL);
    async_submitted(&a);
    async_complete(&a, ERR_CANCELED);
    assert_false(delivered.may_quote_secret);
    assert_string_equal(error_describe(&delivered), error_text(ERR_CANCELED));
}

/* Tests the signal mask of new threads. */
#include "proto/util/thread.h"
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static void *read_signal_mask(void *data)
{
    pthread_sigmask(SIG_BLOCK, NULL, data);
    return NULL;
}

static void test_thread_start_blocks_signals_only_in_new_thread(void **state)
{
    (void)state;
    pthread_t thread;
    sigset_t inside, outside;
    assert_int_equal(thread_start(&thread, read_signal_mask, &inside), 0);
    assert_int_equal(pthread_join(thread, NULL), 0);
    assert_int_equal(sigismember(&inside, SIGTERM), 1);
    assert_int_equal(sigismember(&inside, SIGPIPE), 1);
    pthread_sigmask(SIG_BLOCK, NULL, &outside);
    assert_int_equal(sigismember(&outside, SIGTERM), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_thread_start_blocks_signals_only_in_new_thread),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}

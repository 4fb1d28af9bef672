#include "proto/util/thread.h"
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static void *look_at_mask(void *data)
{
    pthread_sigmask(SIG_BLOCK, NULL, data);
    return NULL;
}

static void a_thread_takes_no_signals_and_its_starter_still_does(void **state)
{
    (void)state;
    pthread_t thread;
    sigset_t inside, outside;
    assert_int_equal(thread_start(&thread, look_at_mask, &inside), 0);
    assert_int_equal(pthread_join(thread, NULL), 0);
    assert_int_equal(sigismember(&inside, SIGTERM), 1);
    assert_int_equal(sigismember(&inside, SIGPIPE), 1);
    pthread_sigmask(SIG_BLOCK, NULL, &outside);
    assert_int_equal(sigismember(&outside, SIGTERM), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_thread_takes_no_signals_and_its_starter_still_does),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}

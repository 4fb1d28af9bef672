/* Tests the signal mask of new threads. */
#include "proto/util/thread.h"
#include <signal.h>
#include <stdint.h>

#include "tests/runner/c_test.h"

static void *read_signal_mask(void *data)
{
    pthread_sigmask(SIG_BLOCK, NULL, data);
    return NULL;
}

TEST(test_thread_start_blocks_signals_only_in_new_thread)
{
    pthread_t thread;
    sigset_t inside, outside;
    assert_int_equal(thread_start(&thread, read_signal_mask, &inside), 0);
    assert_int_equal(pthread_join(thread, NULL), 0);
    assert_int_equal(sigismember(&inside, SIGTERM), 1);
    assert_int_equal(sigismember(&inside, SIGPIPE), 1);
    pthread_sigmask(SIG_BLOCK, NULL, &outside);
    assert_int_equal(sigismember(&outside, SIGTERM), 0);
}

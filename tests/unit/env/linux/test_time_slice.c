/* Tests the request for short scheduler time slices. */
#include "node/env/linux/env_posix.h"
#include <linux/sched.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <sys/utsname.h>
#include <unistd.h>

#define sched_param kernel_sched_param /* Avoids a conflict with the C library's definition. */
#include <linux/sched/types.h>
#undef sched_param

#include "tests/runner/c_test.h"

static bool kernel_supports_time_slices(void)
{
    struct utsname name;
    int major = 0, minor = 0;
    assert_int_equal(uname(&name), 0);
    return sscanf(name.release, "%d.%d", &major, &minor) == 2 && (major > 6 || (major == 6 && minor >= 12));
}

static struct sched_attr attributes_now(void)
{
    struct sched_attr attributes = {0};
    if (syscall(SYS_sched_getattr, 0, &attributes, sizeof(attributes), 0) != 0)
        skip(); /* Some sandboxes block this system call. */
    return attributes;
}

TEST(test_shortening_time_slice_keeps_policy_and_nice_value)
{
    struct sched_attr before = attributes_now();
    if (before.sched_policy != SCHED_NORMAL)
        skip();
    posix_shorten_time_slice();
    struct sched_attr after = attributes_now();
    assert_int_equal(after.sched_policy, before.sched_policy);
    assert_int_equal(after.sched_nice, before.sched_nice);
    if (kernel_supports_time_slices())
        assert_int_equal(after.sched_runtime, 100 * 1000);
}

TEST(test_time_slice_is_unchanged_under_batch_scheduling_policy)
{
    struct sched_attr batch = {.size = sizeof(batch), .sched_policy = SCHED_BATCH};
    batch.sched_nice = attributes_now().sched_nice;
    if (syscall(SYS_sched_setattr, 0, &batch, 0) != 0)
        skip();
    struct sched_attr before = attributes_now();
    posix_shorten_time_slice();
    assert_int_equal(attributes_now().sched_policy, SCHED_BATCH);
    assert_int_equal(attributes_now().sched_runtime, before.sched_runtime);
}

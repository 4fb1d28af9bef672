/* Requests short time slices from the Linux scheduler. */
#include "node/env/env_posix.h"
#include <linux/sched.h>
#include <sys/syscall.h>
#include <unistd.h>

#define sched_param kernel_sched_param /* Avoids a conflict with the C library's definition. */
#include <linux/sched/types.h>
#undef sched_param

enum { TIME_SLICE_NS = 100 * 1000 };

void posix_shorten_time_slice(void)
{
    struct sched_attr attributes = {0};
    if (syscall(SYS_sched_getattr, 0, &attributes, sizeof(attributes), 0) != 0 ||
        attributes.sched_policy != SCHED_NORMAL)
        return; /* Respect a scheduling policy that the operator has chosen. */
    attributes.sched_runtime = TIME_SLICE_NS;
    (void)syscall(SYS_sched_setattr, 0, &attributes, 0);
}

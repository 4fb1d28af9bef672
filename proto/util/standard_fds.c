/* Reserves the standard descriptors. See standard_fds.h. */
#include "proto/util/standard_fds.h"
#include <fcntl.h>
#include <unistd.h>

void standard_fds_reserve(void)
{
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
        if (fcntl(fd, F_GETFD) < 0) /* It is the lowest free number, which open returns. */
            (void)open("/dev/null", fd == STDIN_FILENO ? O_WRONLY : O_RDONLY);
    }
}

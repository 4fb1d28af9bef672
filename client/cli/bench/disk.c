/* Times synced appends to a temporary file. */
#include "client/cli/bench/disk.h"
#include "client/cli/base/cli.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int bench_scratch_file(const char *directory, uint64_t size)
{
    char path[4200];
    snprintf(path, sizeof(path), "%s/bench-XXXXXX", directory);
    int fd = mkostemp(path, O_CLOEXEC);
    if (fd >= 0) {
        unlink(path);
    }
    if (fd >= 0 && posix_fallocate(fd, 0, (off_t)size) != 0) {
        close(fd);
        fd = -1;
    }
    return fd;
}

bool bench_disk_latency(const char *directory, size_t size, unsigned count, struct samples *s)
{
    int fd = bench_scratch_file(directory, (uint64_t)size * (count + 1));
    char *data = malloc(size);
    bool ok = fd >= 0 && data != NULL;
    if (ok) {
        memset(data, 'x', size);
        ok = fsync(fd) == 0;
    }
    for (unsigned i = 0; ok && i < count; i++) {
        uint64_t started = cli_now_ns();
        ok = pwrite(fd, data, size, (off_t)(i * size)) == (ssize_t)size && fdatasync(fd) == 0;
        samples_add(s, cli_now_ns() - started);
    }
    free(data);
    if (fd >= 0) {
        close(fd);
    }
    return ok;
}

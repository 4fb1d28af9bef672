#include "client/cli/doctor/tar.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

enum { BLOCK_BYTES = 512 };

/* The numbers are octal text. */
struct tar_header {
    char name[100], mode[8], uid[8], gid[8], size[12], time[12], checksum[8];
    char type, link[100], magic[6], version[2], unused[247];
};
_Static_assert(sizeof(struct tar_header) == BLOCK_BYTES, "a header is one block");

static const char zeros[2 * BLOCK_BYTES];

gzFile tar_create(const char *path)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    return fd >= 0 ? gzdopen(fd, "wb") : NULL;
}

void tar_add(gzFile tar, const char *name, const char *text)
{
    struct tar_header h = {
        .mode = "0000600", .uid = "0", .gid = "0", .type = '0', .magic = "ustar", .version = {'0', '0'}};
    unsigned size = (unsigned)strlen(text), sum = 0;
    snprintf(h.name, sizeof(h.name), "%.99s", name);
    snprintf(h.size, sizeof(h.size), "%011o", size);
    snprintf(h.time, sizeof(h.time), "%011o", (unsigned)time(NULL));
    memset(h.checksum, ' ', sizeof(h.checksum));
    for (size_t i = 0; i < sizeof(h); i++)
        sum += ((const unsigned char *)&h)[i];
    snprintf(h.checksum, sizeof(h.checksum), "%06o", sum & 0777777);
    gzwrite(tar, &h, sizeof(h));
    gzwrite(tar, text, size);
    gzwrite(tar, zeros, (BLOCK_BYTES - size % BLOCK_BYTES) % BLOCK_BYTES);
}

bool tar_finish(gzFile tar)
{
    bool is_written = gzwrite(tar, zeros, sizeof(zeros)) > 0; /* After an error, zlib fails every write. */
    return gzclose(tar) == Z_OK && is_written;
}

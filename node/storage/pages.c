/* Implements appends of whole pages, and reads that pass over unreadable pages. */
#include "node/storage/pages.h"
#include "proto/error.h"
#include "proto/util/minmax.h"
#include <string.h>

/* A page is given up only after this many errors, because an error can also occur in transfer. */
enum { READ_ATTEMPTS = 4 };

static const unsigned char zeros[FILE_PAGE_BYTES];

void last_page_add(struct last_page *page, const void *data, size_t size)
{
    size_t kept = (page->size + size) % FILE_PAGE_BYTES;
    size_t copied = min_size(size, kept);

    if (copied > 0)
        memcpy(page->bytes + kept - copied, (const unsigned char *)data + size - copied, copied);
    page->size = kept;
}

struct env_iovec page_padding(uint64_t end, uint64_t limit)
{
    uint64_t size = (FILE_PAGE_BYTES - end % FILE_PAGE_BYTES) % FILE_PAGE_BYTES;

    return (struct env_iovec){zeros, (size_t)min_u64(size, limit - min_u64(end, limit))};
}

/* Reads a range within the file, and halves it after each error. Returns 0 or an error. */
static int read_range(struct env_file *file, unsigned char *data, size_t size, uint64_t position,
                      struct unreadable *bad)
{
    uint64_t first = position / FILE_PAGE_BYTES, last = (position + size - 1) / FILE_PAGE_BYTES;
    ssize_t n = ERR_IO;

    for (unsigned left = first == last ? READ_ATTEMPTS : 1; left > 0 && n == ERR_IO; left--)
        n = env_file_read(file, data, size, position);
    if (n != ERR_IO)
        return n < 0 ? (int)n : (size_t)n == size ? 0 : ERR_IO;
    if (first < last) {
        size_t half = (size_t)((first + last + 1) / 2 * FILE_PAGE_BYTES - position);
        int status = read_range(file, data, half, position, bad);
        return status != 0 ? status : read_range(file, data + half, size - half, position + half, bad);
    }
    if (bad->count == UNREADABLE_MAX)
        return ERR_IO;
    bad->pages[bad->count++] = first * FILE_PAGE_BYTES;
    memset(data, 0, size);
    return 0;
}

ssize_t pages_read(struct env_file *file, void *data, size_t size, uint64_t position, struct unreadable *bad)
{
    struct unreadable unused;
    uint64_t file_size;
    ssize_t n = env_file_read(file, data, size, position);

    bad = bad != NULL ? bad : &unused;
    bad->count = 0;
    if (n != ERR_IO || env_file_size(file, &file_size) != 0 || position >= file_size || size == 0)
        return n;
    size = (size_t)min_u64(size, file_size - position);
    int status = read_range(file, data, size, position, bad);
    if (status == 0 && bad->count > 1 && (uint64_t)bad->count * FILE_PAGE_BYTES >= file_size)
        status = ERR_IO;
    return status != 0 ? status : (ssize_t)size;
}

/* It reads the first byte of the page, because the file may end before `position`. */
static bool is_unreadable(struct env_file *file, uint64_t position)
{
    struct unreadable bad;
    unsigned char byte;

    return pages_read(file, &byte, 1, position - position % FILE_PAGE_BYTES, &bad) == 1 && bad.count > 0;
}

int pages_overwrite(struct env_file *file, const void *data, size_t size, uint64_t position)
{
    struct env_iovec parts[3] = {{zeros, 0}, {data, size}, {zeros, 0}};
    const uint64_t end = position + size;
    uint64_t file_size;

    int status = env_file_write(file, &parts[1], 1, position);
    if (status != ERR_IO || env_file_size(file, &file_size) != 0)
        return status;

    if (is_unreadable(file, position))
        parts[0].size = position % FILE_PAGE_BYTES;
    if (is_unreadable(file, end))
        parts[2] = page_padding(end, file_size);
    if (parts[0].size == 0 && parts[2].size == 0)
        return status;
    return env_file_write(file, parts, 3, position - parts[0].size);
}

bool unreadable_overlaps(const struct unreadable *bad, uint64_t begin, uint64_t end)
{
    for (unsigned i = 0; i < bad->count; i++)
        if (bad->pages[i] < end && begin < bad->pages[i] + FILE_PAGE_BYTES)
            return true;
    return false;
}

/* Reads and writes that take the kernel's pages into account. Linux reads an evicted page before it lets a
 * process change a part of it, and one bad sector fails every read that touches its page. All functions that
 * take a file block. [worker] */
#ifndef STORAGE_PAGES_H
#define STORAGE_PAGES_H

#include "node/env/env.h"

enum {
    FILE_PAGE_BYTES = 4096, /* The block size of common file systems. */
    UNREADABLE_MAX = 256,   /* More bad pages in one read mean that the disk has failed. */
};

/* The bytes of a file from the start of its last page to the end of its data. An appender repeats them, and
 * pads its write with zeros, so it writes only whole pages and never waits for a read. The disk receives the
 * same sectors as without the repetition, because the kernel writes whole pages back. */
struct last_page {
    size_t size;
    unsigned char bytes[FILE_PAGE_BYTES];
};

/* Records that `size` bytes were appended. */
void last_page_add(struct last_page *page, const void *data, size_t size);
/* Returns the zeros that fill the page in which a write ends, but none beyond the position `limit`. */
struct env_iovec page_padding(uint64_t end, uint64_t limit);

/* The positions in the file of the pages that could not be read, in ascending order. */
struct unreadable {
    unsigned count;
    uint64_t pages[UNREADABLE_MAX];
};

/* Works like env_file_read, but returns zeros for the pages that fail repeatedly with ERR_IO, and lists them
 * in `bad` unless that is NULL. Returns ERR_IO if they exceed UNREADABLE_MAX, or if the file has several
 * pages and none can be read, because the disk may then merely be disconnected. */
ssize_t pages_read(struct env_file *file, void *data, size_t size, uint64_t position, struct unreadable *bad);
/* Writes over a part of a file. The kernel rejects a write to a part of an unreadable page, so the rest of
 * such a page is replaced with zeros, which a checksum then rejects as well. Returns 0 or an error. */
int pages_overwrite(struct env_file *file, const void *data, size_t size, uint64_t position);
/* Returns true if one of the pages overlaps the range of the file from `begin` up to `end`. */
bool unreadable_overlaps(const struct unreadable *bad, uint64_t begin, uint64_t end);

#endif

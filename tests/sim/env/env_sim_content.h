/* The bytes of a simulated file, stored as a sparse array of pages. Allocated but unwritten space uses no
 * memory. Pages are reference-counted and copied on write, so equal contents can share them. */
#ifndef SIM_ENV_ENV_SIM_CONTENT_H
#define SIM_ENV_ENV_SIM_CONTENT_H

#include <stddef.h>
#include <stdint.h>

struct content_page;

struct content {
    struct content_page **pages; /* A NULL page reads as zeros. */
    size_t page_count;
    uint64_t size;
};

void content_init(struct content *c);
void content_clear(struct content *c);
/* Writes `data` at `position`, extending the content if necessary. Any gap reads as zeros. */
void content_write(struct content *c, const void *data, size_t size, uint64_t position);
/* Reads up to `size` bytes and returns the number of bytes read. */
size_t content_read(const struct content *c, void *data, size_t size, uint64_t position);
/* Copies a byte range from `from` to the same position in `to`. */
void content_transfer(struct content *to, const struct content *from, size_t size, uint64_t position);
/* Makes `to` share the pages of `from` that overlap a byte range, up to the end of `from`. Unlike
 * content_transfer, this also replaces the other bytes of those pages. */
void content_share(struct content *to, const struct content *from, size_t size, uint64_t position);
/* Truncates the content or extends it with zeros. */
void content_resize(struct content *c, uint64_t size);
void content_copy(struct content *to, const struct content *from);

#endif

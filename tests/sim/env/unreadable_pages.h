/* The pages of a file that lie on unreadable sectors, and how Linux treats them. The simulated disk and the
 * unit tests' fault layer share this model. */
#ifndef SIM_ENV_UNREADABLE_PAGES_H
#define SIM_ENV_UNREADABLE_PAGES_H

#include <stdbool.h>
#include <stdint.h>

enum { UNREADABLE_PAGE_BYTES = 4096, UNREADABLE_PAGES_MAX = 32 };

struct unreadable_pages {
    uint64_t starts[UNREADABLE_PAGES_MAX];
    unsigned count;
};

/* Returns true if a range, which must end within the file, touches an unreadable page. */
static inline bool unreadable_pages_touch(const struct unreadable_pages *u, uint64_t begin, uint64_t end)
{
    for (unsigned i = 0; i < u->count && begin < end; i++)
        if (u->starts[i] < end && begin < u->starts[i] + UNREADABLE_PAGE_BYTES)
            return true;
    return false;
}

/* Returns false if the file has too many unreadable pages already. */
static inline bool unreadable_pages_add(struct unreadable_pages *u, uint64_t position)
{
    if (unreadable_pages_touch(u, position, position + 1))
        return true;
    if (u->count == UNREADABLE_PAGES_MAX)
        return false;
    u->starts[u->count++] = position - position % UNREADABLE_PAGE_BYTES;
    return true;
}

/* Forgets the pages that start in the range. */
static inline void unreadable_pages_remove(struct unreadable_pages *u, uint64_t begin, uint64_t end)
{
    for (unsigned i = u->count; i-- > 0;)
        if (u->starts[i] >= begin && u->starts[i] < end)
            u->starts[i] = u->starts[--u->count];
}

/* Returns true if a write of the range fails, because it leaves a part of an unreadable page as it is. */
static inline bool unreadable_pages_fail_write(const struct unreadable_pages *u, uint64_t begin, uint64_t end,
                                               uint64_t file_size)
{
    bool keeps_head = begin % UNREADABLE_PAGE_BYTES != 0;
    bool keeps_tail = end % UNREADABLE_PAGE_BYTES != 0 && end < file_size;

    return begin < end && ((keeps_head && unreadable_pages_touch(u, begin, begin + 1)) ||
                           (keeps_tail && unreadable_pages_touch(u, end - 1, end)));
}

#endif

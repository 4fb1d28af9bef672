#include "node/queue/leader/correlations.h"
#include "proto/queue/message.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum { PAGES_MAX = 4096 };
enum { UNKNOWN = 0, NO_ID = 1 }; /* A record with several ids stays unknown. */

struct page {
    int64_t number;
    uint32_t fingerprints[CORRELATIONS_PER_PAGE];
};

static int compare_number(const void *key, const void *item)
{
    int64_t a = *(const int64_t *)key, b = ((const struct page *)item)->number;
    return (a > b) - (a < b);
}

/* A collision only costs a read. Unlike hash_bytes, the result is the same in every run of the simulator. */
uint32_t correlation_fingerprint(const unsigned char *id, size_t size)
{
    struct message_facts facts;
    message_facts_of(&(struct record){.key = id, .key_size = size}, &facts);
    return (uint32_t)facts.key_hash | 2;
}

void correlations_add(struct correlations *c, int64_t offset, const struct record *record)
{
    int64_t number = offset / CORRELATIONS_PER_PAGE;
    struct page *page = sorted_set_find(&c->pages, &number, compare_number);
    if (page == NULL) {
        if (c->pages.count >= PAGES_MAX)
            return;
        page = memory_zalloc(sizeof(*page));
        page->number = number;
        sorted_set_insert(&c->pages, &number, compare_number, page);
    }
    uint32_t fingerprint = NO_ID;
    for (size_t i = 0; i < record->header_count; i++) {
        const struct record_header *h = &record->headers[i];
        if (message_header_has_name(h, HEADER_CORRELATION_ID))
            fingerprint = fingerprint == NO_ID ? correlation_fingerprint(h->value, h->value_size) : UNKNOWN;
    }
    page->fingerprints[offset % CORRELATIONS_PER_PAGE] = fingerprint;
}

int64_t correlations_skip(const struct correlations *c, int64_t offset, uint32_t fingerprint)
{
    int64_t number = offset / CORRELATIONS_PER_PAGE, i = offset % CORRELATIONS_PER_PAGE;
    const struct page *page = sorted_set_find(&c->pages, &number, compare_number);
    while (page != NULL && i < CORRELATIONS_PER_PAGE && page->fingerprints[i] != UNKNOWN &&
           page->fingerprints[i] != fingerprint)
        i++;
    return number * CORRELATIONS_PER_PAGE + i;
}

void correlations_release_below(struct correlations *c, int64_t offset)
{
    while (c->pages.count > 0) {
        const struct page *first = c->pages.items[0];
        if (first->number >= offset / CORRELATIONS_PER_PAGE)
            return;
        free(sorted_set_remove(&c->pages, &first->number, compare_number));
    }
    sorted_set_clear(&c->pages, NULL);
}

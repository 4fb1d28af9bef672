/* Evaluates a filter in a cluster that has no schemas. */
#ifndef TESTS_UNIT_SELECTOR_HELPER_PLAIN_H
#define TESTS_UNIT_SELECTOR_HELPER_PLAIN_H

#include "node/selector/selector.h"

static inline enum content_fault decode_nothing(struct content_decoder *decoder, enum content_part part,
                                                const unsigned char *data, size_t size, struct bytes *json)
{
    (void)decoder, (void)part, (void)data, (void)size, (void)json;
    return CONTENT_UNASSIGNED_ID;
}

static inline bool matches_plain(const struct selector *selector, const struct record *record)
{
    return selector_judge(selector, record, NULL, &(struct content_decoder){.decode = decode_nothing})
        .matches;
}

#endif

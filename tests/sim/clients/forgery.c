#include "proto/reserved_headers.h"
#include "tests/sim/clients/forgery.h"

static const unsigned char FORGED[] = "forged";

size_t forgery_make(uint64_t number, struct record_header *header)
{
    /* Most batches must stay free of forgeries, so that they are stored without a copy. */
    uint64_t index = number % (8 * reserved_header_count);
    if (index >= reserved_header_count)
        return 0;
    const struct reserved_header *row = &reserved_headers[index];
    *header = (struct record_header){row->name, row->name_size, FORGED, sizeof FORGED};
    return row->setter == SET_BY_REPORTER || row->setter == SET_BY_WRITER || row->setter == SET_BY_IMPORT ||
           row->setter == SET_BY_BROKER;
}

const struct record_header *forgery_find(const struct record *record)
{
    for (size_t i = 0; i < record->header_count; i++) {
        const struct record_header *h = &record->headers[i];
        if (h->value_size == sizeof FORGED && memcmp(h->value, FORGED, sizeof FORGED) == 0)
            return h;
    }
    return NULL;
}

/* A run of records, as a lookup in the trace index reports it. */
#ifndef STORAGE_TRACE_OFFSET_RANGE_H
#define STORAGE_TRACE_OFFSET_RANGE_H

#include <stdint.h>

struct offset_range {
    int64_t first, end; /* `end` is exclusive. */
};

#endif

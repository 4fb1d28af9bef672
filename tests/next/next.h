/* What the next version does with its feature level (changes.cmake). Each node submits one *mark* to the
 * metadata after its start, and *greets* its peers twice a second. It tries both at every level, and relies
 * on the checks of node/base/features.h.
 *
 * The metrics flotilla_next_marks, flotilla_next_first_mark and flotilla_next_greetings_total show the
 * effects. */
#ifndef NEXT_NEXT_H
#define NEXT_NEXT_H

#include "node/app/node.h"

struct next_usage {
    uint64_t marks;                              /* The number of marks in the node's metadata. */
    uint32_t first_mark;                         /* The random number of the first one, or 0. */
    uint64_t greetings_sent, greetings_received; /* Since the node started. */
    bool has_marked;                             /* Likewise. */
};

/* The node must be running. A simulated node of the older version only counts what reaches it. */
struct next_usage next_usage_of(const struct node *n);

#endif

/* The partitions that `flotilla consume` currently reads, and which of them it has read to the end. */
#ifndef CLI_UTIL_ASSIGNMENT_H
#define CLI_UTIL_ASSIGNMENT_H

#include "client/cli/cli.h"

struct share {
    char topic[256];
    int32_t partition;
    bool at_end;
};
struct shares {
    struct share *list; /* Sorted by topic and partition. */
    size_t count;
};

/* Adds a partition, initially not at its end. Has no effect if it is already present. */
void shares_add(struct shares *s, const char *topic, int32_t partition);
void shares_remove(struct shares *s, const char *topic, int32_t partition);
void shares_set_at_end(struct shares *s, const char *topic, int32_t partition, bool at_end);
/* Returns the first partition that has not been read to its end, or NULL. */
const struct share *shares_first_before_end(const struct shares *s);
/* Prints the assignment as a line such as "group email reads orders 0-2,5". */
void shares_print(const struct shares *s, const char *group, FILE *out);
void shares_close(struct shares *s);

#endif

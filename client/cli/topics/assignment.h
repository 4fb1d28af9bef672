/* The partitions that `flotilla consume` currently reads, and which of them it has read to the end. */
#ifndef CLIENT_CLI_TOPICS_ASSIGNMENT_H
#define CLIENT_CLI_TOPICS_ASSIGNMENT_H

#include "client/cli/base/cli.h"

struct assigned_partition {
    char topic[256];
    int32_t partition;
    bool at_end;
    /* With a group: the offset after the last printed record, and after the last one of an earlier round of
     * the output. Each is 0 if there is none. */
    int64_t printed_end, earlier_end;
    uint64_t round;   /* The output's `taken` when that last record was printed. */
    bool is_put_back; /* That record arrives again, and must not be printed twice. */
};
struct assignment {
    struct assigned_partition *list; /* Sorted by topic and partition. */
    size_t count;
};

/* Adds a partition, initially not at its end. Has no effect if it is already present. */
void assignment_add(struct assignment *s, const char *topic, int32_t partition);
void assignment_remove(struct assignment *s, const char *topic, int32_t partition);
/* Returns NULL if it is absent. The result is valid until a partition is added or removed. */
struct assigned_partition *assignment_find(const struct assignment *s, const char *topic, int32_t partition);
void assignment_set_at_end(struct assignment *s, const char *topic, int32_t partition, bool at_end);
/* Returns the first partition that has not been read to its end, or NULL. */
const struct assigned_partition *assignment_first_unfinished(const struct assignment *s);
/* Prints the assignment as a line such as "group email reads orders 0-2,5". */
void assignment_print(const struct assignment *s, const char *group, FILE *out);
void assignment_close(struct assignment *s);

#endif

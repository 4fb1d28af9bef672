/* The requests of the native protocol that a migration needs and libflotilla does not offer. Any thread may
 * call these functions. Those that return an int return 0, or an error after filling in `e`. */
#ifndef CLI_MIGRATE_KAFKA_TARGET_H
#define CLI_MIGRATE_KAFKA_TARGET_H

#include "client/cli/migrate/kafka/connection.h"
#include "proto/bytes.h"

enum { TARGET_TOPIC_ID_SIZE = 16 };

struct target_partition {
    const char *topic;
    uint32_t index;
};

/* Sends a copy (proto/kafka/migration.h), and takes over its buffer. `cb` runs once, on the client's thread.
 */
void target_copy(const struct migration *m, struct target_partition p, struct bytes *batch,
                 void (*cb)(void *data, size_t size, int status, const char *message), void *data);
/* Sets `is_open` if the partition's leader has learned of the cutover. */
int target_probe(const struct migration *m, struct target_partition p, bool *is_open, struct kafka_error *e);
/* `which` is RD_KAFKA_OFFSET_BEGINNING or RD_KAFKA_OFFSET_END, which are also the protocol's timestamps. */
int target_list_offset(const struct migration *m, struct target_partition p, int64_t which, int64_t *offset,
                       struct kafka_error *e);
/* Replaces the contents of `batches` with those from `*offset` on, and advances it. */
int target_fetch(const struct migration *m, struct target_partition p, int64_t *offset, struct bytes *batches,
                 struct kafka_error *e);

struct target_offset {
    uint8_t topic_id[TARGET_TOPIC_ID_SIZE];
    uint32_t partition;
    int64_t offset;
    const char *metadata;
    bool is_copied; /* A migration has committed it, and no consumer. */
};
/* Passes each offset of a group, which need not exist, to `each`. */
int target_each_offset(const struct migration *m, const char *group,
                       void (*each)(void *data, const struct target_offset *offset), void *data,
                       struct kafka_error *e);
/* Commits offsets as copied. Fails with ERR_GROUP_NOT_EMPTY if the group has members. */
int target_commit(const struct migration *m, const char *group, const struct target_offset *offsets,
                  size_t count, struct kafka_error *e);

#endif

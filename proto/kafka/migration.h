/* The contract between the nodes and `flotilla migrate`, which copies topics from Kafka at their offsets
 * (decision 60).
 *
 * A topic that is created with MIGRATION_SETTING accepts only copies, and suspends retention and compaction.
 * A copy is a batch without a producer id whose base offset is the end of the log. It may have fewer records
 * than offsets, or none, so the source's gaps need no entries of their own. The log's end is therefore the
 * only progress of a migration, and a repeated or overtaken copy has no effect. A copy can fail with:
 *
 *   ERR_CONFLICT        the log ends at another offset
 *   ERR_INVALID_CONFIG  the topic has been cut over, or was not created for a migration */
#ifndef PROTO_KAFKA_MIGRATION_H
#define PROTO_KAFKA_MIGRATION_H

#include "proto/batch.h"

#define MIGRATION_PREFIX  "migration." /* Of the topic settings that hold the state of a migration. */
#define MIGRATION_SETTING MIGRATION_PREFIX "in.progress"
#define MIGRATION_SOURCE  MIGRATION_PREFIX "source"      /* The source's cluster id. */
#define MIGRATION_END     MIGRATION_PREFIX "end.offsets" /* The sum of the end offsets at the cutover. */

enum {
    /* The leader epochs of a migrated topic are above this one, and thereby above those of the source. */
    MIGRATION_FIRST_EPOCH = 1 << 24,
    /* The leader epoch that marks a group's offset as copied. Kafka clients receive -1 instead. */
    MIGRATION_COMMIT_EPOCH = -1000,
};

/* Stands for a zero byte in the metadata of a copied offset, as in modified UTF-8, because the native
 * protocol has a string there. Confluent's Python client ends its metadata with that byte, and needs it back.
 */
#define MIGRATION_ZERO_BYTE "\xc0\x80"

/* Works like batch_validate for a copy. */
int batch_validate_copy(const void *data, size_t size, struct batch_header *header, struct error *error);

/* Works like batch_builder_add for a record at `offset_delta`, which exceeds that of the previous record. */
void batch_builder_add_at(struct batch_builder *b, int32_t offset_delta, const struct record *record);
/* Works like batch_builder_finish_into for a copy that spans `offset_count` offsets from `base_offset`. The
 * builder may be empty. With `is_append_time`, all its records must have the same timestamp. */
int batch_builder_finish_copy(struct batch_builder *b, int64_t base_offset, int32_t offset_count,
                              enum batch_codec codec, bool is_append_time, struct bytes *out);

#endif

/* Supplies a node's filters and searches with the content of records (node/selector/content.h).
 *
 * The event loop finds a schema in this node's metadata, which may be behind. A fault of that lookup is
 * therefore final only after a catch-up that began after the record was written. */
#ifndef CLUSTER_SCHEMAS_DECODING_H
#define CLUSTER_SCHEMAS_DECODING_H

#include "node/cluster/schemas/compiler.h"
#include "node/selector/content.h"

struct queue_meta;
struct topic_meta;

enum { SCHEMA_STEP_COST = 100 }; /* The nanoseconds of a step of schema/format.h. */

struct found_schema {
    enum content_fault fault;
    const struct schema_format *format;
    struct schema_unit *unit; /* The finder must release it. NULL after a fault, and for a JSON Schema. */
};

/* Decoded fields reveal their schema, so `may_read` must confirm the user's right to it. */
struct found_schema schema_look_up(struct schema_compiler *compiler, const struct metadata *m, int32_t id,
                                   bool (*may_read)(const void *data, int32_t id), const void *data);

/* Returns the steps that a key or value may take. They depend only on its size, so all nodes agree, and a
 * small hostile one cannot use up the steps that it shares with others. */
int64_t schema_decoding_steps(size_t size);
/* Implements `decode` of struct content_decoder, and subtracts its work from `*steps`. It compiles the schema
 * if necessary. [any thread] */
enum content_fault found_schema_decode(const struct found_schema *schema, const unsigned char *data,
                                       size_t size, struct bytes *json, int64_t *steps);

/* These return no promises for NULL. */
struct content_promises topic_promises(const struct metadata *m, const struct topic_meta *topic);
struct content_promises queue_promises(const struct metadata *m, const struct queue_meta *queue);

enum { CONTRACT_SUBJECT_SIZE = SCHEMA_SUBJECT_MAX + sizeof "-value" };
/* Writes `chosen`, or if that is NULL or empty, the default subject of a topic or queue. */
void contract_subject(const char *name, const char *part, const char *chosen,
                      char subject[CONTRACT_SUBJECT_SIZE]);

#endif

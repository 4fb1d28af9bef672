/* Maps Pulsar's topic names to ours, and back. All functions are pure.
 *
 *    persistent://public/default/NAME     NAME
 *    persistent://TENANT/NAMESPACE/NAME   TENANT__NAMESPACE__NAME
 *    either with -partition-N             partition N of that topic
 *
 * A run of bytes that our names cannot have is escaped as two dots, the bytes in hexadecimal, and a dot. So
 * is a dot or an underscore that would be mistaken for an escape or a separator. */
#ifndef FRONTEND_PULSAR_FORMAT_NAMES_H
#define FRONTEND_PULSAR_FORMAT_NAMES_H

#include "node/frontend/pulsar/pulsar.pb-c.h"
#include <stdbool.h>

enum { PULSAR_TOPIC_SIZE = 250, PULSAR_NAME_SIZE = 320 }; /* Both include the terminating zero. */

struct pulsar_topic {
    char name[PULSAR_TOPIC_SIZE]; /* Ours. */
    uint32_t partition;
    uint64_t ledger; /* From pulsar_ledger, once the topic is found. */
    bool has_suffix; /* False if the client has named no partition. `partition` is then 0. */
    /* True if the client decodes values with the Avro schemas of the registry; see pulsar_send_entry. */
    bool reads_avro;
};

/* Returns NULL, or a static text that explains why the name is rejected. */
const char *pulsar_topic_parse(const char *text, struct pulsar_topic *topic);
/* Writes the full Pulsar name of our topic, without a partition. Returns false if it has none. */
bool pulsar_topic_format(const char *name, char out[PULSAR_NAME_SIZE]);

#endif

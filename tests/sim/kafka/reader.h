/* A Kafka consumer without a group. It assigns itself all partitions of the history's topics, and reads each
 * from its earliest or its latest offset. */
#ifndef SIM_KAFKA_READER_H
#define SIM_KAFKA_READER_H

#include "tests/sim/kafka/client.h"

struct model_reader;

struct model_reader *model_reader_create(const struct model_options *options,
                                         const struct model_profile *profile);
/* Returns true if the reader has read every partition up to history_end. Otherwise `why` names a partition
 * that is behind. */
bool model_reader_is_idle(const struct model_reader *r, char *why, size_t why_size);

#endif

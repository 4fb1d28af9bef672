/* Converts between the encoding of a configuration (configuration.h) and libraft's own type. */
#ifndef CONSENSUS_LIBRAFT_CONFIGURATION_CODEC_H
#define CONSENSUS_LIBRAFT_CONFIGURATION_CODEC_H

#include "node/consensus/libraft/configuration.h"
#include <raft.h>

/* Initializes `configuration`. Returns 0, or ERR_CORRUPT, after which it needs no closing. */
int configuration_decode(const void *data, size_t size, struct raft_configuration *configuration);
/* Zeroes the padding of the configuration's encoding, which libraft leaves uninitialized. */
void configuration_clear_padding(const struct raft_configuration *configuration, struct raft_buffer buffer);
/* Returns the encoding with zeroed padding. The caller owns the result. */
struct slice configuration_encode(const struct raft_configuration *configuration);
/* Initializes `configuration` with the given nodes as voters, in this order. */
void configuration_of_voters(struct raft_configuration *configuration, const uint32_t *node_ids, unsigned n);
/* Returns the id of the only voter, or 0 if there are several or none. */
uint64_t configuration_only_voter(const struct raft_configuration *configuration);

#endif

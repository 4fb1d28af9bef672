/* libraft's encoding of a configuration, which appears in log entries and snapshots. libraft exports only an
 * encoder. The decoder is ours, and it is strict because the bytes come from the network and the disk.
 *
 *   u8 format (1), u64 count, then per server: u64 id, zero-terminated address, u8 role
 *
 * Integers are little-endian, and the total size is padded to a multiple of 8. */
#ifndef CONSENSUS_LIBRAFT_CONFIGURATION_H
#define CONSENSUS_LIBRAFT_CONFIGURATION_H

#include "node/base/buf.h"
#include <stdbool.h>

enum { CONFIGURATION_MAX_BYTES = 64 * 1024 };
/* Every node of the largest cluster, and some that await removal. */
enum { RAFT_GROUP_MEMBERS_MAX = 2176 };

/* Encodes a configuration in which all given nodes are voters. The same list gives the same bytes on every
 * node. The caller owns the result. */
struct slice configuration_encode_voters(const uint32_t *node_ids, unsigned count);
/* Encodes a configuration with one voter and these learners, which must be distinct. */
struct slice configuration_encode_only_voter(uint32_t voter, const uint32_t *learners, unsigned count);
/* Returns true if the configuration can be decoded, and has 1 to NODE_SET_MAX voters. */
bool configuration_is_well_formed(struct slice encoded);

#endif

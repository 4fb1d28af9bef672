/* Lets the cores of one process (proto/node_id.h) find and recognize each other.
 *
 * A core connects to the port that its sibling has bound, and never to the advertised address, which the
 * machine itself may be unable to reach. Its HELLO contains a random key of the process. No other local
 * process can therefore pass as a core, even without peer credentials.
 *
 * The object is shared by the loops of all cores. Its functions may be called on any thread and never block.
 */
#ifndef RPC_SIBLINGS_H
#define RPC_SIBLINGS_H

#include "node/base/logger.h"
#include "node/env/env.h"
#include "proto/node_id.h"

enum { SIBLING_KEY_SIZE = 16 };

struct rpc_siblings;

/* `env` only supplies the key. */
struct rpc_siblings *rpc_siblings_create(struct env *env);
/* The RPC layers of all cores must have closed. Accepts NULL. */
void rpc_siblings_destroy(struct rpc_siblings *s);

/* Returns the level for a line about a link. Two hosts have a link for each pair of their cores, and the one
 * between their first cores stands for all. */
static inline enum log_level link_log_level(uint32_t own_id, uint32_t peer_id, enum log_level level)
{
    return core_of_node(own_id) == 0 && core_of_node(peer_id) == 0 ? level : LOG_DEBUG;
}

/* ---- for the RPC layer ---- */

/* A port of 0 means that the core does not listen. */
void siblings_set_port(struct rpc_siblings *s, uint32_t node_id, uint16_t port);
uint16_t siblings_port(const struct rpc_siblings *s, uint32_t node_id);
const uint8_t *siblings_key(const struct rpc_siblings *s);
bool siblings_key_matches(const struct rpc_siblings *s, const uint8_t *key, size_t size);

#endif

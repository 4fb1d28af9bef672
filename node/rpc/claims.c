/* The claims of processes to a node id; see claims.h. */
#include "node/rpc/internal.h"

/* ---- this node's claim ---- */

void rpc_set_claim(struct rpc *rpc, struct rpc_claim_options options)
{
    rpc->claims.own = options;
}

void rpc_set_standing_in(struct rpc *rpc, bool stands_in)
{
    rpc->claims.stands_in = stands_in;
}

static bool is_established(const struct rpc *rpc)
{
    return rpc->generation.directory_id != 0;
}

enum claim claim_of_self(const struct rpc *rpc)
{
    return is_established(rpc) ? CLAIM_DIRECTORY : rpc->claims.own.claim;
}

bool claim_seeks_cluster_id(const struct rpc *rpc)
{
    return rpc->claims.own.seeks_cluster_id && !is_established(rpc);
}

/* ---- the claims of peers ---- */

void rpc_set_address_check(struct rpc *rpc, rpc_address_check check, void *data)
{
    rpc->claims.check = check;
    rpc->claims.check_data = data;
}

bool claim_is_valid(const struct rpc *rpc, uint32_t node_id, uint32_t claim, const char *host, uint32_t port)
{
    return claim != CLAIM_ADDRESS || rpc->claims.check == NULL ||
           rpc->claims.check(rpc->claims.check_data, node_id, host, port);
}

/* The rule on credentials is that of a join, whose response has the cluster id too. */
bool claim_earns_cluster_id(const struct rpc *rpc, const Flotilla__PeerHello *hello, bool is_encrypted)
{
    return hello->seeks_cluster_id && is_established(rpc) &&
           (is_encrypted || rpc->claims.own.trusts_plaintext) && hello->to_node_id == rpc->options.node_id &&
           peer_find(rpc, hello->node_id) != NULL &&
           claim_is_valid(rpc, hello->node_id, hello->claim, hello->host, hello->port);
}

/* The stand-in learns of its expulsion when it reconnects. The sender is a duplicate until then, and retries.
 */
void claim_displace_stand_in(struct rpc *rpc, const Flotilla__PeerHello *hello)
{
    struct rpc_peer *p = peer_find(rpc, hello->node_id);
    if (p == NULL || p->stand_in_session == 0 || p->stand_in_session == hello->session ||
        hello->directory_id == 0 || hello->directory_id == p->generation.directory_id)
        return;

    p->displaced_session = p->stand_in_session;
    inbound_close_peer(p);
}

bool claim_is_displaced(const struct rpc *rpc, const Flotilla__PeerHello *hello)
{
    const struct rpc_peer *p = peer_find(rpc, hello->node_id);
    return p != NULL && p->displaced_session != 0 && p->displaced_session == hello->session;
}

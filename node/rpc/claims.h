/* Decides which process may use a member's id (docs/decisions/0017-joins-and-addresses.md).
 *
 * The id belongs to the member's data directory. A founder that starts empty passes no join, so each peer
 * checks its claim in the handshake. A process then passes through these states (claims.c):
 *
 *     EMPTY ------(generation)--> REFILLING ---(lacks an only replica)--> STANDING_IN
 *                                     | (lacks nothing)                      ^    | (loss accepted)
 *                                     v                                      |    |
 *     REPLACING --(generation)--> OWNER ------(lacks an only replica)--------+    +--> OWNER
 *
 * In EMPTY, REFILLING and STANDING_IN, the former directory may have what no other node has, so the peers
 * expel the process as soon as that directory connects. An OWNER is never expelled for it: the former
 * directory then has nothing of its own, and lacks the owner's votes and writes. It is accepted once the
 * owner has stopped.
 *
 * Of two processes on copies of one directory, the first to connect keeps the id. The other, its *rival*, may
 * have the original, so the peers report it (rpc_observer.copy_rejected).
 */
#ifndef RPC_CLAIMS_H
#define RPC_CLAIMS_H

#include <stdbool.h>
#include <stdint.h>

struct rpc;

/* The reason for which a process uses its id. The values are sent in the handshake. */
enum claim {
    CLAIM_DIRECTORY = 0,   /* Its directory has run as the member, or has joined. */
    CLAIM_ADDRESS = 1,     /* It started empty. Peers accept it only at the member's address. */
    CLAIM_REPLACEMENT = 2, /* It started empty, and the operator has declared the former directory lost. */
};

struct rpc_claim_options {
    enum claim claim;
    /* Asks the peers for the cluster id, which arrives in rpc_observer.expelled. Needs an empty directory. */
    bool seeks_cluster_id;
    /* Gives the cluster id also to an empty member that has no credentials. */
    bool trusts_plaintext;
};

/* Call it before the loop runs. The default is a zeroed struct. */
void rpc_set_claim(struct rpc *rpc, struct rpc_claim_options options);

/* Returns false if the node has had a data directory at another address. It must not call into this layer. */
typedef bool (*rpc_address_check)(void *data, uint32_t node_id, const char *host, uint32_t port);
/* Sets or, with NULL, removes the check of CLAIM_ADDRESS. Without one, every address passes. */
void rpc_set_address_check(struct rpc *rpc, rpc_address_check check, void *data);

/* What this node still lacks of the replicas that its former directory had. */
enum claim_lack {
    LACKS_NOTHING,
    LACKS_COPIES,       /* Other replicas have yet to refill some, or the node cannot tell. */
    LACKS_ONLY_REPLICA, /* An only replica waits for that directory, or for an operator. */
};

void rpc_report_lack(struct rpc *rpc, enum claim_lack lack);
/* Returns true while LACKS_COPIES and LACKS_NOTHING have different effects. */
bool rpc_is_refilling(const struct rpc *rpc);

#endif

/* The claims of processes to a node id; see claims.h. */
#include "node/env/sabotage.h"
#include "node/rpc/internal.h"

/* ---- this node's claim ---- */

enum { OWNER, EMPTY, REPLACING, REFILLING, STANDING_IN };

static const struct sm_state states[] = {
    [OWNER] = {"owner", SM_BIT(EMPTY) | SM_BIT(REPLACING) | SM_BIT(STANDING_IN)},
    [EMPTY] = {"empty", SM_BIT(REFILLING)},
    [REPLACING] = {"replacing", SM_BIT(OWNER)},
    [REFILLING] = {"refilling", SM_BIT(STANDING_IN) | SM_BIT(OWNER)},
    [STANDING_IN] = {"standing in", SM_BIT(OWNER)},
};

static bool is_established(const struct rpc *rpc)
{
    return rpc->generation.directory_id != 0;
}

static void check_claim(const struct state_machine *m)
{
    const struct rpc *rpc = container_of(m, struct rpc, claims.machine);

    ASSERT(!sm_is_any(m, SM_BIT(EMPTY) | SM_BIT(REPLACING)) || !is_established(rpc));
    ASSERT(!sm_is(m, REFILLING) || is_established(rpc));
}

static const struct sm_type claim_type = SM_TYPE("claim", states, check_claim);

void claim_init(struct rpc *rpc)
{
    sm_init(&rpc->claims.machine, &claim_type);
}

void rpc_set_claim(struct rpc *rpc, struct rpc_claim_options options)
{
    rpc->claims.own = options;
    if (options.claim != CLAIM_DIRECTORY)
        sm_move(&rpc->claims.machine, options.claim == CLAIM_ADDRESS ? EMPTY : REPLACING);
}

void claim_note_generation(struct rpc *rpc)
{
    struct state_machine *m = &rpc->claims.machine;

    if (is_established(rpc) && sm_is(m, EMPTY))
        sm_move(m, REFILLING);
    else if (is_established(rpc) && sm_is(m, REPLACING))
        sm_move(m, OWNER);
}

/* The acceptance of a loss is the operator's explicit step, so it also ends the wait for copies. */
void rpc_report_lack(struct rpc *rpc, enum claim_lack lack)
{
    struct state_machine *m = &rpc->claims.machine;

    if (lack == LACKS_ONLY_REPLICA) {
        if (sm_is_any(m, SM_BIT(OWNER) | SM_BIT(REFILLING)))
            sm_move(m, STANDING_IN);
    } else if (sm_is(m, STANDING_IN) || (sm_is(m, REFILLING) && lack == LACKS_NOTHING)) {
        sm_move(m, OWNER);
    }
}

bool rpc_is_refilling(const struct rpc *rpc)
{
    return sm_is(&rpc->claims.machine, REFILLING);
}

enum claim claim_of_self(const struct rpc *rpc)
{
    const bool is_empty = sm_is_any(&rpc->claims.machine, SM_BIT(EMPTY) | SM_BIT(REPLACING));
    return is_empty ? rpc->claims.own.claim : CLAIM_DIRECTORY;
}

bool claim_yields(const struct rpc *rpc)
{
    return sm_is_any(&rpc->claims.machine, SM_BIT(EMPTY) | SM_BIT(REFILLING) | SM_BIT(STANDING_IN)) &&
           !env_sabotaged(rpc->options.env, SABOTAGE_STAND_IN_HIDDEN);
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
        hello->directory_id == 0)
        return;

    /* The known generation is the former directory's until the stand-in has reported its own. */
    const bool is_same_directory = hello->directory_id == p->generation.directory_id;
    if ((is_same_directory && p->generation_session == p->stand_in_session) || peer_is_outdated(rpc, hello))
        return;

    p->displaced_session = p->stand_in_session;
    inbound_close_peer(p);
}

bool claim_is_displaced(const struct rpc *rpc, const Flotilla__PeerHello *hello)
{
    const struct rpc_peer *p = peer_find(rpc, hello->node_id);
    return p != NULL && p->displaced_session != 0 && p->displaced_session == hello->session;
}

/* ---- rivals ---- */

/* A restart also looks like a duplicate, while the link to the former process is half-open or that process's
 * HELLO is delayed. Both must therefore prove that they ran after the first rejection: the rival by a retry,
 * and then the peer by its response to a ping. A directory has a lock, so they run on two. */
void claim_note_rival(struct rpc *rpc, const Flotilla__PeerHello *hello)
{
    struct rpc_peer *p = peer_find(rpc, hello->node_id);
    struct rival *rival = &p->rival;
    if (hello->directory_id == 0)
        return;

    if (rival->session != hello->session || rival->peer_session != p->session) {
        *rival = (struct rival){.session = hello->session,
                                .peer_session = p->session,
                                .generation = {hello->directory_id, hello->generation},
                                .rejections = hello->duplicate_rejections};
    } else if (hello->duplicate_rejections > rival->rejections) {
        rival->has_retried = true;
        peer_send(p, &(struct rpc_message){.type = FRAME_PEER_PING,
                                           .correlation = RIVAL_CORRELATION,
                                           .ignores_queue_limit = true});
    }
}

void claim_confirm_rival(struct rpc_peer *p)
{
    const struct rival *rival = &p->rival;
    /* The known generation is a former process's until this one has reported its own. */
    if (rival->has_retried && rival->peer_session == p->session && p->generation_session == p->session &&
        rival->generation.directory_id == p->generation.directory_id)
        NOTIFY_OBSERVERS(p->rpc, copy_rejected, p->id, rival->generation);
}

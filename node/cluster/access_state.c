/* Seeds the initial users, decides when this node may rely on its users, ACLs and quotas, and reports changes
 * of them to the cluster's owner.
 *
 * After its start, a node with access control commits one seed_users change, even if the list is empty. Once
 * it has applied that change, it has also applied every revocation that was committed before it started.
 * Catching up with a leader would not prove that, because the leader may have been deposed. The change
 * also publishes the session key of this process. */
#include "node/cluster/access_state.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/access/access_records.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/env/sabotage.h"
#include "node/rpc/access_order.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include <inttypes.h>

static const uint64_t retry_pause_ns = 1000 * NS_PER_MS;

/* ---- seeding ---- */

static void on_seeded(struct cluster_op *op)
{
    struct cluster *c = container_of(op, struct access_state, seeding)->cluster;
    char reason[258];
    access_state_of(c)->is_seeding = false;
    access_state_of(c)->has_seeded = op->status == 0;
    cluster_wake(c);
    access_state_of(c)->not_before_ns = env_now_ns(cluster_env(c)) + retry_pause_ns;
    if (op->status != 0 && op->status != ERR_SHUTTING_DOWN)
        LOG(cluster_logger(c), LOG_WARN, "cannot load the users and ACLs, will try again",
            "error=%s reason=%s", error_name(op->status),
            logger_quote(reason, sizeof reason, op->error->message));
}

static Flotilla__SessionKeyRecord session_key_record(struct cluster *c)
{
    struct access_state *access = access_state_of(c);
    if (!access->has_session_key) {
        env_random_bytes(cluster_env(c), access->private_key, SESSION_KEY_SIZE);
        session_key_derive(access->private_key, access->public_key);
        access->has_session_key = true;
    }
    Flotilla__SessionKeyRecord record = FLOTILLA__SESSION_KEY_RECORD__INIT;
    record.node_id = cluster_self(c);
    record.created_ms = cluster_time_ms(c);
    record.public_key = (ProtobufCBinaryData){SESSION_KEY_SIZE, access->public_key};
    return record;
}

void cluster_sign_session(const struct cluster *c, struct session_claims *claims, const char *user,
                          const char *roles, char text[SESSION_TOKEN_SIZE])
{
    claims->key_id = session_key_id(access_state_of(c)->public_key);
    session_token_sign(claims, user, roles, access_state_of(c)->private_key, text);
}

/* Every node with initial users proposes them. The metadata applies each name only once. */
static void seed(struct cluster *c)
{
    Flotilla__UserList list = FLOTILLA__USER_LIST__INIT;
    list.users = memory_alloc((cluster_options(c)->initial_user_count + 1) * sizeof *list.users);
    for (size_t i = 0; i < cluster_options(c)->initial_user_count; i++)
        if (!metadata_user_was_seeded(cluster_metadata(c), cluster_options(c)->initial_users[i]->name))
            list.users[list.n_users++] = cluster_options(c)->initial_users[i];
    Flotilla__SessionKeyRecord key = session_key_record(c);
    list.session_key = &key;
    access_state_of(c)->is_seeding = true;
    cluster_submit(c, &access_state_of(c)->seeding, METADATA_COMMAND(SEED_USERS, .seed_users = &list),
                   on_seeded);
    free(list.users);
}

/* ---- readiness ---- */

static bool is_caught_up(struct cluster *c)
{
    return cluster_metadata_loaded(c) && cluster_metadata_current(c) &&
           metadata_log_joined(cluster_metadata_log(c));
}

void access_state_check_ready(struct cluster *c)
{
    if (!access_state_of(c)->is_ready &&
        (access_state_of(c)->has_seeded || env_sabotaged(cluster_env(c), SABOTAGE_ACCESS_READY_EARLY) ||
         (is_caught_up(c) && cluster_options(c)->access_control == ACCESS_OFF))) {
        access_state_of(c)->is_ready = true;
        cluster_wake(c);
    }
}

bool cluster_access_ready(const struct cluster *c)
{
    return access_state_of(c)->is_ready;
}

void access_state_step(struct cluster *c)
{
    struct access_state *access = access_state_of(c);
    access_state_check_ready(c);
    if (cluster_options(c)->access_control != ACCESS_OFF && !access->has_seeded && !access->is_seeding &&
        is_caught_up(c) && env_now_ns(cluster_env(c)) >= access->not_before_ns)
        seed(c);
    uint64_t version = metadata_access_version(cluster_metadata(c));
    bool has_changed = version != access->reported_version || access->is_ready != access->reported_ready;
    bool has_caught_up =
        cluster_options(c)->access_control == ACCESS_ENFORCE && access->is_ready &&
        rpc_access_applied(cluster_options(c)->rpc, metadata_version(cluster_metadata(c)), has_changed);
    if (!has_changed && !has_caught_up)
        return;
    access->reported_version = version;
    access->reported_ready = access->is_ready;
    if (cluster_options(c)->access_changed != NULL)
        cluster_options(c)->access_changed(cluster_options(c)->data);
}

/* The check of a signed request against the access keys.
 *
 * Clients treat an unknown key as fatal, but the key may have been created a moment ago through another node.
 * A key is therefore reported as unknown only after this node has caught up with the controller. */
#include "node/cluster/cluster.h"
#include "node/cluster/queue_changes.h"
#include "node/cluster/secrets.h"
#include "node/env/sabotage.h"
#include "node/session/login/login_internal.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

#define OUTDATED_REASON "the node does not know the access key, and cannot reach the controller"

/* Catching up cannot be canceled, so it can outlive the exchange. */
struct key_search {
    struct cluster_op op;
    struct login_exchange *exchange; /* NULL once the exchange no longer waits. */
};

static const struct user_key *find_key(const struct sessions *s, const struct sigv4_claim *claim)
{
    return metadata_access_key(cluster_metadata(s->cluster), claim->key_id);
}

const Flotilla__UserRecord *signature_check(const struct sessions *s, struct sigv4_claim *claim)
{
    const struct user_key *found = find_key(s, claim);
    if (found == NULL || claim->fault != SIGV4_OK)
        return NULL;
    char decrypted[SECRET_TEXT_SIZE];
    const char *secret = cluster_decrypt_secret(
        s->cluster, (struct secret_owner){SECRET_ACCESS_KEY, found->user->name, found->key->id},
        found->key->secret, decrypted);
    if (secret == NULL) {
        (void)sigv4_reject(claim, SIGV4_UNKNOWN_KEY,
                           "the node cannot decrypt the access key; the operator must restore "
                           "secrets-key-file, or create a new access key");
        return NULL;
    }
    bool is_valid = env_sabotaged(s->env, SABOTAGE_SIGNATURE_IGNORED) ||
                    sigv4_verify(claim, secret, cluster_wall_ms(s->cluster));
    explicit_bzero(decrypted, ACCESS_KEY_SECRET_LENGTH);
    return is_valid ? found->user : NULL;
}

static void conclude(struct login_exchange *x)
{
    const struct user_key *found = find_key(x->sessions, x->claim);
    if (found != NULL)
        strcpy(x->user, found->user->name);
    else if (x->claim->fault == SIGV4_OK)
        (void)sigv4_reject(x->claim, SIGV4_UNKNOWN_KEY, "the access key does not exist or was deleted");
    if (signature_check(x->sessions, x->claim) != NULL)
        exchange_accept(x);
    else
        exchange_reject(x, x->claim->reason);
}

void signature_close(struct login_exchange *x)
{
    if (x->search != NULL)
        x->search->exchange = NULL;
    x->search = NULL;
}

static void end_search(struct login_exchange *x, int status)
{
    signature_close(x);
    if (status == 0)
        conclude(x);
    else
        exchange_postpone(x, OUTDATED_REASON);
}

static void on_caught_up(struct cluster_op *op)
{
    struct key_search *search = container_of(op, struct key_search, op);
    if (search->exchange != NULL)
        end_search(search->exchange, op->status);
    free(search);
}

static void on_search_timeout(struct env_timer *timer)
{
    end_search(container_of(timer, struct login_exchange, timer), ERR_TIMED_OUT);
}

void signature_step(struct login_exchange *x)
{
    if (x->claim->fault != SIGV4_OK || find_key(x->sessions, x->claim) != NULL) {
        conclude(x);
        return;
    }
    x->search = memory_zalloc(sizeof(*x->search));
    x->search->exchange = x;
    env_timer_start(x->sessions->env, &x->timer, LOGIN_READY_WAIT_MS * NS_PER_MS, on_search_timeout);
    cluster_catch_up(x->sessions->cluster, &x->search->op, on_caught_up);
}

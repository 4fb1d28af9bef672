/* The steps of SCRAM, PLAIN and OAUTHBEARER. Each ends by calling one of the exchange_* functions. */
#include "node/base/assert.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/env/sabotage.h"
#include "node/env/compute.h"
#include "node/session/authorize.h"
#include "node/session/host_limits.h"
#include "node/session/login/login_internal.h"
#include "proto/util/memory.h"
#include <stdlib.h>

static struct sasl_text token_of(const struct login_exchange *x)
{
    return (struct sasl_text){(const char *)x->token.data, x->token.size};
}

/* ---- passwords ---- */

static const Flotilla__UserRecord *user_of(const struct login_exchange *x)
{
    return metadata_user(cluster_metadata(x->sessions->cluster), x->user);
}

static bool has_only_imported(const Flotilla__UserRecord *user)
{
    return user != NULL && user->n_verifiers == 0 && user->imported->algorithm > PASSWORD_NONE;
}

/* Copies the user's verifier for the exchange's mechanism, or returns false and leaves `verifier` unchanged.
 * PLAIN works with either verifier, and is the only mechanism that can use an imported password. */
static bool find_verifier(const struct login_exchange *x, struct scram_verifier *verifier)
{
    const Flotilla__UserRecord *user = user_of(x);
    if (user == NULL)
        return false;
    struct scram_verifier found = user_verifier(user, SCRAM_SHA_256);
    if (x->mechanism == SASL_SCRAM_SHA_512 || (x->mechanism == SASL_PLAIN && found.mechanism == 0))
        found = user_verifier(user, SCRAM_SHA_512);
    if (x->mechanism == SASL_PLAIN && has_only_imported(user))
        found = user_imported(user).verifier;
    if (found.mechanism != 0)
        *verifier = found;
    return found.mechanism != 0;
}

/* Copies the user's verifier into the exchange, or invents one. Both cases do the same work. */
static void load_verifier(struct login_exchange *x)
{
    static const uint8_t no_secret[SALT_SECRET_SIZE]; /* Without any user, there is nothing to hide. */
    const uint8_t *secret = metadata_salt_secret(cluster_metadata(x->sessions->cluster));
    scram_invent_verifier(x->mechanism == SASL_SCRAM_SHA_512 ? SCRAM_SHA_512 : SCRAM_SHA_256, x->user,
                          secret != NULL ? secret : no_secret, SALT_SECRET_SIZE, &x->verifier);
    x->user_created = 0;
    x->hash.algorithm = 0;
    if (!find_verifier(x, &x->verifier))
        return;
    const Flotilla__UserRecord *user = user_of(x);
    x->user_created = user->created;
    x->password_changed = user->password_changed;
    if (has_only_imported(user)) {
        x->hash.algorithm = user->imported->algorithm;
        memcpy(x->hash.salt, user->imported->salt.data, sizeof(x->hash.salt));
    }
}

bool mechanism_has_outdated_verifier(const struct login_exchange *x)
{
    struct scram_verifier current;
    if (x->verifier.mechanism == 0 || !find_verifier(x, &current))
        return false;
    /* The conversion by a concurrent login keeps the password. */
    if (x->hash.algorithm != 0)
        return user_of(x)->password_changed != x->password_changed;
    return user_of(x)->created != x->user_created ||
           memcmp(current.stored_key, x->verifier.stored_key, scram_key_size(current.mechanism)) != 0;
}

/* RabbitMQ accepts guest only on loopback, so its password is usually the well-known one. An import with a
 * password in clear text leaves only the tags, which a super user gets although it keeps its own password. */
static bool is_remote_guest(const struct login_exchange *x)
{
    if (x->login->is_loopback || strcmp(x->user, "guest") != 0)
        return false;
    return user_of(x)->imported != NULL || (metadata_permission(cluster_metadata(x->sessions->cluster),
                                                                x->user, PERMISSION_TAGS, "", "") != NULL &&
                                            !authorize_is_super_user(x->sessions, x->user));
}

static void accept_password(struct login_exchange *x)
{
    x->password_changed = user_of(x)->password_changed;
    exchange_accept(x);
}

/* Ends an exchange whose check against `x->verifier` has failed for `reason`, or has succeeded if that is
 * NULL. If the verifier has been replaced meanwhile, neither result is valid: an old password must not
 * succeed, and the new one must not fail. */
static void conclude_password_check(struct login_exchange *x, const char *reason)
{
    struct scram_verifier current;
    if (!find_verifier(x, &current))
        exchange_reject(
            x, has_only_imported(user_of(x))
                   ? "the user's password is imported, and SCRAM works only after one login with PLAIN"
                   : "the user does not exist or has no password for this mechanism");
    else if (mechanism_has_outdated_verifier(x))
        exchange_postpone(x, PASSWORD_CHANGED_REASON);
    else if (reason != NULL)
        exchange_reject(x, reason);
    else if (is_remote_guest(x))
        exchange_reject(x, "RabbitMQ's user guest may log in only from the node's own machine");
    else
        accept_password(x);
}

/* ---- SCRAM ---- */

static void scram_first_step(struct login_exchange *x)
{
    struct sasl_scram_first first;
    uint8_t random[SCRAM_SERVER_NONCE_SIZE];
    const char *reason = sasl_parse_scram_first(token_of(x), &first);
    strcpy(x->user, first.user);
    if (reason != NULL) {
        exchange_reject(x, reason);
        return;
    }
    load_verifier(x);
    env_random_bytes(x->sessions->env, random, sizeof(random));
    scram_server_start(&x->scram, &first, &x->verifier, random, &x->response);
    exchange_challenge(x);
}

static void scram_final_step(struct login_exchange *x)
{
    const char *reason = scram_server_finish(&x->scram, &x->verifier, token_of(x), &x->response);
    conclude_password_check(x, env_sabotaged(x->sessions->env, SABOTAGE_PROOF_IGNORED) ? NULL : reason);
}

/* ---- the conversion of imported passwords ---- */

enum { CONVERSIONS_MAX = 64 };

struct conversion {
    struct list node;
    char user[SASL_NAME_SIZE];
};

/* After a failure, the imported password stays valid, and the next login converts it. */
static void on_converted(void *data)
{
    struct conversion *c = data;
    list_remove(&c->node);
    free(c);
}

static bool may_convert(const struct login_exchange *x)
{
    const struct list *conversions = &x->sessions->logins->conversions;
    unsigned count = 0;
    for (struct list *node = conversions->next; node != conversions; node = node->next, count++)
        if (strcmp(LIST_ITEM(node, struct conversion, node)->user, x->user) == 0)
            return false;
    return count < CONVERSIONS_MAX && x->sessions->convert_password != NULL && has_only_imported(user_of(x));
}

/* The login does not wait for this, so it also succeeds while the metadata cannot change. */
static void convert(const struct login_exchange *x, const struct scram_verifier verifiers[SCRAM_MECHANISMS])
{
    struct session node;
    struct conversion *c = memory_zalloc(sizeof(*c));
    strcpy(c->user, x->user);
    list_push(&x->sessions->logins->conversions, &c->node);
    session_init_internal(&node, x->sessions);
    x->sessions->convert_password(&node, c->user, &x->verifier, verifiers, on_converted, c);
}

/* ---- PLAIN ---- */

/* A job owns copies of its input, because it can outlive both the exchange and the service. */
struct password_job {
    struct env_work work;
    struct logins *logins;           /* NULL once the service has closed. */
    struct login_exchange *exchange; /* NULL once the exchange has closed. */
    struct host_limits *host;        /* A reference, or NULL. */
    struct scram_verifier verifier;
    char password[SCRAM_PASSWORD_MAX];
    size_t password_size;
    bool matches;
    struct password_hash hash; /* See struct login_exchange. */
    bool converts;             /* If true, a correct password is salted for `converted`. */
    struct scram_verifier converted[SCRAM_MECHANISMS];
};

static void start_next_job(struct logins *logins);

/* The fact includes the verifier, so a new password invalidates it. */
static struct login_fact password_fact(const struct login_exchange *x)
{
    char host[SESSION_PEER_SIZE];
    session_peer_host(x->login->session, host);
    const struct sasl_text texts[] = {
        token_of(x),
        {(const char *)x->verifier.stored_key, scram_key_size(x->verifier.mechanism)},
        {host, strlen(host)}};
    return recent_logins_hash(&x->sessions->logins->correct_passwords, x->sessions->env, texts,
                              sizeof(texts) / sizeof(texts[0]));
}

static bool was_recently_correct(struct login_exchange *x)
{
    load_verifier(x);
    return recent_logins_contain(&x->sessions->logins->correct_passwords, x->sessions->env, password_fact(x));
}

static void hash_password(void *data)
{
    struct password_job *job = data;
    if (job->hash.algorithm == 0)
        job->matches = scram_password_matches(&job->verifier, job->password, job->password_size);
    else
        job->matches = password_hash_compute(&job->hash, job->password, job->password_size) &&
                       scram_password_matches(&job->verifier, job->hash.digest,
                                              password_digest_size(job->hash.algorithm));
    for (unsigned i = 0; job->matches && job->converts && i < SCRAM_MECHANISMS; i++)
        scram_derive_keys(&job->converted[i], job->password, job->password_size);
    explicit_bzero(&job->hash, sizeof(job->hash));
    explicit_bzero(job->password, sizeof(job->password));
}

static void check_password(struct env_work *work)
{
    struct password_job *job = container_of(work, struct password_job, work);
    host_limits_hash_password(job->host, hash_password, job);
}

static void on_password_checked(struct env_work *work)
{
    struct password_job *job = container_of(work, struct password_job, work);
    struct login_exchange *x = job->exchange;
    if (x != NULL && job->matches && x->login->is_per_request)
        (void)recent_logins_add(&x->sessions->logins->correct_passwords, x->sessions->env, password_fact(x));
    if (x != NULL && job->matches && job->converts && may_convert(x))
        convert(x, job->converted);
    if (x != NULL)
        conclude_password_check(x, job->matches ? NULL : "wrong password");
    if (job->logins != NULL) {
        job->logins->job = NULL;
        start_next_job(job->logins);
    }
    host_limits_unref(job->host);
    free(job);
}

static struct login_exchange *queued_exchange(struct list *node)
{
    return LIST_ITEM(node, struct login_exchange, password_node);
}

/* The queue is served in rounds, and an address has at most one exchange in each round. A flood of logins
 * therefore delays a client at another address by two checks per flooding address, however long the queue is.
 */
static void enqueue_password(struct list *queue, struct login_exchange *x)
{
    session_peer_host(x->login->session, x->host);
    struct list *node = list_last(queue);
    while (node != list_first(queue) && strcmp(queued_exchange(node)->host, x->host) != 0)
        node = node->prev;
    /* `node` is the last exchange of this address, or else the first of the current round. */
    x->password_round = list_empty(queue) ? 0 : queued_exchange(node)->password_round + 1;
    while (node != queue && queued_exchange(node)->password_round <= x->password_round)
        node = node->next;
    list_push(node, &x->password_node); /* Inserts it before `node`. */
}

static void start_next_job(struct logins *logins)
{
    if (logins->job != NULL || list_empty(&logins->password_queue))
        return;
    struct login_exchange *x = queued_exchange(list_first(&logins->password_queue));
    struct sasl_plain plain;
    const char *reason = sasl_parse_plain(token_of(x), &plain);
    ASSERT(reason == NULL); /* plain_step has accepted this token. */
    list_remove(&x->password_node);
    load_verifier(x);
    /* The failure delay starts now. It would otherwise pass in the queue, and expose the job's duration. */
    x->started_ns = env_now_ns(x->sessions->env);

    struct password_job *job = logins->job = memory_alloc(sizeof(*job));
    *job = (struct password_job){
        .logins = logins, .exchange = x, .verifier = x->verifier, .password_size = plain.password.size};
    memcpy(job->password, plain.password.data, plain.password.size);
    job->host = host_limits_ref(host_limits_of(x->sessions->config));
    job->hash = x->hash;
    job->converts = x->hash.algorithm != 0 && may_convert(x);
    for (unsigned i = 0; job->converts && i < SCRAM_MECHANISMS; i++) {
        job->converted[i] =
            (struct scram_verifier){SCRAM_SHA_256 + i, SCRAM_ITERATIONS_MIN, .salt_size = SCRAM_SALT_SIZE};
        env_random_bytes(x->sessions->env, job->converted[i].salt, SCRAM_SALT_SIZE);
    }
    logins->password_hashes++;
    env_compute(x->sessions->env, &job->work, check_password, on_password_checked);
}

static void plain_step(struct login_exchange *x)
{
    struct sasl_plain plain;
    const char *reason = sasl_parse_plain(token_of(x), &plain);
    strcpy(x->user, plain.user);
    if (reason != NULL) {
        exchange_reject(x, reason);
        return;
    }
    if (x->login->is_per_request && was_recently_correct(x)) {
        conclude_password_check(x, NULL);
        return;
    }
    enqueue_password(&x->sessions->logins->password_queue, x);
    start_next_job(x->sessions->logins);
}

void mechanism_stop_jobs(struct logins *logins)
{
    ASSERT(list_empty(&logins->password_queue));
    if (logins->job != NULL)
        logins->job->logins = NULL;
    while (!list_empty(&logins->conversions))
        list_remove(list_first(&logins->conversions));
}

/* ---- OAUTHBEARER ---- */

static void on_token_checked(struct oauth_check *check, int status)
{
    struct login_exchange *x = container_of(check, struct login_exchange, oauth);
    if (status == ERR_NOT_READY) {
        exchange_postpone(x, check->reason);
    } else if (status != 0) {
        exchange_reject(x, check->reason);
    } else if (x->user[0] != '\0' && strcmp(x->user, check->user) != 0) {
        exchange_reject(x, "the authorization id is not the user");
    } else {
        strcpy(x->user, check->user);
        /* An ID token proves a login at that moment, as a password does. Its expiry only limits that proof.
         */
        if (x->mechanism != LOGIN_OIDC)
            x->token_deadline_ms = env_now_ms(x->sessions->env) + check->lifetime_ms;
        exchange_accept(x);
    }
}

static void bearer_step(struct login_exchange *x)
{
    struct sasl_bearer bearer;
    const char *reason = sasl_parse_bearer(token_of(x), &bearer);
    if (reason != NULL) {
        exchange_reject(x, reason);
        return;
    }
    strcpy(x->user, bearer.authorization_id);
    oauth_check_token(x->sessions->oauth, &x->oauth, bearer.token.data, bearer.token.size, on_token_checked);
}

void mechanism_redeem(struct login_exchange *x, const struct oidc_grant *grant)
{
    char host[SESSION_PEER_SIZE];
    session_peer_host(x->login->session, host);
    if (!oidc_state_matches(grant))
        exchange_reject(x, "the state belongs to a login that this browser has not started");
    else if (oauth_check_grant(x->sessions->oauth, &x->oauth, grant, host, on_token_checked) != 0)
        exchange_postpone(x, "too many logins from this address are waiting for the identity provider");
}

/* ---- all mechanisms ---- */

void mechanism_step(struct login_exchange *x)
{
    if (x->mechanism == LOGIN_SIGNATURE)
        signature_step(x);
    else if (x->mechanism == SASL_OAUTHBEARER)
        bearer_step(x);
    else if (x->mechanism == SASL_PLAIN)
        plain_step(x);
    else if (x->steps == 1)
        scram_first_step(x);
    else
        scram_final_step(x);
}

void mechanism_close(struct login_exchange *x)
{
    struct password_job *job = x->sessions->logins->job;
    if (job != NULL && job->exchange == x)
        job->exchange = NULL;
    list_remove(&x->password_node);
    oauth_check_stop(&x->oauth);
    signature_close(x);
    scram_server_close(&x->scram);
}

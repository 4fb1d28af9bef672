/* Starts the node of guarded_node.h, and wraps the functions that make its logins constant and cheap. */
#include "tests/fuzz/support/guarded_node.h"
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/view.h"
#include "node/cluster/metadata/access/browser_sessions.h"
#include "node/cluster/session_key.h"
#include "node/rpc/internal.h"
#include "node/security/download.h"
#include "node/security/scram_server.h"
#include "node/security/sigv4.h"
#include "node/service/access/imported_users.h"
#include "node/session/login/browser_session.h"
#include "proto/util/units.h"
#include "tests/unit/security/helper_issuer.h"
#include "tests/unit/support/certificates.h"
#include "tests/unit/support/wrap.h"
#include <sodium.h>
#include <stdlib.h>

#define ISSUER "https://issuer"

enum { SEED = 1, SETTLE_S = 30, KEY_DIGITS = 64 };

static struct local_nodes *nodes;
static bool accepts_any;
static char key_set[ISSUER_TEXT_SIZE];
static uint64_t session_key;

/* ---- constant and cheap logins ---- */

WRAP(void, scram_salt_password, enum scram_mechanism mechanism, const void *password, size_t password_size,
     const uint8_t *salt, size_t salt_size, uint32_t iterations, uint8_t salted[SCRAM_KEY_MAX])
{
    (void)iterations;
    __real_scram_salt_password(mechanism, password, password_size, salt, salt_size, 1, salted);
}

WRAP(void, scram_server_start, struct scram_server *s, const struct sasl_scram_first *first,
     const struct scram_verifier *verifier, const uint8_t random[SCRAM_SERVER_NONCE_SIZE], struct bytes *out)
{
    static const uint8_t zeros[SCRAM_SERVER_NONCE_SIZE];
    (void)random;
    __real_scram_server_start(s, first, verifier, zeros, out);
}

WRAP(uint64_t, browser_session_realm, const struct sessions *s)
{
    return __real_browser_session_realm(s) != 0;
}

WRAP(const struct session_key *, metadata_session_key, const struct metadata *m, uint64_t id,
     int64_t since_ms)
{
    return __real_metadata_session_key(m, id != 0 ? id : session_key, since_ms);
}

static void on_downloaded(struct env_post *post)
{
    struct download *d = container_of(post, struct download, post);
    d->cb(d);
}

/* Plays the identity provider, which rejects every authorization code. */
WRAP(void, download_start, struct env *env, struct download *d, void (*cb)(struct download *d))
{
    static const char discovery[] =
        "{\"issuer\":\"" ISSUER "\",\"authorization_endpoint\":\"" ISSUER "/login\","
        "\"token_endpoint\":\"" ISSUER "/token\",\"jwks_uri\":\"" ISSUER "/keys\"}";
    const char *body = d->form != NULL                       ? "{\"error\":\"invalid_grant\"}"
                       : strcmp(d->url, ISSUER "/keys") == 0 ? key_set
                                                             : discovery;
    bytes_init(&d->body);
    bytes_append(&d->body, body, strlen(body));
    d->error = (struct error){0};
    d->status = d->form != NULL ? 400 : 200;
    d->cb = cb;
    env_post(env, &d->post, on_downloaded);
}

/* ---- the checks of secrets ---- */

WRAP(bool, scram_password_matches, const struct scram_verifier *verifier, const void *password, size_t size)
{
    return accepts_any || __real_scram_password_matches(verifier, password, size);
}

WRAP(bool, scram_proof_is_valid, const struct scram_verifier *verifier, const void *message, size_t size,
     const uint8_t *proof)
{
    return accepts_any || __real_scram_proof_is_valid(verifier, message, size, proof);
}

WRAP(bool, cjose_jws_verify, cjose_jws_t *jws, const cjose_jwk_t *key, cjose_err *error)
{
    return accepts_any || __real_cjose_jws_verify(jws, key, error);
}

WRAP(bool, sigv4_verify, struct sigv4_claim *claim, const char *secret, int64_t now_ms)
{
    return accepts_any || __real_sigv4_verify(claim, secret, now_ms);
}

WRAP(bool, session_token_verify, const struct session_token *token, const uint8_t key[SESSION_KEY_SIZE])
{
    return accepts_any || __real_session_token_verify(token, key);
}

/* ---- the node ---- */

/* The alphabet is valid both in hexadecimal keys and in access keys. */
static const char *random_secret(size_t length)
{
    static const char alphabet[] = "234567abcdef";
    static char text[KEY_DIGITS + 1];
    for (size_t i = 0; i < length; i++)
        text[i] = alphabet[randombytes_uniform(sizeof(alphabet) - 1)];
    text[length] = '\0';
    return text;
}

static void adjust(struct node_config *config)
{
    struct security_config *s = &config->security;
    local_nodes_enable_protocols(config);
    config->http_off = false; /* See simulated_http.h. */
    /* Few timers make waiting cheap. */
    config->offsets_partitions = 1;
    config->heartbeat_ms = 500;
    config->election_timeout_ms = 5000;
    /* A campaign lasts weeks of simulated time. An erasure would replace the write-ahead log, whose simulated
     * file then counts as the heap of whichever input is running. */
    config->erasure_deadline_ms = UINT64_C(3650) * 24 * 60 * 60 * 1000;
    strcpy(config->listen_host, "0.0.0.0");
    strcpy(config->cluster_id, "test");
    s->audit_log_bytes = 256 * 1024;
    s->peer_security = PEER_SECURITY_REQUIRE;
    certificate_write_file(nodes->env, strcpy(s->peer_secret_file, "/secret"), random_secret(KEY_DIGITS));
    certificate_write_file(nodes->env, strcpy(s->secrets_key_file, "/key"), random_secret(KEY_DIGITS));
    strcpy(s->oauth_issuer, ISSUER);
    strcpy(s->oauth_audience, "flotilla");
    strcpy(s->oauth_client_id, "console");
    strcpy(s->oauth_roles_claim, "roles");
}

static void on_imported(struct admin_req *req, int status)
{
    (void)req;
    ASSERT(status == 0);
}

static void define(struct node *node)
{
    static struct admin_req req;
    static struct session internal;
    struct password_hash hash = {PASSWORD_SHA_256, .salt = {1, 2, 3, 4}};
    struct client admin;
    local_nodes_connect(nodes, 0, &admin);
    ASSERT(client_run(&admin, NULL, "createTopic", "{'name': '" GUARDED_NAME "', 'partitions': 1}") == 0);
    ASSERT(client_run(&admin, NULL, "putQueue", "{'queue': '" GUARDED_NAME "-queue'}") == 0);
    ASSERT(client_run(&admin, NULL, "createAccessKey",
                      "{'user': 'alice', 'access_key_id': 'FLOTAAAAAAAAAAAAAAAA', 'secret_access_key': '%s'}",
                      random_secret(ACCESS_KEY_SECRET_LENGTH)) == 0);
    client_close(&admin);
    ASSERT(password_hash_compute(&hash, random_secret(KEY_DIGITS), KEY_DIGITS));
    session_init_internal(&internal, &node->service.sessions);
    admin_import_password(&internal, &req, "imported", USER_ANY, &hash, on_imported);
}

void guarded_node_open(struct local_nodes *cluster, bool accepts_any_secret)
{
    static const char *const users[] = {"alice", GUARDED_NAME, NULL};
    struct session_claims claims = {0};
    char cookie[SESSION_TOKEN_SIZE];
    cjose_jwk_t *key = issuer_key("key", 0);
    issuer_key_set(key_set, key, NULL);
    cjose_jwk_release(key);

    setenv("CMOCKA_TEST_ABORT", "1", 0); /* The test helpers use cmocka's assertions. */
    nodes = cluster;
    local_nodes_open_with_users(cluster, SEED, 1, users, adjust);
    struct node *node = cluster->nodes[0];
    define(node);
    sim_run_for(cluster->sim, SETTLE_S * NS_PER_S);
    cluster_sign_session(node->cluster, &claims, "alice", "", cookie);
    session_key = claims.key_id;

    accepts_any = accepts_any_secret;
    /* The ports without TLS need the setting insecure, which would also admit nodes without credentials. */
    struct cluster_options *options = (struct cluster_options *)(uintptr_t)cluster_options(node->cluster);
    options->accepts_plaintext_joins = node->rpc->claims.own.trusts_plaintext = accepts_any;
    node->rpc->options.guests_need_tls = !accepts_any;
}

/* Keeps the issuer's keys current, and queues the tokens that await validation.
 *
 * A token with an unknown key id may be signed with a key that the issuer has just published. Clients treat a
 * rejection as fatal, so such a token waits for a download that starts after its arrival. */
#include "node/security/oauth.h"
#include "node/base/assert.h"
#include "node/base/hash.h"
#include "node/config/security_rules.h"
#include "node/env/limit_usage.h"
#include "node/security/download.h"
#include "node/security/jwt.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <openssl/err.h>
#include <openssl/x509_vfy.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    REFRESH_MS = 5 * 60 * 1000,
    RETRY_MS = 10 * 1000,
    /* Limits the rate of the downloads that forged tokens can cause. */
    DOWNLOAD_GAP_MS = 3000,
    /* One signature costs up to a millisecond of CPU time. */
    TOKENS_PER_ITERATION = 8,
};

struct pending_token {
    struct list node;
    struct oauth_check *check;
    void (*cb)(struct oauth_check *check, int status);
    bool has_waited; /* True once a download that started after the token's arrival has ended. */
    struct bytes token;
    /* For a grant: the request for its ID token, until that is sent, and the nonce, which is otherwise empty.
     */
    struct bytes form, credentials;
    char nonce[OIDC_DIGEST_SIZE];
    unsigned host_hash; /* For a grant, that of the client's address. */
};

struct oauth {
    struct env *env;
    struct logger *logger;
    struct jwt_policy policy;
    struct jwk_set *keys; /* NULL until the first download has succeeded. */

    const char *jwks_url;       /* Empty if it is discovered. */
    struct oidc_client *client; /* NULL without oauth-client-id. */
    bool discovery_fails;

    struct download download;
    bool downloading;
    bool failing; /* True if the last download failed. */
    uint64_t next_download_ns, last_download_ns;
    struct env_timer download_timer;

    /* Each pending token is in one of these queues. */
    struct list to_validate, awaiting_next_download, awaiting_this_download, to_redeem, redeeming;
    struct env_timer validate_timer;

    /* The request for the ID token of the grant in `redeeming`. It continues if that check is canceled. */
    struct download redemption;
    bool is_redeeming;
    struct bytes form, credentials;
    char token_url[CONFIG_PATH_SIZE];

    uint64_t downloads, download_failures;
    struct metric metrics[3];
    void (*closed)(void *data);
    void *closed_data;
};

static void validate_later(struct oauth *o);

/* ---- the issuer's keys ---- */

/* Replaces the keys with the result of the download. Returns false, with the reason in `download.error`, if
 * it failed; the previous keys then stay in use. */
static bool take_keys(struct oauth *o)
{
    struct download *d = &o->download;
    struct jwk_set *keys = NULL;
    if (d->error.code == 0 && (keys = jwk_set_parse((const char *)d->body.data, d->body.size)) == NULL)
        error_set(&d->error, ERR_PROTOCOL, "the document is not a JWK set of at most %d keys",
                  JWK_SET_KEYS_MAX);
    bytes_close(&d->body);
    if (keys == NULL)
        return false;
    jwk_set_destroy(o->keys);
    o->keys = keys;
    return true;
}

static void destroy(struct oauth *o)
{
    jwk_set_destroy(o->keys);
    download_library_close();
    if (o->client != NULL)
        explicit_bzero(o->client->secret, sizeof(o->client->secret));
    free(o->client);
    free(o);
}

/* Returns true if the module is closing, and frees it once no download is running. */
static bool continue_close(struct oauth *o)
{
    void (*closed)(void *data) = o->closed;
    void *data = o->closed_data;
    if (closed != NULL && !o->downloading && !o->is_redeeming) {
        destroy(o);
        closed(data);
    }
    return closed != NULL;
}

static void start_download(struct env_timer *timer);

static void schedule_download(struct oauth *o)
{
    uint64_t now_ns = env_now_ns(o->env), at_ns = o->next_download_ns;
    if (!list_empty(&o->awaiting_next_download) && o->downloads > 0)
        at_ns = o->last_download_ns + DOWNLOAD_GAP_MS * NS_PER_MS;
    if (!o->downloading)
        env_timer_start(o->env, &o->download_timer, at_ns > now_ns ? at_ns - now_ns : 0, start_download);
}

static void log_download(struct oauth *o, bool succeeded, size_t previous_count)
{
    char url[CONFIG_PATH_SIZE + 2], reason[ERROR_MESSAGE_SIZE];
    logger_quote(url, sizeof(url), o->download.url);
    if (!succeeded && !o->failing)
        LOG(o->logger, LOG_WARN, "cannot fetch the keys of the OAuth issuer", "url=%s reason=%s keys=%zu",
            url, logger_quote(reason, sizeof(reason), error_describe(&o->download.error)),
            jwk_set_count(o->keys));
    else if (succeeded && (o->failing || o->downloads == 1 || jwk_set_count(o->keys) != previous_count))
        LOG(o->logger, LOG_INFO, "fetched the keys of the OAuth issuer", "url=%s keys=%zu", url,
            jwk_set_count(o->keys));
}

static void resume_tokens(struct oauth *o, struct list *waiting, bool has_waited)
{
    while (!list_empty(waiting)) {
        struct pending_token *p = LIST_ITEM(list_first(waiting), struct pending_token, node);
        p->has_waited = has_waited;
        list_remove(&p->node);
        list_push(&o->to_validate, &p->node);
    }
}

static void on_downloaded(struct download *d)
{
    struct oauth *o = container_of(d, struct oauth, download);
    size_t previous_count = jwk_set_count(o->keys);
    bool succeeded = take_keys(o);
    o->downloading = false;
    if (continue_close(o))
        return;
    log_download(o, succeeded, previous_count);
    o->failing = !succeeded;
    o->download_failures += !succeeded;
    o->next_download_ns =
        env_now_ns(o->env) + (succeeded && !o->discovery_fails ? REFRESH_MS : RETRY_MS) * NS_PER_MS;
    resume_tokens(o, &o->awaiting_this_download, true);
    /* The download may also have the keys of the tokens that arrived while it ran. */
    resume_tokens(o, &o->awaiting_next_download, false);
    validate_later(o);
    schedule_download(o);
}

static void download_keys(struct oauth *o)
{
    o->download.url = o->jwks_url[0] != '\0' ? o->jwks_url : o->client->provider.jwks_url;
    download_start(o->env, &o->download, on_downloaded);
}

static void on_discovered(struct download *d)
{
    struct oauth *o = container_of(d, struct oauth, download);
    char url[CONFIG_PATH_SIZE + 2], reason[ERROR_MESSAGE_SIZE];
    const char *problem = d->error.code == 0 ? oidc_discover(o->client, &d->body) : NULL;
    if (problem != NULL)
        error_set(&d->error, ERR_PROTOCOL, "%s", problem);
    bytes_close(&d->body);
    if (o->closed != NULL) {
        o->downloading = false;
        (void)continue_close(o);
        return;
    }
    if (d->error.code != 0 && !o->discovery_fails)
        LOG(o->logger, LOG_WARN, "cannot fetch the configuration of the OpenID provider", "url=%s reason=%s",
            logger_quote(url, sizeof(url), d->url),
            logger_quote(reason, sizeof(reason), error_describe(&d->error)));
    o->discovery_fails = d->error.code != 0;
    if (o->jwks_url[0] != '\0' || o->client->has_provider)
        download_keys(o);
    else
        on_downloaded(d); /* The keys fail for the same reason. */
}

static void start_download(struct env_timer *timer)
{
    struct oauth *o = container_of(timer, struct oauth, download_timer);
    o->downloading = true;
    o->downloads++;
    o->last_download_ns = env_now_ns(o->env);
    list_move(&o->awaiting_next_download, &o->awaiting_this_download);
    if (o->client == NULL) {
        download_keys(o);
        return;
    }
    o->download.url = o->client->discovery_url;
    download_start(o->env, &o->download, on_discovered);
}

/* ---- tokens ---- */

static void erase(struct bytes *b)
{
    if (b->data != NULL)
        explicit_bzero(b->data, b->capacity);
    bytes_close(b);
}

void oauth_check_stop(struct oauth_check *check)
{
    struct pending_token *p = check->private_;
    if (p == NULL)
        return;
    check->private_ = NULL;
    list_remove(&p->node);
    erase(&p->token);
    erase(&p->form);
    erase(&p->credentials);
    free(p);
}

static void complete(struct pending_token *p, int status, const char *reason)
{
    struct oauth_check *check = p->check;
    void (*cb)(struct oauth_check * check, int status) = p->cb;
    check->reason = reason;
    oauth_check_stop(check);
    cb(check, status);
}

static void validate(struct oauth *o, struct pending_token *p)
{
    struct jwt_result result;
    struct jwt_policy policy = o->policy;
    policy.roles.filter = p->check->role_filter;
    if (p->nonce[0] != '\0') {
        policy.audience = o->client->config->oauth_client_id;
        policy.nonce = p->nonce;
    }
    int status = jwt_validate(o->keys, &policy, (const char *)p->token.data, p->token.size,
                              env_wall_ms(o->env), &result);
    if (status == ERR_NOT_FOUND && !p->has_waited) {
        list_remove(&p->node);
        list_push(&o->awaiting_next_download, &p->node);
        schedule_download(o);
        return;
    }
    if (status == ERR_NOT_FOUND)
        status = o->failing ? ERR_NOT_READY : ERR_AUTHENTICATION_FAILED;
    memcpy(p->check->user, result.user, sizeof(result.user));
    memcpy(p->check->roles, result.roles, sizeof(result.roles));
    p->check->lifetime_ms = result.lifetime_ms;
    complete(p, status,
             status == ERR_NOT_READY ? "the keys of the OAuth issuer cannot be fetched" : result.reason);
}

static void validate_some(struct env_timer *timer)
{
    struct oauth *o = container_of(timer, struct oauth, validate_timer);
    for (unsigned i = 0; i < TOKENS_PER_ITERATION && !list_empty(&o->to_validate); i++)
        validate(o, LIST_ITEM(list_first(&o->to_validate), struct pending_token, node));
    validate_later(o);
}

static void validate_later(struct oauth *o)
{
    /* A timer with a delay cannot expire in the loop iteration that started it. */
    if (!list_empty(&o->to_validate) && !env_timer_running(&o->validate_timer))
        env_timer_start(o->env, &o->validate_timer, 1, validate_some);
}

static struct pending_token *add_check(struct list *queue, struct oauth_check *check,
                                       void (*cb)(struct oauth_check *check, int status))
{
    struct pending_token *p = check->private_ = memory_alloc(sizeof(*p));
    *p = (struct pending_token){.check = check, .cb = cb};
    list_push(queue, &p->node);
    return p;
}

void oauth_check_token(struct oauth *o, struct oauth_check *check, const char *token, size_t token_size,
                       void (*cb)(struct oauth_check *check, int status))
{
    struct pending_token *p = add_check(&o->to_validate, check, cb);
    if (token_size > 0 && token_size <= OAUTH_TOKEN_MAX) /* An empty token is rejected. */
        bytes_append(&p->token, token, token_size);
    validate_later(o);
}

/* ---- grants ---- */

static void redeem_next(struct oauth *o);

static struct pending_token *first_of(struct list *queue)
{
    return LIST_ITEM(list_first(queue), struct pending_token, node);
}

static void take_id_token(struct oauth *o, struct pending_token *p)
{
    const char *problem = oidc_take_id_token(&o->redemption.body, &p->token);
    if (problem != NULL) {
        complete(p, ERR_AUTHENTICATION_FAILED, problem);
        return;
    }
    list_remove(&p->node);
    list_push(&o->to_validate, &p->node);
    validate_later(o);
}

static void on_redeemed(struct download *d)
{
    static const char unreachable[] = "the provider's token endpoint cannot be reached or has failed";
    struct oauth *o = container_of(d, struct oauth, redemption);
    bool has_failed = d->status == 0 || d->status >= 500;
    if (!list_empty(&o->redeeming) && has_failed)
        complete(first_of(&o->redeeming), ERR_NOT_READY, unreachable);
    else if (!list_empty(&o->redeeming))
        take_id_token(o, first_of(&o->redeeming));
    /* Each of the others would wait for a timeout of its own. */
    while (d->status == 0 && !list_empty(&o->to_redeem))
        complete(first_of(&o->to_redeem), ERR_NOT_READY, unreachable);
    erase(&d->body);
    erase(&o->form);
    erase(&o->credentials);
    o->is_redeeming = false;
    if (!continue_close(o))
        redeem_next(o);
}

static void redeem_next(struct oauth *o)
{
    if (o->is_redeeming || list_empty(&o->to_redeem))
        return;
    struct pending_token *p = first_of(&o->to_redeem);
    list_remove(&p->node);
    list_push(&o->redeeming, &p->node);
    o->form = p->form;
    o->credentials = p->credentials;
    bytes_init(&p->form);
    bytes_init(&p->credentials);
    strcpy(o->token_url, o->client->provider.token_url); /* A discovery may change that meanwhile. */
    o->redemption.url = o->token_url;
    o->redemption.form = (const char *)o->form.data;
    o->redemption.credentials = (const char *)o->credentials.data;
    o->is_redeeming = true;
    download_start(o->env, &o->redemption, on_redeemed);
}

const struct oidc_client *oauth_client(const struct oauth *o)
{
    return o != NULL ? o->client : NULL;
}

int oauth_check_grant(struct oauth *o, struct oauth_check *check, const struct oidc_grant *grant,
                      const char *host, void (*cb)(struct oauth_check *check, int status))
{
    unsigned host_hash = hash_bytes(host, strlen(host)), waiting = 0;
    LIST_FOR_EACH (node, &o->to_redeem)
        waiting += LIST_ITEM(node, struct pending_token, node)->host_hash == host_hash;
    if (!limit_admits(o->env, LIMIT_OAUTH_GRANTS, waiting + 1))
        return ERR_OVERLOADED;
    struct pending_token *p = add_check(&o->to_redeem, check, cb);
    p->host_hash = host_hash;
    oidc_token_request(o->client, grant, &p->form, &p->credentials);
    oidc_nonce(grant->flow, p->nonce);
    redeem_next(o);
    return 0;
}

/* ---- opening and closing ---- */

static bool has_certificates(const char *path)
{
    X509_STORE *store = X509_STORE_new();
    bool loaded = store != NULL && X509_STORE_load_file(store, path) == 1;
    X509_STORE_free(store);
    ERR_clear_error();
    return loaded;
}

/* Checks everything that does not depend on the network. */
static int check_key_source(struct oauth *o, struct error *error)
{
    struct download *d = &o->download;
    bool is_file = false;
    const char *problem =
        o->client == NULL || d->url[0] != '\0' ? download_check_url(d->url, &is_file) : NULL;
    if (problem != NULL) {
        return error_set(error, ERR_INVALID_CONFIG, "oauth-jwks-url is not valid: %s", problem);
    }
    if (d->ca_file[0] != '\0' && !has_certificates(d->ca_file)) {
        return error_set(error, ERR_INVALID_CONFIG,
                         "oauth-ca-file %s: the file is unreadable or has no PEM certificate", d->ca_file);
    }
    if (security_is_world_writable(d->ca_file)) {
        return error_set(error, ERR_INVALID_CONFIG, "oauth-ca-file %s: " WORLD_WRITABLE_REASON, d->ca_file);
    }
    if (!is_file)
        return 0;
    download_run(d);
    if (take_keys(o) && jwk_set_count(o->keys) > 0)
        return 0;
    return error_set(error, ERR_INVALID_CONFIG, "oauth-jwks-url %s: %s", d->url,
                     d->error.code != 0
                         ? error_describe(&d->error)
                         : "the set has no EC signing key and no RSA signing key of 2048 bits or more");
}

static double read_key_count(void *data)
{
    const struct oauth *o = data;
    return (double)jwk_set_count(o->keys);
}

int oauth_open(struct env *env, struct logger *logger, struct metrics *metrics,
               const struct node_config *config, struct oauth **oauth, struct error *error)
{
    const struct security_config *c = &config->security;
    *oauth = NULL;
    if (c->oauth_issuer[0] == '\0')
        return 0;
    struct oauth *o = memory_zalloc(sizeof(*o));
    o->env = env;
    o->logger = logger;
    o->policy =
        (struct jwt_policy){c->oauth_issuer,
                            c->oauth_audience,
                            c->oauth_user_claim,
                            c->oauth_user_prefix,
                            NULL,
                            {c->oauth_roles_claim, c->oauth_roles_prefix, c->oauth_roles_separator, {0}}};
    if (strcmp(c->oauth_roles_claim, "scope") == 0 && c->oauth_roles_separator[0] == '\0')
        LOG(logger, LOG_WARN, "the scopes of a token count as one role; set oauth-roles-separator to a space",
            "claim=%s", c->oauth_roles_claim);
    o->download.url = o->jwks_url = c->oauth_jwks_url;
    o->download.ca_file = o->redemption.ca_file = c->oauth_ca_file;
    list_init(&o->to_validate);
    list_init(&o->awaiting_next_download);
    list_init(&o->awaiting_this_download);
    list_init(&o->to_redeem);
    list_init(&o->redeeming);
    download_library_init();
    int rv = 0;
    if (c->oauth_client_id[0] != '\0')
        rv = oidc_client_init(o->client = memory_alloc(sizeof(*o->client)), c, error);
    if (rv == 0)
        rv = check_key_source(o, error);
    if (rv != 0) {
        destroy(o);
        return rv;
    }
    metrics_add_gauge(metrics, &o->metrics[0], "flotilla_oauth_keys",
                      "Keys of the OAuth issuer with which this node can verify tokens.", "", read_key_count,
                      o);
    metrics_add_counter(metrics, &o->metrics[1], "flotilla_oauth_key_fetches_total",
                        "Attempts to fetch the keys of the OAuth issuer.", "", &o->downloads);
    metrics_add_counter(metrics, &o->metrics[2], "flotilla_oauth_key_fetch_failures_total",
                        "Failed attempts to fetch the keys of the OAuth issuer.", "", &o->download_failures);
    schedule_download(o);
    *oauth = o;
    return 0;
}

void oauth_close(struct oauth *o, void (*closed)(void *data), void *data)
{
    if (o != NULL) {
        ASSERT(list_empty(&o->to_validate) && list_empty(&o->awaiting_next_download) &&
               list_empty(&o->awaiting_this_download) && list_empty(&o->to_redeem) &&
               list_empty(&o->redeeming));
        for (size_t i = 0; i < sizeof(o->metrics) / sizeof(o->metrics[0]); i++)
            metrics_remove(&o->metrics[i]);
        env_timer_stop(o->env, &o->validate_timer);
        env_timer_stop(o->env, &o->download_timer);
        if (o->downloading || o->is_redeeming) {
            o->closed = closed;
            o->closed_data = data;
            download_abort(&o->download);
            download_abort(&o->redemption);
            return;
        }
        destroy(o);
    }
    closed(data);
}

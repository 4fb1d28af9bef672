/* Implements the configurations for tests of logins. */
#include "tests/unit/security/helper_issuer.h"
#include "tests/unit/support/certificates.h"
#include "tests/unit/support/secure_config.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

static const char *listener_protocol;
static struct certificate authority, server_certificate, alice_certificate;
static cjose_jwk_t *issuer;
static struct tls *tls;

void secure_config_init(const char *protocol)
{
    listener_protocol = protocol;
    certificate_create_authority(&authority, "ca");
    certificate_create(&server_certificate, &authority,
                       &(struct certificate_options){.names = "IP:127.0.0.1"});
    certificate_create(&alice_certificate, &authority, &(struct certificate_options){.subject = "/CN=alice"});
    issuer = issuer_key("key", 0);
}

void secure_config_close(void)
{
    if (tls != NULL)
        tls_destroy(tls);
    tls = NULL;
    cjose_jwk_release(issuer);
}

static void write_file(const struct node_config *config, char *path, const char *suffix, const char *text)
{
    snprintf(path, CONFIG_PATH_SIZE, "%.900s.%s", config->data_dir, suffix);
    FILE *file = fopen(path, "w");
    fputs(text, file);
    fclose(file);
}

void secure(struct node_config *config)
{
    struct security_config *s = &config->security;
    write_file(config, s->tls_cert_file, "crt", server_certificate.pem);
    write_file(config, s->tls_key_file, "key", server_certificate.key_pem);
    config->listeners = (struct listener_list){
        {{.advertised = {"plain", PROTOCOL_NATIVE, .redirects = true}, .security_is_set = true},
         [PLAINTEXT_LISTENER] = {.advertised = {.name = "plain"}, .security_is_set = true},
         [TLS_LISTENER] = {.advertised = {.name = "tls", .security = LISTENER_TLS}}},
        3};
    for (unsigned i = PLAINTEXT_LISTENER; i <= TLS_LISTENER; i++)
        endpoint_set_protocol(&config->listeners.items[i].advertised,
                              config_protocol(config, listener_protocol));
}

void secure_with_issuer(struct node_config *config)
{
    char keys[ISSUER_TEXT_SIZE], path[CONFIG_PATH_SIZE];
    secure(config);
    issuer_key_set(keys, issuer, NULL);
    write_file(config, path, "jwks", keys);
    snprintf(config->security.oauth_jwks_url, CONFIG_PATH_SIZE, "file://%.950s", path);
    strcpy(config->security.oauth_issuer, "issuer");
    strcpy(config->security.oauth_audience, "flotilla");
}

void secure_with_client_ca(struct node_config *config)
{
    secure(config);
    write_file(config, config->security.tls_client_ca_file, "ca", authority.pem);
}

struct tls_context *secure_client_context(struct env *env)
{
    struct tls_options options = certificate_tls_options(&alice_certificate, &authority);
    struct tls_context *context = NULL;
    struct error error;
    if (tls == NULL)
        tls = tls_create(env);
    assert_int_equal(tls_context_create(tls, &options, &context, &error), 0);
    return context;
}

const char *secure_token(struct env *env, const char *user, int64_t valid_s)
{
    static char token[ISSUER_TEXT_SIZE];
    char claims[256];
    snprintf(claims, sizeof(claims), "{'iss':'issuer','aud':'flotilla','sub':'%s','exp':%" PRId64 "}", user,
             env_wall_ms(env) / 1000 + valid_s);
    return issuer_sign(token, issuer, "{'alg':'ES256','kid':'key'}", claims);
}

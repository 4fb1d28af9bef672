/* Tests the keyring on a simulated host: start-up errors, warnings, reloads and metrics. The handshakes also
 * show that TLS works on the simulator's streams. */
#include "node/env/linux/production.h"
#include "node/security/keyring.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/run_until.h"
#include "tests/unit/support/certificates.h"
#include <openssl/pem.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define SECRET_1 "0100000000000000000000000000000000000000000000000000000000000000"
#define SECRET_2 "aB00000000000000000000000000000000000000000000000000000000000000"
#define NAMES    "DNS:host,URI:flotilla://my%20cluster/node/1"

enum { DAY_MS = 86400000, CHECK_INTERVAL_S = 6, PORT = 1000 };

struct fixture {
    struct sim *sim;
    struct env *env;
    struct tls *tls; /* For the other side. */
    FILE *log;
    struct logger *logger;
    struct metrics metrics;
    struct node_config config;
    struct keyring *keyring;
    struct certificate ca, own;
    unsigned changes;
    struct error error;
};

static int64_t wall_ms(void *env)
{
    return env_wall_ms(env);
}

static void install(struct fixture *f, const struct certificate_options *options)
{
    certificate_create(&f->own, &f->ca, options);
    certificate_write_file(f->env, "/cert", f->own.pem);
    certificate_write_file(f->env, "/key", f->own.key_pem);
}

static int set_up(void **state)
{
    struct fixture *f = *state = memory_zalloc(sizeof(*f));
    f->sim = sim_create(1);
    f->env = sim_host_env(sim_host_create(f->sim, "host"));
    f->tls = tls_create(f->env);
    f->log = tmpfile();
    f->logger = logger_create(fileno(f->log), 1, LOG_INFO, wall_ms, f->env);
    metrics_init(&f->metrics);
    static const struct protocol native = {
        .name = PROTOCOL_NATIVE, .description = "tests", .port_setting = "client-port", .is_default = true};
    static const struct protocol_list protocols = {.items = {&native}, .count = 1};
    config_defaults(&f->config, &protocols);
    f->config.node_id = 1;
    strcpy(f->config.cluster_id, "my cluster");
    strcpy(f->config.advertise_host, "host");
    certificate_create_authority(&f->ca, "ca");
    certificate_write_file(f->env, "/ca", f->ca.pem);
    install(f, &(struct certificate_options){.names = NAMES});
    return 0;
}

static void close_keyring(struct fixture *f)
{
    keyring_close(f->keyring);
    f->keyring = NULL;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    close_keyring(f);
    sim_run_for(f->sim, NS_PER_S);
    tls_destroy(f->tls);
    metrics_close(&f->metrics);
    logger_destroy(f->logger);
    fclose(f->log);
    env_destroy(f->env);
    sim_destroy(f->sim);
    free(f);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void use_for_listeners(struct fixture *f)
{
    strcpy(f->config.security.tls_cert_file, "/cert");
    strcpy(f->config.security.tls_key_file, "/key");
    strcpy(f->config.security.tls_client_ca_file, "/ca");
}

static void use_for_peers(struct fixture *f)
{
    f->config.security.peer_security = PEER_SECURITY_REQUIRE;
    strcpy(f->config.security.peer_cert_file, "/cert");
    strcpy(f->config.security.peer_key_file, "/key");
    strcpy(f->config.security.peer_ca_file, "/ca");
}

static void use_secret(struct fixture *f, const char *text)
{
    f->config.security.peer_security = PEER_SECURITY_REQUIRE;
    strcpy(f->config.security.peer_secret_file, "/secret");
    certificate_write_file(f->env, "/secret", text);
}

static int try_open(struct fixture *f, struct env *env)
{
    return keyring_open(env, f->logger, &f->metrics, &f->config, &f->keyring, &f->error);
}

static void open_keyring(struct fixture *f)
{
    if (try_open(f, f->env) != 0)
        fail_msg("%s", f->error.message);
}

static void assert_contains(const char *text, const char *part)
{
    if (strstr(text, part) == NULL)
        fail_msg("\"%s\" lacks \"%s\"", text, part);
}

static void assert_rejected(struct fixture *f, const char *setting_and_file, const char *reason)
{
    assert_int_equal(try_open(f, f->env), ERR_INVALID_CONFIG);
    assert_contains(f->error.message, setting_and_file);
    assert_contains(f->error.message, reason);
}

static unsigned count_in_log(struct fixture *f, const char *part)
{
    char text[8192] = "";
    unsigned count = 0;
    assert_true(pread(fileno(f->log), text, sizeof(text) - 1, 0) >= 0);
    for (const char *at = text; (at = strstr(at, part)) != NULL; at++)
        count++;
    return count;
}

static int64_t metric(struct fixture *f, const char *name)
{
    struct metrics_printer printer;
    struct bytes text;
    bytes_init(&text);
    metrics_print_start(&f->metrics, &printer);
    while (metrics_print_some(&printer, &text))
        continue;
    bytes_append(&text, "", 1);
    assert_contains((char *)text.data, name);
    double value = atof(strstr((char *)text.data, name) + strlen(name));
    bytes_close(&text);
    return (int64_t)value;
}

/* ---- handshakes ---- */

struct side {
    struct tls_context *context;
    struct env_stream *stream;
    unsigned char byte;
    int status;
};

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    *into = &((struct side *)data)->byte;
    *size = 1;
}

static void on_read(void *data, ssize_t n)
{
    ((struct side *)data)->status = (int)n;
}

static void start_side(struct side *side, struct env_stream *stream, enum tls_role role)
{
    static const struct env_stream_callbacks callbacks = {on_alloc, on_read};
    side->stream = side->context != NULL ? tls_stream_wrap(side->context, role, stream, NULL, 0) : stream;
    env_stream_read_start(side->stream, &callbacks, side);
}

static void on_accept(void *data, struct env_stream *stream)
{
    start_side(data, stream, TLS_ACCEPT);
}

static void on_connect(void *data, struct env_stream *stream, int status)
{
    assert_int_equal(status, 0);
    start_side(data, stream, TLS_CONNECT);
}

/* Connects to `context` for `seconds`, without TLS if `options` is NULL. Returns true if neither side fails,
 * and otherwise copies the server's reason to f->error.message. */
static bool connects_for(struct fixture *f, struct tls_context *context, const struct tls_options *options,
                         unsigned seconds)
{
    struct side server = {.context = context}, client = {0};
    struct env_listener *listener;
    assert_non_null(context);
    if (options != NULL)
        assert_int_equal(tls_context_create(f->tls, options, &client.context, &f->error), 0);
    assert_int_equal(env_listen(f->env, "host", PORT, &listener, on_accept, &server), 0);
    assert_int_equal(env_connect(f->env, "host", PORT, NS_PER_S, &client.stream, on_connect, &client), 0);
    sim_run_for(f->sim, seconds * NS_PER_S);
    bool is_connected = server.status == 0 && client.status == 0;
    snprintf(f->error.message, sizeof(f->error.message), "%s", tls_stream_failure(server.stream));
    env_stream_close(server.stream, NULL, NULL);
    env_stream_close(client.stream, NULL, NULL);
    env_listener_close(listener);
    tls_context_unref(client.context);
    sim_run_for(f->sim, NS_PER_MS);
    return is_connected;
}

static bool peer_connects(struct fixture *f, struct tls_options options)
{
    return connects_for(f, keyring_peer_context(f->keyring), &options, 1);
}

/* ---- start-up ---- */

TEST(test_keyring_without_settings_has_no_contexts)
{
    struct fixture *f = *state;
    open_keyring(f);
    keyring_reload(f->keyring);
    assert_null(keyring_peer_context(f->keyring));
    assert_null(keyring_listener_context(f->keyring, LISTENER_TLS));
}

TEST(test_unreadable_files_stop_start)
{
    static const char *const files[][2] = {{"/cert", "tls-cert-file: can't use /cert"},
                                           {"/key", "tls-key-file: can't use /key"},
                                           {"/ca", "tls-client-ca-file: can't use /ca"}};
    struct fixture *f = *state;
    const char *texts[] = {f->own.pem, f->own.key_pem, f->ca.pem};
    use_for_listeners(f);
    for (unsigned i = 0; i < 3; i++) {
        char truncated[8192];
        assert_int_equal(env_remove(f->env, files[i][0]), 0);
        assert_rejected(f, files[i][1], "does not exist");
        certificate_write_file(f->env, files[i][0], "");
        assert_rejected(f, files[i][1], "is empty");
        certificate_write_file(f->env, files[i][0], "garbage\n");
        assert_rejected(f, files[i][1], "PEM format");
        /* A file that is still being written may hold one complete certificate and part of the next. */
        snprintf(truncated, sizeof(truncated), "%s%.100s", i == 1 ? "" : texts[i], texts[i]);
        certificate_write_file(f->env, files[i][0], truncated);
        assert_rejected(f, files[i][1], "PEM format");
        certificate_write_file(f->env, files[i][0], texts[i]);
    }
    open_keyring(f);
}

TEST(test_unusable_keys_stop_start)
{
    struct fixture *f = *state;
    char encrypted[1024] = "", passphrase[] = "passphrase";
    use_for_listeners(f);
    certificate_write_file(f->env, "/key", f->ca.key_pem);
    assert_rejected(f, "tls-key-file", "does not match");

    BIO *in = BIO_new_mem_buf(f->own.key_pem, -1), *out = BIO_new(BIO_s_mem());
    EVP_PKEY *key = PEM_read_bio_PrivateKey(in, NULL, NULL, NULL);
    PEM_write_bio_PrivateKey(out, key, EVP_aes_128_cbc(), NULL, 0, NULL, passphrase);
    BIO_read(out, encrypted, sizeof(encrypted) - 1);
    EVP_PKEY_free(key);
    BIO_free(in);
    BIO_free(out);
    certificate_write_file(f->env, "/key", encrypted);
    assert_rejected(f, "tls-key-file", "is encrypted");

    install(f, &(struct certificate_options){.rsa_bits = 1024});
    assert_rejected(f, "tls-key-file", "1024 bits is too weak");
}

/* Lesson: a broker ignored a faulty TLS setting for its peers and ran without protection. */
TEST(test_unusable_peer_certificates_stop_start)
{
    struct fixture *f = *state;
    int64_t now_ms = env_wall_ms(f->env);
    const struct {
        struct certificate_options options;
        const char *reason;
    } cases[] = {{{.names = NAMES, .not_after_ms = now_ms - DAY_MS}, "expired at 20"},
                 {{.names = NAMES, .not_before_ms = now_ms + DAY_MS}, "not valid before 20"},
                 {{.names = NAMES, .usage = "clientAuth"}, "serverAuth"},
                 {{.names = NAMES, .usage = "serverAuth"}, "clientAuth"},
                 {{.names = "URI:flotilla://my%20cluster/node/10"}, "URI:flotilla://my%20cluster/node/1"},
                 {{.names = "URI:flotilla://other/node/1"}, "does not name this cluster and node"}};
    use_for_peers(f);
    for (unsigned i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        install(f, &cases[i].options);
        assert_rejected(f, "peer-cert-file: can't use /cert", cases[i].reason);
    }
    certificate_create_authority(&f->ca, "other");
    install(f, &(struct certificate_options){.names = NAMES});
    assert_rejected(f, "peer-cert-file", "not signed by a valid peer CA");
}

/* Lesson: brokers wrote secrets to their logs. The message must not quote the file. */
TEST(test_malformed_secret_stops_start_without_revealing_it)
{
    static const char *const texts[] = {"\n",
                                        "0100",
                                        SECRET_1 "0",
                                        SECRET_1 SECRET_2,
                                        SECRET_1 "\n" SECRET_2 "\n" SECRET_1,
                                        "0100000000000000000000000000000g00000000000000000000000000000000"};
    struct fixture *f = *state;
    for (unsigned i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        use_secret(f, texts[i]);
        assert_rejected(f, "peer-secret-file: can't use /secret", "64 hexadecimal digits");
        assert_null(strstr(f->error.message, "0100"));
    }
}

TEST(test_key_file_permissions_are_checked)
{
    struct fixture *f = *state;
    struct env *env = env_uv_create(1); /* The simulated disk has no permissions. */
    char *path = f->config.security.peer_secret_file;
    use_secret(f, "");
    snprintf(path, CONFIG_PATH_SIZE, "%s/secret.XXXXXX",
             getenv("TMPDIR") != NULL ? getenv("TMPDIR") : "/tmp");
    close(mkstemp(path));
    certificate_write_file(env, path, SECRET_1);
    for (unsigned warnings = 0; warnings <= 1; warnings++) {
        chmod(path, warnings == 0 ? 0640 : 0644);
        assert_int_equal(try_open(f, env), 0);
        assert_int_equal(count_in_log(f, "can read a key file"), warnings);
        close_keyring(f);
    }
    chmod(path, 0602);
    assert_int_equal(try_open(f, env), ERR_INVALID_CONFIG);
    assert_contains(f->error.message, "can write to the file");
    unlink(path);
    env_destroy(env);
}

TEST(test_uncovered_advertised_host_is_logged)
{
    struct fixture *f = *state;
    use_for_listeners(f);
    open_keyring(f);
    assert_int_equal(count_in_log(f, "does not cover"), 0);
    close_keyring(f);
    strcpy(f->config.advertise_host, "elsewhere");
    open_keyring(f);
    assert_int_not_equal(count_in_log(f, "host=elsewhere"), 0);
}

TEST(test_expiry_metrics_ignore_expired_authority)
{
    struct fixture *f = *state;
    struct certificate old, next;
    char bundle[3 * sizeof(old.pem)];
    int64_t now_s = env_wall_ms(f->env) / 1000;
    certificate_create(&old, NULL, &(struct certificate_options){.not_after_ms = (now_s - 1) * 1000});
    certificate_create(&next, NULL, &(struct certificate_options){.not_after_ms = (now_s + 900) * 1000});
    install(f, &(struct certificate_options){.names = NAMES, .not_after_ms = (now_s + 500) * 1000});
    use_for_peers(f);
    certificate_write_file(f->env, "/ca", old.pem);
    assert_rejected(f, "peer-ca-file", "has expired");
    snprintf(bundle, sizeof(bundle), "%s%s%s", old.pem, f->ca.pem, next.pem);
    certificate_write_file(f->env, "/ca", bundle);
    open_keyring(f);
    assert_int_equal(metric(f, "expiry_timestamp_seconds{setting=\"peer-cert-file\"}"), now_s + 500);
    assert_int_equal(metric(f, "expiry_timestamp_seconds{setting=\"peer-ca-file\"}"), now_s + 900);
}

/* ---- connections ---- */

TEST(test_certificate_of_intermediate_authority_connects)
{
    struct fixture *f = *state;
    struct certificate intermediate;
    char chain[2 * sizeof(intermediate.pem)];
    certificate_create(&intermediate, &f->ca,
                       &(struct certificate_options){.subject = "/CN=i", .is_authority = true});
    certificate_create(&f->own, &intermediate, &(struct certificate_options){.names = NAMES});
    snprintf(chain, sizeof(chain), "%s%s", f->own.pem, intermediate.pem);
    certificate_write_file(f->env, "/cert", chain);
    certificate_write_file(f->env, "/key", f->own.key_pem);
    use_for_peers(f);
    open_keyring(f);
    struct tls_options options = certificate_tls_options(&f->own, &f->ca);
    assert_false(peer_connects(f, options));
    options.certificate = (struct tls_pem){chain, strlen(chain)};
    assert_true(peer_connects(f, options));
    assert_int_equal(metric(f, "flotilla_tls_handshakes_total{kind=\"peer\"}"), 1);
    assert_int_equal(metric(f, "flotilla_tls_handshake_failures_total{kind=\"peer\"}"), 1);
}

TEST(test_only_unfinished_handshake_times_out)
{
    struct fixture *f = *state;
    const struct tls_options options = certificate_tls_options(&f->own, &f->ca);
    use_for_listeners(f);
    open_keyring(f);
    struct tls_context *context = keyring_listener_context(f->keyring, LISTENER_MTLS);
    assert_true(connects_for(f, context, &options, 11));
    assert_true(connects_for(f, context, NULL, 9));
    assert_false(connects_for(f, context, NULL, 11));
    assert_contains(f->error.message, "did not finish within 10 s");
}

/* ---- reloads ---- */

TEST(test_changed_secrets_are_reloaded)
{
    struct fixture *f = *state;
    const struct tls_options first = {.psks = {{0x01}}, .psk_count = 1},
                             second = {.psks = {{0xab}}, .psk_count = 1};
    use_secret(f, SECRET_1);
    open_keyring(f);
    assert_false(peer_connects(f, second));
    use_secret(f, SECRET_1 "\r\n" SECRET_2 "\r\n");
    sim_run_for(f->sim, CHECK_INTERVAL_S * NS_PER_S);
    assert_true(peer_connects(f, first) && peer_connects(f, second));
    use_secret(f, SECRET_2 "\n");
    keyring_reload(f->keyring);
    sim_run_for(f->sim, 100 * NS_PER_MS);
    assert_false(peer_connects(f, first));
    assert_true(peer_connects(f, second));
}

static void on_change(void *data)
{
    ((struct fixture *)data)->changes++;
}

TEST(test_certificate_is_replaced_only_with_its_key)
{
    struct fixture *f = *state;
    use_for_listeners(f);
    open_keyring(f);
    keyring_on_listener_change(f->keyring, on_change, f);
    const struct tls_context *before = keyring_listener_context(f->keyring, LISTENER_TLS);
    sim_run_for(f->sim, 3 * CHECK_INTERVAL_S * NS_PER_S);
    certificate_create(&f->own, &f->ca,
                       &(struct certificate_options){.not_after_ms = INT64_C(3000000000000)});
    certificate_write_file(f->env, "/cert", f->own.pem);
    sim_run_for(f->sim, 3 * CHECK_INTERVAL_S * NS_PER_S);
    assert_ptr_equal(keyring_listener_context(f->keyring, LISTENER_TLS), before);
    assert_int_equal(f->changes, 0);
    assert_int_equal(count_in_log(f, "does not match"), 1);
    assert_int_equal(metric(f, "reload_failures_total{kind=\"client\"}"), 1);
    assert_int_equal(metric(f, "reload_failing{kind=\"client\"}"), 1);

    certificate_write_file(f->env, "/key", f->own.key_pem);
    sim_run_for(f->sim, 3 * CHECK_INTERVAL_S * NS_PER_S);
    assert_int_equal(f->changes, 1);
    assert_int_equal(metric(f, "reloads_total{kind=\"client\"}"), 1);
    assert_int_equal(metric(f, "reload_failing{kind=\"client\"}"), 0);
    assert_int_equal(metric(f, "expiry_timestamp_seconds{setting=\"tls-cert-file\"}"), 3000000000);
}

TEST(test_future_certificate_is_adopted_when_valid)
{
    struct fixture *f = *state;
    use_for_listeners(f);
    open_keyring(f);
    install(f, &(struct certificate_options){.not_before_ms = env_wall_ms(f->env) + 20000});
    sim_run_for(f->sim, 18 * NS_PER_S);
    assert_int_equal(metric(f, "reloads_total{kind=\"client\"}"), 0);
    sim_run_for(f->sim, 2 * CHECK_INTERVAL_S * NS_PER_S);
    assert_int_equal(metric(f, "reloads_total{kind=\"client\"}"), 1);
}

TEST(test_close_during_reload_discards_result)
{
    struct fixture *f = *state;
    use_for_listeners(f);
    open_keyring(f);
    install(f, &(struct certificate_options){.names = NAMES});
    keyring_reload(f->keyring);
    keyring_reload(f->keyring);
    close_keyring(f);
    sim_run_for(f->sim, CHECK_INTERVAL_S * NS_PER_S);
    assert_int_equal(count_in_log(f, "reloaded"), 0);
}

/* ---- revocation ---- */

static void use_crl(struct fixture *f, const struct certificate *issuer, const struct certificate *revoked,
                    int64_t lifetime_ms)
{
    char pem[4096] = "";
    certificate_append_crl(pem, sizeof(pem), issuer, revoked, env_wall_ms(f->env) + lifetime_ms);
    certificate_write_file(f->env, "/crl", pem);
    strcpy(f->config.security.crl_file, "/crl");
}

/* Also checks that HTTPS, which has no TLS stream, would decide the same. */
static bool accepts_client(struct fixture *f, const struct certificate *client)
{
    struct tls_context *context = keyring_listener_context(f->keyring, LISTENER_MTLS);
    const struct tls_options options = certificate_tls_options(client, &f->ca);
    bool is_valid = tls_context_check_client(context, options.certificate) == NULL;
    assert_int_equal(connects_for(f, context, &options, 1), is_valid);
    return is_valid;
}

TEST(test_unusable_crl_stops_start)
{
    struct fixture *f = *state;
    struct certificate impostor;
    use_for_listeners(f);
    certificate_create_authority(&impostor, "ca");
    use_crl(f, &impostor, NULL, DAY_MS);
    assert_rejected(f, "crl-file: can't use /crl", "/CN=ca is not signed by a configured CA");
    certificate_write_file(f->env, "/crl", f->ca.pem);
    assert_rejected(f, "crl-file: can't use /crl", "not a list of valid CRLs");
}

TEST(test_revoked_certificate_is_rejected_as_client_and_peer)
{
    struct fixture *f = *state;
    struct certificate other;
    certificate_create(&other, &f->ca, &(struct certificate_options){0});
    const struct tls_options options = certificate_tls_options(&other, &f->ca);
    use_for_listeners(f);
    use_for_peers(f);
    use_crl(f, &f->ca, NULL, DAY_MS);
    open_keyring(f);
    assert_true(accepts_client(f, &other));
    assert_true(connects_for(f, keyring_peer_context(f->keyring), &options, 1));
    use_crl(f, &f->ca, &other, DAY_MS);
    sim_run_for(f->sim, CHECK_INTERVAL_S * NS_PER_S);
    assert_false(accepts_client(f, &other));
    assert_false(connects_for(f, keyring_peer_context(f->keyring), &options, 1));
    assert_contains(f->error.message, "certificate revoked");
    assert_true(accepts_client(f, &f->own));
    assert_int_equal(count_in_log(f, "own certificate is revoked"), 0);
    use_crl(f, &f->ca, &f->own, DAY_MS);
    sim_run_for(f->sim, CHECK_INTERVAL_S * NS_PER_S);
    assert_int_equal(count_in_log(f, "own certificate is revoked"), 2);
}

TEST(test_revoked_intermediate_is_rejected_whether_presented_or_trusted)
{
    struct fixture *f = *state;
    struct certificate intermediate, client, with_chain;
    char authorities[2 * sizeof(f->ca.pem)];
    certificate_create(&intermediate, &f->ca,
                       &(struct certificate_options){.subject = "/CN=middle", .is_authority = true});
    certificate_create(&client, &intermediate, &(struct certificate_options){0});
    with_chain = client;
    strcat(with_chain.pem, intermediate.pem);
    use_for_listeners(f);
    for (int is_trusted = 0; is_trusted <= 1; is_trusted++) {
        snprintf(authorities, sizeof(authorities), "%s%s", f->ca.pem, is_trusted ? intermediate.pem : "");
        certificate_write_file(f->env, "/ca", authorities);
        for (int is_revoked = 0; is_revoked <= 1; is_revoked++) {
            use_crl(f, &f->ca, is_revoked ? &intermediate : NULL, DAY_MS);
            open_keyring(f);
            assert_int_equal(accepts_client(f, is_trusted ? &client : &with_chain), !is_revoked);
            close_keyring(f);
        }
    }
}

TEST(test_stale_crl_warns_once_and_stays_in_force)
{
    struct fixture *f = *state;
    struct certificate revoked;
    certificate_create(&revoked, &f->ca, &(struct certificate_options){0});
    use_for_listeners(f);
    int64_t next_update_s = env_wall_ms(f->env) / 1000 + 3;
    use_crl(f, &f->ca, &revoked, 3000);
    open_keyring(f);
    assert_int_equal(metric(f, "crl_next_update_timestamp_seconds{kind=\"client\"}"), next_update_s);
    assert_int_equal(count_in_log(f, "past its next update"), 0);
    sim_run_for(f->sim, 3 * CHECK_INTERVAL_S * NS_PER_S);
    assert_int_equal(count_in_log(f, "past its next update"), 1);
    assert_true(accepts_client(f, &f->own));
    assert_false(accepts_client(f, &revoked));
}

TEST(test_authority_without_crl_warns_and_stays_trusted)
{
    struct fixture *f = *state;
    struct certificate client_ca, client;
    certificate_create_authority(&client_ca, "clients");
    certificate_create(&client, &client_ca, &(struct certificate_options){0});
    use_for_listeners(f);
    use_for_peers(f);
    strcpy(f->config.security.tls_client_ca_file, "/client-ca");
    certificate_write_file(f->env, "/client-ca", client_ca.pem);
    use_crl(f, &f->ca, NULL, DAY_MS); /* Only the peers' CA has a list. */
    open_keyring(f);
    assert_int_equal(count_in_log(f, "a CA has no CRL"), 1);
    assert_true(accepts_client(f, &client));
}

static void add_finding(void *findings, enum key_finding finding, const char *message)
{
    (void)message;
    *(unsigned *)findings |= 1u << finding;
}

/* Returns the findings at the next check, as a set. */
static unsigned next_findings(struct fixture *f)
{
    unsigned findings = 0;
    sim_run_for(f->sim, CHECK_INTERVAL_S * NS_PER_S);
    keyring_each_finding(f->keyring, add_finding, &findings);
    return findings;
}

static void create_authority_until(struct certificate *c, const char *subject, int64_t end_ms)
{
    certificate_create(c, NULL,
                       &(struct certificate_options){subject, .not_after_ms = end_ms, .is_authority = true});
}

TEST(test_every_file_of_authorities_warns_before_its_expiry)
{
    struct fixture *f = *state;
    struct node_config *c = &f->config;
    char *settings[] = {c->security.tls_client_ca_file, c->security.peer_ca_file, c->security.oauth_ca_file,
                        c->archive.ca_file, c->webhook_ca_file};
    const struct {
        int64_t left_ms;
        unsigned findings;
    } stages[] = {{INT64_C(29) * DAY_MS, 0},
                  {INT64_C(27) * DAY_MS, 1u << KEY_EXPIRING},
                  {DAY_MS, 1u << KEY_EXPIRY_IMMINENT},
                  {7000, 1u << KEY_EXPIRY_IMMINENT}};
    use_for_listeners(f);
    use_for_peers(f);
    certificate_write_file(f->env, "/ca2", f->ca.pem);

    for (size_t i = 0; i < sizeof(settings) / sizeof(settings[0]); i++) {
        strcpy(settings[i], "/ca2");
        open_keyring(f);
        for (size_t k = 0; k < sizeof(stages) / sizeof(stages[0]); k++) {
            struct certificate old;
            char both[2 * sizeof(old.pem)];
            create_authority_until(&old, "/CN=old", env_wall_ms(f->env) + stages[k].left_ms);
            snprintf(both, sizeof(both), "%s%s", f->ca.pem, old.pem);
            certificate_write_file(f->env, "/ca2", both);
            assert_int_equal(next_findings(f), stages[k].findings);
        }

        /* A rotation may leave an expired CA in the file. */
        assert_int_equal(next_findings(f), 0);
        close_keyring(f);
        strcpy(settings[i], "/ca");
    }
}

TEST(test_certificate_that_expires_in_use_is_found)
{
    struct fixture *f = *state;
    use_for_peers(f);
    install(f, &(struct certificate_options){.names = NAMES, .not_after_ms = env_wall_ms(f->env) + 9000});
    open_keyring(f);
    assert_int_equal(next_findings(f), 1u << KEY_EXPIRY_IMMINENT);
    assert_int_equal(next_findings(f), 1u << KEY_EXPIRED);

    install(f, &(struct certificate_options){.names = NAMES});
    assert_int_equal(next_findings(f), 0);
}

TEST(test_short_lived_certificate_warns_in_proportion_to_its_lifetime)
{
    enum { HOUR_MS = DAY_MS / 24 };
    struct fixture *f = *state;
    const struct {
        int64_t lifetime_hours, left_hours;
        unsigned findings;
    } cases[] = {{24, 23, 0},
                 {24, 8, 0},
                 {24, 7, 1u << KEY_EXPIRING},
                 {24, 2, 1u << KEY_EXPIRY_IMMINENT},
                 {45 * 24, 15 * 24, 0},
                 {45 * 24, 3 * 24, 1u << KEY_EXPIRING}};
    use_for_peers(f);
    open_keyring(f);

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        int64_t end_ms = env_wall_ms(f->env) + cases[i].left_hours * HOUR_MS;
        install(f, &(struct certificate_options){.names = NAMES,
                                                 .not_before_ms = end_ms - cases[i].lifetime_hours * HOUR_MS,
                                                 .not_after_ms = end_ms});
        assert_int_equal(next_findings(f), cases[i].findings);
    }
}

/* The node's own certificate expires first, but is new. */
TEST(test_intermediate_in_the_chain_warns_before_its_expiry)
{
    struct fixture *f = *state;
    struct certificate middle;
    char chain[2 * sizeof(middle.pem)];
    certificate_create(&middle, &f->ca,
                       &(struct certificate_options){"/CN=middle", .is_authority = true,
                                                     .not_after_ms = env_wall_ms(f->env) + 20 * DAY_MS});
    certificate_create(&f->own, &middle,
                       &(struct certificate_options){.names = NAMES,
                                                     .not_before_ms = env_wall_ms(f->env),
                                                     .not_after_ms = env_wall_ms(f->env) + DAY_MS});
    snprintf(chain, sizeof(chain), "%s%s", f->own.pem, middle.pem);
    certificate_write_file(f->env, "/cert", chain);
    certificate_write_file(f->env, "/key", f->own.key_pem);

    use_for_peers(f);
    open_keyring(f);
    assert_int_equal(next_findings(f), 1u << KEY_EXPIRING);
}

TEST(test_bundle_of_public_authorities_does_not_warn)
{
    struct fixture *f = *state;
    struct certificate old;
    static char bundle[20 * sizeof(old.pem)];
    create_authority_until(&old, "/CN=old", env_wall_ms(f->env) + DAY_MS);
    strcpy(bundle, old.pem);
    for (int i = 0; i < 19; i++)
        strcat(bundle, f->ca.pem);
    certificate_write_file(f->env, "/bundle", bundle);

    strcpy(f->config.webhook_ca_file, "/bundle");
    open_keyring(f);
    assert_int_equal(next_findings(f), 0);
}

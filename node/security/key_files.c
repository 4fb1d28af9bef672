/* Turns the configured files into TLS contexts; see key_files.h. */
#include "node/security/key_files.h"
#include "node/base/assert.h"
#include "node/config/security_rules.h"
#include "node/security/keyring.h"
#include "proto/node_id.h"
#include "proto/security/secret.h"
#include "proto/util/memory.h"
#include <ctype.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

enum { FILE_MAX_BYTES = 1024 * 1024 };

static void set_file(struct key_source *source, enum tls_part part, const char *setting, const char *path)
{
    source->files[part].setting = setting;
    snprintf(source->files[part].path, CONFIG_PATH_SIZE, "%s", path);
}

void keyring_peer_uri(const char *cluster_id, uint32_t node_id, char uri[TLS_NAME_SIZE])
{
    ASSERT(sizeof "flotilla:///node/4294967295" + 3 * strlen(cluster_id) <= TLS_NAME_SIZE);
    uri += sprintf(uri, "flotilla://");
    for (const unsigned char *c = (const unsigned char *)cluster_id; *c != '\0'; c++)
        uri +=
            isalnum(*c) || strchr("-._~", *c) != NULL ? sprintf(uri, "%c", *c) : sprintf(uri, "%%%02X", *c);
    sprintf(uri, "/node/%u", node_id);
}

/* One file holds the CRLs for clients and for peers, so the CAs of the other kind may sign them too. */
static void set_crl_files(struct key_source *source, const char *crl_path, const char *other_ca_setting,
                          const char *other_ca_path)
{
    if (crl_path[0] == '\0' || source->files[TLS_PART_AUTHORITIES].path[0] == '\0')
        return;
    set_file(source, TLS_PART_CRLS, "crl-file", crl_path);
    set_file(source, TLS_PART_CRL_SIGNERS, other_ca_setting, other_ca_path);
}

bool key_source_init(struct key_source *source, const struct node_config *config, enum tls_kind kind)
{
    const struct security_config *c = &config->security;
    *source = (struct key_source){.kind = kind, .host_id = host_of_node(config->node_id)};
    if (kind == TLS_FOR_CLIENTS) {
        set_file(source, TLS_PART_CERTIFICATE, "tls-cert-file", c->tls_cert_file);
        set_file(source, TLS_PART_KEY, "tls-key-file", c->tls_key_file);
        set_file(source, TLS_PART_AUTHORITIES, "tls-client-ca-file", c->tls_client_ca_file);
        set_crl_files(source, c->crl_file, "peer-ca-file", c->peer_ca_file);
        return c->tls_cert_file[0] != '\0';
    }
    set_file(source, TLS_PART_CERTIFICATE, "peer-cert-file", c->peer_cert_file);
    set_file(source, TLS_PART_KEY, "peer-key-file", c->peer_key_file);
    set_file(source, TLS_PART_AUTHORITIES, "peer-ca-file", c->peer_ca_file);
    set_file(source, TLS_PART_PSKS, "peer-secret-file", c->peer_secret_file);
    set_crl_files(source, c->crl_file, "tls-client-ca-file", c->tls_client_ca_file);
    keyring_peer_uri(config->cluster_id, source->host_id, source->peer_uri);
    return c->peer_security != PEER_SECURITY_OFF;
}

bool key_source_init_outbound(struct key_source *source, const struct node_config *config, unsigned index)
{
    const struct {
        const char *setting, *path;
    } files[KEY_OUTBOUND_SOURCES] = {{"archive-ca-file", config->archive.ca_file},
                                     {"oauth-ca-file", config->security.oauth_ca_file},
                                     {"otlp-ca-file", config->otlp_ca_file},
                                     {"webhook-ca-file", config->webhook_ca_file}};
    *source = (struct key_source){.is_outbound = true};
    set_file(source, TLS_PART_AUTHORITIES, files[index].setting, files[index].path);
    return files[index].path[0] != '\0';
}

static int reject(const struct key_file *file, const char *reason, struct error *error)
{
    return error_set(error, ERR_INVALID_CONFIG, "%s: can't use %s: %s", file->setting,
                     secret_safe_path(file->path), reason);
}

/* ---- reading ---- */

/* Returns NULL, or the reason why the file is unusable. */
static const char *read_text(struct env_file *file, struct tls_pem *pem)
{
    uint64_t size;
    int rv = env_file_size(file, &size);
    if (rv != 0)
        return error_text(rv);
    if (size > FILE_MAX_BYTES)
        return "the file is larger than 1 MiB";
    char *text = memory_alloc(size + 1);
    ssize_t n = env_file_read(file, text, size, 0);
    *pem = (struct tls_pem){text, n > 0 ? (size_t)n : 0};
    return n < 0 ? error_text((int)n) : n == 0 ? "the file is empty" : NULL;
}

static const char *read_file(struct key_set *set, struct env *env, const char *path, enum tls_part part)
{
    struct env_file *file;
    int rv = env_file_open(env, path, ENV_READ, &file);
    if (rv != 0)
        return rv == ERR_NOT_FOUND ? "the file does not exist" : error_text(rv);
    unsigned permissions = env_file_permissions(file);
    const char *reason = read_text(file, &set->texts[part]);
    env_file_close(env, file);
    set->is_world_readable[part] = (permissions & S_IROTH) != 0;
    if (reason == NULL && (permissions & S_IWOTH) != 0)
        return WORLD_WRITABLE_REASON;
    return reason;
}

int key_set_read(struct key_set *set, struct env *env, const struct key_source *source, struct error *error)
{
    for (enum tls_part part = 0; part < TLS_PARTS; part++) {
        const struct key_file *file = &source->files[part];
        const char *reason = file->path[0] != '\0' ? read_file(set, env, file->path, part) : NULL;
        if (reason != NULL)
            return reject(file, reason, error);
    }
    return 0;
}

void key_set_digest(const struct key_set *set, uint8_t digest[KEY_DIGEST_SIZE])
{
    EVP_MD_CTX *hash = EVP_MD_CTX_new();
    bool ok = hash != NULL && EVP_DigestInit_ex(hash, EVP_sha256(), NULL) == 1;
    /* A change of the other kind's CAs is no reason to replace the contexts of this kind. */
    for (enum tls_part part = 0; ok && part < TLS_PARTS; part++)
        if (part != TLS_PART_CRL_SIGNERS)
            ok = EVP_DigestUpdate(hash, &set->texts[part].size, sizeof(size_t)) == 1 &&
                 EVP_DigestUpdate(hash, set->texts[part].text, set->texts[part].size) == 1;
    ok = ok && EVP_DigestFinal_ex(hash, digest, NULL) == 1;
    ASSERT(ok);
    EVP_MD_CTX_free(hash);
}

/* ---- checking ---- */

static bool parse_secret(const char *digits, uint8_t secret[TLS_PSK_SIZE])
{
    for (unsigned i = 0; i < TLS_PSK_SIZE; i++) {
        int high = OPENSSL_hexchar2int((unsigned char)digits[2 * i]);
        int low = OPENSSL_hexchar2int((unsigned char)digits[2 * i + 1]);
        if (high < 0 || low < 0)
            return false;
        secret[i] = (uint8_t)(high << 4 | low);
    }
    return true;
}

static bool parse_secrets(struct tls_pem file, struct tls_options *options)
{
    for (size_t at = 0; at < file.size; at++) {
        size_t start = at;
        while (at < file.size && !isspace((unsigned char)file.text[at]))
            at++;
        if (at == start)
            continue;
        if (at - start != 2 * TLS_PSK_SIZE || options->psk_count == TLS_PSKS_MAX ||
            !parse_secret(file.text + start, options->psks[options->psk_count++]))
            return false;
    }
    return options->psk_count > 0;
}

static bool has_uri(struct tls_pem certificate, const char *uri)
{
    char name[TLS_NAME_SIZE];
    int rv;
    for (unsigned i = 0; (rv = tls_pem_name(certificate, TLS_NAME_URI, i, name)) != ERR_NOT_FOUND; i++)
        if (rv == 0 && strcmp(name, uri) == 0)
            return true;
    return false;
}

static int use_secrets(const struct key_set *set, const struct key_source *source,
                       struct tls_options *options, struct error *error)
{
    if (parse_secrets(set->texts[TLS_PART_PSKS], options))
        return 0;
    return reject(&source->files[TLS_PART_PSKS],
                  "it must contain one or two lines of 64 hexadecimal digits; create one with "
                  "`openssl rand -hex 32`",
                  error);
}

static int use_certificates(struct key_set *set, const struct key_source *source, int64_t now_ms,
                            struct tls_options *options, struct error *error)
{
    options->certificate = set->texts[TLS_PART_CERTIFICATE];
    options->key = set->texts[TLS_PART_KEY];
    options->authorities = set->texts[TLS_PART_AUTHORITIES];
    options->crls = set->texts[TLS_PART_CRLS];
    options->crl_signers = set->texts[TLS_PART_CRL_SIGNERS];
    if (tls_check_certificates(options, now_ms, &set->report, error) != 0)
        return reject(&source->files[set->report.faulty_part], error_describe(error), error);
    if (source->kind == TLS_FOR_CLIENTS || has_uri(options->certificate, source->peer_uri))
        return 0;

    error_set(
        error, ERR_INVALID_CONFIG,
        "the certificate does not name this cluster and node; it needs the subject alternative name URI:%s",
        source->peer_uri);
    return reject(&source->files[TLS_PART_CERTIFICATE], error_describe(error), error);
}

/* ---- building ---- */

static bool needs_context(const struct key_set *set, enum tls_kind kind, enum tls_verify verify)
{
    if (kind == TLS_FOR_PEERS)
        return verify == TLS_VERIFY_REQUIRED;
    return (verify != TLS_VERIFY_NONE) == (set->texts[TLS_PART_AUTHORITIES].size > 0);
}

int key_set_build(struct key_set *set, struct tls *tls, const struct key_source *source, int64_t now_ms,
                  struct error *error)
{
    if (source->is_outbound) {
        set->report.authority_expiry_ms = tls_pem_trust_expiry_ms(set->texts[TLS_PART_AUTHORITIES], now_ms);
        if (set->report.authority_expiry_ms != 0)
            return 0;
        return reject(&source->files[TLS_PART_AUTHORITIES], "it has no valid certificate", error);
    }

    bool for_peers = source->kind == TLS_FOR_PEERS;
    struct tls_options options = {.kind = source->kind,
                                  .verify = for_peers ? TLS_VERIFY_REQUIRED : TLS_VERIFY_NONE,
                                  .only_tls_1_3 = for_peers};
    bool has_secret = set->texts[TLS_PART_PSKS].size > 0;
    bool has_certificate = !has_secret || set->texts[TLS_PART_CERTIFICATE].size > 0;
    int rv = has_secret ? use_secrets(set, source, &options, error) : 0;
    if (rv == 0 && has_certificate)
        rv = use_certificates(set, source, now_ms, &options, error);
    for (options.verify = 0; rv == 0 && options.verify <= TLS_VERIFY_REQUIRED; options.verify++) {
        if (needs_context(set, source->kind, options.verify) &&
            tls_context_create(tls, &options, &set->contexts[options.verify], error) != 0)
            rv = reject(&source->files[has_certificate ? TLS_PART_CERTIFICATE : TLS_PART_PSKS],
                        error_describe(error), error);
    }
    OPENSSL_cleanse(options.psks, sizeof(options.psks));
    return rv;
}

void key_set_close(struct key_set *set)
{
    for (enum tls_part part = 0; part < TLS_PARTS; part++) {
        char *text = (char *)(uintptr_t)set->texts[part].text;
        if (text != NULL)
            OPENSSL_cleanse(text, set->texts[part].size);
        free(text);
    }
    for (unsigned i = 0; i <= TLS_VERIFY_REQUIRED; i++)
        tls_context_unref(set->contexts[i]);
    *set = (struct key_set){0};
}

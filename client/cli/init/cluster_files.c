#include "client/cli/init/cluster_files.h"

#include "client/cli/init/crl.h"
#include "client/context/profile.h"
#include "node/config/address.h"
#include "node/config/config.h"
#include "node/security/keyring.h"
#include "proto/security/scram.h"
#include <errno.h>
#include <inttypes.h>
#include <openssl/rand.h>
#include <stdlib.h>
#include <string.h>

#define ARCHIVE_KEY_FILE "archive.key"

enum { PASSWORD_DIGITS = 32, SECRET_DIGITS = 64, SECRET_LINE_SIZE = SECRET_DIGITS + sizeof("\n") };

struct writer {
    const struct cluster_plan *plan;
    struct error *error;
    struct authority authority;
    /* The names of each certificate. There is one for each node, or only one with a peer secret. */
    GENERAL_NAMES *names[PLAN_NODES_MAX];
    char password[PASSWORD_DIGITS + 1];
    char peer_secret[SECRET_LINE_SIZE], secrets_key[SECRET_LINE_SIZE];
    char initial_users[SCRAM_MECHANISMS * (sizeof(CLUSTER_ADMIN_USER) + SCRAM_VERIFIER_TEXT_SIZE + 1)];
};

static bool write_text(struct writer *w, const char *directory, const char *name, mode_t mode,
                       const char *text)
{
    char path[INIT_PATH_SIZE];
    return init_create_file(init_path(path, directory, name), mode, text, strlen(text), w->error);
}

/* Returns true if one directory serves all nodes. */
static bool is_shared(const struct cluster_plan *plan)
{
    return plan->has_peer_secret && plan->join == NULL;
}

/* ---- secrets ---- */

static bool random_bytes(struct writer *w, uint8_t *out, size_t size)
{
    return RAND_priv_bytes(out, (int)size) == 1 || init_fail(w->error, "cannot get random bytes");
}

/* Writes `digits` random hexadecimal digits and a terminator. */
static bool random_hex(struct writer *w, char *out, size_t digits)
{
    if (!random_bytes(w, (uint8_t *)out, digits)) {
        return false;
    }
    for (size_t i = 0; i < digits; i++) {
        out[i] = "0123456789abcdef"[out[i] & 0xf];
    }
    out[digits] = 0;
    return true;
}

/* The password is random, so more iterations would only slow down logins. */
static bool add_initial_user(struct writer *w, enum scram_mechanism mechanism)
{
    struct scram_verifier verifier = {
        .mechanism = mechanism, .iterations = SCRAM_ITERATIONS_MIN, .salt_size = SCRAM_SALT_SIZE};
    uint8_t salted[SCRAM_KEY_MAX];
    char text[SCRAM_VERIFIER_TEXT_SIZE];
    if (!random_bytes(w, verifier.salt, verifier.salt_size)) {
        return false;
    }
    scram_salt_password(mechanism, w->password, PASSWORD_DIGITS, verifier.salt, verifier.salt_size,
                        verifier.iterations, salted);
    scram_verifier_set_keys(&verifier, salted);
    explicit_bzero(salted, sizeof(salted));
    scram_verifier_format(&verifier, text);
    size_t used = strlen(w->initial_users);
    snprintf(w->initial_users + used, sizeof(w->initial_users) - used, CLUSTER_ADMIN_USER " %s\n", text);
    return true;
}

static bool new_secret_line(struct writer *w, char line[SECRET_LINE_SIZE])
{
    return random_hex(w, line, SECRET_DIGITS) && strcat(line, "\n") != NULL;
}

static bool is_set(const char *text)
{
    return text != NULL && text[0] != 0;
}

/* Writes a secret that all nodes share: a copy of the file `source`, or `line` for a new cluster without one.
 */
static bool write_secret(struct writer *w, const char *directory, const char *name, const char *source,
                         const char *line)
{
    char text[8 * SECRET_DIGITS] = ""; /* The file has several lines during a rotation. */
    if (w->plan->join == NULL && !is_set(source)) {
        return write_text(w, directory, name, MODE_SECRET, line);
    }
    FILE *file = fopen(source, "re");
    if (file == NULL) {
        return init_fail(w->error, "cannot read the cluster's %s \"%.300s\": %s", name, source,
                         strerror(errno));
    }
    bool ok = fread(text, 1, sizeof(text) - 1, file) > 0 ? write_text(w, directory, name, MODE_SECRET, text)
                                                         : init_fail(w->error, "%.300s is empty", source);
    fclose(file);
    explicit_bzero(text, sizeof(text));
    return ok;
}

static bool has_secrets_key(const struct cluster_plan *plan)
{
    return plan->join == NULL || is_set(plan->secrets_key_file);
}

/* Returns true if the operator has given the archive another key than that of the secrets. */
static bool has_archive_key(const struct cluster_plan *plan)
{
    return plan->archive != NULL && is_set(plan->archive->key_file) &&
           (!is_set(plan->secrets_key_file) || strcmp(plan->archive->key_file, plan->secrets_key_file) != 0);
}

bool cluster_files_write_key(const char *path, struct error *error)
{
    struct writer w = {.error = error};
    bool ok = new_secret_line(&w, w.secrets_key) &&
              init_create_file(path, MODE_SECRET, w.secrets_key, strlen(w.secrets_key), error);
    explicit_bzero(&w, sizeof(w));
    return ok;
}

/* ---- the names in the certificates ---- */

static GENERAL_NAMES **names_of(struct writer *w, unsigned index)
{
    return &w->names[w->plan->has_peer_secret ? 0 : index];
}

/* Adds "HOST" to all certificates, or "ID=HOST" to the certificate of one node. */
static bool add_further_name(struct writer *w, const char *text)
{
    const char *equals = strchr(text, '=');
    bool has_node = false;
    for (unsigned i = 0; i < w->plan->count; i++) {
        char prefix[16];
        int size = snprintf(prefix, sizeof(prefix), "%u=", w->plan->nodes[i].id);
        if (equals != NULL && strncmp(text, prefix, (size_t)size) != 0) {
            continue;
        }
        has_node = true;
        if (!names_add_host(names_of(w, i), equals != NULL ? equals + 1 : text, w->error)) {
            return false;
        }
    }
    return has_node || init_fail(w->error, "\"%.80s\" does not begin with the id of a node in --peers", text);
}

static bool add_peer_uri(struct writer *w, unsigned index)
{
    static const char allowed[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.";
    const char *cluster_id = w->plan->cluster_id;
    char uri[TLS_NAME_SIZE];
    /* Nodes accept a percent-encoded id, but Go clients reject a certificate that contains one. */
    if (cluster_id[strspn(cluster_id, allowed)] != 0) {
        return init_fail(w->error, "a cluster id in a certificate can have only letters, digits, '-', '_' "
                                   "and '.'; use --peer-secret for this cluster");
    }
    keyring_peer_uri(cluster_id, w->plan->nodes[index].id, uri);
    return names_add_uri(names_of(w, index), uri, w->error);
}

/* Runs before any file is written, so an invalid name leaves nothing behind. */
static bool collect_names(struct writer *w)
{
    /* These let a tool or a health check on a node's own machine verify it. */
    static const char *const loopback[] = {"localhost", "127.0.0.1", "::1"};
    const struct cluster_plan *plan = w->plan;
    bool ok = true;
    for (unsigned i = 0; ok && i < plan->count; i++) {
        ok = names_add_host(names_of(w, i), plan->nodes[i].host, w->error) &&
             (plan->has_peer_secret || add_peer_uri(w, i));
    }
    for (size_t i = 0; ok && i < plan->names.count; i++) {
        ok = add_further_name(w, plan->names.items[i]);
    }
    for (size_t i = 0; ok && i < CLI_COUNT(loopback); i++) {
        ok = add_further_name(w, loopback[i]);
    }
    return ok;
}

/* ---- a node's configuration ---- */

static void print_quoted(FILE *out, const char *name, const char *value)
{
    fprintf(out, "%s: '", name);
    for (; *value != 0; value++) {
        fputs(*value == '\'' ? "''" : (char[]){*value, 0}, out);
    }
    fputs("'\n", out);
}

static uint16_t port_of(const struct planned_node *node, const char *protocol)
{
    return node->ports[protocol_index(&built_protocols, protocol)];
}

/* Omits a default port, because a port setting cannot be combined with `listeners`. */
static void print_ports(FILE *out, const struct planned_node *node)
{
    for (unsigned i = 0; i < built_protocols.count; i++) {
        const struct protocol *p = built_protocols.items[i];
        if (node->ports[i] != (p->is_default ? p->usual_port : 0)) {
            fprintf(out, "%s: %u\n", p->port_setting, node->ports[i]);
        }
    }
}

static void print_cluster_addresses(FILE *out, const struct cluster_plan *plan,
                                    const struct planned_node *node)
{
    if (plan->join != NULL) {
        print_quoted(out, "join", plan->join);
        print_quoted(out, "advertise-host", node->host);
        fprintf(out, "peer-port: %u\n", node->peer_port);
        return;
    }
    fputs("peers:\n", out);
    for (unsigned i = 0; i < plan->count; i++) {
        const struct planned_node *peer = &plan->nodes[i];
        char address[ADDRESS_TEXT_SIZE];
        fprintf(out, "  - %u@%s\n", peer->id, address_format(peer->host, peer->peer_port, address));
    }
}

/* A new cluster has a key for an archive from the start, so that the URL alone turns the backup on. */
static void print_archive(FILE *out, const struct cluster_plan *plan)
{
    const struct archive_config *a = plan->archive != NULL ? plan->archive : &(struct archive_config){0};
    if (has_archive_key(plan)) {
        fputs("archive-key-file: " ARCHIVE_KEY_FILE "\n", out);
    } else if (plan->join == NULL || is_set(a->key_file)) {
        fputs("archive-key-file: " SECRETS_KEY_FILE "\n", out);
    }
    if (is_set(a->url)) {
        print_quoted(out, "archive", a->url);
    }
    if (a->start_as != START_AS_PRIMARY) {
        fprintf(out, "start-as: %s\n", a->start_as == START_AS_STANDBY ? "standby" : "restore");
    }
    if (a->is_unencrypted) {
        fputs("archive-unencrypted: true\n", out);
    }
    if (a->interval_ms != 0) {
        fprintf(out, "archive-interval: %" PRIu64 "ms\n", a->interval_ms);
    }
    if (a->window_ms != 0) {
        fprintf(out, "archive-window: %" PRIu64 "ms\n", a->window_ms);
    }
}

static void print_configuration(FILE *out, const struct cluster_plan *plan, const struct planned_node *node)
{
    fputs("# Paths are relative to this file. `flotillad --print-defaults` lists all settings.\n", out);
    if (is_shared(plan)) {
        fputs("# All nodes share this file. Start each with its own --node-id or FLOTILLA_NODE_ID.\n", out);
    } else {
        fprintf(out, "node-id: %u\n", node->id);
    }
    print_quoted(out, "cluster-id", plan->cluster_id);
    print_cluster_addresses(out, plan, node);
    print_quoted(out, "data-dir", plan->data_dir != NULL ? plan->data_dir : "data");
    if (!is_shared(plan) && host_is_loopback(node->host)) {
        print_quoted(out, "listen-host", node->host);
    }
    print_ports(out, node);
    fputs(plan->has_peer_secret
              ? "\npeer-secret-file: peer.secret\n"
              : "\npeer-cert-file: node.crt\npeer-key-file: node.key\npeer-ca-file: ca.crt\n",
          out);
    if (has_secrets_key(plan)) {
        fputs("\nsecrets-key-file: " SECRETS_KEY_FILE "\n", out);
    }
    print_archive(out, plan);
    fputs("\ntls-cert-file: node.crt\ntls-key-file: node.key\ntls-client-ca-file: ca.crt\n"
          "\ncrl-file: ca.crl\n"
          "\nsuper-users: " CLUSTER_ADMIN_USER "\n",
          out);
    if (plan->join == NULL) { /* A running cluster has its users already. */
        fputs("initial-users-file: initial-users\n", out);
    }
}

static bool write_configuration(struct writer *w, const char *directory, const struct planned_node *node)
{
    char *text = NULL;
    size_t size;
    FILE *out = open_memstream(&text, &size);
    if (out == NULL) {
        return init_fail(w->error, "out of memory");
    }
    print_configuration(out, w->plan, node);
    bool ok = fclose(out) == 0 ? write_text(w, directory, "flotilla.yaml", MODE_PUBLIC, text)
                               : init_fail(w->error, "out of memory");
    free(text);
    return ok;
}

/* ---- directories ---- */

const char *cluster_files_node_directory(const struct cluster_plan *plan, const struct planned_node *node,
                                         char out[INIT_PATH_SIZE])
{
    char name[32];
    snprintf(name, sizeof(name), "node-%u", node->id);
    return init_path(out, plan->directory, is_shared(plan) ? "node" : name);
}

static bool create_directory_with_ca(struct writer *w, const char *directory)
{
    char path[INIT_PATH_SIZE];
    return init_create_directory(directory, w->error) &&
           certificate_write(w->authority.pair.certificate, init_path(path, directory, "ca.crt"), w->error);
}

/* A node's certificate names the node itself, so a client that checks it depends on no other node. */
static const char *crl_url_of(const struct cluster_plan *plan, const struct planned_node *node,
                              char out[CRL_URL_SIZE])
{
    char address[ADDRESS_TEXT_SIZE];
    snprintf(out, CRL_URL_SIZE, "https://%s/crl/",
             address_format(node->host, port_of(node, PROTOCOL_HTTP), address));
    return plan->crl_url != NULL ? plan->crl_url : out;
}

static bool write_node(struct writer *w, unsigned index)
{
    const struct planned_node *node = &w->plan->nodes[index];
    char directory[INIT_PATH_SIZE], path[INIT_PATH_SIZE], name[32], url[CRL_URL_SIZE];
    cluster_files_node_directory(w->plan, node, directory);
    snprintf(name, sizeof(name), "Flotilla node %u", node->id);
    const struct certificate_request request = {.common_name = is_shared(w->plan) ? "Flotilla node" : name,
                                                .names = w->names[index],
                                                .is_node = true,
                                                .lifetime_ms = CERTIFICATE_LIFETIME_MS,
                                                .crl_url = crl_url_of(w->plan, node, url)};
    struct key_pair pair = {0};
    bool ok =
        create_directory_with_ca(w, directory) && authority_issue(&w->authority, &request, &pair, w->error) &&
        key_pair_write(&pair, init_path(path, directory, "node"), w->error) &&
        crl_copy(&w->authority, init_path(path, directory, "ca.crl"), w->error) &&
        (!w->plan->has_peer_secret ||
         write_secret(w, directory, "peer.secret", w->plan->peer_secret_file, w->peer_secret)) &&
        (!has_secrets_key(w->plan) ||
         write_secret(w, directory, SECRETS_KEY_FILE, w->plan->secrets_key_file, w->secrets_key)) &&
        (!has_archive_key(w->plan) ||
         write_secret(w, directory, ARCHIVE_KEY_FILE, w->plan->archive->key_file, NULL)) &&
        (w->plan->join != NULL || write_text(w, directory, "initial-users", MODE_SECRET, w->initial_users)) &&
        write_configuration(w, directory, node);
    key_pair_close(&pair);
    return ok;
}

static bool write_admin(struct writer *w)
{
    struct client_profile profile = {
        .ca_file = "ca.crt", .user = CLUSTER_ADMIN_USER, .password_file = "password"};
    char directory[INIT_PATH_SIZE], path[INIT_PATH_SIZE], address[ADDRESS_TEXT_SIZE];
    /* A client needs only some of the nodes, so the list ends when the field is full. */
    for (unsigned i = 0; i < w->plan->count; i++) {
        size_t used = strlen(profile.bootstrap);
        address_format(w->plan->nodes[i].host, port_of(&w->plan->nodes[i], PROTOCOL_NATIVE), address);
        if (used + 1 + strlen(address) >= sizeof(profile.bootstrap)) {
            break;
        }
        strcat(strcat(profile.bootstrap, i > 0 ? "," : ""), address);
    }
    init_path(directory, w->plan->directory, "admin");
    return create_directory_with_ca(w, directory) &&
           write_text(w, directory, "password", MODE_SECRET, w->password) &&
           client_profile_save(&profile, init_path(path, directory, "context.json"), w->error);
}

bool cluster_files_write(const struct cluster_plan *plan, struct error *error)
{
    struct writer w = {.plan = plan, .error = error};
    char path[INIT_PATH_SIZE], url[CRL_URL_SIZE];
    bool ok = crl_url_check(plan->crl_url, error) && collect_names(&w) &&
              new_secret_line(&w, w.peer_secret) && new_secret_line(&w, w.secrets_key) &&
              random_hex(&w, w.password, PASSWORD_DIGITS) && add_initial_user(&w, SCRAM_SHA_256) &&
              add_initial_user(&w, SCRAM_SHA_512) && init_create_directory(plan->directory, error) &&
              authority_create(&w.authority, init_path(path, plan->directory, "ca"), AUTHORITY_LIFETIME_MS,
                               crl_url_of(plan, &plan->nodes[0], url), error) &&
              write_admin(&w);
    for (unsigned i = 0; ok && i < (plan->has_peer_secret ? 1 : plan->count); i++) {
        ok = write_node(&w, i);
    }
    for (unsigned i = 0; i < plan->count; i++) {
        GENERAL_NAMES_free(w.names[i]);
    }
    key_pair_close(&w.authority.pair);
    explicit_bzero(&w, sizeof(w));
    return ok;
}

bool cluster_files_add_node(const struct cluster_plan *plan, struct error *error)
{
    struct writer w = {.plan = plan, .error = error};
    char path[INIT_PATH_SIZE];
    const char *authority =
        plan->authority != NULL ? plan->authority : init_path(path, plan->directory, "ca");
    bool ok = crl_url_check(plan->crl_url, error) && collect_names(&w) &&
              authority_load(&w.authority, authority, error) && write_node(&w, 0);
    GENERAL_NAMES_free(w.names[0]);
    key_pair_close(&w.authority.pair);
    return ok;
}

#include "node/config/identify.h"
#include "node/base/assert.h"
#include "node/env/tls/tls.h"
#include "node/storage/directory/core_dirs.h"
#include "node/storage/directory/data_dir.h"
#include "proto/bytes.h"
#include "proto/directory_advice.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { UUID_SIZE = 16, CERTIFICATE_MAX_BYTES = 1024 * 1024 };

/* ---- generated cluster ids ---- */

/* Flotilla's own namespace, so that no other program's version 5 UUIDs collide with these. */
static const unsigned char name_space[16] = {0x8f, 0x1b, 0x5c, 0x2e, 0x6d, 0x03, 0x4a, 0x77,
                                             0x9e, 0x41, 0x0f, 0xd2, 0x6b, 0xa8, 0x35, 0xc4};

static int by_id(const void *a, const void *b)
{
    const struct config_peer *x = a, *y = b;
    return x->id < y->id ? -1 : x->id > y->id;
}

static void peer_list_name(const struct node_config *config, struct bytes *out)
{
    struct config_peer sorted[CONFIG_PEERS_MAX];
    char line[300];
    memcpy(sorted, config->peers, sizeof(sorted));
    qsort(sorted, config->peer_count, sizeof(sorted[0]), by_id);
    for (unsigned i = 0; i < config->peer_count; i++) {
        int n =
            snprintf(line, sizeof(line), "%" PRIu32 "@%s:%u,", sorted[i].id, sorted[i].host, sorted[i].port);
        bytes_append(out, line, (size_t)n);
    }
}

static void set_uuid(struct node_config *config, unsigned char bytes[UUID_SIZE], unsigned version)
{
    char *out = config->cluster_id;
    bytes[6] = (unsigned char)((bytes[6] & 0x0fu) | version << 4);
    bytes[8] = (unsigned char)((bytes[8] & 0x3f) | 0x80); /* Set the RFC 9562 variant. */
    for (size_t i = 0; i < UUID_SIZE; i++)
        out += sprintf(out, "%s%02x", i == 4 || i == 6 || i == 8 || i == 10 ? "-" : "", bytes[i]);
}

static void derive_cluster_id(struct node_config *config)
{
    struct bytes name;
    unsigned char digest[EVP_MAX_MD_SIZE];
    bytes_init(&name);
    bytes_append(&name, name_space, sizeof(name_space));
    peer_list_name(config, &name);
    ASSERT(EVP_Digest(name.data, name.size, digest, NULL, EVP_sha1(), NULL) == 1);
    bytes_close(&name);
    set_uuid(config, digest, 5);
}

static void generate_cluster_id(struct env *env, struct node_config *config)
{
    unsigned char bytes[UUID_SIZE];
    env_random_bytes(env, bytes, sizeof(bytes));
    set_uuid(config, bytes, 4);
}

/* ---- the certificate ---- */

/* Parses flotilla://CLUSTER-ID/node/NODE-ID, in which the cluster id is percent-encoded. */
static bool parse_peer_uri(const char *uri, struct identity *named, size_t cluster_id_size)
{
    static const char scheme[] = "flotilla://";
    size_t size = 0;
    int used = 0;
    if (strncmp(uri, scheme, strlen(scheme)) != 0)
        return false;
    for (uri += strlen(scheme); *uri != '\0' && *uri != '/' && size + 1 < cluster_id_size; uri += used) {
        unsigned char c = (unsigned char)*uri;
        used = 1;
        if (c == '%' && sscanf(uri, "%%%2hhx%n", &c, &used) != 1)
            return false;
        named->cluster_id[size++] = (char)c;
    }
    named->cluster_id[size] = '\0';
    return size > 0 && sscanf(uri, "/node/%5" SCNu32 "%n", &named->node_id, &used) == 1 &&
           uri[used] == '\0' && named->node_id != 0;
}

/* Returns false if the certificate is missing or names no node. The keyring reports what is wrong with it. */
static bool read_certificate(struct env *env, const struct node_config *config, struct identity *named)
{
    const char *path = config->security.peer_cert_file;
    struct env_file *file;
    char uri[TLS_NAME_SIZE];
    if (path[0] == '\0' || env_file_open(env, path, ENV_READ, &file) != 0)
        return false;
    char *text = memory_alloc(CERTIFICATE_MAX_BYTES);
    ssize_t size = env_file_read(file, text, CERTIFICATE_MAX_BYTES, 0);
    env_file_close(env, file);
    bool found = false;
    int rv = size > 0 ? 0 : ERR_NOT_FOUND;
    for (unsigned i = 0; !found && rv != ERR_NOT_FOUND; i++) {
        rv = tls_pem_name((struct tls_pem){text, (size_t)size}, TLS_NAME_URI, i, uri);
        found = rv == 0 && parse_peer_uri(uri, named, sizeof(config->cluster_id));
    }
    free(text);
    return found;
}

/* ---- the data directory ---- */

static void adopt(struct node_config *config, const struct identity *source, bool with_node_id)
{
    if (config->cluster_id[0] == '\0')
        snprintf(config->cluster_id, sizeof(config->cluster_id), "%.63s", source->cluster_id);
    if (with_node_id && !config->node_id_is_set) {
        config->node_id = source->node_id;
        config->node_id_is_set = true;
    }
}

/* Returns true if the directory's node has founded its cluster alone, and no node has joined it. */
static bool has_run_alone(struct env *env, const char *directory, const struct identity *stored)
{
    struct address_book book = {0};
    if (address_book_read(env, directory, &book) != 0)
        return false;
    bool is_alone = book.node_count == 1 && stored->directory_id == 0;
    address_book_close(&book);
    return is_alone;
}

/* Returns true if the settings name other nodes although the directory's node has none. `peers` may still
 * list the founders of a cluster that has shrunk to this node; the cluster id shows that. */
static bool holds_another_cluster(struct env *env, const struct node_config *config,
                                  const struct identity *stored)
{
    if (config->join_count == 0) {
        struct node_config listed = *config;
        if (listed.cluster_id[0] == '\0')
            derive_cluster_id(&listed);
        if (config->peer_count <= 1 || strcmp(listed.cluster_id, stored->cluster_id) == 0)
            return false;
    }
    return has_run_alone(env, config->data_dir, stored);
}

static int identify_from_directory(struct env *env, struct node_config *config, const struct identity *stored,
                                   struct error *error)
{
    if (holds_another_cluster(env, config, stored)) {
        const char *setting = config->join_count > 0 ? "join" : "peers";
        return error_set(
            error, ERR_CLUSTER_MISMATCH,
            "%.700s holds a cluster of its own, because this node has run without peers, and can't become "
            "part of another: to keep its topics, start the node without %s again, and let other nodes join "
            "it. " SET_ASIDE_ADVICE("To join the other nodes instead"),
            config->data_dir, setting);
    }
    adopt(config, stored, config->join_count > 0 || (config->peer_count == 0 && stored->directory_id != 0));
    return 0;
}

int config_identify(struct env *env, struct node_config *config, struct error *error)
{
    struct identity found;
    int status = data_dir_read_identity(env, config->data_dir, &found);
    if (status != ERR_INVALID_ARGUMENT && core_dirs_check_version(env, config->data_dir, error) != 0)
        return ERR_UNSUPPORTED_VERSION;
    if (status == 0)
        return identify_from_directory(env, config, &found, error);
    /* The certificate outlasts a change of `peers`. */
    if (status == ERR_NOT_FOUND && config->peer_count > 0 && read_certificate(env, config, &found))
        adopt(config, &found, false);
    /* With an unreadable identity, data_dir_open restores it from the journal or reports the error. */
    if (config->cluster_id[0] == '\0' && (config->peer_count > 0 || status != ERR_NOT_FOUND))
        derive_cluster_id(config);
    if (config->peer_count == 0 && read_certificate(env, config, &found))
        adopt(config, &found, config->join_count > 0);
    if (config->cluster_id[0] == '\0' && config->join_count == 0)
        generate_cluster_id(env, config);
    return 0;
}

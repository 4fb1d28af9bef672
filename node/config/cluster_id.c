/* Derives the default cluster id, and explains a mismatch with the data directory. */
#include "node/config/cluster_id.h"
#include "node/base/assert.h"
#include "node/storage/identity.h"
#include "proto/bytes.h"
#include <inttypes.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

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
    if (config->peer_count == 0) {
        int n = snprintf(line, sizeof(line), "alone:%" PRIu32, config->node_id);
        bytes_append(out, line, (size_t)n);
    }
}

void cluster_id_derive(struct node_config *config)
{
    if (config->cluster_id[0] != '\0')
        return;
    struct bytes name;
    bytes_init(&name);
    bytes_append(&name, name_space, sizeof(name_space));
    peer_list_name(config, &name);
    unsigned char d[EVP_MAX_MD_SIZE];
    ASSERT(EVP_Digest(name.data, name.size, d, NULL, EVP_sha1(), NULL) == 1);
    bytes_close(&name);
    d[6] = (unsigned char)((d[6] & 0x0f) | 0x50); /* Set the UUID version to 5. */
    d[8] = (unsigned char)((d[8] & 0x3f) | 0x80); /* Set the RFC 9562 variant. */
    snprintf(config->cluster_id, sizeof(config->cluster_id),
             "%02x%02x%02x%02x-%02x%02x-%02x%02x-%02x%02x-%02x%02x%02x%02x%02x%02x", d[0], d[1], d[2], d[3],
             d[4], d[5], d[6], d[7], d[8], d[9], d[10], d[11], d[12], d[13], d[14], d[15]);
}

/* Returns true if the data directory has the cluster id that this node derives when it has no peers. */
static bool has_run_alone(struct env *env, const struct node_config *config)
{
    struct node_config alone = {.node_id = config->node_id};
    struct identity found;
    char path[FORMAT_PATH_MAX];
    format_path(path, config->data_dir, "identity");
    cluster_id_derive(&alone);
    return identity_read(env, path, &found) == 0 && strcmp(found.cluster_id, alone.cluster_id) == 0;
}

void cluster_id_explain_mismatch(struct env *env, const struct node_config *config, char *message,
                                 size_t message_size)
{
    if (has_run_alone(env, config))
        snprintf(
            message, message_size,
            "%.1000s holds a cluster of its own, because this node has run without peers, and can't become "
            "part of another: to export its topics, start the node without peers again; to join the other "
            "nodes without this data, choose an empty directory",
            config->data_dir);
}

/* The secrets in the cluster metadata: webhook and callback secrets, webhook URLs with a token, and access
 * keys (docs/decisions/0057-encrypted-secrets.md).
 *
 * Each node publishes the ids of its keys in its record. Once all nodes have a key, the controller makes it
 * the cluster's key, and encrypts the stored secrets with it. Every node then erases the older part of its
 * metadata log and rewrites its journal. A cluster that has had a key never stores a secret in clear text
 * again. */
#ifndef CLUSTER_SECRETS_H
#define CLUSTER_SECRETS_H

#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/security/secret_keys.h"

struct cluster;

#define SECRETS_NO_KEY_TEXT                                                                                  \
    "this node lacks the key that encrypts the cluster's secrets; give every node the same secrets-key-file"

/* Returns the text to store for a secret, which is `out`, or `clear` if the cluster has no key yet. Returns
 * NULL if this node lacks the cluster's key. `clear` must have 1 to SECRET_CLEAR_MAX bytes. */
const char *cluster_encrypt_secret(const struct cluster *c, struct secret_owner owner, const char *clear,
                                   char out[SECRET_TEXT_SIZE]);
/* Works like secret_decrypt with this node's keys. */
const char *cluster_decrypt_secret(const struct cluster *c, struct secret_owner owner, const char *stored,
                                   char out[SECRET_TEXT_SIZE]);
/* Returns the clear value of any setting of the queue, or NULL if it is not set or cannot be decrypted. */
const char *cluster_queue_setting(const struct cluster *c, const struct queue_meta *q, const char *name,
                                  char out[SECRET_TEXT_SIZE]);

#endif

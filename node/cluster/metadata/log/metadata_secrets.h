/* The part of the cluster metadata that tracks the encryption of secrets (node/cluster/secrets.h).
 * Applying a command needs no key. */
#ifndef CLUSTER_METADATA_LOG_METADATA_SECRETS_H
#define CLUSTER_METADATA_LOG_METADATA_SECRETS_H

#include "node/cluster/metadata/metadata.h"

const struct secrets_meta *metadata_secrets(const struct metadata *m);

struct stored_secret {
    struct secret_owner owner;
    uint64_t queue_id; /* 0 for an access key. */
    const char *text;  /* Encrypted or clear. */
};
void metadata_each_secret(const struct metadata *m,
                          void (*each)(void *data, const struct stored_secret *secret), void *data);

/* Returns the value by which a replacement names the former text, which must not enter the log again. */
uint64_t secret_digest(const char *text);

#endif

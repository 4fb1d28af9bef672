/* The identity file of a data directory: human-readable text with a CRC. */
#ifndef STORAGE_DIRECTORY_IDENTITY_H
#define STORAGE_DIRECTORY_IDENTITY_H

#include "node/base/feature_level.h"
#include "node/env/env.h"
#include "node/storage/format.h"
#include "proto/error.h"

enum { IDENTITY_CLUSTER_MAX = 255 };

struct identity {
    /* The feature level that a binary must support to open the directory. */
    uint32_t feature_level;
    uint32_t node_id;
    char cluster_id[IDENTITY_CLUSTER_MAX + 1];
    /* The random id with which the node joined its cluster; 0 for a bootstrap member. */
    uint64_t directory_id;
};

/* Reads the file. Returns 0, ERR_NOT_FOUND, ERR_CORRUPT, an I/O error, or ERR_UNSUPPORTED_VERSION with the
 * file's feature level in `id`, which is 0 if the format is unknown. */
int identity_read(struct env *env, const char *path, struct identity *id);
/* Returns ERR_UNSUPPORTED_VERSION and a message if the directory's identity, or in its absence the copy, is
 * one of another version. Returns 0 in every other case. Blocks, and changes nothing. */
int identity_check_version(struct env *env, const char *directory, struct error *error);
/* Returns a nonzero number that combines the node id and cluster id. The journal header stores it too. */
uint64_t identity_owner(const struct identity *id);
/* Writes "<directory>/identity" atomically and durably. */
int identity_write(struct env *env, const char *directory, const struct identity *id);
/* Writes "<directory>/identity.copy" in the same way. */
int identity_write_copy(struct env *env, const char *directory, const struct identity *id);

#endif

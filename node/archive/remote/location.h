/* Where a cluster's remote objects are, and which keys they need (docs/internals/remote-storage.md).
 *
 * archive_meta.remote holds a packed Location for as long as a bucket may have the only copy of any record.
 * Its URL is empty after a restore, until the controller has filled in its own. Each node keeps a copy of
 * the URL and the keys in its data directory, which it checks before it has any metadata. */
#ifndef ARCHIVE_REMOTE_LOCATION_H
#define ARCHIVE_REMOTE_LOCATION_H

#include "node/bucket/bucket.h"
#include "node/bucket/bucket_keys.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "proto/schema/remote.pb-c.h"

/* Never returns NULL: an absent Location is empty. The caller frees the result with location_free, and so may
 * change only a shallow copy. archive_pack packs it again. */
Flotilla__Remote__Location *location_unpack(ProtobufCBinaryData packed);
void location_free(Flotilla__Remote__Location *l); /* Accepts NULL. */
bool location_has_key(const Flotilla__Remote__Location *l, uint32_t key_id);

/* Writes an archive's URL without its query and its final slashes, and returns `out`. */
const char *location_url(const char *archive_url, char out[CONFIG_PATH_SIZE]);

/* What a node's settings give it access to. */
struct location_access {
    char url[CONFIG_PATH_SIZE]; /* As from location_url. Empty without an archive. */
    struct bucket_key_ids keys;
};
/* `bucket` is that of `config`, or NULL. */
struct location_access location_access_of(const struct archive_config *config, const struct bucket *bucket);

/* Returns true if the node can read all objects at the Location's URL. Otherwise `error` names the setting
 * that is wrong. */
bool location_is_readable(const Flotilla__Remote__Location *l, const struct location_access *access,
                          struct error *error);
/* Adds to an error of location_is_readable why the node cannot run, and what to do. */
void location_add_remedy(const char *data_dir, struct error *error);
/* Returns true if the Location also covers the objects that the node would write. */
bool location_is_writable(const Flotilla__Remote__Location *l, const struct location_access *access);
/* Returns the packed Location that is like `l`, but writable for a node that can read `l`. `restarted_ms` is
 * that of struct archive_meta. */
struct slice location_extend(const Flotilla__Remote__Location *l, const struct location_access *access,
                             int64_t restarted_ms);
/* Returns the packed Location of `meta`, which must have one, with its objects given up by the restart that
 * `meta` records. */
struct slice location_write_off(const struct archive_meta *meta);

/* Returns true if any topic, or a running copy of one, has remote.storage.enable=true. It visits all topics.
 */
bool location_is_wanted(const struct metadata *m);

/* ---- the copy in a data directory; these functions block, and may run on any thread ---- */

/* Replaces the copy durably, or removes it if the URL is empty. Returns 0 or an I/O error. */
int location_file_write(struct env *env, const char *data_dir, const Flotilla__Remote__Location *l);
/* Applies location_is_readable to the copy. A corrupt copy counts as none, because the metadata has the
 * original. */
bool location_file_is_readable(struct env *env, const char *data_dir, const struct location_access *access,
                               struct error *error);
/* Makes the same check, but returns 0 or ERR_INVALID_CONFIG, and adds the remedy to the error. */
int location_file_check(struct env *env, const char *data_dir, const struct location_access *access,
                        struct error *error);

#endif

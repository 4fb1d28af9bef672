/* The catalog of an archive: for each Raft group, where its snapshot and entries are as of one cut
 * (docs/internals/archive.md). A catalog results from applying a full cut and the cuts that follow it. This
 * module performs no I/O; history.h loads a catalog from a bucket.
 *
 * Invariant: a group's extents are in index order, and cover its entries from `first_index` to `last_index`
 * without a hole or an overlap. The first extent may begin earlier. */
#ifndef ARCHIVE_CATALOG_CATALOG_H
#define ARCHIVE_CATALOG_CATALOG_H

#include "node/archive/catalog/staleness.h"
#include "node/base/id_map.h"
#include "node/base/list.h"
#include "node/bucket/bucket.h"
#include "node/remote/remote_log.h"
#include "node/storage/log/log.h"
#include "proto/schema/archive.pb-c.h"

/* It is the same in all versions 1.x. Archives grow by feature levels (docs/reference/archive.md#versions).
 */
enum { ARCHIVE_FORMAT = 1 };

#define ARCHIVE_CUTS "cuts/"
#define ARCHIVE_DATA "data/"
/* While this object exists, a cluster other than the owner may need the archive. Its name follows those of
 * all cuts, so the listing that finds the newest cut also finds it. */
#define ARCHIVE_CLAIM ARCHIVE_CUTS "claim"
/* The claim of a superseded primary has the same effect, but casts no doubt on the owner. */
#define ARCHIVE_FORMER_CLAIM ARCHIVE_CLAIM "-superseded"

/* A copy of the leader's replica. All fields are read-only. */
struct catalog_group {
    struct list node;
    uint64_t id;
    uint64_t first_index; /* last_index + 1 if the snapshot covers everything. */
    int64_t start_offset; /* The log start offset on the leader. */
    uint64_t last_index;
    uint64_t last_term;
    int64_t end_offset;
    Flotilla__Archive__Extent snapshot; /* Its size and its last_index are 0 if there is none. */
    Flotilla__Archive__Extent *extents;
    size_t extent_count;
    uint64_t extent_bytes;
    /* The last cut that has changed the group, and the number of leading extents that it has only kept.
     * Neither applies to a full cut. */
    uint64_t changed_cut;
    size_t unchanged_count;
    /* As the leader of `leader_term` had applied it. The entries up to `last_index` may change it further. */
    struct remote_log remote;
    uint64_t leader_term;
};

struct catalog {
    Flotilla__Archive__Header *header; /* read-only; NULL while the catalog is empty. */
    struct list groups;                /* read-only; of struct catalog_group. */
    struct id_map groups_by_id;        /* private */
};

void catalog_init(struct catalog *c);
/* Frees the contents, and leaves the catalog empty. */
void catalog_clear(struct catalog *c);
/* Returns the number of the cut, or 0 for an empty catalog. */
uint64_t catalog_number(const struct catalog *c);
/* Returns NULL if the group is missing. In a restore point, a partition that the metadata has and the catalog
 * lacks is empty. The pointer is valid until the catalog changes. */
const struct catalog_group *catalog_group(const struct catalog *c, uint64_t raft_group_id);
/* Returns the total size of the group's snapshot and extents. */
uint64_t catalog_group_bytes(const struct catalog_group *g);
/* Returns true if the entries reach from the snapshot on, so that a replica can be made of the group. That
 * holds for every group of a cut that is not incomplete. */
bool catalog_group_is_whole(const struct catalog_group *g);

/* Applies a full cut, or the cut that follows the catalog's. Returns 0, or ERR_CORRUPT and leaves the catalog
 * empty if the cut does not fit. */
int catalog_apply(struct catalog *c, const Flotilla__Archive__Cut *cut);
/* Adds a section to a catalog that has only the earlier sections. Returns false if it does not fit. */
bool catalog_add_section(struct catalog *sections, const Flotilla__Archive__Cut *section);
/* Works like catalog_apply, but also for a full cut with sections, which it moves out of `sections`. */
int catalog_apply_with(struct catalog *c, struct catalog *sections, const Flotilla__Archive__Cut *cut);

/* The part of a catalog that has been packed. A zeroed struct is its start. */
struct catalog_cursor {
    struct list *group;
    size_t extent;
    bool is_done;
};
/* Packs about `limit` further groups and extents. Returns a section or, with `is_done`, the cut. */
struct slice catalog_pack_part(const struct catalog *c, const Flotilla__Archive__Header *header,
                               struct catalog_cursor *at, size_t limit);
/* Returns the packed full cut that has this header and all of the catalog's groups, without sections. */
struct slice catalog_pack(const struct catalog *c, const Flotilla__Archive__Header *header);
/* Returns the header of the full cut with which `owner` takes over the archive, for archive_header_free. It
 * follows the cut `newest`, and repeats the catalog, which must not be at an incomplete cut. `id` is a random
 * number. `time_ms` is 0 if the time is unknown. */
Flotilla__Archive__Header *catalog_promotion(const struct catalog *c, const Flotilla__Archive__Header *newest,
                                             uint64_t owner, uint64_t id, int64_t time_ms);
/* Returns the time at which a query that allows stale cuts finds one that is newer than the restore point of
 * `h`, or 0. */
int64_t archive_stale_time_ms(const Flotilla__Archive__Header *h);
/* Returns true if a promotion up to this cut has taken the archive from `owner`. */
bool archive_has_superseded(const Flotilla__Archive__Header *h, uint64_t owner);

/* Returns a remote log as an Image or a Group holds it. The caller frees the data. */
ProtobufCBinaryData catalog_pack_remote(const struct remote_log *log);
/* Returns the message in a new buffer. */
struct slice archive_pack(const ProtobufCMessage *message);
/* Returns a deep copy, which the caller frees with archive_header_free. Both functions accept NULL. */
Flotilla__Archive__Header *archive_header_copy(const Flotilla__Archive__Header *header);
void archive_header_free(Flotilla__Archive__Header *header);

/* These three write an object's name and return `name`. */
const char *archive_cut_name(uint64_t number, char name[BUCKET_NAME_SIZE]);
const char *archive_object_name(const Flotilla__Archive__Extent *extent, char name[BUCKET_NAME_SIZE]);
const char *archive_section_name(const Flotilla__Archive__Header *h, uint32_t section,
                                 char name[BUCKET_NAME_SIZE]);
/* Returns true if the data object is a section of the full cut on which `h` builds. */
bool archive_is_section(const Flotilla__Archive__Header *h, uint64_t cut, uint64_t id);
/* Parses a name of either kind. `id` is 0 for a cut. Returns false for any other name. */
bool archive_parse_name(const char *name, uint64_t *cut, uint64_t *id);

/* Verifies the bytes of an extent of entries, and converts them. Returns the number of entries, or
 * ERR_CORRUPT. The caller releases the bytes of each entry, and frees the array. */
int extent_parse(const Flotilla__Archive__Extent *extent, const struct slice *bytes,
                 struct log_entry **entries);

#endif

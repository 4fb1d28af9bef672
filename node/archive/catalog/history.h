/* Finds a cut in a bucket, and loads its catalog. All functions and callbacks run on the event loop. */
#ifndef ARCHIVE_CATALOG_HISTORY_H
#define ARCHIVE_CATALOG_HISTORY_H

#include "node/archive/catalog/catalog.h"

enum history_target {
    HISTORY_NEWEST_CUT,    /* Whatever its consistency is. */
    HISTORY_RESTORE_POINT, /* The newest restore point at or before `at_ms`. */
    HISTORY_CUT,           /* The cut `number`. This lists nothing, so the results lack `newest`. */
};

struct history_query {
    enum history_target target;
    /* For the other targets: if not 0, this cut and the later ones are ignored. Only they can need an object
     * whose name has this number. */
    uint64_t number;
    int64_t at_ms;     /* INT64_MAX selects the newest restore point. */
    bool allows_stale; /* A stale cut counts as a restore point. */
    bool is_timestamp; /* `at_ms` comes from a client, and is a wall time (timeline.h). */
};

/* The caller owns the request, which starts out zeroed. The results are valid until the next history_load or
 * history_close. */
struct history_req {
    void *data;
    Flotilla__Archive__Header *found;
    Flotilla__Archive__Header *newest;  /* Also set after a failure, if it could be read. */
    uint64_t oldest_cut;                /* 0 if the listing began at the catalog's cut. */
    uint64_t newest_cut;                /* 0 if no cut was listed. */
    bool is_claimed;                    /* The listing had ARCHIVE_CLAIM. */
    bool has_former_claim;              /* The listing had ARCHIVE_FORMER_CLAIM. */
    uint64_t bad_cut;                   /* After ERR_CORRUPT or ERR_WRONG_KEY, the cut that caused it. */
    char bad_section[BUCKET_NAME_SIZE]; /* The section of that cut that caused it, or empty. */
    bool is_invalid;                    /* That cut could be read, but has the wrong content. */
    uint64_t read_bytes;
    /* After ERR_UNSUPPORTED_VERSION: the cut whose feature level is too high, or NULL. It serves only to find
     * the archive's owner. */
    Flotilla__Archive__Header *unsupported;
    struct error error;

    /* Private. */
    struct history_search *search;
    uint64_t *cuts; /* The listed cuts of a search that has ended, in order. */
    size_t cut_count;
};

/* Finds the cut and, unless `catalog` is NULL, brings the catalog to it. A catalog that is at an earlier cut
 * of the archive needs only the cuts in between, so polling for the newest one costs one request. The caller
 * must not use the catalog meanwhile. After a failure, the catalog is empty or at any cut.
 *
 * `cb` runs exactly once unless the request is closed, and never from inside this call. It receives 0,
 * ERR_NOT_FOUND if the archive has no such restore point or no cut at all, ERR_CORRUPT if a needed cut is
 * missing or damaged, ERR_UNSUPPORTED_VERSION for another format or a feature level that this program lacks,
 * or another error of bucket.h. */
void history_load(struct history_req *req, struct bucket *b, struct history_query query,
                  struct catalog *catalog, void (*cb)(struct history_req *req, int status));
/* Returns true if the cut that a successful search has found may be that of a copy of the primary's disks.
 * The archive shows that two such clusters exist, but not which of them serves the clients. */
bool history_is_contested(const struct history_req *req);
/* Returns true if the search has listed all cuts from `first` to `last`. `oldest_cut` must not be 0. */
bool history_has_cuts(const struct history_req *req, uint64_t first, uint64_t last);
/* Cancels the request if it is pending, and frees the results. The request may be used again. */
void history_close(struct history_req *req);

static inline bool history_is_pending(const struct history_req *req)
{
    return req->search != NULL;
}

#endif

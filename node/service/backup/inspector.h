/* Lists and verifies an archive for a client: the cluster's own, or the one at a URL, which lets an empty
 * cluster examine the archive of a lost one. A URL makes the node use its credentials and files, so it needs
 * `alter` on the cluster. A node runs at most LIMIT_ARCHIVE_LISTINGS listings and one verification.
 *
 * A function that fails explains that to the client in its error. Times are in ms since the epoch. */
#ifndef SERVICE_BACKUP_INSPECTOR_H
#define SERVICE_BACKUP_INSPECTOR_H

#include "node/env/async.h"
#include "node/service/service.h"
#include "proto/schema/archive.pb-c.h"

enum { LISTED_RESTORE_POINTS_MAX = 100 };

void inspector_start(struct service *s);
/* Ends the verification. Every listing must have ended. */
void inspector_stop(struct service *s);

/* ---- listing. It reads one cut per restore point, and a few more to find the ends of the window. ---- */

struct listing_query {
    const char *url; /* NULL selects the cluster's archive, which needs only `describe` on the cluster. */
    int64_t at_ms;   /* Later restore points are omitted. INT64_MAX omits none. */
    unsigned limit;  /* From 1 to LISTED_RESTORE_POINTS_MAX. */
};
struct listing_result {
    const Flotilla__Archive__Header *newest; /* That of the newest cut. */
    int64_t oldest_ms; /* The oldest restore point after all known damage, or 0 if there is none. */
    bool has_damage;   /* Damage has excluded restore points from the window. */
    struct {
        uint64_t cut;
        int64_t time_ms;
        bool may_be_damaged;
    } restore_points[LISTED_RESTORE_POINTS_MAX]; /* Newest first. */
    unsigned count;
};
/* After a success, `error` names the bad cut that has ended the listing early, if any. */
struct listing_req {
    ASYNC_HEADER;
    const struct listing_result *result; /* Valid during the callback, after a success. */

    /* Private. */
    void (*cb)(struct listing_req *req, int status);
    struct listing *listing;
};

/* Uses the session and the query only during this call. */
void listing_start(const struct session *session, struct listing_req *req, const struct listing_query *query,
                   void (*cb)(struct listing_req *req, int status));

/* ---- verifying (node/archive/verify.h). The job continues without its client, until the node stops. ---- */

enum { DAMAGED_OBJECTS_MAX = 20 };
enum verification_state {
    VERIFICATION_RUNNING,
    VERIFICATION_PASSED, /* Nothing is damaged, and there is a restore point. */
    VERIFICATION_DAMAGED,
    VERIFICATION_FAILED,
    VERIFICATION_CANCELED,
};
struct damaged_object {
    const char *name, *message;
};
/* The pointers are valid until the next loop iteration, or the next call of a function below. */
struct verification_view {
    enum verification_state state;
    const char *url;
    const char *failure; /* Why it could not be completed, or NULL. */
    int64_t started_ms;
    uint64_t cuts, total_cuts; /* The total is 0 until it is known. */
    uint64_t objects, bytes;
    uint64_t restore_points, intact_restore_points;
    int64_t newest_intact_ms; /* 0 if there is none. */
    uint64_t damage_count;    /* `damage` has the first ones. */
    struct damaged_object damage[DAMAGED_OBJECTS_MAX];
};

/* Starts a job, or joins the running one if that has the same URL. Needs `alter` on the cluster, because it
 * downloads everything. `url` may be NULL. */
int verification_start(const struct session *session, const char *url, struct verification_view *view,
                       struct error *error);
/* Describes the latest job, or returns ERR_NOT_FOUND. Needs `describe` on the cluster. */
int verification_describe(const struct session *session, struct verification_view *view, struct error *error);
/* Succeeds also if no job runs. Needs `alter` on the cluster. */
int verification_abort(const struct session *session, struct error *error);
/* Returns the live node with the lowest id, so that all clients that name no node see the same job. */
uint32_t verification_default_node(const struct service *s);

#endif

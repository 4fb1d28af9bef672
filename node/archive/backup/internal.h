/* The parts of the backup. Each node has an agent and a conductor. Only the controller runs the coordinator
 * and the sweeper.
 */
#ifndef ARCHIVE_BACKUP_INTERNAL_H
#define ARCHIVE_BACKUP_INTERNAL_H

#include "node/archive/backup/backup.h"
#include "node/archive/catalog/history.h"
#include "node/archive/remote/location.h"
#include "node/consensus/image.h"

enum {
    WAVE_MAX_MS = 2560, /* The longest wait for a node to confirm its hold. */
    REPORT_TIMEOUT_MS = 3000,
    /* A node reads no further entries after this long. The cut then records how far it got. */
    UPLOAD_TIME_MS = 60000,
    UPLOAD_TIMEOUT_MS = 2 * UPLOAD_TIME_MS,
    /* A time that is further ahead than this stems from a clock that has been set back since. */
    FUTURE_MAX_MS = 10000,
};

/* Only the simulator sets this. It learns of each round's instant, and of the restore point that equals it.
 */
struct backup_probe {
    void *data;
    void (*instant)(void *data, const struct backup *b, uint64_t round);
    void (*confirmed)(void *data, uint64_t round, uint64_t restore_point_id);
};

struct backup {
    struct backup_options options;
    struct location_access access;
    struct damage_keeper *damage;
    struct agent *agent;
    struct conductor *conductor;
    struct guard *guard;
    struct clearance *clearance;
    struct standby_watch *standby_watch;
    bool has_seen_standby;                  /* The bucket has a registration, which the metadata may lack. */
    struct adopter *adopter;                /* It may have to finish a write after the coordinator is gone. */
    struct backup_coordinator *coordinator; /* NULL unless this node is the controller. */
    Flotilla__Archive__Status *status;      /* Never NULL. */
    uint64_t expected_since_ms;             /* The env_now_ms since which the cluster should have a backup. */
    struct list calls;                      /* Of struct backup_call. */
    struct env_timer role_timer;
    struct bucket_req former_claim; /* This field and the next belong to backup_renew_former_claim. */
    uint64_t next_claim_ms;
    struct backup_probe probe;
    uint64_t cuts, failures;
    struct metric metrics[14];
};

/* Returns the lag above which the backup is behind. */
uint64_t backup_lag_limit_ms(const struct backup *b);
void backup_set_status(struct backup *b, const Flotilla__Archive__Status *status);

/* ---- calls.c: requests to agents, including this node's ---- */

struct backup_call;
/* `response` is NULL unless the status is 0. The callback frees it. */
typedef void (*backup_call_cb)(void *data, uint32_t node_id, int status,
                               Flotilla__Archive__Response *response);
/* Sends a request. Unless `cb` is NULL, it runs once, and never from inside this call. */
void calls_send(struct backup *b, uint32_t node_id, const Flotilla__Archive__Request *request,
                uint64_t timeout_ms, backup_call_cb cb, void *data);
/* Fails the long calls to nodes that have been silent for longer than a slow node may be. */
void calls_expire(struct backup *b);
/* Prevents the callbacks of the pending calls with this `data`, or of all if it is NULL. */
void calls_stop_pending(struct backup *b, const void *data);
/* These two add and remove the handler of the peers' requests. */
void calls_start(struct backup *b);
void calls_stop(struct backup *b);

/* Where the response to a request goes. A zeroed struct expects none. */
struct responder {
    struct rpc_call *remote;
    struct backup_call *local;
};
/* Sends the response, which may be NULL, and zeroes `r`. */
void responder_send(struct responder *r, int status, const Flotilla__Archive__Response *response);
/* Does the same with a packed response, which it takes over. */
void responder_send_packed(struct responder *r, int status, struct slice payload);

/* ---- conductor.c ---- */

struct conductor *conductor_create(struct backup *b);
void conductor_destroy(struct conductor *c); /* calls_stop must follow. */
/* Serves the step `conduct`, and cancels an earlier one. */
void conductor_serve(struct conductor *c, const Flotilla__Archive__Request *request,
                     struct responder responder);

/* ---- agent.c ---- */

struct agent *agent_create(struct backup *b);
void agent_destroy(struct agent *a);
/* Takes over the request. */
void agent_serve(struct agent *a, Flotilla__Archive__Request *request, struct responder responder);

/* ---- clearance.c ---- */

/* Must precede the cluster's first loop iteration, because it closes the gate for writes. */
struct clearance *clearance_create(struct backup *b);
void clearance_destroy(struct clearance *c);
/* Returns true, after responding, if the request concerns the clearance. */
bool clearance_serve(struct clearance *c, const Flotilla__Archive__Request *request,
                     struct responder *responder);
/* Returns true while the setting start-as applies. Such a cluster must not claim the archive. */
bool clearance_is_reserved(const struct clearance *c);
/* Returns true if the node has been allowed to accept writes since its start. */
bool clearance_was_given(const struct clearance *c);

/* ---- standby_watch.c ---- */

struct standby_watch *standby_watch_create(struct backup *b);
void standby_watch_destroy(struct standby_watch *w);

/* ---- guard.c ---- */

struct guard *guard_create(struct backup *b);
void guard_destroy(struct guard *g);

/* ---- upload.c ---- */

struct upload;
/* Copies the ranges into data objects. `images` maps group ids to struct raft_group_image. It and `request`
 * must stay valid until `done` or backup_upload_stop. `done` never runs from inside this call, and the
 * upload is freed when it returns. */
struct upload *backup_upload_start(struct backup *b, const Flotilla__Archive__Upload *request,
                                   const struct id_map *images,
                                   void (*done)(void *data, Flotilla__Archive__Uploaded *result), void *data);
void backup_upload_stop(struct upload *u);

/* ---- coordinator.c ---- */

struct backup_coordinator *coordinator_create(struct backup *b, uint64_t term);
uint64_t coordinator_term(const struct backup_coordinator *c);
/* Lists the Raft groups of the round's cut. This node must be holding, and the instant must have passed. */
void coordinator_list_groups(struct backup_coordinator *c, uint64_t round);
/* Begins the next round now, unless one is running or the last one has failed. */
void coordinator_hurry(struct backup_coordinator *c);
void coordinator_destroy(struct backup_coordinator *c);

/* ---- ownership.c ---- */

/* Returns the value of archive_meta.location for this node's URL. */
uint64_t backup_location(const struct backup *b);
/* Returns NULL if the coordinator may delete objects, and otherwise the reason. */
const char *coordinator_protection(const struct backup_coordinator *c);
const char *backup_guard_object(void *backup, const char *name); /* The bucket_guard. */
/* Keeps the claim of a superseded cluster in the bucket. The controller calls it periodically. */
void backup_renew_former_claim(struct backup *b);

/* ---- survey.c ---- */

uint64_t backup_place(const struct backup *b); /* Returns the value of Report.place. */

/* ---- sweep.c ---- */

struct sweeper {
    int64_t oldest_ms;       /* read-only: the time of the oldest restore point, or 0 if it is unknown. */
    uint64_t kept_from;      /* read-only: no cut before this one is left. */
    uint64_t swept_boundary; /* read-only: that of the last complete sweep, or 0. */
    bool is_running;         /* read-only */
    uint64_t lost_cut; /* The last of the oldest cuts that have vanished too early. The scrubber resets it. */
    struct backup *backup; /* private from here */
    uint64_t oldest_cut;   /* That of the previous listing, or 0. */
    struct history_req history;
    struct bucket_req request;
    uint64_t boundary; /* The full cut that becomes the oldest one. */
    struct catalog catalog;
    struct id_map needed; /* The ids of the data objects that the boundary refers to. */
    const char *folder;
    char (*doomed)[BUCKET_NAME_SIZE]; /* The names to delete from one page of the folder. */
    size_t doomed_count, deleted_count;
    char after[BUCKET_NAME_SIZE];
    bool has_more;
};

void sweeper_init(struct sweeper *s, struct backup *b);
/* Starts to delete what no restore point from `window_start_ms` on needs. The sweeper must not be running.
 * It ignores the cuts after the number `own_cut`, which may be another cluster's. With `allows_stale`, a
 * stale cut counts as a restore point. */
void sweeper_start(struct sweeper *s, int64_t window_start_ms, uint64_t own_cut, bool allows_stale);
/* Abandons a sweep, which the next one completes. */
void sweeper_stop(struct sweeper *s);

#endif

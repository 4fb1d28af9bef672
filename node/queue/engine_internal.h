/* The state that the files of the queue engine share. */
#ifndef QUEUE_ENGINE_INTERNAL_H
#define QUEUE_ENGINE_INTERNAL_H

#include "node/queue/dedup/dedup.h"
#include "node/queue/engine.h"
#include "node/queue/leader/leader.h"

struct queue_engine {
    struct queue_replica replica;
    uint64_t applied_index;
    struct bytes tied;   /* A tied entry that waits for its batch, or empty. */
    uint64_t tied_index; /* The index of that entry. */
    struct env_task index_task;
    struct dedup *dedup[ID_KINDS]; /* Each is NULL until the log needs it. */

    bool leads;
    uint64_t term;
    struct leader *leader; /* NULL unless it leads and the log has had a queue or a move in this term. */
    struct list appends, preparations, locatings;
    struct append *screened;    /* An append that has passed screening, whose batch is proposed next. */
    struct dedup *admitted_key; /* Unless it is NULL, the batch that is proposed next has a new key of it. */
    struct list held;           /* The appends that wait for their own check of ids, or for an earlier one. */
    struct queue_table kept_plan; /* Only for SABOTAGE_PLAN_KEPT. */
};

/* ---- engine.c ---- */

void engine_wake(void *engine); /* Wakes the leader, if there is one. */
void engine_send_result(struct queue_engine *e, const struct recipient *to, Flotilla__QueueResult *result);

/* ---- id_windows.c ---- */

struct dedup *engine_dedup(struct queue_engine *e, enum id_kind kind); /* Creates it on first use. */
/* Returns the window that the user has set for the log's queue or topic, or 0. */
int64_t engine_chosen_window_ms(const struct queue_engine *e);
int64_t engine_key_window_ms(const struct queue_engine *e, enum id_kind kind); /* Not for ID_OF_MESSAGE. */

/* ---- appends.c ---- */

/* Starts a router's append on the leader. The router receives exactly one result. */
void appends_receive(struct queue_engine *e, const struct recipient *from,
                     const Flotilla__QueueAppend *request, const struct slice *batch);
/* Fails the appends that have not reached the log with ERR_NOT_LEADER. */
void appends_reject_held(struct queue_engine *e);
/* Reports an unknown outcome for the appends in the log, whose callbacks free them later. */
void appends_stop(struct queue_engine *e);

/* These implement the functions of struct queue_log_listener. `data` is the engine. */
int appends_admit(void *data, struct produce_req *req, const struct batch_header *header,
                  const struct slice *batch);
int appends_admit_key(void *data, struct produce_req *req, const struct batch_header *header,
                      const struct slice *batch);
const struct bytes *appends_tied_entry(void *data);
void appends_batch_proposed(void *data, const struct batch_header *header, const struct slice *batch);

/* ---- locations.c ---- */

/* Starts a router's request on the leader. The router receives exactly one result. */
void locations_receive(struct queue_engine *e, const struct recipient *from,
                       const Flotilla__QueueLocate *request);
void locations_entry_applied(struct queue_engine *e); /* Reports an id entry with locations. */
void locations_reject_all(struct queue_engine *e);    /* Fails the requests with ERR_NOT_LEADER. */

#endif

/* The frames that the leader sends to routers. Each waits for the commit of the operations that preceded it,
 * so a router never learns of a state that an election can undo. The frames leave in order. Only the
 * results for a reader (reader.h) and offers leave early. */
#ifndef QUEUE_LEADER_OUTPUTS_H
#define QUEUE_LEADER_OUTPUTS_H

#include "node/queue/context/engine_runtime.h"
#include "node/queue/leader/plan.h"
#include "node/queue/records/record_cache.h"

/* The recipient of a frame, and the fields that the frame repeats. */
struct recipient {
    struct queue_peer peer;
    uint64_t term, queue_id, request_id, holder;
    uint32_t attachment;
};

static inline struct recipient recipient_of(struct queue_peer from, const Flotilla__QueueFrame *f)
{
    return (struct recipient){from, f->term, f->queue_id, f->request_id, f->holder, f->attachment};
}

/* Sets the frame's common fields and sends it immediately. */
void recipient_send(const struct recipient *to, const struct queue_engine_runtime *runtime, uint64_t log_id,
                    Flotilla__QueueFrame *frame, const struct slice *payload, unsigned payload_count);

struct output {
    struct recipient to;
    Flotilla__QueueFrame__BodyCase kind;
    Flotilla__QueueResult result;  /* Its scalar fields. They also serve `detached` and `offer`. */
    char *message;                 /* Owned; may be NULL. The subject of an advisory. */
    struct queue_stats *stats;     /* Owned; may be NULL. */
    struct queue_timings *timings; /* Owned, and sent with `stats`. May be NULL. */
    struct bytes verdicts;         /* Or the body of an advisory. */
    struct bytes held_ms;          /* Of int64_t. */
    bool is_repeated, is_active;
    size_t payload_bytes; /* Read-only. */

    struct bytes ranges, runs, slices, holders; /* This field and the following ones are private. */
    struct list node;
    uint64_t entry;
    int64_t records_end;
};

struct output *output_create(const struct recipient *to, Flotilla__QueueFrame__BodyCase kind);
void output_destroy(struct output *o); /* Accepts NULL. */
void output_add_lost(struct output *o, int64_t first, int64_t end, uint32_t delivery);
/* Adds a reference to the record. A scan also reports the range's state and time. */
void output_add_record(struct output *o, const struct cached_record *record, const struct range *range);
/* Adds the leased or moving range to the result's holders. With `merges`, it joins the last entry if that has
 * the same holder. Returns false at the limit on entries. */
bool output_add_holder(struct output *o, const struct range *range, bool merges);
/* Returns true if the frame should take no further record. */
bool output_is_full(const struct output *o);

struct outputs {
    size_t payload_bytes; /* Read-only. */

    struct queue_plan *plan; /* This field and the following ones are private. */
    struct queue_log *log;
    const struct queue_engine_runtime *runtime;
    struct list waiting, early;
    size_t last_bytes;        /* The payload of the last frame that had one. */
    uint64_t denied_since_ns; /* 0 unless it has waited for room since that frame. */
};

void outputs_init(struct outputs *outputs, struct queue_plan *plan, struct queue_log *log,
                  const struct queue_engine_runtime *runtime);
/* Fails the waiting results with ERR_OUTCOME_UNKNOWN, and drops the waiting deliveries. */
void outputs_close(struct outputs *outputs);
enum { OUTPUTS_RETRY_MS = 5 };
/* These two return false if the log must not add messages now, because too many wait for a commit in all
 * logs, or for the link to the node. The caller asks again after OUTPUTS_RETRY_MS. */
bool outputs_have_room(struct outputs *outputs);
bool outputs_may_reach(const struct outputs *outputs, uint32_t node_id);
/* Takes ownership of the output, and makes the plan urgent. */
void outputs_push(struct outputs *outputs, struct output *o);
/* Takes ownership of an output that waits only for the commit of the records below `records_end`. */
void outputs_push_early(struct outputs *outputs, struct output *o, int64_t records_end);
/* Pushes a result that has only an error, which may be 0, and a message, which may be NULL. */
void outputs_push_result(struct outputs *outputs, const struct recipient *to, int error, const char *message);
/* Sends the frames whose entries or records are committed. */
void outputs_flush(struct outputs *outputs);
/* Sends and frees the output without waiting for the plan's commit or for earlier outputs. */
void outputs_send_now(struct outputs *outputs, struct output *o);

#endif

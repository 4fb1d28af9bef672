/* The pauses of a drill, and the cluster's events that explain them.
 *
 * A partition *waits* while it has work for a flow and makes no progress. A pause is a long wait. Of those of
 * one flow that overlap, only the longest is kept. Times are in milliseconds since the start of the drill.
 * The module does no I/O, and needs the caller's lock. */
#ifndef CLI_DRILL_PAUSES_H
#define CLI_DRILL_PAUSES_H

#include "client/cli/drill/checker.h"
#include <jansson.h>

enum { PAUSES_MAX = 256 };

enum pause_flow { FLOW_GROUP = READER_GROUP, FLOW_QUEUE = READER_QUEUE, FLOW_WRITES, FLOWS };

struct pause {
    enum pause_flow flow;
    int64_t start_ms, end_ms;
    int64_t length_ms;
    bool is_unfinished; /* The drill has ended before the pause. */
    bool is_looked_up;  /* The events were read after its end. */
    json_t *event;      /* The ClusterEvent that explains it, or NULL. */
};

/* Start with a zeroed struct, and set `min_ms`. */
struct pauses {
    int64_t min_ms;
    uint64_t omitted;               /* Pauses of low rank, for which `items` had no space. */
    struct pause items[PAUSES_MAX]; /* In the order of their ends. */
    size_t count;
    struct {
        bool is_waiting;
        int64_t since_ms;
    } waits[FLOWS][CHECKER_PARTITIONS_MAX];
};

/* Returns true if the pause is long, or if a failure of the cluster explains it. */
bool pause_is_notable(const struct pause *p);
/* Orders the pauses of one array: the notable ones first, and then by length. */
bool pause_outranks(const struct pause *a, const struct pause *b);

/* Starts a wait, unless the partition is waiting already. */
void pauses_expect(struct pauses *p, enum pause_flow flow, unsigned partition, int64_t now_ms);
/* Ends the partition's wait, if it has one. */
void pauses_progress(struct pauses *p, enum pause_flow flow, unsigned partition, int64_t now_ms);
/* Returns the length of the flow's longest current wait, or 0. */
int64_t pauses_current_ms(const struct pauses *p, enum pause_flow flow, int64_t now_ms);
/* Ends all waits as unfinished pauses. */
void pauses_finish(struct pauses *p, int64_t now_ms);
/* Matches the pauses with a result of listEvents that has arrived at `now_ms`. `group` is the drill's.
 * A pause gets the gravest event whose kind, time and length can account for it. */
void pauses_explain(struct pauses *p, const json_t *events, const char *group, int64_t now_ms);
void pauses_close(struct pauses *p);

#endif

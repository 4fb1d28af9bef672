/* Gives the topics of the other workloads remote storage, so that their checkers judge remote reads. An
 * operator keeps changing the settings, and deletes records. replicas.h and fetches.h add their own checks.
 *
 * All functions but the first accept NULL, which stands for a run without remote storage. */
#ifndef SIM_REMOTE_REMOTE_WORKLOAD_H
#define SIM_REMOTE_REMOTE_WORKLOAD_H

#include <stdbool.h>
#include <stddef.h>

struct run;
struct remote_workload;

struct remote_workload *remote_workload_create(struct run *r);
/* Turns remote storage on. Call it until it returns true, once the topics exist. */
bool remote_workload_set_up(struct remote_workload *w);
void remote_workload_start(struct remote_workload *w);
void remote_workload_step(struct remote_workload *w);
void remote_workload_check_nodes(struct remote_workload *w);
void remote_workload_note_loss(struct remote_workload *w, const char *name); /* See objects.h. */
void remote_workload_end(struct remote_workload *w);
/* Returns true if uploads, eviction, retention and the copy of inherited objects have caught up. Otherwise
 * `why` describes what has not. */
bool remote_workload_is_settled(struct remote_workload *w, char *why, size_t why_size);

/* A phase after the audit. It moves the compacted topic to the bucket, compares reads at its holes with those
 * from the disks, and then sometimes deletes it. */
void remote_convert_compacted(struct run *r);

#endif

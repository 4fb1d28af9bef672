/* Internal declarations shared by the nemesis*.c files. */
#ifndef SIM_FAULTS_NEMESIS_INTERNAL_H
#define SIM_FAULTS_NEMESIS_INTERNAL_H

#include "tests/sim/faults/nemesis.h"

enum { MS = 1000000 };

/* The baseline latencies and fault rate of a run. The faults in the mask `often` have three times their usual
 * weight. */
struct nemesis_profile {
    unsigned disk_ms;    /* Maximum sync latency, or 0 for the default. */
    unsigned network_ms; /* Maximum network latency, or 0 for the default. */
    /* Average interval between actions of the nemesis. Each run varies it by up to 50 %. */
    unsigned gap_ms;
    uint64_t often;
};

/* ---- nemesis.c ---- */

uint64_t nemesis_draw(struct nemesis *n, uint64_t limit);
uint64_t nemesis_draw_down_ns(struct nemesis *n);
void nemesis_heal_network(struct nemesis *n);

/* ---- nemesis_inject.c: injecting each kind of fault ---- */

void nemesis_inject(struct nemesis *n, enum fault f, struct sim_node *v);
void nemesis_roll_next(struct nemesis *n);
void nemesis_end_swap(struct nemesis *n);

/* ---- nemesis_disk.c: disk faults and corruption ---- */

void nemesis_slow_disk(struct nemesis *n, struct sim_node *v);
void nemesis_fill_disk(struct nemesis *n, struct sim_node *v);
void nemesis_heal_disk(struct nemesis *n, struct sim_node *v);
struct sim_node *nemesis_faulty_disk(struct nemesis *n, struct sim_node *v);
void nemesis_break_syncs(struct nemesis *n, struct sim_node *v);
void nemesis_lose_side_files(struct nemesis *n, struct sim_node *v);
void nemesis_break_reads(struct nemesis *n, struct sim_node *v);
void nemesis_schedule_corruption(struct nemesis *n, struct sim_node *node, enum sim_corruption kind);
void nemesis_record_truncation_points(struct nemesis *n);
void nemesis_mark_durable_points(struct nemesis *n, const struct journal *journal);
/* Invalidates the truncation points that Raft has since overwritten. Call it at every step once
 * nemesis_mark_durable_points has run. */
void nemesis_recheck_durable_points(struct nemesis *n, const struct sim_node *node);
bool nemesis_corruption_is_ready(struct nemesis *n);
void nemesis_corrupt_file(struct nemesis *n);
void nemesis_corrupt_journal(struct nemesis *n, struct sim_node *node);
void nemesis_truncate_logs(struct nemesis *n);

/* ---- nemesis_wal.c: faults of the write-ahead log ---- */

void nemesis_step_wal(struct nemesis *n);
void nemesis_crash_in_checkpoint(struct nemesis *n, struct sim_node *v);
void nemesis_crash_in_roll(struct nemesis *n, struct sim_node *v);
void nemesis_crash_in_replay(struct nemesis *n, struct sim_node *v);
void nemesis_stall_checkpoint(struct nemesis *n, struct sim_node *v);
void nemesis_fail_wal_sync(struct nemesis *n, struct sim_node *v);
void nemesis_corrupt_wal(struct nemesis *n, struct sim_node *v);
/* Returns true if the node's WAL has records, and the other nodes could replace all of them. */
bool nemesis_wal_is_expendable(struct nemesis *n, struct sim_node *node);
/* Ends the process of a node with an expendable WAL, corrupts the WAL, and restarts the node after
 * `down_ns`. Returns false, and does nothing, if no frame may be corrupted yet. */
bool nemesis_damage_wal(struct nemesis *n, struct sim_node *node, uint64_t down_ns);

/* ---- nemesis_targeted.c: targeted faults ---- */

void nemesis_step_targeted_fault(struct nemesis *n);
void nemesis_wipe(struct nemesis *n, struct sim_node *v);
void nemesis_inject_corruption(struct nemesis *n);
bool nemesis_inject_wal_corruption(struct nemesis *n); /* Returns false if it must be tried again later. */
void nemesis_fail_syncs(struct nemesis *n, struct sim_node *v);

#endif

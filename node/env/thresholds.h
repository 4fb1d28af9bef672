/* Thresholds of work that the simulator can reduce, such as the size of a chunk. Exceeding one selects
 * another code path, and clients never notice it. The capacities of tables and pools are in limit_table.h
 * instead.
 *
 * A run of a few seconds never exceeds the production values. The simulator reduces some of them in some
 * runs, so that path runs often and in combination with every fault. env_threshold returns `small` if the
 * threshold is reduced and `usual` otherwise. */
#ifndef ENV_THRESHOLDS_H
#define ENV_THRESHOLDS_H

#include "node/env/env.h"

/* X(NAME, "name of the counter of times that the threshold was exceeded") */
#define THRESHOLD_TABLE(X)                                                                                   \
    X(APPEND_CHUNK, "append_chunks")                                                                         \
    X(CATCHUP_CHUNK, "catchup_chunks")                                                                       \
    X(LOAD_CHUNK, "load_chunks")                                                                             \
    X(SEGMENT_INDEX, "index_checkpoints")                                                                    \
    X(INLINE_VALIDATION, "worker_validations")                                                               \
    X(JOURNAL, "journal_compactions")                                                                        \
    X(INTERNAL_LOG, "internal_log_trims")                                                                    \
    X(METADATA_LOG, "metadata_log_trims")                                                                    \
    X(REPLAY_FILES, "wal_replays_in_passes")                                                                 \
    X(PRIVATE_LOG, "private_log_trims")                                                                      \
    X(SIDE_RUN, "side_runs_sealed")                                                                          \
    X(OPEN_MESSAGES, "queue_states_full")                                                                    \
    X(LOOP_WORK, "work_turns")                                                                               \
    X(KEY_MAP, "key_maps_full")                                                                              \
    X(TRACE_BLOCK, "trace_blocks_filled")                                                                    \
    X(ARCHIVE, "archive_objects_filled")                                                                     \
    X(REMOTE, "remote_chunks_filled")                                                                        \
    X(APPEND_WINDOW, "appends_delayed")                                                                      \
    X(DECODE_JOB, "large_decode_jobs")                                                                       \
    X(ID_CHUNK, "id_chunks_sealed")

enum threshold {
#define X(name, text) THRESHOLD_##name,
    THRESHOLD_TABLE(X)
#undef X
        THRESHOLDS
};

size_t env_threshold(const struct env *env, enum threshold threshold, size_t usual, size_t small);
/* Counts an event that exceeded the threshold, so the simulator can verify its coverage. Call it on the loop
 * only. */
void env_threshold_exceeded(struct env *env, enum threshold threshold);
/* Returns FEATURE_LEVEL_MAX, unless a simulated node runs as an older version. */
uint32_t env_max_feature_level(const struct env *env);

#endif

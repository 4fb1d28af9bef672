/* Counts events of the write-ahead log; see wal_coverage.h. */
#include "tests/sim/wal_coverage.h"
#include "node/app/node_internal.h"
#include "node/storage/wal/wal_internal.h"

void wal_coverage_init(struct wal_coverage *c, const struct node *node)
{
    const struct wal *w = node->wal;
    *c = (struct wal_coverage){.end_file = w->state.end_file,
                               .fence_sequence = w->fence_sequence,
                               .is_full =
                                   wal_is_enabled(w) && !wal_files_have_next(w) && !wal_writer_has_room(w)};
}

void wal_coverage_step(struct wal_coverage *c, const struct node *node, struct counters *counters)
{
    const struct wal_coverage before = *c;
    wal_coverage_init(c, node);
    if (c->end_file != before.end_file)
        counters_add(counters, node->wal->files.chore_spare != 0 ? "wal_files_recycled" : "wal_files_created",
                     1);
    if (c->fence_sequence != before.fence_sequence)
        counters_add(counters, "wal_fences", 1);
    if (c->is_full && !before.is_full)
        counters_add(counters, "wal_full", 1);
}

void wal_coverage_count_crash(const struct node *node, struct counters *counters)
{
    const struct wal *w = node->wal;
    counters_add(counters, "wal_crashes_in_frame", w->writer.is_running);
    counters_add(counters, "wal_crashes_before_checkpoint", !list_empty(&w->pins));
    counters_add(counters, "wal_crashes_in_file_change", w->files.chore != WAL_CHORE_NONE);
}

void wal_coverage_count_totals(const struct node *node, struct counters *counters)
{
    const struct flusher_stats *flusher = flusher_stats(node->flusher);
    counters_add(counters, "wal_frames", wal_stats(node->wal)->sync_ns.count);
    counters_add(counters, "wal_writes_behind", flusher->write_ns.count - flusher->flushes);
}

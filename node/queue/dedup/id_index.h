/* A replica's index of the chunks of recent ids (decision 36): a log-structured merge tree (O'Neil et al.
 * 1996) of runs (id_run.h). Every replica maintains it, so a new leader reads nothing, and a start only lists
 * the files. A missing or corrupt run is built again from the chunk entries in the log.
 *
 * On the leader, the index also *carries* a chunk whose entry holds an otherwise unneeded segment: it appends
 * a copy of the entry. The functions run on the event loop, and the file operations on a worker. */
#ifndef QUEUE_DEDUP_ID_INDEX_H
#define QUEUE_DEDUP_ID_INDEX_H

#include "node/base/logger.h"
#include "node/queue/dedup/recent_ids.h"
#include "node/queue/log/queue_log.h"

/* The arguments must outlive the index. Its jobs hold a reference to the log. */
struct id_index *id_index_create(struct queue_log *log, const struct recent_ids *ids, struct logger *logger);
void id_index_destroy(struct id_index *x); /* No search may be pending. */
/* Reports a change of the chunks or of the replica's role. It may be called while an entry is applied. */
void id_index_update(struct id_index *x, bool leads);
/* Adds the chunks' entries to `kept`. */
void id_index_add_kept(const struct id_index *x, struct kept_entries *kept);

struct id_search {
    /* At least one struct recent_id. An equal id of the index with a higher offset replaces each. */
    struct bytes ids;
    bool has_failed; /* Result: the index is being rebuilt, or cannot use its files. */
    void (*cb)(struct id_search *search);
    struct list node; /* Removing the search from this list cancels it. */
    size_t position;  /* Private. */
};
/* Searches at least the present chunks. It waits only for a few file operations, never for a rebuild. The
 * callback does not run inside this call. */
void id_index_search(struct id_index *x, struct id_search *search, void (*cb)(struct id_search *search));

#endif

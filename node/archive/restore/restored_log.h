/* The rules by which one open log follows a group of the archive. They are private to the filler, which does
 * all the waiting. */
#ifndef ARCHIVE_RESTORE_RESTORED_LOG_H
#define ARCHIVE_RESTORE_RESTORED_LOG_H

#include "node/archive/catalog/reader.h"
#include "node/archive/restore/filler.h"

struct restored_log {
    struct fill_target target;
    struct journal *journal;
    struct log *log;
    uint64_t snapshot_index; /* Of the snapshot in the journal, or 0. */
    uint64_t sequence;       /* The journal sequence that the next append must await. */
    bool is_matched;         /* The log's last entry is known to be the archive's. */
};

/* Reads the journal's state. Returns false if the log must start over. */
bool restored_log_load(struct restored_log *c, uint64_t raft_group_id);
/* Removes a seal, and the entries that the archive has trimmed. Returns false if the rest cannot be
 * continued, so that the log must start over. That never holds for a new log. */
bool restored_log_compare(struct restored_log *c);
/* Prepares a log that restored_log_compare has accepted for the missing entries, and returns what it lacks.
 */
struct reader_source restored_log_prepare(struct restored_log *c);
void restored_log_put_snapshot(struct restored_log *c, uint64_t index, struct slice record);
/* Appends the new entries of the next extent. Returns false, without a callback, if they do not continue the
 * log. The archive is then invalid if `is_matched` is true, and otherwise the log has diverged. */
bool restored_log_append(struct restored_log *c, const struct log_entry *entries, unsigned count,
                         struct log_append_req *req, void (*cb)(struct log_append_req *req, int status));
bool restored_log_is_complete(const struct restored_log *c);

/* Puts a snapshot with this state into a new log's journal, just beyond the end of the target. */
void restored_log_replace_state(struct restored_log *c, struct slice state);
/* Does the same with the state of a partition that has only its remote records. */
void restored_log_leave_out(struct restored_log *c);
/* Appends the configuration of the target's voters. */
void restored_log_seal(struct restored_log *c, uint32_t node_id, struct log_append_req *req,
                       void (*cb)(struct log_append_req *req, int status));

#endif

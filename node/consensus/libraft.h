/* The interface to libraft 0.15. `struct libraft` is one libraft instance together with the disk, network and
 * state machine adapters that it runs on. Each Raft group owns one. Only the libraft_* files and libraft/ see
 * libraft's own types (decision 6).
 *
 * Invariants:
 *  - libraft has no state callback and must not be re-entered. Every operation below that runs libraft must
 *    therefore be followed by raft_group_advance, which completes I/O and reacts to the new state.
 *  - The accessors are valid from libraft_create on. They return zeros before the first start.
 *  - All functions run on the node's event loop. Times are in raft_clock_ms milliseconds. */
#ifndef CONSENSUS_LIBRAFT_H
#define CONSENSUS_LIBRAFT_H

#include "node/consensus/raft_group.h"
#include "node/consensus/wire/message.h"

struct libraft;
struct raft_group;

/* ---- lifecycle: create, then any number of init, start and close, then destroy ---- */

struct libraft *libraft_create(struct raft_group *g);
void libraft_destroy(struct libraft *lr);
/* Resets the instance to an empty one. It must be closed afterwards, even if libraft_start fails. */
void libraft_init(struct libraft *lr);
/* Returns true if libraft_start is going to ignore the snapshot and the entries on disk. */
bool libraft_loads_nothing(const struct libraft *lr);
/* Loads the term, vote and snapshot from the journal and the newest entries from the log, and restores the
 * state machine from the snapshot. Returns 0, ERR_CORRUPT, ERR_IO or ERR_UNKNOWN; see libraft_error. */
int libraft_start(struct libraft *lr);
/* Completes or cancels all pending I/O before it returns. */
void libraft_close(struct libraft *lr);
/* Returns the reason for a failed start or for LIBRAFT_UNAVAILABLE. It may be empty. */
const char *libraft_error(const struct libraft *lr);

/* ---- Raft state ---- */

enum libraft_state {
    LIBRAFT_UNAVAILABLE, /* Not started, closed, or stopped by libraft after an error. */
    LIBRAFT_FOLLOWER,
    LIBRAFT_CANDIDATE,
    LIBRAFT_LEADER,
};

enum libraft_state libraft_state(const struct libraft *lr);
/* Returns true for a candidate that has not yet won its pre-vote (thesis 9.6). */
bool libraft_is_pre_voting(const struct libraft *lr);
uint64_t libraft_term(const struct libraft *lr);
/* These two functions return a node id, or 0 if there is none. */
uint32_t libraft_voted_for(const struct libraft *lr);
uint32_t libraft_leader(const struct libraft *lr);

/* ---- the configuration ---- */

/* libraft adds a node as a spare, which receives nothing. */
enum server_role { SERVER_ABSENT, SERVER_SPARE, SERVER_LEARNER, SERVER_VOTER };
struct member_entry {
    uint32_t node_id;
    enum server_role role;
};

/* Copies the newest configuration, and returns its size. That is 0 if the log has none. */
unsigned libraft_servers(const struct libraft *lr, struct member_entry servers[RAFT_GROUP_MEMBERS_MAX]);
uint32_t libraft_first_spare(const struct libraft *lr); /* Returns 0 if there is none. */
/* Returns the index of the newest configuration, or 0. */
uint64_t libraft_configuration_index(const struct libraft *lr);
/* Returns true while the newest configuration is not known to be committed. */
bool libraft_is_changing(const struct libraft *lr);
/* Appends a configuration in which the node has its new role. leader_change.h has the preconditions. */
void libraft_change(struct libraft *lr, struct member_entry server);

/* ---- the log ----
 *
 * compacted <= snapshot <= applied <= commit <= last. The entries in (compacted, last] are in memory. */

uint64_t libraft_compacted_index(const struct libraft *lr);
uint64_t libraft_snapshot_index(const struct libraft *lr);
uint64_t libraft_snapshot_term(const struct libraft *lr);
uint64_t libraft_applied_index(const struct libraft *lr);
uint64_t libraft_commit_index(const struct libraft *lr);
uint64_t libraft_last_index(const struct libraft *lr);
/* Returns the last index that is durable on this node. On a leader it may be below the commit index. */
uint64_t libraft_stored_index(const struct libraft *lr);
/* Returns the index of the newest snapshot that is durable in the journal, or 0. */
uint64_t libraft_durable_snapshot_index(struct libraft *lr);
/* If the log ended before the snapshot at startup, returns the snapshot's index; otherwise 0. Entries up to
 * that index are replicated again but not applied again. */
uint64_t libraft_restored_index(const struct libraft *lr);
/* Returns the base offset of the first batch in memory, or INT64_MAX if there is none. */
int64_t libraft_memory_start_offset(const struct libraft *lr);
/* Returns the term of an entry in memory or of the snapshot's last entry, otherwise 0. */
uint64_t libraft_term_at(const struct libraft *lr, uint64_t index);
/* Returns false if the entry is not in memory. `entry->bytes` is borrowed until libraft runs again. The
 * oldest entry may consist of its batch header only (entry_memory_strip_oldest). */
bool libraft_entry_at(const struct libraft *lr, uint64_t index, struct log_entry *entry);

/* ---- input ---- */

/* Advances the election and heartbeat timers. */
void libraft_tick(struct libraft *lr);
/* Processes one of the six Raft messages, which must have passed libraft_guards.h, and clears it. */
void libraft_receive(struct libraft *lr, struct message *message);
/* Sends a follower's leader the response that its next heartbeat would get. */
void libraft_acknowledge(struct libraft *lr);

/* ---- I/O completion ---- */

/* Each of these reports some finished I/O to libraft, and returns false if there was none. */
bool libraft_complete_sends(struct libraft *lr);
bool libraft_complete_snapshot(struct libraft *lr);
bool libraft_complete_append(struct libraft *lr);
/* Returns true while an append or a snapshot is not durable, or not yet reported as complete. */
bool libraft_is_writing(const struct libraft *lr);
/* Returns true while libraft waits for the completion of an append. */
bool libraft_awaits_append(const struct libraft *lr);
/* Returns true while libraft takes or installs a snapshot. */
bool libraft_is_storing_snapshot(const struct libraft *lr);
/* Returns true while a snapshot waits for the journal to be durable beyond `sequence`. */
bool libraft_awaits_journal(const struct libraft *lr, uint64_t sequence);

/* ---- election timer ---- */

/* Returns when a follower's or candidate's election timeout expires. */
uint64_t libraft_election_deadline_ms(const struct libraft *lr);
/* These functions get and set the randomized timeout of a follower or candidate. libraft picks a new one when
 * it changes its role or starts an election. */
unsigned libraft_election_timeout_ms(const struct libraft *lr);
void libraft_set_election_timeout(struct libraft *lr, unsigned timeout_ms);
/* Makes the election timeout run from `start_ms`, which must not be in the future. */
void libraft_set_election_timer(struct libraft *lr, uint64_t start_ms);
/* Forgets the current leader once the election timeout has expired. Call it instead of libraft_tick on a
 * replica that must not campaign. Otherwise libraft would keep a dead leader forever and reject every vote
 * request. */
void libraft_expire_leader(struct libraft *lr);

/* ---- leader ---- */

/* Appends `count` record batches with one write, and one message per follower. Calls `next` once per batch
 * and takes over the reference that it returns. Requires a leader that is not transferring leadership. */
void libraft_append(struct libraft *lr, unsigned count, struct slice (*next)(struct raft_group *g));
/* Appends an entry without data at the last index + 1. Returns false if this node does not lead or is
 * transferring leadership. `applied` may be NULL; it is not called if leadership is lost first. */
bool libraft_append_barrier(struct libraft *lr, void (*applied)(struct raft_group *g, uint64_t index));
/* Sends TimeoutNow to the node (thesis 3.10). Returns false if libraft rejects that. Otherwise calls `ended`
 * once, when the transfer has succeeded or timed out. Both callbacks run inside libraft. */
bool libraft_transfer(struct libraft *lr, uint32_t node_id, void (*ended)(struct raft_group *g));
/* Returns true until `ended` is called, which may be after this node has lost leadership. */
bool libraft_is_transferring(const struct libraft *lr);
/* Returns the last index known to be replicated on the node; 0 if this node does not lead. */
uint64_t libraft_match_index(const struct libraft *lr, uint32_t node_id);
/* Makes the next tick or append send to the node, even if the heartbeat interval has not elapsed. */
void libraft_expedite_heartbeat(struct libraft *lr, uint32_t node_id);
/* Gives the followers one election timeout from now to respond. Without a majority the leader then steps
 * down. */
void libraft_restart_quorum_check(struct libraft *lr);
/* Makes a leader that is not the only voter a follower in the same term, as if it had lost its majority. */
void libraft_step_down(struct libraft *lr);
/* Discards the node's match index and probes its log again. Returns false if this node does not lead. */
bool libraft_reset_progress(struct libraft *lr, uint32_t node_id);
/* Returns the time at which an idle leader needs its next tick, given a heartbeat every `interval_ms`. A
 * leader is idle if all its followers are up to date. Returns 0 if the leader has other work and needs every
 * tick. */
uint64_t libraft_idle_leader_deadline_ms(const struct libraft *lr, uint64_t interval_ms);

#endif

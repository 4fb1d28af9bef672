/* A group, as the files that make it up see it.
 *
 *   raft_group_open.c  recovers the log, makes a new replica's first entry, starts the core
 *   instance.c  the core's start and end, and what there is to see in it
 *   raft_group_close.c   failing and closing
 *   raft_group_query.c what others ask
 *   load.c  what the core gets to know at start: raft_io.load
 *   raft_io.c     the core's disk: append, truncate, hard state
 *   snapshot.c    likewise: snapshots
 *   outbox.c      the core's network: raft_io.send, splitting, hold until durable
 *   fsm.c         the core's state machine: apply, snapshot, restore
 *   admission.c   checks messages from the network against the replica's state
 *   raft_group_drive.c       every entry into the core, and what must be looked at after it
 *   guards.c      one function per guard
 *   proposals.c, read_index.c, transfer.c, election.c, uninitialized.c, survey.c, contradiction.c, repair.c,
 * only_replica.c, catchup.c */
#ifndef CONSENSUS_RAFT_GROUP_INTERNAL_H
#define CONSENSUS_RAFT_GROUP_INTERNAL_H

#include "node/consensus/consensus_internal.h"
#include "node/consensus/libraft/configuration.h"
#include "proto/storage.pb-c.h"

/* Of the first configuration, which is the same on all replicas. */
enum { FIRST_INDEX = 1, BOOTSTRAP_TERM = 1 };

/* An append that the core waits for, in order: written -> durable -> released to the core; or released before
 * it is durable, when a majority has it (quorum.c). */
struct append_op {
    struct queue node; /* in group.appends, then in group.ahead if it is committed before it is durable */
    struct raft_group *group; /* NULL: the core that asked is closed */
    struct log_append_req req;
    struct raft_io_append *core;
    raft_io_append_cb cb;
    uint64_t first;
    uint64_t last;
    uint64_t began_ns; /* when it was handed to the log */
    size_t bytes;
    bool submitted; /* to the log, which will call back */
    bool durable;
};

struct send_done {
    struct raft_io_send *req;
    raft_io_send_cb cb;
    int status;
};

/* Packed, and waiting for the hard state to be durable. */
struct held_frame {
    struct queue node;
    uint32_t to;
    size_t header_size;
    unsigned char *header;
    unsigned n_payload;
    struct slice payload[];
};

/* Entries that are sent to a replica whose end the leader does not know. */
struct probe {
    uint64_t first; /* index of the first one; 0: none yet */
    uint64_t since_ms;
    uint64_t sent_ms; /* the last time */
};

/* A leader's record of how well one replica keeps up: in_sync.c. */
struct replica_lag {
    uint64_t target_index; /* that the replica must reach next */
    uint64_t target_ms;    /* when the target was set */
    bool is_member;        /* of the in-sync set */
    bool is_inherited;     /* a member under the previous leader, not yet confirmed by this one */
};

/* Consecutive messages that are evidence of the same condition. All zeros: none yet. */
struct streak {
    unsigned count;
    uint64_t first_ms;
    uint64_t last_ms;
};

/* The last report of each replica: survey.c. */
struct survey {
    struct survey_response {
        struct replica_report report;
        uint64_t expires_ms;
    } * responses;
    bool is_unanimous; /* at the last tick, or at the election if this replica leads */
    uint64_t began_ms; /* when the replica was opened */
    uint64_t log_ms;   /* no log line about waiting before then */
};

enum transfer_state { TRANSFER_NONE, TRANSFER_DRAINING, TRANSFER_SENT, TRANSFER_OVER };

struct catchup; /* catchup.c */

struct raft_group {
    struct consensus *consensus;
    size_t tick_at;       /* in consensus.ticks */
    struct queue node;    /* in consensus.groups */
    struct queue waiting; /* in consensus.waiting */
    uint64_t id;
    char *name;
    char *directory;
    const struct raft_group_callbacks *callbacks;
    void *data;
    struct log *log;
    uint64_t segment_bytes;
    uint64_t segment_ms;
    uint64_t cache_bytes;

    unsigned replica_count;
    uint32_t replicas[CONFIGURATION_MAX_SERVERS];

    /* ---- life ---- */
    bool running; /* the core is started */
    bool busy;    /* inside raft_group_after: entering again only notes that there is more to do */
    bool again;
    bool closing;
    bool close_asked; /* inside of raft_group_after */
    bool close_clean;
    bool opening;
    bool reopened; /* after damage that only loading has found */
    int failed_status;
    char failed_message[256];
    bool failed_told;
    struct env_task fail_task;
    struct env_task close_task;
    void (*closed)(void *data);
    void *closed_data;
    struct log_open_req open_req;
    struct log_append_req bootstrap_req;
    void (*opened)(void *data, struct raft_group *group, int status, const char *message);

    /* ---- the core ---- */
    struct raft raft;
    struct raft_io io;
    struct raft_fsm fsm;
    raft_io_tick_cb tick;
    raft_io_recv_cb recv;
    const struct message *current; /* being handled by the core */

    /* ---- disk ---- */
    uint64_t next_index;   /* that the core's next append gets */
    unsigned inflight;     /* appends that are not durable or not complete, and snapshot puts */
    struct queue appends;  /* struct append_op: the core waits for them */
    struct queue ahead;    /* struct append_op: a majority has them, and this disk not yet */
    uint64_t stored_index; /* durable here, by this core's appends */
    uint64_t hard_term;
    uint64_t hard_sequence; /* journal position of the newest hard state */
    struct {
        struct raft_io_snapshot_put *req; /* NULL: none */
        raft_io_snapshot_put_cb cb;
        bool install;
        uint64_t index;
        uint64_t sequence;   /* journal position to wait for; 0: none */
        struct slice record; /* not in the journal yet: the log does not reach it */
    } put;
    struct {
        struct raft_io_snapshot_get *req;
        raft_io_snapshot_get_cb cb;
    } * gets;
    unsigned n_gets;
    uint64_t snapshot_sequence; /* of the newest snapshot's journal record */
    uint64_t snapshot_index;    /* likewise */
    uint64_t snapshot_durable_index;
    uint64_t fetched_from; /* the log's entries from here on are a catch-up's, not the core's; 0: none */
    uint64_t fetched_after_term; /* of the entry before */
    uint64_t fetched_sequence;   /* journal position that says so */
    uint64_t reload_from;        /* close the core, truncate here, load again; 0: no */

    /* ---- network ---- */
    struct send_done *sends;
    unsigned n_sends;
    unsigned send_capacity;
    struct queue outbox; /* struct held_frame */
    unsigned outbox_count;
    uint64_t *heard_ms;       /* per replica: its last answer to this leader */
    struct probe *probes;     /* per replica */
    struct replica_lag *lags; /* per replica */
    struct streak term_jumps; /* admission.c */

    /* ---- guards ---- */
    uint64_t match; /* G1 */
    uint64_t match_term;
    struct queue held; /* G3: struct message */
    unsigned held_count;
    struct queue held_results; /* G2 */
    uint64_t barrier_index;    /* G2, G5; 0: not leader, or the core does not take it yet */

    /* ---- state machine ---- */
    uint64_t apply_floor;    /* entries up to here are in the restored state already */
    uint64_t applied_bytes;  /* since the last snapshot */
    uint64_t snapshot_bytes; /* of that */
    uint64_t entry_bytes;    /* applied, and still in memory: entry_memory.h */
    int64_t applied_offset;  /* after the last entry of the last snapshot */

    /* ---- leadership ---- */
    uint64_t lead_term; /* 0: not leader */
    uint64_t leads_since_ms;
    bool ready;
    enum raft_group_role told_role;
    uint64_t told_term;
    bool told_ready;
    uint32_t told_leader;
    uint64_t announced_commit; /* the last one that a ready leader sent */
    uint64_t *told_commits;    /* per replica; NULL: they hear of them with the heartbeats */
    bool campaign_at_once;
    bool is_blank; /* until its log has been opened */
    uint64_t campaign_until_ms;
    uint64_t quiet_index; /* the leader's last one, and since when: ticks.c */
    uint64_t quiet_since_ms;
    struct queue nudge; /* in consensus.nudges */
    uint64_t nudge_at_ms;
    uint32_t nudge_dead;
    uint64_t retry_term; /* in which it stands in haste; 0: it does not */
    unsigned retries;

    /* ---- proposals, in index order ---- */
    struct queue gathered; /* of this turn: not handed to the core yet */
    struct queue unstored;
    struct queue stored;
    unsigned gathered_count;
    int64_t gathered_offset; /* that the next one gets, when gathered_count > 0 */
    size_t inflight_bytes;
    struct env_task propose_task;

    /* ---- reads ---- */
    struct queue reads_next; /* join the next round */
    struct queue reads;      /* of the running round */
    uint64_t read_round;
    uint64_t read_answers; /* bit per replica */
    struct env_task read_task;

    /* ---- transfer ---- */
    enum transfer_state transfer;
    struct raft_transfer transfer_req;
    uint32_t transfer_target;
    struct env_timer transfer_timer;
    struct env_task transfer_task;
    void (*transfer_cb)(void *data, int status);
    void *transfer_data;

    /* ---- a lost majority ---- */
    enum journal_mark mark;
    struct survey survey;
    struct streak contradictions;
    uint64_t saved_commit; /* the commit index in the journal, if this log has that entry */
    uint64_t saved_commit_ms;

    /* ---- repair ---- */
    bool damaged;
    uint64_t known_end_term; /* of what it may have acknowledged; see journal.h */
    uint64_t known_end_index;
    bool abstains_when_new;
    bool emptied;              /* damaged, because its disk was replaced */
    bool newcomer;             /* knows nothing, or is emptied: uninitialized.c */
    bool founding;             /* of a leader: it knew nothing when it was elected */
    uint64_t has_acknowledged; /* to this leader, more than the first entry: bit per replica */
    struct {
        uint64_t incarnation; /* of a replica whose disk was replaced; 0: it was not, for all that is known */
        uint64_t proof_index; /* an entry that is younger; 0: none yet */
    } * strangers;            /* per replica, as their leader knows them */
    uint64_t damaged_sequence; /* journal position that says so, or that it is repaired */
    uint64_t repair_term;
    uint64_t repair_commit;
    uint64_t repair_alarm_ms; /* when to tell that there is no leader; 0: there is one */
    struct catchup *catchup;
    bool start_empty; /* the next load knows nothing: everything comes from a leader */
};

static inline struct env *raft_group_env(const struct raft_group *g)
{
    return g->consensus->options.env;
}
static inline bool guard_on(const struct raft_group *g, enum consensus_guard guard)
{
    return (g->consensus->options.guards & guard) != 0;
}
static inline bool raft_group_leads(const struct raft_group *g)
{
    return g->running && g->raft.state == RAFT_LEADER;
}
static inline bool raft_group_barrier_is_stored(const struct raft_group *g)
{
    return g->barrier_index != 0 && g->raft.last_stored >= g->barrier_index;
}
/* A newer term waits for the disk, or the core is about to be loaded again: a leader starts nothing new. */
static inline bool raft_group_is_interrupted(const struct raft_group *g)
{
    return !queue_empty(&g->held) || g->reload_from != 0;
}
/* Position in the replica list, or -1. */
int raft_group_replica_position(const struct raft_group *g, uint32_t node_id);
/* Term of an entry that the core has in memory, or of its snapshot's last entry; 0: unknown. */
uint64_t raft_group_term_of(const struct raft_group *g, uint64_t index);
const struct raft_entry *group_entry(const struct raft_group *g, uint64_t index);
/* The core's progress of a peer, or NULL; leader only. Its states have names in the core alone. */
struct raft_progress *raft_group_progress(struct raft_group *g, uint64_t node_id);
enum { PROGRESS_PROBE = 0, PROGRESS_PIPELINE = 1, PROGRESS_SNAPSHOT = 2 };

/* ---- admission.c ---- */

/* Takes a decoded message from the network over, and either rejects it or passes it to raft_group_receive. */
void admission_receive(struct raft_group *g, struct message *message);
/* Returns the reason why this replica, if it leads, must reject the message; otherwise NULL. Call it just
 * before libraft gets the message: the role can change while a message is queued. */
const char *admission_check_as_leader(struct raft_group *g, const struct message *message);
/* Returns true if the encoded configuration has exactly the group's replicas, all of them voters. */
bool admission_configuration_is_valid(const struct raft_group *g, const void *encoded, size_t size);
/* Counts one message. Returns true, and starts over, once such messages have kept arriving for an election
 * timeout: a real peer repeats itself, a stray message does not. */
bool streak_is_confirmed(const struct raft_group *g, struct streak *s);

/* ---- raft_group_drive.c ---- */

void raft_group_tick(struct raft_group *g);
/* Takes the message over. */
void raft_group_receive(struct raft_group *g, struct message *message);
/* Must run after every entry into the core from outside raft_group_after. */
void raft_group_after(struct raft_group *g);
void raft_group_journal_durable(struct raft_group *g, uint64_t sequence);
void raft_group_wait_journal(struct raft_group *g);

/* ---- instance.c ---- */

/* Starts or restarts the core from what is on disk. */
int raft_group_start_core(struct raft_group *g, char *message, size_t message_size);
void raft_group_stop_core(struct raft_group *g);
void raft_group_peer_restarted(struct raft_group *g, uint32_t node_id);

/* ---- raft_group_close.c ---- */

/* This replica stops for good; takes effect outside of the core. */
void raft_group_fail(struct raft_group *g, int status, const char *message);
/* A close that had to wait: for a callback to return, or for the group to be open. */
void raft_group_close_now(struct raft_group *g);
/* It has no log. */
void raft_group_free(struct raft_group *g);

/* ---- raft_io.c, load.c, outbox.c, fsm.c ---- */

void raft_io_init(struct raft_group *g);
void raft_io_append_released(struct raft_group *g, struct append_op *op);
int raft_io_load(struct raft_io *io, raft_term *term, raft_id *voted_for, struct raft_snapshot **snapshot,
                 raft_index *start_index, struct raft_entry *entries[], size_t *n_entries);
int raft_io_send(struct raft_io *io, struct raft_io_send *req, const struct raft_message *message,
                 raft_io_send_cb cb);
/* What there is on disk belongs to no core: it starts knowing nothing. */
bool load_finds_nothing(const struct raft_group *g);
void outbox_send(struct raft_group *g, const struct message *message);
void outbox_flush(struct raft_group *g);
void outbox_clear(struct raft_group *g);
bool outbox_complete_sends(struct raft_group *g);
void fsm_init(struct raft_group *g);

/* ---- snapshot.c ---- */

/* The one in the journal, as the core wants it, or NULL. */
struct raft_snapshot *snapshot_from_journal(struct raft_group *g);
void snapshot_destroy(struct raft_snapshot *snapshot);
/* raft_io's. */
int snapshot_put(struct raft_io *io, unsigned trailing, struct raft_io_snapshot_put *req,
                 const struct raft_snapshot *snapshot, raft_io_snapshot_put_cb cb);
int snapshot_get(struct raft_io *io, struct raft_io_snapshot_get *req, raft_io_snapshot_get_cb cb);
/* Completes what the core waits for and may get now; true when something was completed. */
bool snapshot_complete(struct raft_group *g);
void snapshot_cancel(struct raft_group *g);

/* ---- quorum.c ---- */

/* Up to which index a majority of the voters has the log, if this one has it up to `self`. */
uint64_t quorum_match(const struct raft_group *g, uint64_t self);
/* Whether the entries may be committed before this leader's own disk has them. */
bool quorum_is_elsewhere(const struct raft_group *g, const struct append_op *op);

/* ---- in_sync.c ---- */

/* This node has won an election. */
void in_sync_reset(struct raft_group *g);
/* The leader has become ready: announces its leadership with the first in-sync set. */
void in_sync_start(struct raft_group *g);
/* Announces the ready leader and its current set. */
void in_sync_announce(struct raft_group *g);
/* Announces the set again if it has changed. Has no effect unless this node is the ready leader. */
void in_sync_check(struct raft_group *g);
/* libraft has processed an AppendEntries response from the replica at `position`. */
void in_sync_note_response(struct raft_group *g, unsigned position);

/* ---- guards.c ---- */

void guard_match_accept(struct raft_group *g);
void guard_match_truncate(struct raft_group *g, uint64_t index);
bool guard_ack_cap(struct raft_group *g, struct raft_append_entries_result *result);
bool guard_own_term_commit(struct raft_group *g, const struct message *message);
bool guard_term_hold(struct raft_group *g, const struct message *message);
bool guard_tick_gate(struct raft_group *g);
bool guard_release_step(struct raft_group *g, const struct append_op *op);
void guard_backoff_hint(struct raft_group *g, struct raft_append_entries_result *result);
bool guard_one_vote(struct raft_group *g, const struct message *message);
bool guard_install(struct raft_group *g);
bool guard_during_install(const struct raft_group *g, const struct message *message);
bool guard_configuration_snapshot(struct raft_group *g);
void guard_configuration_installed(struct raft_group *g, uint64_t index);
uint64_t guard_configuration_rollback(struct raft_group *g, const struct message *message);
void guard_prevote_term(struct raft_group *g, struct raft_request_vote_result *result);
bool guard_single_voter(struct raft_group *g, const struct raft_configuration *configuration);
void guard_retry_at_once(struct raft_group *g, const struct message *message);
void guard_log_start(struct raft_group *g, struct message *message);
void guard_window(const struct raft_group *g, struct message *message);
bool guard_hold_until_durable(struct raft_group *g);

/* ---- proposals.c ---- */

/* Completes proposals: stored ones, committed ones, and all of them once leadership is lost. */
void proposals_settle(struct raft_group *g);
void proposals_fail(struct raft_group *g);

/* ---- read_index.c ---- */

void read_index_receive(struct raft_group *g, const struct message *message);
void read_index_fail(struct raft_group *g);

/* ---- transfer.c ---- */

void transfer_advance(struct raft_group *g);
void transfer_cancel(struct raft_group *g, int status);

/* ---- uninitialized.c ---- */

/* Returns true if the node's journal knows another Raft group than this one. */
bool newcomer_has_other_groups(const struct raft_group *g);
void newcomer_note_opened(struct raft_group *g, bool has_snapshot);
/* It does not vote for who knows more than it does, and stores nothing before it is on record what it is. */
bool newcomer_refuses(struct raft_group *g, const struct message *message);
void newcomer_advance(struct raft_group *g);
/* Before that is on record. */
void newcomer_note_repaired(struct raft_group *g);
/* The leader's side: this node has been elected, and has not appended anything yet. */
void newcomer_note_leading(struct raft_group *g);
void newcomer_note_acknowledged(struct raft_group *g, unsigned position,
                                const struct raft_append_entries_result *result);
/* For the messages to that node. */
bool newcomer_is_founder(const struct raft_group *g, uint64_t node_id);
uint64_t newcomer_incarnation(const struct raft_group *g, const struct raft_message *m);
/* What a replica whose disk was replaced acknowledges counts for nothing yet. */
void newcomer_cap(struct raft_group *g, struct message *message);
/* The leader's word is good: it has proven that it leads still. */
bool newcomer_is_told(const struct raft_group *g, const struct message *message);

/* ---- survey.c ---- */

/* Returns true if the replica needs reports from its peers, and therefore every tick. */
bool survey_is_active(const struct raft_group *g);
void survey_tick(struct raft_group *g);
void survey_receive(struct raft_group *g, const struct message *message);
/* Returns true if the replica is uninitialized and may not bootstrap a cluster yet. */
bool survey_blocks_campaign(const struct raft_group *g);
/* Returns true if the replica campaigns or leads in a forced recovery. */
bool survey_forces(const struct raft_group *g);

/* ---- contradiction.c ---- */

/* Reads the commit index of the previous run. Call it when libraft has loaded the log. */
void contradiction_load_commit(struct raft_group *g);
/* Saves the commit index in the journal, lazily: now, or at a limited rate. */
void contradiction_save_commit(struct raft_group *g);
void contradiction_advance(struct raft_group *g);
/* Returns a nonzero number that identifies the entry's content; 0 if `entry` is NULL. */
uint64_t contradiction_digest(const struct raft_entry *entry);
/* Return true if the message, or the entry of a catch-up, contradicts this replica's log and must be dropped.
 * If that persists, they stop the replica with RAFT_GROUP_CONTRADICTED. */
bool contradiction_rejects(struct raft_group *g, const struct message *message);
bool contradiction_rejects_fetched(struct raft_group *g, uint32_t leader, const struct log_entry *entry);

/* ---- only_replica.c ---- */

/* Its log has been opened, and the core has not begun. */
void only_replica_note_opened(struct raft_group *g);

/* ---- repair.c ---- */

/* Entries up to this one are about to go, from a replica that is damaged from now on. */
void repair_note_end(struct raft_group *g, uint64_t term, uint64_t index);
/* The core has started. */
void repair_note_started(struct raft_group *g);
/* A damaged replica takes no part in elections, but for the other one of two. */
bool repair_refuses(struct raft_group *g, const struct message *message);
void repair_note(struct raft_group *g, const struct message *message);
/* A follower refuses what it had acknowledged: it has lost that. */
void repair_note_refusal(struct raft_group *g, const struct message *message);
void repair_tick(struct raft_group *g);
void repair_advance(struct raft_group *g);

/* ---- election.c ---- */

void election_tick(struct raft_group *g);
/* The core has just started, and this node is to lead the new group. */
void election_campaign(struct raft_group *g);
void election_forget(struct raft_group *g);

/* ---- catchup.c ---- */

/* The link to that node is gone. */
void catchup_peer_lost(struct raft_group *g, uint32_t node_id);
void catchup_journal_durable(struct raft_group *g);
/* All that is in the log is the core's own from now on. */
void catchup_forget_fetched(struct raft_group *g);
/* True when the message was taken over (an InstallSnapshot whose data must be fetched first) or must be
 * dropped. */
bool catchup_intercept(struct raft_group *g, struct message *message);
void catchup_abort(struct raft_group *g, const char *why);
void catchup_receive_request(struct consensus *c, uint32_t from, const struct frame *frame);
void catchup_receive_answer(struct consensus *c, uint32_t from, const struct frame *frame);

#endif

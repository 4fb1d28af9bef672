/* Runs received messages through the guards, and queues the ones that must be delayed. */
#include "node/consensus/inbox.h"
#include "node/consensus/libraft_guards.h"
#include "node/consensus/raft_group_internal.h"
#include <stdlib.h>

enum { MAX_HELD = 64 };

void raft_inbox_init(struct raft_inbox *inbox)
{
    list_init(&inbox->held);
    list_init(&inbox->held_results);
}

/* ---- delayed messages ---- */

static void enqueue(struct list *queue, struct message *message)
{
    struct message *copy = memory_alloc(sizeof *copy);
    *copy = message_move(message);
    list_push(queue, &copy->node);
}

/* Removes and returns the oldest message. The caller frees it. */
static struct message *dequeue(struct list *queue)
{
    struct message *message = LIST_ITEM(list_first(queue), struct message, node);
    list_remove(&message->node);
    return message;
}

static void drop_all(struct list *queue)
{
    while (!list_empty(queue)) {
        struct message *message = dequeue(queue);
        message_clear(message);
        free(message);
    }
}

void raft_inbox_clear(struct raft_inbox *inbox)
{
    drop_all(&inbox->held);
    drop_all(&inbox->held_results);
    inbox->held_count = 0;
    bytes_close(&inbox->blocked_state);
    inbox->blocked_state = (struct bytes){0};
}

static bool is_large(const struct message *message)
{
    return message->type == MESSAGE_INSTALL_SNAPSHOT ||
           (message->type == MESSAGE_APPEND_ENTRIES && message->append_entries.n_entries > 0);
}

/* Delays a message, or drops it if the queue is full. The queue keeps at most one message with entries or a
 * snapshot, because the leader resends those anyway. */
static void hold(struct raft_inbox *inbox, struct message *message)
{
    bool has_large = false;
    LIST_FOR_EACH (node, &inbox->held)
        has_large = has_large || is_large(LIST_ITEM(node, struct message, node));
    if (inbox->held_count >= MAX_HELD || (has_large && is_large(message)))
        return;
    enqueue(&inbox->held, message);
    inbox->held_count++;
}

/* ---- delivery ---- */

static void deliver_result(struct raft_group *g, struct message *message)
{
    struct follower *f = followers_find(&g->followers, message->peer);
    if (f == NULL)
        return; /* The sender was removed while its response was delayed. */
    f->last_response_ms = env_now_ms(raft_group_env(g));
    repair_note_rejection(g, message);
    uninitialized_filter_result(g, f, message);
    libraft_receive(g->libraft, message);
    in_sync_note_response(g, f);
    change_note_response(g, f);
}

/* Runs the remaining checks on a message that no longer waits for pending writes, and passes it to libraft.
 * The caller must call message_clear afterwards, which is safe even if the message was moved. */
static void deliver(struct raft_group *g, struct message *message)
{
    struct libraft *lr = g->libraft;
    const char *reason = admission_check_as_leader(g, message);
    if (reason) {
        raft_peers_reject(&g->consensus->peers, message->peer, g->name, reason);
        return;
    }
    if (admission_drops_second_leader(g, message) || contradiction_rejects(g, message))
        return;
    guard_window(lr, message);
    guard_log_start(lr, message);
    uint64_t rollback_index = guard_configuration_rollback(lr, message);
    if (rollback_index != 0) {
        g->reload.from_index = rollback_index;
        hold(&g->inbox, message);
        return;
    }
    if (guard_own_term_commit(lr, message)) {
        enqueue(&g->inbox.held_results, message);
        return;
    }
    if (guard_one_vote(lr, message) || guard_during_install(lr, message) ||
        large_snapshot_intercept(g, message) || catchup_intercept(g, message))
        return;
    if (message->type == MESSAGE_APPEND_ENTRIES_RESULT) {
        deliver_result(g, message);
        return;
    }
    if (message->type == MESSAGE_APPEND_ENTRIES && message->commit != 0 &&
        message->term >= libraft_term(lr)) {
        g->inbox.leader_commit = message->commit;
        g->follower_reads.leader_contact_ms = env_now_ms(raft_group_env(g));
        repair_note_commit(g, message);
    }
    libraft_receive(lr, message);
}

/* A request may come from any node: a replica that lags must follow a leader, and vote for a candidate, that
 * its own configuration does not have yet (thesis 4.1). */
static bool accepts_sender(const struct raft_group *g, const struct message *message)
{
    switch (message->type) {
    case MESSAGE_APPEND_ENTRIES:
    case MESSAGE_REQUEST_VOTE:
    case MESSAGE_INSTALL_SNAPSHOT:
    case MESSAGE_TIMEOUT_NOW:
    case MESSAGE_READ_INDEX:
    case MESSAGE_SURVEY:
        return true;
    default:
        return followers_find(&g->followers, message->peer) != NULL;
    }
}

void raft_inbox_receive(struct raft_group *g, struct message *message)
{
    if (!raft_group_is_running(g) || !accepts_sender(g, message) || takeover_rejects(g, message) ||
        uninitialized_rejects(g, message) || repair_rejects(g, message)) {
        message_clear(message);
        return;
    }
    quiescence_note_message(g, message);
    if (message->type == MESSAGE_READ_INDEX || message->type == MESSAGE_READ_INDEX_RESULT)
        read_index_receive(g, message);
    else if (message->type == MESSAGE_SURVEY || message->type == MESSAGE_SURVEY_RESULT)
        survey_receive(g, message);
    else if (message->type == MESSAGE_SUBSCRIBE_COMMITS)
        follower_reads_receive(g, message);
    else if (guard_term_hold(g->libraft, message))
        hold(&g->inbox, message);
    else
        deliver(g, message);
    message_clear(message);
    raft_group_advance(g);
}

bool raft_inbox_deliver_held(struct raft_group *g)
{
    struct raft_inbox *inbox = &g->inbox;
    struct message *message;
    if (!list_empty(&inbox->held_results) && guard_releases_results(g->libraft)) {
        message = dequeue(&inbox->held_results);
    } else if (raft_inbox_is_holding(inbox) && !libraft_is_writing(g->libraft) && g->reload.from_index == 0) {
        message = dequeue(&inbox->held);
        inbox->held_count--;
        ASSERT((inbox->held_count == 0) == list_empty(&inbox->held));
    } else {
        return false;
    }
    deliver(g, message);
    message_clear(message);
    free(message);
    return true;
}

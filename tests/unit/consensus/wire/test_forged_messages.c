/* Sends forged frames with one invalid field each. The node must reject them, and the Raft group must still
 * be able to elect and commit. These tests run on simulated hosts. */
#include "node/consensus/raft_group_internal.h"
#include "node/consensus/recovery_catchup.h"
#include "node/consensus/wire/compact.h"
#include "node/rpc/internal.h"
#include "tests/unit/consensus/helper_message.h"
#include "tests/unit/consensus/helper_simulated.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, GROUP_ID = 1, REMOTE_GROUP_ID = 777 };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;
static unsigned leader, follower;
static uint64_t term;

static struct raft_group *group_of(unsigned node)
{
    return cluster->nodes[node].groups[0].group;
}

static int set_up(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 1);
    cluster->entry_memory_bytes = 64 << 10;
    simulated_bring_up(&simulated);
    simulated_propose(&simulated, 10, 100);
    simulated_settle(&simulated);
    leader = simulated_leader(&simulated);
    follower = simulated_follower(&simulated);
    term = raft_group_term(group_of(leader));
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

/* Delivers a frame to the node as if a peer had sent it. Returns true if the node rejected it. */
static bool deliver(unsigned to, struct frame frame, const struct bytes *header)
{
    struct consensus *c = cluster->nodes[to].consensus;
    uint64_t rejected = c->peers.counts.messages_corrupt;
    frame.head.header_length = (uint32_t)header->size;
    frame.header = header->data;
    struct rpc_peer *from = peer_find(c->rpc, (to == leader ? follower : leader) + 1);
    rpc_dispatch(from, from->session, &frame);
    return c->peers.counts.messages_corrupt > rejected;
}

static bool deliver_packed(unsigned to, struct frame frame, const ProtobufCMessage *message)
{
    struct bytes header;
    bytes_init(&header);
    protobuf_c_message_pack(message, bytes_extend(&header, protobuf_c_message_get_packed_size(message)));
    bool rejected = deliver(to, frame, &header);
    bytes_close(&header);
    return rejected;
}

static bool rejects_with_payload(unsigned to, Flotilla__RaftMessage m, struct slice payload)
{
    m.base = (ProtobufCMessage)PROTOBUF_C_MESSAGE_INIT(&flotilla__raft_message__descriptor);
    m.raft_group_id = GROUP_ID;
    return deliver_packed(to, (struct frame){.head.type = FRAME_PEER_RAFT, .payload = payload}, &m.base);
}

#define MESSAGE(...)     ((Flotilla__RaftMessage){__VA_ARGS__})
#define REJECTS(to, ...) rejects_with_payload(to, MESSAGE(__VA_ARGS__), (struct slice){0})

static void assert_elects_and_commits(void)
{
    simulated_propose(&simulated, 5, 100);
    unsigned old = simulated_leader(&simulated);
    simulated_kill(&simulated, old);
    simulated_propose(&simulated, 5, 100);
    simulated_start(&simulated, old);
    simulated_settle(&simulated);
}

/* ---- terms ---- */

TEST(test_any_message_with_excessive_term_is_rejected)
{
    const uint64_t terms[] = {UINT64_MAX,    UINT64_C(1) << 32,        INT32_MAX,
                              INT32_MAX - 1, MESSAGE_TERM_MAX / 2 + 1, term + MESSAGE_TERM_JUMP_MAX + 1};
    for (size_t i = 0; i < sizeof terms / sizeof terms[0]; i++)
        for (unsigned to = 0; to < NODES; to++) {
            uint32_t sender = (to == leader ? follower : leader) + 1;
            assert_true(REJECTS(to, .type = MESSAGE_APPEND_ENTRIES, .term = terms[i]));
            assert_true(REJECTS(to, .type = MESSAGE_APPEND_ENTRIES_RESULT, .term = terms[i]));
            assert_true(REJECTS(to, .type = MESSAGE_REQUEST_VOTE, .term = terms[i], .candidate_id = sender,
                                .disrupt_leader = true));
            assert_true(REJECTS(to, .type = MESSAGE_REQUEST_VOTE_RESULT, .term = terms[i]));
            assert_true(REJECTS(to, .type = MESSAGE_TIMEOUT_NOW, .term = terms[i]));
            assert_int_equal(raft_group_term(group_of(to)), term);
        }
    assert_true(REJECTS(follower, .type = MESSAGE_READ_INDEX, .term = UINT64_MAX));
    assert_elects_and_commits();
}

TEST(test_heartbeat_with_excessive_term_is_rejected)
{
    struct message heartbeat = {.raft_group_id = GROUP_ID, .type = MESSAGE_APPEND_ENTRIES};
    unsigned char encoded[COMPACT_MAX_SIZE];
    heartbeat.term = UINT64_MAX;
    const struct bytes header = {.data = encoded, .size = message_compact_encode(&heartbeat, encoded)};
    assert_true(deliver(follower, (struct frame){.head.type = FRAME_PEER_HEARTBEATS}, &header));
    assert_int_equal(raft_group_term(group_of(follower)), term);
}

TEST(test_largest_allowed_term_increase_causes_only_one_election)
{
    const uint64_t terms[] = {term + MESSAGE_TERM_JUMP_MAX, MESSAGE_TERM_MAX / 2};
    for (size_t i = 0; i < sizeof terms / sizeof terms[0]; i++) {
        assert_false(REJECTS(follower, .type = MESSAGE_APPEND_ENTRIES, .term = terms[i]));
        sim_run_for(simulated.sim, 1000ull * MS);
        assert_elects_and_commits();
    }
}

static void restart_in_term(unsigned node, uint64_t new_term)
{
    journal_put_hard_state(cluster->nodes[node].journal, GROUP_ID, new_term, 0);
    sim_run_for(simulated.sim, 10ull * MS);
    simulated_kill(&simulated, node);
    simulated_start(&simulated, node);
}

static bool terms_agree(void *data)
{
    return simulated_is_settled(data) && raft_group_term(group_of(0)) == raft_group_term(group_of(1)) &&
           raft_group_term(group_of(1)) == raft_group_term(group_of(2));
}

TEST(test_replica_many_terms_behind_catches_up)
{
    simulated_kill(&simulated, follower);
    for (unsigned i = 0; i < NODES; i++)
        if (i != follower)
            restart_in_term(i, 3 * MESSAGE_TERM_JUMP_MAX);
    simulated_propose(&simulated, 5, 100);
    simulated_start(&simulated, follower);
    assert_true(simulated_run_until(&simulated, 20000, terms_agree, &simulated));
    assert_true(raft_group_term(group_of(follower)) > 3 * MESSAGE_TERM_JUMP_MAX);
}

/* The elections leave the exempt range while one replica is still far below it. */
TEST(test_replica_that_missed_the_highest_exempt_term_catches_up)
{
    simulated_kill(&simulated, follower);
    for (unsigned i = 0; i < NODES; i++)
        if (i != follower)
            restart_in_term(i, MESSAGE_TERM_MAX / 2);
    simulated_propose(&simulated, 5, 100);
    simulated_start(&simulated, follower);
    assert_true(simulated_run_until(&simulated, 20000, terms_agree, &simulated));
}

/* An isolated candidate raises its term with every timeout. */
TEST(test_replica_many_terms_ahead_rejoins)
{
    restart_in_term(follower, 3 * MESSAGE_TERM_JUMP_MAX);
    assert_true(simulated_run_until(&simulated, 20000, terms_agree, &simulated));
    assert_elects_and_commits();
}

/* ---- AppendEntries ---- */

TEST(test_append_with_out_of_range_field_is_rejected)
{
#define APPEND .type = MESSAGE_APPEND_ENTRIES, .term = term
    assert_false(REJECTS(follower, APPEND, .prev_log_index = 1, .prev_log_term = 1));
    assert_true(REJECTS(follower, APPEND, .prev_log_index = UINT64_MAX, .prev_log_term = 1));
    assert_true(REJECTS(follower, APPEND, .prev_log_index = 1, .prev_log_term = term + 1));
    assert_true(REJECTS(follower, APPEND, .prev_log_index = 1, .prev_log_term = 1, .leader_commit = 2));
    assert_true(REJECTS(follower, APPEND, .commit_index = UINT64_MAX));
    assert_elects_and_commits();
}

/* Sends one entry for the end of the follower's log, and releases `bytes`. Returns true if it was
 * rejected. */
static bool rejects_entry(uint64_t entry_term, unsigned kind, struct slice bytes)
{
    Flotilla__RaftEntryMeta meta = FLOTILLA__RAFT_ENTRY_META__INIT, *metas = &meta;
    meta.term = entry_term;
    meta.kind = kind;
    meta.size = (uint32_t)bytes.size;
    bool rejected =
        rejects_with_payload(follower,
                             MESSAGE(APPEND, .prev_log_term = term, .n_entries = 1, .entries = &metas,
                                     .prev_log_index = libraft_last_index(group_of(follower)->libraft)),
                             bytes);
    slice_unref(&bytes);
    return rejected;
}

static struct slice encoded_voters(uint32_t third)
{
    /* After the format and the count, each server has an id, an address of one digit, and a role. */
    enum { THIRD_ID_POSITION = 1 + 8 + 2 * (8 + 2 + 1) };
    const uint32_t ids[] = {1, 2, 3};
    struct slice encoded = configuration_encode_voters(ids, NODES);

    /* libraft's encoder asserts that the ids are valid. */
    for (unsigned i = 0; i < sizeof third; i++)
        encoded.data[THIRD_ID_POSITION + i] = (unsigned char)(third >> 8 * i);
    return encoded;
}

TEST(test_entry_with_out_of_range_field_is_rejected)
{
    assert_true(rejects_entry(UINT64_MAX, LOG_BARRIER, slice_copy("barrier!", 8)));
    assert_true(rejects_entry(term + 1, LOG_BARRIER, slice_copy("barrier!", 8)));
    assert_true(rejects_entry(term - 1, LOG_BARRIER, slice_copy("barrier!", 8)));
    assert_true(rejects_entry(term + (UINT64_C(1) << 32), LOG_DATA, helper_batch(10, (uint32_t)term, 1)));
    assert_true(rejects_entry(term, LOG_DATA, helper_batch(INT64_MAX, (uint32_t)term, 1)));
    assert_true(rejects_entry(term, LOG_CHANGE, encoded_voters(0)));
    assert_elects_and_commits();
}

/* Nodes that were rolled back can elect such a leader, so its messages do not count as corrupt. */
TEST(test_leader_drops_append_entries_from_its_own_term)
{
    assert_false(REJECTS(leader, APPEND));
    assert_true(raft_group_is_ready_leader(group_of(leader)));
    assert_elects_and_commits();
}

static bool follower_is_caught_up(void *data)
{
    (void)data;
    return raft_group_caught_up(group_of(follower));
}

TEST(test_false_commit_index_is_replaced_by_next_heartbeat)
{
    assert_false(REJECTS(follower, APPEND, .commit_index = MESSAGE_INDEX_MAX));
    assert_true(simulated_run_until(&simulated, 1000, follower_is_caught_up, NULL));
}

/* ---- the other Raft messages ---- */

TEST(test_append_result_with_out_of_range_field_is_rejected)
{
    uint64_t last = libraft_last_index(group_of(leader)->libraft);
#define RESULT .type = MESSAGE_APPEND_ENTRIES_RESULT, .term = term
    assert_false(REJECTS(leader, RESULT, .last_log_index = last));
    assert_true(REJECTS(leader, RESULT, .last_log_index = last + 1));
    assert_true(REJECTS(leader, RESULT, .rejected = UINT64_MAX));
    assert_true(REJECTS(leader, RESULT, .rejected = 1, .last_log_index = UINT64_MAX));
    assert_elects_and_commits();
}

TEST(test_election_message_with_out_of_range_field_is_rejected)
{
#define VOTE        .type = MESSAGE_REQUEST_VOTE, .term = term, .candidate_id = leader + 1
#define TIMEOUT_NOW .type = MESSAGE_TIMEOUT_NOW, .term = term
    assert_false(REJECTS(follower, VOTE, .last_log_index = 1, .last_log_term = 1));
    assert_true(REJECTS(follower, VOTE, .last_log_index = UINT64_MAX, .last_log_term = 1));
    assert_true(REJECTS(follower, VOTE, .last_log_index = 1, .last_log_term = term + 1));
    assert_true(REJECTS(follower, .type = MESSAGE_REQUEST_VOTE, .term = term, .candidate_id = 9));
    assert_true(REJECTS(follower, .type = MESSAGE_REQUEST_VOTE_RESULT, .term = term, .vote_phase = 3));
    assert_false(REJECTS(follower, TIMEOUT_NOW, .last_log_index = 1, .last_log_term = 1));
    assert_true(REJECTS(follower, TIMEOUT_NOW, .last_log_index = UINT64_MAX, .last_log_term = 1));
    assert_true(REJECTS(follower, TIMEOUT_NOW, .last_log_index = 1, .last_log_term = term + 1));
    assert_true(REJECTS(follower, .type = UINT32_MAX, .term = term));
    assert_elects_and_commits();
}

struct install {
    uint64_t index, last_term, configuration_index;
    uint32_t third_voter;
    int64_t next_offset;
};

static bool rejects_install(unsigned to, struct install i)
{
    Flotilla__SnapshotRecord record = FLOTILLA__SNAPSHOT_RECORD__INIT;
    unsigned char packed[64];
    struct slice voters = encoded_voters(i.third_voter);
    record.next_offset = i.next_offset;
    bool rejected = REJECTS(to, .type = MESSAGE_INSTALL_SNAPSHOT, .term = term, .last_log_index = i.index,
                            .last_log_term = i.last_term, .configuration_index = i.configuration_index,
                            .configuration = {voters.size, voters.data},
                            .snapshot = {flotilla__snapshot_record__pack(&record, packed), packed});
    slice_unref(&voters);
    return rejected;
}

TEST(test_snapshot_with_out_of_range_field_is_rejected)
{
    assert_true(rejects_install(follower, (struct install){UINT64_MAX, term, 1, 3, 50}));
    assert_true(rejects_install(follower, (struct install){100, term + 1, 1, 3, 50}));
    assert_true(rejects_install(follower, (struct install){100, term, 101, 3, 50}));
    assert_true(rejects_install(follower, (struct install){100, term, 1, 0, 50}));
    assert_true(rejects_install(follower, (struct install){100, term, 1, 3, INT64_MAX}));
    assert_false(rejects_install(leader, (struct install){100, term, 1, 3, 50}));
    assert_true(raft_group_is_ready_leader(group_of(leader)));
    /* This snapshot is in range, but the leader does not have it. The catch-up fails, and the follower
     * continues. */
    assert_false(rejects_install(follower, (struct install){100, term, 1, 3, 50}));
    assert_elects_and_commits();
}

/* ---- catch-up ---- */

static bool awaits_range(void *data)
{
    (void)data;
    return !list_empty(&cluster->nodes[follower].consensus->peers.pulls);
}

/* Responds to the follower's next catch-up request before the leader does. */
static bool rejects_range(int error, uint64_t index, uint64_t previous_term, int64_t offset, uint32_t epoch)
{
    Flotilla__CatchupResponse response = FLOTILLA__CATCHUP_RESPONSE__INIT;
    assert_true(simulated_run_until(&simulated, 5000, awaits_range, NULL));
    const struct catchup *u = group_of(follower)->catchup;
    struct slice batch = helper_batch(log_end_offset(raft_group_log(group_of(follower))), epoch, 1);
    response.error = error;
    response.first_index = index != 0 ? index : u->next;
    response.first_term = previous_term;
    response.first_offset = offset;
    const struct frame frame = {
        .head = {.type = FRAME_PEER_CATCHUP, .flags = FRAME_RESPONSE, .correlation = u->pull.correlation},
        .payload = batch};
    bool rejected = deliver_packed(follower, frame, &response.base);
    slice_unref(&batch);
    return rejected;
}

TEST(test_catchup_response_with_out_of_range_field_is_rejected)
{
    simulated_kill(&simulated, follower);
    simulated_propose(&simulated, 300, 1000);
    simulated_start(&simulated, follower);
    assert_true(rejects_range(ERR_NOT_FOUND, UINT64_MAX, term, 50, (uint32_t)term));
    assert_true(rejects_range(ERR_NOT_FOUND, 100, INT32_MAX, 50, (uint32_t)term));
    assert_true(rejects_range(ERR_NOT_FOUND, 100, term, INT64_MAX, (uint32_t)term));
    assert_true(rejects_range(1, 0, 0, 0, (uint32_t)term));
    assert_true(rejects_range(0, 0, 0, 0, INT32_MAX));
    simulated_settle(&simulated);
}

/* ---- leader announcements ---- */

static bool rejects_announcement(uint64_t raft_group_id, uint32_t node_id, uint64_t announced_term)
{
    Flotilla__LeaderInfo info = FLOTILLA__LEADER_INFO__INIT, *infos = &info;
    Flotilla__PeerLeaders leaders = FLOTILLA__PEER_LEADERS__INIT;
    info.raft_group_id = raft_group_id;
    info.node_id = node_id;
    info.term = announced_term;
    leaders.leaders = &infos;
    leaders.n_leaders = 1;
    return deliver_packed(follower, (struct frame){.head.type = FRAME_PEER_LEADERS}, &leaders.base);
}

static bool follower_knows_leader(void *data)
{
    (void)data;
    return consensus_leader_of(cluster->nodes[follower].consensus, GROUP_ID, NULL) == leader + 1;
}

TEST(test_leader_announcement_with_out_of_range_field_is_rejected)
{
    assert_true(rejects_announcement(REMOTE_GROUP_ID, 0, UINT64_MAX));
    assert_true(rejects_announcement(REMOTE_GROUP_ID, 0, 0));
    assert_true(rejects_announcement(GROUP_ID, 0, INT32_MAX));
    assert_true(rejects_announcement(GROUP_ID, 9, term));
    assert_true(follower_knows_leader(NULL));
}

TEST(test_false_but_well_formed_leader_announcement_expires)
{
    assert_false(rejects_announcement(GROUP_ID, 0, term + 1000));
    assert_false(follower_knows_leader(NULL));
    assert_true(simulated_run_until(&simulated, 16000, follower_knows_leader, NULL));
}

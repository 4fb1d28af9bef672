/* Tests the table of known losses in the metadata. */
#include "node/cluster/metadata/commands.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/recovery/known_losses.h"
#include "proto/error.h"

#include "tests/runner/c_test.h"

enum { GROUP = 1 };
static uint8_t topic_id[TOPIC_ID_SIZE] = {1};

static int apply(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    uint8_t packed[512];
    return metadata_apply(m, packed, flotilla__metadata_entry__pack(METADATA_ENTRY(command), packed));
}

#define APPLY(m, NAME, field, body) apply(m, METADATA_COMMAND(NAME, .field = body))

static Flotilla__KnownLoss hole(uint64_t first_index, uint64_t end_index)
{
    Flotilla__KnownLoss loss = FLOTILLA__KNOWN_LOSS__INIT;
    loss.kind = LOSS_HOLE;
    loss.raft_group_id = GROUP;
    loss.first_index = first_index;
    loss.end_index = end_index;
    loss.first_offset = (int64_t)first_index * 10;
    loss.end_offset = (int64_t)end_index * 10;
    loss.node_id = 1;
    return loss;
}

static int report(struct metadata *m, Flotilla__KnownLoss loss)
{
    return APPLY(m, REPORT_LOSS, report_loss, &loss);
}

/* A producer id of 0 stands for none. */
static int accept_loss(struct metadata *m, uint64_t id, uint32_t revision, int64_t commit, int64_t abort)
{
    Flotilla__AcceptLoss body = FLOTILLA__ACCEPT_LOSS__INIT;
    body.id = id;
    body.revision = revision;
    body.user = (char[]){"ann"};
    body.commits = &commit;
    body.n_commits = commit != 0;
    body.aborts = &abort;
    body.n_aborts = abort != 0;
    return APPLY(m, ACCEPT_LOSS, accept_loss, &body);
}

/* Checks the states after a snapshot has been restored: Open, Accepted or Done. */
static void expect(struct metadata *m, const char *states)
{
    char found[8] = "";
    struct bytes snapshot = {0};
    size_t count;
    metadata_snapshot(m, &snapshot);
    assert_int_equal(metadata_restore(m, snapshot.data, snapshot.size), 0);
    bytes_close(&snapshot);
    Flotilla__KnownLoss *const *losses = known_losses(m, &count);
    for (size_t i = 0; i < count; i++)
        found[i] = "OAD"[losses[i]->state];
    assert_string_equal(found, states);
}

static int set_up(void **state)
{
    struct metadata *m = *state = metadata_create();
    Flotilla__NodeRecord node = FLOTILLA__NODE_RECORD__INIT;
    Flotilla__RegisterNode registration = FLOTILLA__REGISTER_NODE__INIT;
    Flotilla__PartitionRecord partition = FLOTILLA__PARTITION_RECORD__INIT;
    Flotilla__TopicRecord topic = FLOTILLA__TOPIC_RECORD__INIT;
    Flotilla__CreateTopic create = FLOTILLA__CREATE_TOPIC__INIT;
    node.id = 1;
    registration.node = &node;
    assert_int_equal(APPLY(m, REGISTER_NODE, register_node, &registration), 0);
    partition.raft_group_id = GROUP;
    partition.n_replicas = 1;
    partition.replicas = &node.id;
    topic.name = (char[]){"orders"};
    topic.id = (ProtobufCBinaryData){TOPIC_ID_SIZE, topic_id};
    topic.n_partitions = 1;
    topic.partitions = (Flotilla__PartitionRecord *[]){&partition};
    create.topic = &topic;
    return APPLY(m, CREATE_TOPIC, create_topic, &create);
}

static int tear_down(void **state)
{
    metadata_destroy(*state);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_acceptance_of_an_older_revision_is_rejected)
{
    struct metadata *m = *state;
    assert_int_equal(report(m, hole(5, 6)), 0);
    assert_int_equal(report(m, hole(5, 6)), 0);
    assert_int_equal(known_loss_by_id(m, 1)->revision, 1);
    assert_int_equal(report(m, hole(5, 7)), 0);
    assert_int_equal(accept_loss(m, 1, 1, 0, 0), ERR_CONFLICT);
    expect(m, "O");
    assert_int_equal(accept_loss(m, 1, 2, 0, 0), 0);
    assert_int_equal(accept_loss(m, 1, 2, 0, 0), 0);
    assert_int_equal(report(m, hole(5, 7)), 0);
    expect(m, "A");
    assert_string_equal(known_loss_by_id(m, 1)->accepted_by, "ann");
}

TEST(test_hole_that_grows_after_its_acceptance_needs_another)
{
    struct metadata *m = *state;
    assert_int_equal(report(m, hole(5, 6)), 0);
    assert_int_equal(accept_loss(m, 1, 1, 0, 0), 0);
    assert_int_equal(report(m, hole(5, 7)), 0);
    expect(m, "AO");
    assert_int_equal(accept_loss(m, 2, 1, 0, 0), 0);
    assert_int_equal(APPLY(m, END_LOSS, end_loss, 2), 0);
    expect(m, "DD");
}

TEST(test_differing_reports_of_two_nodes_settle)
{
    struct metadata *m = *state;
    Flotilla__KnownLoss first = hole(5, 6), second = hole(5, 7);
    first.effects = LOSS_STOPS_PARTITION;
    second.effects = LOSS_REVIVES_KEY;
    second.node_id = 2;
    for (int i = 0; i < 3; i++)
        assert_int_equal(report(m, first) | report(m, second), 0);
    const Flotilla__KnownLoss *loss = known_loss_find(m, &first);
    assert_int_equal(loss->revision, 2);
    assert_int_equal(loss->end_index, 7);
    assert_int_equal(loss->effects, LOSS_STOPS_PARTITION | LOSS_REVIVES_KEY);
}

TEST(test_undecided_transaction_needs_exactly_one_outcome)
{
    struct metadata *m = *state;
    Flotilla__LostTransaction undecided = FLOTILLA__LOST_TRANSACTION__INIT, aborted = undecided;
    Flotilla__KnownLoss loss = hole(5, 6);
    undecided.producer_id = 7;
    aborted.producer_id = 8;
    aborted.outcome = LOSS_ABORT;
    loss.transactions = (Flotilla__LostTransaction *[]){&undecided, &aborted};
    loss.n_transactions = 2;
    assert_int_equal(report(m, loss), 0);
    assert_int_equal(accept_loss(m, 1, 1, 0, 0), ERR_INVALID_ARGUMENT);
    assert_int_equal(accept_loss(m, 1, 1, 7, 7), ERR_INVALID_ARGUMENT);
    assert_int_equal(accept_loss(m, 1, 1, 8, 7), ERR_INVALID_ARGUMENT);
    assert_int_equal(accept_loss(m, 1, 1, 7, 0), 0);
    assert_int_equal(accept_loss(m, 1, 1, 0, 7), ERR_CONFLICT);
    expect(m, "A");
    assert_int_equal(known_loss_by_id(m, 1)->transactions[0]->outcome, LOSS_COMMIT);
    assert_int_equal(known_loss_by_id(m, 1)->transactions[1]->outcome, LOSS_ABORT);
}

TEST(test_only_a_loss_that_is_not_final_can_be_withdrawn)
{
    struct metadata *m = *state;
    Flotilla__KnownLoss final = hole(8, 9);
    final.is_final = true;
    assert_int_equal(report(m, final) | report(m, hole(5, 6)), 0);
    assert_int_equal(APPLY(m, END_LOSS, end_loss, 1) | APPLY(m, END_LOSS, end_loss, 2), 0);
    assert_int_equal(accept_loss(m, 2, 1, 0, 0), ERR_NOT_FOUND);
    assert_int_equal(accept_loss(m, 1, 1, 0, 0), 0);
    expect(m, "D");
    assert_int_equal(report(m, hole(5, 6)), 0);
    assert_non_null(known_loss_by_id(m, 3));
}

TEST(test_losses_are_removed_with_their_topic)
{
    struct metadata *m = *state;
    Flotilla__DeleteTopic body = FLOTILLA__DELETE_TOPIC__INIT;
    body.id = (ProtobufCBinaryData){TOPIC_ID_SIZE, topic_id};
    assert_int_equal(report(m, hole(5, 6)), 0);
    assert_int_equal(APPLY(m, DELETE_TOPIC, delete_topic, &body), 0);
    assert_null(known_loss_by_id(m, 1));
    assert_int_equal(report(m, hole(5, 6)), ERR_UNKNOWN_PARTITION);
}

TEST(test_full_table_drops_only_finished_losses)
{
    struct metadata *m = *state;
    for (uint64_t i = 1; i <= metadata_limit(m, LIMIT_LOSSES); i++)
        assert_int_equal(report(m, hole(i, i + 1)), 0);
    assert_int_equal(accept_loss(m, 9, 1, 0, 0), 0);
    assert_int_equal(report(m, hole(0, 1)), ERR_TOO_LARGE);
    assert_true(known_losses_usage(m).is_full);
    assert_int_equal(APPLY(m, END_LOSS, end_loss, 9), 0);
    assert_false(known_losses_usage(m).is_full);
    assert_int_equal(report(m, hole(0, 1)), 0);
    assert_null(known_loss_by_id(m, 9));
    assert_non_null(known_loss_by_id(m, 1));
}

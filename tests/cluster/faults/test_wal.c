/* Tests corrupt, truncated and missing WAL files on killed nodes. The node must name the file in its log. Its
 * replicas are repaired from their peers, or wait for the operator if no node has the records. */
#include "tests/cluster/support/disk_faults.h"
#include "tests/cluster/support/scrape.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/runner/c_test.h"

/* Each partition gets too few bytes for a write to its segment, so only the WAL has the records. */
enum { NODES = 3, PARTITIONS = 6, RECORDS = 1200, SOLE_RECORDS = 10, TIMEOUT_MS = 60000 };
/* The durable index in the journal lags by up to two seconds. */
enum { DURABLE_INDEX_LAG_MS = 2500 };

static struct scenario *start_filled(void)
{
    static const char *const no_checkpoints[] = {"--wal-checkpoint=1h"};
    struct scenario *s = scenario_start_with(&(struct scenario_options){.topic = "logged",
                                                                        .partitions = PARTITIONS,
                                                                        .count = RECORDS,
                                                                        .rate = RECORDS,
                                                                        .node_options = no_checkpoints,
                                                                        .node_option_count = 1});
    scenario_verify(s);
    scenario_wait_settled(s);
    return s;
}

/* Runs `flotilla ARGUMENTS DATA_DIRECTORY`, and checks its exit status and its output. */
static void expect_tool(struct scenario *s, unsigned node, const char *arguments, int status,
                        const char *text)
{
    char tool[CORRUPTION_PATH_MAX], data[CORRUPTION_PATH_MAX], command[3 * CORRUPTION_PATH_MAX], line[2048];
    bool found = false;
    local_program("flotilla", tool, sizeof(tool));
    scenario_data_path(s, node, "", data);
    snprintf(command, sizeof(command), "'%s' %s '%s' 2>&1", tool, arguments, data);
    FILE *pipe = popen(command, "r");
    assert_non_null(pipe);
    while (fgets(line, sizeof(line), pipe) != NULL) {
        found = found || strstr(line, text) != NULL;
    }
    int result = pclose(pipe);
    if (!found || !WIFEXITED(result) || WEXITSTATUS(result) != status) {
        fail_msg("%s: expected status %d and \"%s\"", command, status, text);
    }
}

static unsigned count_in_log(struct scenario *s, unsigned node, const char *text)
{
    char path[CORRUPTION_PATH_MAX];
    struct bytes log;
    unsigned count = 0;
    local_node_path(&s->cluster, node, "log", path, sizeof(path));
    (void)corruption_read(path, &log);
    bytes_append(&log, "", 1);
    for (const char *at = (const char *)log.data; (at = strstr(at, text)) != NULL; at++) {
        count++;
    }
    bytes_close(&log);
    return count;
}

/* Applies the fault to a killed node, and writes the name of the affected file to `path`. */
static void corrupt_wal(struct scenario *s, unsigned node, bool (*fault)(const char *path), char *path)
{
    scenario_verify_files(s, node);
    assert_true(scenario_find_wal_file(s, node, path) && fault(path));
    expect_tool(s, node, "log verify", CLI_DATA_LOSS, path);
}

/* Accepts the losses that are known so far. Returns true once all nodes are ready. */
static bool accept_losses(void *scenario)
{
    struct scenario *s = scenario;
    char tool[CORRUPTION_PATH_MAX], command[2 * CORRUPTION_PATH_MAX];
    local_program("flotilla", tool, sizeof(tool));
    snprintf(command, sizeof(command), "'%s' cluster accept-loss --all --yes --bootstrap %s >/dev/null", tool,
             s->bootstrap);
    return system(command) == 0 && local_wait_ready(&s->cluster, 1000);
}

/* ---- one node ---- */

TEST(test_verify_accepts_entries_that_only_the_wal_holds)
{
    struct scenario *s = start_filled();
    cli_sleep_ms(DURABLE_INDEX_LAG_MS);
    scenario_verify_files(s, 1);
    local_stop(&s->cluster, true, TIMEOUT_MS);
    for (unsigned node = 1; node <= NODES; node++) {
        scenario_verify_files(s, node);
        expect_tool(s, node, "log dump --records", 0, "\\\"order\\\":1199,");
        expect_tool(s, node, "log dump --json", 0, "\"kind\":\"wal_record\"");
        scenario_start_node(s, node);
        scenario_wait_log(s, node, 0, "WAL replayed");
    }
    scenario_wait_settled(s);
    scenario_audit(s);
    assert_int_equal(count_in_log(s, 1, "corrupt"), 0);
    scenario_end(s);
}

/* Returns the number of replicas that needed a patch or a repair. The node is the preferred leader of some
 * partitions, so the audit reads its repaired files. */
static unsigned corrupt_and_repair(bool (*fault)(const char *path), const char *reason)
{
    struct scenario *s = start_filled();
    char path[CORRUPTION_PATH_MAX], kept[CORRUPTION_PATH_MAX + 32];
    unsigned node = scenario_preferred_leader(s);
    scenario_kill(s, node);
    corrupt_wal(s, node, fault, path);
    bool exists = access(path, F_OK) == 0;
    scenario_restart_node(s, node);
    assert_true(scenario_log_has(s, node, 0, path) && scenario_log_has(s, node, 0, reason));
    scenario_wait_patch_or_repair(s, node, 0);
    scenario_wait_leader(s, node);
    scenario_audit(s);
    snprintf(kept, sizeof(kept), "directory=\"%.*s\" bytes=", (int)(strrchr(path, '/') - path), path);
    if (exists)
        scenario_wait_log(s, node, 0, kept);
    scenario_stop_node(s, node);
    scenario_verify_files(s, node);
    snprintf(kept, sizeof(kept), "%s.damaged", path);
    assert_int_not_equal(access(kept, F_OK), 0);
    unsigned repaired = count_in_log(s, node, LOGGED_PATCH) + count_in_log(s, node, LOGGED_REPAIR);
    scenario_end(s);
    return repaired;
}

TEST(test_flipped_bit_in_wal_costs_one_replica)
{
    assert_int_equal(corrupt_and_repair(corrupt_flip_wal, "a record is corrupt"), 1);
}

TEST(test_truncated_wal_file_is_repaired)
{
    assert_true(corrupt_and_repair(corrupt_truncate_wal, "the file is truncated") >= PARTITIONS);
}

TEST(test_missing_wal_file_is_repaired)
{
    assert_true(corrupt_and_repair(corrupt_delete_wal, "the file is missing") >= PARTITIONS);
}

/* ---- a majority ---- */

/* Kills all nodes, applies the fault to the first `count`, and starts them. */
static void lose_majority(struct scenario *s, unsigned count, bool (*fault)(const char *path))
{
    char path[CORRUPTION_PATH_MAX];
    local_stop(&s->cluster, true, TIMEOUT_MS);
    for (unsigned node = 1; node <= NODES; node++) {
        if (node <= count) {
            corrupt_wal(s, node, fault, path);
        }
        scenario_start_node(s, node);
    }
}

static int64_t produce_one(struct scenario *s, const char *topic)
{
    struct flotilla_producer *producer;
    int64_t offset;
    assert_int_equal(flotilla_producer_create(&producer, s->client, NULL, NULL, NULL, NULL, 0), 0);
    assert_int_equal(flotilla_produce_sync(producer, topic, 0,
                                           &FLOTILLA_NEW_RECORD(.value = "value", .value_size = 5), &offset,
                                           NULL, 0),
                     0);
    flotilla_producer_destroy(producer);
    return offset;
}

/* The third node cannot know that it has everything that the other two had committed. */
TEST(test_majority_with_wal_loss_is_repaired_from_the_last_copy)
{
    struct scenario *s = start_filled();
    lose_majority(s, NODES - 1, corrupt_delete_wal);
    scenario_wait_settled(s);
    scenario_audit(s);
    assert_true(produce_one(s, s->topic) > UINT32_MAX);
    scenario_end(s);
}

TEST(test_wal_loss_on_all_nodes_waits_until_it_is_accepted)
{
    struct scenario *s = start_filled();
    cli_sleep_ms(DURABLE_INDEX_LAG_MS);
    lose_majority(s, NODES, corrupt_delete_wal);
    for (unsigned node = 1; node <= NODES; node++) {
        scenario_wait_log(s, node, 0, "group=logged/0 index=1 offset=0 peer=");
    }
    assert_false(local_wait_ready(&s->cluster, 1000));
    wait_until(accept_losses, s, TIMEOUT_MS, "the partitions are online after the losses are accepted");
    scenario_wait_settled(s);
    assert_true(produce_one(s, s->topic) > UINT32_MAX);
    scenario_end(s);
}

static bool lists_loss_of_idle_partition(void *scenario)
{
    struct scenario *s = scenario;
    char tool[CORRUPTION_PATH_MAX], command[2 * CORRUPTION_PATH_MAX];
    local_program("flotilla", tool, sizeof(tool));
    snprintf(command, sizeof(command), "'%s' cluster losses --bootstrap %s | grep -q logged/1", tool,
             s->bootstrap);
    return system(command) == 0;
}

/* No journal knows the lost frame, so no log has a hole, and any partition may have had records in it. */
TEST(test_last_frame_lost_on_all_nodes_waits_until_it_is_accepted)
{
    struct scenario *s = start_filled();
    cli_sleep_ms(DURABLE_INDEX_LAG_MS);
    produce_one(s, s->topic);
    lose_majority(s, NODES, corrupt_cut_last_frame);
    wait_until(lists_loss_of_idle_partition, s, TIMEOUT_MS, "the loss is recorded");
    assert_false(local_wait_ready(&s->cluster, 1000));

    wait_until(accept_losses, s, TIMEOUT_MS, "the partitions are online after the losses are accepted");
    scenario_wait_settled(s);
    assert_true(produce_one(s, s->topic) > UINT32_MAX);
    scenario_end(s);
}

/* ---- a torn write while a node stays away ---- */

enum { OPTION_SIZE = 64 };

struct awaited_problem {
    struct local_node *node;
    const char *text;
};

static bool reports_problem(void *data)
{
    const struct awaited_problem *p = data;
    int status = 0;
    char *body = scrape(p->node, NULL, "/readyz", &status);
    bool reports = status == 503 && body != NULL && strstr(body, p->text) != NULL;
    free(body);
    return reports;
}

/* Copies the option of the command `flotillad OPTION` that the status advises for doubtful_write. */
static void read_advised_option(const struct local_node *node, char option[OPTION_SIZE])
{
    char *status = scrape(node, NULL, "/v1/cluster", NULL);
    assert_non_null(status);
    const char *problem = strstr(status, "\"doubtful_write\"");
    assert_non_null(problem);
    assert_int_equal(sscanf(problem, "%*[^`}]`flotillad %63[^`]", option), 1);
    free(status);
}

static void tear_last_write(const struct replica_files *files)
{
    char path[CORRUPTION_PATH_MAX];
    struct bytes content;
    replica_files_path(files, files->count - 1, ".log", path);
    assert_true(corruption_read(path, &content));
    memset(bytes_extend(&content, 200), 0xab, 200);
    assert_true(corruption_write(path, &content));
    bytes_close(&content);
}

/* Follows the advice of doubtful_write. Node 1 stays down, and node 2 has a torn write in the metadata log or
 * in the partition. Returns the next offset of another topic. */
static int64_t drop_doubtful_write(bool is_in_metadata, const char *problem, const char *cost)
{
    struct scenario *s = scenario_start("logged", 1, RECORDS, RECORDS);
    struct awaited_problem waiting = {&s->cluster.nodes[1], problem};
    char data[CORRUPTION_PATH_MAX];
    struct replica_files files;
    assert_int_equal(
        flotilla_topic_create(s->client, &FLOTILLA_TOPIC(.name = "other", .partitions = 1, .replicas = NODES),
                              TIMEOUT_MS, NULL, 0),
        0);
    scenario_verify(s);
    scenario_wait_settled(s);

    /* Node 2 stops last, so that node 3 has no entry of a later term, which would settle the doubt. */
    scenario_stop_node(s, 1);
    assert_int_equal(produce_one(s, "other"), 0);
    cli_sleep_ms(DURABLE_INDEX_LAG_MS);
    scenario_kill(s, 3);
    scenario_stop_node(s, 2);
    scenario_data_path(s, 2, "", data);
    assert_true(is_in_metadata ? replica_files_find_group(data, 0, &files)
                               : replica_files_find(data, &files));
    tear_last_write(&files);

    scenario_start_node(s, 3);
    for (int start = 0; start < 2; start++) {
        char option[OPTION_SIZE], confirmed[2 * OPTION_SIZE];
        scenario_start_node(s, 2);
        wait_until(reports_problem, &waiting, TIMEOUT_MS, problem);
        read_advised_option(waiting.node, option);
        scenario_stop_node(s, 2);

        /* The first run changes nothing, and names the option of the second. */
        snprintf(confirmed, sizeof confirmed, "%s=yes", option);
        scenario_repair(s, 2, start == 0 ? option : confirmed, cost);
        assert_true(scenario_log_has(s, 2, 0, confirmed));
    }

    scenario_start_node(s, 2);
    scenario_wait_endpoint(s, 2, "/readyz");
    assert_true(produce_one(s, s->topic) > UINT32_MAX);
    int64_t other_offset = produce_one(s, "other");
    scenario_restart_node(s, 1);
    scenario_end(s);
    return other_offset;
}

TEST(test_dropping_a_doubtful_write_affects_only_its_partition)
{
    assert_int_equal(drop_doubtful_write(false,
                                         "1 replica waits for node 1, which may have the last write before "
                                         "the crash: logged/0",
                                         "No other partition is affected"),
                     1);
}

TEST(test_dropping_a_doubtful_write_of_the_metadata_restores_the_controller)
{
    drop_doubtful_write(true, "before the crash: the metadata", "The metadata is among them");
}

/* ---- a partition's only replica ---- */

/* Creates the topic "sole", whose records are the last ones in the WAL. Returns its node. */
static unsigned fill_sole_replica(struct scenario *s)
{
    const struct flotilla_topic_info *info;
    assert_int_equal(flotilla_topic_create(s->client,
                                           &FLOTILLA_TOPIC(.name = "sole", .partitions = 1, .replicas = 1),
                                           TIMEOUT_MS, NULL, 0),
                     0);
    for (int64_t offset = 0; offset < SOLE_RECORDS; offset++) {
        assert_int_equal(produce_one(s, "sole"), offset);
    }
    assert_int_equal(flotilla_topic_describe(s->client, "sole", TIMEOUT_MS, &info, NULL, 0), 0);
    unsigned node = info->partitions[0]->replicas[0];
    flotilla_result_free(info);
    return node;
}

static bool reports_tail_loss(void *scenario)
{
    struct scenario *s = scenario;
    char tool[CORRUPTION_PATH_MAX], command[2 * CORRUPTION_PATH_MAX];
    local_program("flotilla", tool, sizeof(tool));
    snprintf(command, sizeof(command),
             "'%s' cluster status --bootstrap %s | grep -q 'sole/0 lacks its records'", tool, s->bootstrap);
    return system(command) == 0;
}

/* The loss must outlast a restart, and stop only its own partition. */
static void accept_tail_loss(struct scenario *s, unsigned node)
{
    for (int start = 0; start < 2; start++) {
        long from = scenario_log_size(s, node);
        scenario_start_node(s, node);
        scenario_wait_log(s, node, from, "peer=0 msg=\"no replica has");
        wait_until(reports_tail_loss, s, TIMEOUT_MS, "the status reports the loss");
        assert_false(local_wait_ready(&s->cluster, 1000));
        scenario_audit(s);
        if (start == 0)
            scenario_kill(s, node);
    }
    assert_int_equal(count_in_log(s, node, "giving up entries"), 0);

    wait_until(accept_losses, s, TIMEOUT_MS, "the partition is online after the loss is accepted");
    assert_true(produce_one(s, "sole") > UINT32_MAX);
}

TEST(test_only_replica_with_missing_wal_file_waits_for_the_operator)
{
    struct scenario *s = start_filled();
    char path[CORRUPTION_PATH_MAX];
    unsigned node = fill_sole_replica(s);
    scenario_kill(s, node);
    corrupt_wal(s, node, corrupt_delete_wal, path);
    accept_tail_loss(s, node);
    scenario_wait_log(s, node, 0, "group=sole/0 end_offset=0 next_offset=");
    scenario_end(s);
}

/* Removes the unused end of the file, which might have had further frames. */
static bool truncate_last_page(const char *path)
{
    struct stat file;
    return stat(path, &file) == 0 && truncate(path, file.st_size - 4096) == 0;
}

TEST(test_only_replica_with_unknown_end_of_wal_keeps_its_records)
{
    struct scenario *s = start_filled();
    char path[CORRUPTION_PATH_MAX];
    unsigned node = fill_sole_replica(s);
    scenario_kill(s, node);
    corrupt_wal(s, node, truncate_last_page, path);
    accept_tail_loss(s, node);
    scenario_wait_log(s, node, 0, "group=sole/0 end_offset=10 next_offset=");
    scenario_end(s);
}

/* Flips a bit in the third record of "sole". */
static bool flip_third_value(const char *path)
{
    struct bytes content;
    assert_true(corruption_read(path, &content));
    const unsigned char *at = content.data;
    for (int i = 0; i < 3; i++) {
        at = memmem(at + 1, content.size - (size_t)(at + 1 - content.data), "value", 5);
        assert_non_null(at);
    }
    uint64_t position = (uint64_t)(at - content.data);
    bytes_close(&content);
    return corruption_flip(path, position);
}

TEST(test_only_replica_with_corrupt_wal_record_loses_only_that_record)
{
    struct scenario *s = start_filled();
    char path[CORRUPTION_PATH_MAX];
    unsigned node = fill_sole_replica(s);
    scenario_kill(s, node);
    corrupt_wal(s, node, flip_third_value, path);
    for (int start = 0; start < 2; start++) {
        long from = scenario_log_size(s, node);
        scenario_start_node(s, node);
        scenario_wait_log(s, node, from, "group=sole/0 index=5 offset=2 peer=0 msg=\"no replica has");
        scenario_audit(s); /* The other topic is not affected. */
        if (start == 0)
            scenario_kill(s, node);
    }
    assert_int_equal(count_in_log(s, node, "giving up entries"), 0);
    wait_until(accept_losses, s, TIMEOUT_MS, "the partitions are online after the loss is accepted");
    scenario_wait_log(s, node, 0, "group=sole/0 index=5 end_index=6 offset=2 end_offset=3 msg=\"giving up");
    assert_int_equal(produce_one(s, "sole"), SOLE_RECORDS);
    scenario_end(s);
}

TEST(test_only_replica_continues_if_wal_corruption_hits_another_replica)
{
    struct scenario *s = start_filled();
    char path[CORRUPTION_PATH_MAX];
    unsigned node = fill_sole_replica(s);
    scenario_kill(s, node);
    corrupt_wal(s, node, corrupt_flip_wal, path);
    scenario_restart_node(s, node);
    assert_int_equal(produce_one(s, "sole"), SOLE_RECORDS);
    scenario_end(s);
}

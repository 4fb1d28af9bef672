/* Tests corruption of a snapshot reference, the journal record that holds a replica's state and its log
 * position. The node must log the problem, be repaired, and then serve every record as the leader. */
#include "tests/cluster/support/disk_faults.h"

#include "node/storage/journal/journal_format.h"
#include "proto/schema/storage.pb-c.h"
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum {
    PARTITION_GROUP = 0x11,
    RATE = 3000,
    LOG_BYTES_MIN = 100000 /* Minimum log size at the second snapshot. */
};

/* ---- locating the snapshot references ---- */

struct file_range {
    size_t at, size;
};

struct journal_file {
    char path[CORRUPTION_PATH_MAX], copy_path[CORRUPTION_PATH_MAX];
    struct bytes content; /* File content up to the end of the last valid frame. */
    struct journal_header header;
    uint64_t last_flush;
    struct file_range newest, previous; /* The partition's last two snapshot references. */
};

static void find_in_frame(struct journal_file *j, struct reader *body)
{
    struct journal_record record;
    while (journal_record_decode(body, &record) == 1) {
        if (record.type == JOURNAL_SNAPSHOT && record.raft_group_id == PARTITION_GROUP) {
            j->previous = j->newest;
            j->newest = (struct file_range){(size_t)(record.payload - j->content.data), record.payload_size};
        }
    }
}

static void journal_read(struct journal_file *j, struct scenario *s, unsigned node)
{
    struct reader body;
    size_t end = JOURNAL_HEADER_SIZE;
    *j = (struct journal_file){.last_flush = 0};
    scenario_data_path(s, node, "journal", j->path);
    scenario_data_path(s, node, "journal.copy", j->copy_path);
    assert_true(corruption_read(j->path, &j->content));
    assert_int_equal(journal_header_decode(j->content.data, j->content.size, &j->header), 0);
    while (journal_frame_decode(j->content.data + end, j->content.size - end, j->header.id, &j->last_flush,
                                &body) == 0) {
        end += JOURNAL_FRAME_HEADER_SIZE + reader_left(&body);
        find_in_frame(j, &body);
    }
    j->content.size = end;
}

struct victim {
    struct scenario *scenario;
    unsigned node;
    struct journal_file journal;
    long log_from;
};

static bool has_two_references(void *data)
{
    struct victim *v = data;
    journal_read(&v->journal, v->scenario, v->node);
    bytes_close(&v->journal.content);
    return v->journal.previous.size > 0;
}

/* Starts a scenario and stops the partition's leader once its journal holds two snapshot references. */
static void victim_stop(struct victim *v)
{
    v->scenario = scenario_start_files("snapshot", SCENARIO_ENDLESS, RATE, false);
    v->node = scenario_preferred_leader(v->scenario);
    wait_until(has_two_references, v, 60000, "two snapshots are in the journal");
    scenario_stop_node(v->scenario, v->node);
    v->log_from = scenario_log_size(v->scenario, v->node);
    journal_read(&v->journal, v->scenario, v->node);
}

/* Writes the modified content to `copies` copies of the journal and restarts the node. */
static void victim_start(struct victim *v, unsigned copies)
{
    struct journal_file *j = &v->journal;
    assert_true(corruption_write(j->path, &j->content));
    assert_true(copies == 1 || corruption_write(j->copy_path, &j->content));
    bytes_close(&j->content);
    scenario_start_node(v->scenario, v->node);
}

static void victim_wait_log(struct victim *v, const char *text)
{
    scenario_wait_log(v->scenario, v->node, v->log_from, text);
}

static void victim_recovers(struct victim *v)
{
    scenario_wait_settled(v->scenario);
    scenario_wait_leader(v->scenario, v->node);
    scenario_end_load(v->scenario);
    scenario_verify(v->scenario);
    scenario_audit(v->scenario);
    scenario_stop_node(v->scenario, v->node);
    scenario_verify_files(v->scenario, v->node);
    scenario_end(v->scenario);
}

/* ---- corruption on disk ---- */

static void cut(struct journal_file *j)
{
    j->content.size = j->newest.at + j->newest.size / 2;
}

static void flip(struct journal_file *j)
{
    j->content.data[j->newest.at + 1] ^= 1; /* This byte belongs to the snapshot's index. */
}

static void zero(struct journal_file *j)
{
    memset(j->content.data + j->newest.at, 0, j->newest.size);
}

static void swap(struct journal_file *j)
{
    unsigned char *newest = j->content.data + j->newest.at, *previous = j->content.data + j->previous.at;
    for (size_t i = 0; i < j->newest.size && i < j->previous.size; i++) {
        unsigned char byte = newest[i];
        newest[i] = previous[i];
        previous[i] = byte;
    }
}

static void corrupt_on_disk(void (*corrupt_fn)(struct journal_file *j), unsigned copies, const char *message)
{
    struct victim v;
    victim_stop(&v);
    corrupt_fn(&v.journal);
    victim_start(&v, copies);
    victim_wait_log(&v, message);
    victim_wait_log(&v, v.journal.path);
    victim_recovers(&v);
}

TEST(test_corrupt_snapshot_is_restored_from_other_journal_copy)
{
    static void (*const ways[])(struct journal_file *) = {cut, flip, zero, swap};
    for (size_t i = 0; i < sizeof(ways) / sizeof(ways[0]); i++) {
        corrupt_on_disk(ways[i], 1, "from the other copy");
    }
}

TEST(test_previous_snapshot_is_used_if_newest_is_truncated_in_both_copies)
{
    corrupt_on_disk(cut, JOURNAL_COPIES, "journal: discarded a torn tail");
}

/* ---- corruption in memory: both copies contain it, with a valid checksum ---- */

static void zero_index(Flotilla__SnapshotRecord *r)
{
    r->index = 0;
}

static void flip_term(Flotilla__SnapshotRecord *r)
{
    r->term ^= 1024;
}

static void cut_state(Flotilla__SnapshotRecord *r)
{
    r->state.len /= 2;
}

static void append_reference(struct journal_file *j, const Flotilla__SnapshotRecord *record)
{
    struct bytes payload = {0}, body = {0}, frame = {0};
    size_t size = flotilla__snapshot_record__get_packed_size(record);
    flotilla__snapshot_record__pack(record, bytes_extend(&payload, size));
    journal_record_encode(&body, JOURNAL_SNAPSHOT, PARTITION_GROUP, payload.data, payload.size);
    journal_frame_encode(&frame, j->header.id, ++j->last_flush, &body);
    bytes_append(&j->content, frame.data, frame.size);
    bytes_close(&frame);
    bytes_close(&body);
    bytes_close(&payload);
}

static void corrupt_before_checksum(struct victim *v, void (*corrupt_fn)(Flotilla__SnapshotRecord *r))
{
    struct journal_file *j = &v->journal;
    victim_stop(v);
    Flotilla__SnapshotRecord *record =
        flotilla__snapshot_record__unpack(NULL, j->newest.size, j->content.data + j->newest.at);
    assert_non_null(record);
    corrupt_fn(record);
    append_reference(j, record);
    flotilla__snapshot_record__free_unpacked(record, NULL);
    victim_start(v, JOURNAL_COPIES);
}

TEST(test_snapshot_with_zero_index_is_ignored)
{
    struct victim v;
    corrupt_before_checksum(&v, zero_index);
    victim_wait_log(&v, "group=snapshot/0 msg=\"the journal's snapshot record can't be read");
    victim_recovers(&v);
}

/* Checks that the node keeps its log until the operator moves it away as the log message advises, and that
 * the replica is then repaired. */
static void follow_advice(void (*corrupt_fn)(Flotilla__SnapshotRecord *r), const char *reason)
{
    struct victim v;
    struct replica_files files;
    char data[CORRUPTION_PATH_MAX], aside[CORRUPTION_PATH_MAX], advice[2 * CORRUPTION_PATH_MAX];
    corrupt_before_checksum(&v, corrupt_fn);
    victim_wait_log(&v, reason);
    scenario_data_path(v.scenario, v.node, "", data);
    scenario_data_path(v.scenario, v.node, "../aside", aside);
    assert_true(replica_files_find_group(data, PARTITION_GROUP, &files) &&
                replica_files_used_bytes(&files) > LOG_BYTES_MIN);
    snprintf(advice, sizeof(advice), "move %s away", files.directory);
    victim_wait_log(&v, advice);
    assert_int_equal(rename(files.directory, aside), 0);
    victim_wait_log(&v, LOGGED_REPAIR);
    victim_recovers(&v);
}

TEST(test_snapshot_not_matching_log_is_rejected_with_advice)
{
    follow_advice(flip_term, "the log of snapshot/0 does not fit its snapshot");
    follow_advice(cut_state, "snapshot/0: the state in its snapshot can't be read");
}

/* The snapshot reference, the journal's record of a replica's state and of where in the log that stands, is
 * damaged on one node. The node says so, is repaired, and then serves every record as the leader. */
#include "tests/cluster/support/disk_faults.h"

#include "node/storage/journal/journal_format.h"
#include "proto/storage.pb-c.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

enum { PARTITION_GROUP = 0x11, RATE = 3000, LOG_BYTES_LEAST = 100000 /* by the second snapshot */ };

/* ---- finding it ---- */

struct place {
    size_t at, size;
};

struct journal_file {
    char path[DAMAGE_PATH], copy_path[DAMAGE_PATH];
    struct bytes content; /* up to the end of the last valid frame */
    uint64_t last_round;
    struct place newest, previous; /* of the partition's references */
};

static void find_in_frame(struct journal_file *j, struct reader *body)
{
    struct journal_record record;
    while (journal_record_decode(body, &record) == 1) {
        if (record.type == JOURNAL_SNAPSHOT && record.raft_group_id == PARTITION_GROUP) {
            j->previous = j->newest;
            j->newest = (struct place){(size_t)(record.payload - j->content.data), record.payload_size};
        }
    }
}

static void journal_read(struct journal_file *j, struct scene *s, unsigned node)
{
    struct reader body;
    size_t end = JOURNAL_HEADER_SIZE;
    *j = (struct journal_file){.last_round = 0};
    scene_data_path(s, node, "journal", j->path);
    scene_data_path(s, node, "journal.copy", j->copy_path);
    assert_true(damage_read(j->path, &j->content));
    while (journal_frame_decode(j->content.data + end, j->content.size - end, &j->last_round, &body) == 0) {
        end += JOURNAL_FRAME_HEADER_SIZE + reader_left(&body);
        find_in_frame(j, &body);
    }
    j->content.size = end;
}

struct victim {
    struct scene *scene;
    unsigned node;
    struct journal_file journal;
    long log_from;
};

static bool has_two_references(void *data)
{
    struct victim *v = data;
    journal_read(&v->journal, v->scene, v->node);
    bytes_close(&v->journal.content);
    return v->journal.previous.size > 0;
}

/* The partition's leader, stopped under load. */
static void victim_stop(struct victim *v)
{
    v->scene = scene_start_files("snapshot", SCENE_ENDLESS, RATE, false);
    v->node = scene_leader(v->scene, 0);
    wait_until(has_two_references, v, 60000, "two snapshots are in the journal");
    scene_stop_node(v->scene, v->node);
    v->log_from = scene_log_size(v->scene, v->node);
    journal_read(&v->journal, v->scene, v->node);
}

/* With what has been done to the journal's content in so many of its copies. */
static void victim_start(struct victim *v, unsigned copies)
{
    struct journal_file *j = &v->journal;
    assert_true(damage_write(j->path, &j->content));
    assert_true(copies == 1 || damage_write(j->copy_path, &j->content));
    bytes_close(&j->content);
    scene_start_node(v->scene, v->node);
}

static void victim_says(struct victim *v, const char *text)
{
    scene_wait_log(v->scene, v->node, v->log_from, text);
}

static void victim_recovers(struct victim *v)
{
    scene_wait_settled(v->scene);
    scene_wait_leader(v->scene, v->node);
    scene_end_load(v->scene);
    scene_judge(v->scene);
    scene_audit(v->scene);
    scene_stop_node(v->scene, v->node);
    scene_verify(v->scene, v->node);
    scene_end(v->scene);
}

/* ---- on the disk ---- */

static void cut(struct journal_file *j)
{
    j->content.size = j->newest.at + j->newest.size / 2;
}

static void flip(struct journal_file *j)
{
    j->content.data[j->newest.at + 1] ^= 1; /* in its index */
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

static void harm_on_disk(void (*harm)(struct journal_file *j), unsigned copies, const char *says)
{
    struct victim v;
    victim_stop(&v);
    harm(&v.journal);
    victim_start(&v, copies);
    victim_says(&v, says);
    victim_says(&v, v.journal.path);
    victim_recovers(&v);
}

static void the_other_copy_has_it(void **state)
{
    static void (*const ways[])(struct journal_file *) = {cut, flip, zero, swap};
    (void)state;
    for (size_t i = 0; i < sizeof(ways) / sizeof(ways[0]); i++) {
        harm_on_disk(ways[i], 1, "from the other copy");
    }
}

static void cut_off_both_copies_an_earlier_one_serves(void **state)
{
    (void)state;
    harm_on_disk(cut, JOURNAL_COPIES, "journal: discarded a torn tail");
}

/* ---- on its way there: both copies have it, with the right checksum ---- */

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
    journal_frame_encode(&frame, ++j->last_round, &body);
    bytes_append(&j->content, frame.data, frame.size);
    bytes_close(&frame);
    bytes_close(&body);
    bytes_close(&payload);
}

static void harm_before_checksum(struct victim *v, void (*harm)(Flotilla__SnapshotRecord *r))
{
    struct journal_file *j = &v->journal;
    victim_stop(v);
    Flotilla__SnapshotRecord *record =
        flotilla__snapshot_record__unpack(NULL, j->newest.size, j->content.data + j->newest.at);
    assert_non_null(record);
    harm(record);
    append_reference(j, record);
    flotilla__snapshot_record__free_unpacked(record, NULL);
    victim_start(v, JOURNAL_COPIES);
}

static void one_that_refers_to_nothing_is_done_without(void **state)
{
    (void)state;
    struct victim v;
    harm_before_checksum(&v, zero_index);
    victim_says(&v, "group=snapshot/0 msg=\"the journal's snapshot record can't be read");
    victim_recovers(&v);
}

/* Nothing is thrown away until somebody does what the node says. */
static void follow_advice(void (*harm)(Flotilla__SnapshotRecord *r), const char *reason)
{
    struct victim v;
    struct damage_files files;
    char data[DAMAGE_PATH], aside[DAMAGE_PATH], advice[2 * DAMAGE_PATH];
    harm_before_checksum(&v, harm);
    victim_says(&v, reason);
    scene_data_path(v.scene, v.node, "", data);
    scene_data_path(v.scene, v.node, "../aside", aside);
    assert_true(damage_find_group(data, PARTITION_GROUP, &files) && damage_kept(&files) > LOG_BYTES_LEAST);
    snprintf(advice, sizeof(advice), "move %s away", files.directory);
    victim_says(&v, advice);
    assert_int_equal(rename(files.directory, aside), 0);
    victim_says(&v, "replica is repaired");
    victim_recovers(&v);
}

static void one_that_does_not_fit_is_refused_with_advice(void **state)
{
    (void)state;
    follow_advice(flip_term, "the log of snapshot/0 does not fit its snapshot");
    follow_advice(cut_state, "snapshot/0: the state in its snapshot can't be read");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_other_copy_has_it),
        cmocka_unit_test(cut_off_both_copies_an_earlier_one_serves),
        cmocka_unit_test(one_that_refers_to_nothing_is_done_without),
        cmocka_unit_test(one_that_does_not_fit_is_refused_with_advice),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}

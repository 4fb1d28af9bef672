/* Tests that a data directory belongs to one node of one cluster, and to one process at a time. */
#include "node/storage/directory/core_dirs.h"
#include "node/storage/directory/data_dir.h"
#include "node/storage/inspect/inspect.h"
#include "node/storage/journal/journal_format.h"
#include "proto/crc32c.h"
#include "tests/unit/storage/helper_log.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

struct test_dir {
    char path[HELPER_PATH_MAX];
    struct error error;
};

static struct test_dir test_dir_in(struct fixture *f)
{
    struct test_dir p;

    snprintf(p.path, sizeof(p.path), "%.400s/data", f->directory);
    return p;
}

static void file_in(const struct test_dir *p, const char *name, char out[HELPER_PATH_MAX + 32])
{
    snprintf(out, HELPER_PATH_MAX + 32, "%s/%s", p->path, name);
}

static int open_dir(struct fixture *f, struct test_dir *p, uint32_t node, const char *cluster,
                    struct data_dir **dir)
{
    error_clear(&p->error);
    int status = data_dir_open(f->env, p->path, node, cluster, dir, &p->error);
    if (status != 0)
        assert_true(strlen(p->error.message) > 20);
    return status;
}

TEST_FIXTURE(fixture_create, fixture_destroy);

TEST(test_data_dir_of_other_node_or_cluster_is_rejected)
{
    struct fixture *f = *state;
    struct test_dir p = test_dir_in(f);
    struct data_dir *dir;

    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    data_dir_close(dir);
    assert_int_equal(open_dir(f, &p, 3, "blue", &dir), ERR_NODE_MISMATCH);
    assert_non_null(strstr(p.error.message, "node 2"));
    assert_int_equal(open_dir(f, &p, 2, "green", &dir), ERR_CLUSTER_MISMATCH);
    assert_non_null(strstr(p.error.message, "blue"));
    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    data_dir_close(dir);
}

#define LATER_LEVEL "flotilla identity 1\nlevel=1000\nnode=2\ncluster=blue\n"

static void write_identity(const struct test_dir *p, const char *name, const char *lines)
{
    char path[HELPER_PATH_MAX + 32];

    file_in(p, name, path);
    FILE *out = fopen(path, "w");
    fprintf(out, "%scrc=%08x\n", lines, crc32c(0, lines, strlen(lines)));
    assert_int_equal(fclose(out), 0);
}

/* Describes the names, times and contents of all files. */
static void fingerprint(const struct test_dir *p, char out[128])
{
    char command[HELPER_PATH_MAX + 128];

    snprintf(command, sizeof(command), "tar -c --format=gnu -C '%s' . | cksum", p->path);
    FILE *in = popen(command, "r");
    assert_non_null(fgets(out, 128, in));
    assert_int_equal(pclose(in), 0);
}

static void expect_untouched(struct fixture *f, struct test_dir *p, const char *message)
{
    struct data_dir *dir;
    char before[128], after[128];

    fingerprint(p, before);
    assert_int_equal(open_dir(f, p, 2, "blue", &dir), ERR_UNSUPPORTED_VERSION);
    assert_non_null(strstr(p->error.message, message));
    assert_int_equal(data_dir_check(f->env, p->path, 2, "blue", &p->error), ERR_UNSUPPORTED_VERSION);
    fingerprint(p, after);
    assert_string_equal(before, after);
}

static int inspect(struct fixture *f, struct test_dir *p, const char *name)
{
    char path[HELPER_PATH_MAX + 32];
    struct inspect_summary summary;

    file_in(p, name, path);
    return inspect_path(f->env, path, &(struct inspect_callbacks){0}, NULL, &summary, &p->error);
}

TEST(test_data_dir_of_other_version_is_rejected_and_left_untouched)
{
    static const struct {
        const char *lines, *message;
    } cases[] = {
        {LATER_LEVEL, "needs feature level 1000"},
        {LATER_LEVEL "more=1\n", "needs feature level 1000"},
        {"flotilla identity 1\nlevel=1\nnode=2\ncluster=blue\nmore=1\n", "data format of another version"},
        {"flotilla identity 2\nlevel=1\nnode=2\ncluster=blue\n", "data format of another version"},
        {"flotilla-data\nversion=1\nnode=2\ncluster=blue\n", "before 1.0"},
        {"flotilla-data\nversion=10\nnode=0\ncluster=\nformat=23\n", "before 1.0"},
    };
    struct fixture *f = *state;
    struct test_dir p = test_dir_in(f);
    struct identity identity;

    assert_int_equal(mkdir(p.path, 0700), 0);
    for (int has_identity = 0; has_identity < 2; has_identity++) {
        for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
            write_identity(&p, has_identity ? "identity" : "identity.copy", cases[i].lines);
            expect_untouched(f, &p, cases[i].message);
            /* ERR_NOT_FOUND would start a join. */
            assert_int_equal(data_dir_read_identity(f->env, p.path, &identity), ERR_UNSUPPORTED_VERSION);
            assert_int_equal(inspect(f, &p, ""), ERR_UNSUPPORTED_VERSION);
            assert_int_equal(inspect(f, &p, "groups/0/1.log"), ERR_UNSUPPORTED_VERSION);
        }
    }
}

static void on_raised(struct data_dir_level_req *req, int status)
{
    (void)req;
    assert_int_equal(status, 0);
}

TEST(test_raised_level_survives_corrupt_identity)
{
    struct fixture *f = *state;
    struct test_dir p = test_dir_in(f);
    struct data_dir_level_req req = {.level = 1000};
    char path[HELPER_PATH_MAX + 32];
    struct data_dir *dir;

    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    data_dir_raise_feature_level(dir, &req, on_raised);
    RUN_UNTIL(f->env, data_dir_feature_level(dir) == req.level);
    data_dir_close(dir);
    file_in(&p, "identity", path);
    helper_flip(path, 20, 1);
    expect_untouched(f, &p, "needs feature level 1000");
}

TEST(test_later_level_of_further_core_is_found)
{
    struct fixture *f = *state;
    struct test_dir p = test_dir_in(f);
    struct data_dir *dir;

    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    data_dir_close(dir);
    assert_int_equal(
        core_dir_create(f->env, p.path, &(struct identity){.feature_level = 1000, .node_id = 100002}), 0);
    assert_int_equal(core_dirs_check_version(f->env, p.path, &p.error), ERR_UNSUPPORTED_VERSION);
    assert_non_null(strstr(p.error.message, "cores/1 needs feature level 1000"));
}

TEST(test_new_data_dir_is_at_lowest_level_at_once_and_old_copy_is_no_obstacle)
{
    struct fixture *f = *state;
    struct test_dir p = test_dir_in(f);
    struct data_dir *dir;
    struct identity identity;
    char path[HELPER_PATH_MAX + 32];

    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    file_in(&p, "identity", path);
    assert_int_equal(identity_read(f->env, path, &identity), 0);
    assert_int_equal(identity.feature_level, FEATURE_LEVEL_MIN);
    data_dir_close(dir);
    /* A start replaces the copy of an interrupted upgrade. */
    write_identity(&p, "identity.copy", LATER_LEVEL);
    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    data_dir_close(dir);
    assert_int_equal(remove(path), 0);
    assert_int_equal(data_dir_read_identity(f->env, p.path, &identity), 0);
    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    assert_int_equal(data_dir_feature_level(dir), FEATURE_LEVEL_MIN);
    data_dir_close(dir);
}

TEST(test_data_dir_cannot_be_opened_twice)
{
    struct fixture *f = *state;
    struct test_dir p = test_dir_in(f);
    struct data_dir *dir, *second;

    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    assert_int_equal(open_dir(f, &p, 2, "blue", &second), ERR_LOCKED);
    data_dir_close(dir);
    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    data_dir_close(dir);
}

TEST(test_data_dir_with_unrelated_files_is_rejected)
{
    struct fixture *f = *state;
    struct test_dir p = test_dir_in(f);
    char path[HELPER_PATH_MAX + 32];
    struct data_dir *dir;

    mkdir(p.path, 0700);
    file_in(&p, "holiday.jpg", path);
    helper_fill(path, 0, "x", 1);
    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), ERR_EXISTS);
    assert_non_null(strstr(p.error.message, "holiday.jpg"));
    remove(path);
    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    data_dir_close(dir);
}

TEST(test_data_dir_with_corrupt_identity_is_rejected)
{
    struct fixture *f = *state;
    struct test_dir p = test_dir_in(f);
    char path[HELPER_PATH_MAX + 32];
    struct data_dir *dir;

    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    data_dir_close(dir);
    file_in(&p, "identity", path);
    for (uint64_t at = 0; at + 1 < helper_file_size(path); at++) {
        helper_flip(path, at, 1);
        assert_int_equal(open_dir(f, &p, 2, "blue", &dir), ERR_CORRUPT);
        helper_flip(path, at, 1);
    }
    helper_truncate(path, 0);
    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), ERR_CORRUPT);
}

static void write_journal(const struct test_dir *p, uint64_t owner)
{
    char path[HELPER_PATH_MAX + 32];
    struct bytes header;

    file_in(p, "journal", path);
    bytes_init(&header);
    journal_header_encode(&header, (struct journal_header){.first_frame_number = 1, .owner = owner});
    helper_fill(path, 0, header.data, header.size);
    bytes_close(&header);
}

/* The journal header also records the directory's owner. */
TEST(test_lost_identity_file_is_restored_from_journal)
{
    struct fixture *f = *state;
    struct test_dir p = test_dir_in(f);
    char path[HELPER_PATH_MAX + 32];
    struct data_dir *dir;

    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    write_journal(&p, data_dir_owner(dir));
    data_dir_close(dir);
    file_in(&p, "identity", path);
    for (int variant = 0; variant < 4; variant++) {
        if (variant == 0)
            helper_flip(path, 20, 1);
        else if (variant == 3)
            faults_make_unreadable(&f->faults, path, 0);
        else if (variant == 1)
            helper_truncate(path, 0);
        else
            remove(path);
        assert_int_not_equal(open_dir(f, &p, 3, "blue", &dir), 0);
        assert_int_not_equal(open_dir(f, &p, 2, "green", &dir), 0);
        assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
        assert_true(data_dir_has_restored_identity(dir));
        data_dir_close(dir);
        assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
        assert_false(data_dir_has_restored_identity(dir));
        data_dir_close(dir);
    }
}

TEST(test_data_dir_without_identity_or_current_copy_is_rejected_and_left_untouched)
{
    struct fixture *f = *state;
    struct test_dir p = test_dir_in(f);
    char path[HELPER_PATH_MAX + 32];

    assert_int_equal(mkdir(p.path, 0700), 0);
    write_journal(&p, identity_owner(&(struct identity){.node_id = 2, .cluster_id = "blue"}));
    expect_untouched(f, &p, "feature level is unknown");
    file_in(&p, "identity", path);
    helper_fill(path, 0, "x", 1);
    expect_untouched(f, &p, "feature level is unknown");
    write_identity(&p, "identity.copy", LATER_LEVEL);
    expect_untouched(f, &p, "needs feature level 1000");
}

static void note_group(void *data, uint64_t raft_group_id)
{
    *(uint64_t *)data += raft_group_id;
}

TEST(test_data_dir_opens_despite_bit_flip_in_page_cache)
{
    struct fixture *f = *state;
    struct test_dir p = test_dir_in(f);
    struct data_dir *dir;

    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    data_dir_close(dir);
    f->faults.misread = (struct misread){.countdown = 1, .byte = 20};
    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    assert_int_equal(f->faults.misread.countdown, 0);
    data_dir_close(dir);
}

TEST(test_data_dir_lists_replicas_and_requires_their_journal)
{
    struct fixture *f = *state;
    struct test_dir p = test_dir_in(f);
    char path[HELPER_PATH_MAX + 32];
    struct data_dir *dir;
    uint64_t sum = 0;

    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    data_dir_group_path(dir, 0x1234, path, sizeof(path));
    assert_non_null(strstr(path, "/groups/0000000000001234"));
    mkdir(path, 0700);
    data_dir_group_path(dir, 0x10000, path, sizeof(path));
    mkdir(path, 0700);
    file_in(&p, "groups/not a group", path);
    mkdir(path, 0700);
    assert_int_equal(data_dir_each_group(dir, note_group, &sum), 0);
    assert_int_equal(sum, 0x11234);
    data_dir_close(dir);
    /* A directory with replicas but no journal must not open, because the votes would be lost. */
    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), ERR_CORRUPT);
    assert_non_null(strstr(p.error.message, "journal"));
}

/* A new replica has no directory while its entries are only in the WAL. */
TEST(test_data_dir_with_wal_files_requires_its_journal)
{
    struct fixture *f = *state;
    struct test_dir p = test_dir_in(f);
    char path[HELPER_PATH_MAX + 32];
    struct data_dir *dir;

    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    data_dir_close(dir);
    file_in(&p, "wal", path);
    mkdir(path, 0700);
    file_in(&p, "wal/0", path);
    assert_int_equal(fclose(fopen(path, "w")), 0);
    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), ERR_CORRUPT);
    assert_non_null(strstr(p.error.message, "journal"));
}

TEST(test_data_dir_open_rejects_invalid_arguments)
{
    struct fixture *f = *state;
    struct test_dir p = test_dir_in(f);
    struct data_dir *dir;

    assert_int_equal(open_dir(f, &p, 2, "", &dir), ERR_INVALID_ARGUMENT);
    assert_int_equal(open_dir(f, &p, 2, "a\nb", &dir), ERR_INVALID_ARGUMENT);
    p.path[0] = '\0';
    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), ERR_INVALID_ARGUMENT);
}

/* Tests that a data directory belongs to one node of one cluster, and to one process at a time. */
#include "node/storage/data_dir.h"
#include "node/storage/journal/journal_format.h"
#include "node/storage/text_file.h"
#include "tests/unit/storage/helper_log.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

struct test_dir {
    char path[HELPER_PATH_MAX];
    char message[1024];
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
    p->message[0] = '\0';
    int status = data_dir_open(f->env, p->path, node, cluster, dir, p->message, sizeof(p->message));
    if (status != 0)
        assert_true(strlen(p->message) > 20);
    return status;
}

static void test_data_dir_of_other_node_or_cluster_is_rejected(void **state)
{
    struct fixture *f = *state;
    struct test_dir p = test_dir_in(f);
    struct data_dir *dir;

    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    data_dir_close(dir);
    assert_int_equal(open_dir(f, &p, 3, "blue", &dir), ERR_NODE_MISMATCH);
    assert_non_null(strstr(p.message, "node 2"));
    assert_int_equal(open_dir(f, &p, 2, "green", &dir), ERR_CLUSTER_MISMATCH);
    assert_non_null(strstr(p.message, "blue"));
    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    data_dir_close(dir);
}

static void write_identity(struct fixture *f, const struct test_dir *p, const char *name, unsigned level,
                           unsigned format)
{
    char text[128];
    struct bytes lines;

    bytes_init(&lines);
    bytes_append(&lines, text,
                 (size_t)snprintf(text, sizeof(text),
                                  "flotilla-data\nversion=%u\nnode=2\ncluster=blue\nformat=%u\n", level,
                                  format));
    assert_int_equal(text_file_write(f->env, p->path, name, "identity.new", &lines), 0);
    bytes_close(&lines);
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

static void test_data_dir_of_other_version_is_rejected_and_left_untouched(void **state)
{
    static const struct {
        unsigned level, format;
        const char *message;
    } cases[] = {
        {FEATURE_LEVEL_MIN - 1, DATA_FORMAT_VERSION, "needs feature level"},
        {FEATURE_LEVEL_MAX + 1, DATA_FORMAT_VERSION, "needs feature level"},
        {FEATURE_LEVEL_MIN, DATA_FORMAT_VERSION - 1, "has data format"},
        {FEATURE_LEVEL_MIN, DATA_FORMAT_VERSION + 1, "has data format"},
    };
    struct fixture *f = *state;
    struct test_dir p = test_dir_in(f);
    struct data_dir *dir;
    char before[128], after[128];

    assert_int_equal(mkdir(p.path, 0700), 0);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        write_identity(f, &p, "identity", cases[i].level, cases[i].format);
        fingerprint(&p, before);
        assert_int_equal(open_dir(f, &p, 2, "blue", &dir), ERR_UNSUPPORTED_VERSION);
        assert_non_null(strstr(p.message, cases[i].message));
        fingerprint(&p, after);
        assert_string_equal(before, after);
    }
}

static void test_new_data_dir_is_at_lowest_level_at_once_and_old_copy_is_no_obstacle(void **state)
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
    /* A start replaces an outdated copy. */
    write_identity(f, &p, "identity.copy", 1, DATA_FORMAT_VERSION);
    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    data_dir_close(dir);
    assert_int_equal(remove(path), 0);
    assert_int_equal(data_dir_read_identity(f->env, p.path, &identity), 0);
    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    assert_int_equal(data_dir_feature_level(dir), FEATURE_LEVEL_MIN);
    data_dir_close(dir);
}

static void test_data_dir_cannot_be_opened_twice(void **state)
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

static void test_data_dir_with_unrelated_files_is_rejected(void **state)
{
    struct fixture *f = *state;
    struct test_dir p = test_dir_in(f);
    char path[HELPER_PATH_MAX + 32];
    struct data_dir *dir;

    mkdir(p.path, 0700);
    file_in(&p, "holiday.jpg", path);
    helper_fill(path, 0, "x", 1);
    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), ERR_EXISTS);
    assert_non_null(strstr(p.message, "holiday.jpg"));
    remove(path);
    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    data_dir_close(dir);
}

static void test_data_dir_with_corrupt_identity_is_rejected(void **state)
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
    journal_header_encode(&header, 1, owner);
    helper_fill(path, 0, header.data, header.size);
    bytes_close(&header);
}

/* The journal header also records the directory's owner. */
static void test_lost_identity_file_is_restored_from_journal(void **state)
{
    struct fixture *f = *state;
    struct test_dir p = test_dir_in(f);
    char path[HELPER_PATH_MAX + 32];
    struct data_dir *dir;

    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
    write_journal(&p, data_dir_owner(dir));
    data_dir_close(dir);
    file_in(&p, "identity", path);
    for (int variant = 0; variant < 3; variant++) {
        if (variant == 0)
            helper_flip(path, 20, 1);
        else if (variant == 1)
            helper_truncate(path, 0);
        else
            remove(path);
        assert_int_not_equal(open_dir(f, &p, 3, "blue", &dir), 0);
        assert_int_not_equal(open_dir(f, &p, 2, "green", &dir), 0);
        assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
        assert_non_null(strstr(p.message, "identity was corrupt or missing"));
        data_dir_close(dir);
        assert_int_equal(open_dir(f, &p, 2, "blue", &dir), 0);
        assert_string_equal(p.message, "");
        data_dir_close(dir);
    }
}

static void test_data_dir_without_identity_or_current_copy_is_rejected_and_left_untouched(void **state)
{
    static const struct {
        unsigned level; /* 0 stands for a lost copy. */
        unsigned format;
    } copies[] = {{0, 0},
                  {1, DATA_FORMAT_VERSION},
                  {FEATURE_LEVEL_MAX + 1, DATA_FORMAT_VERSION},
                  {FEATURE_LEVEL_MIN, 1000}};
    struct fixture *f = *state;
    struct test_dir p = test_dir_in(f);
    struct data_dir *dir;
    char path[HELPER_PATH_MAX + 32], before[128], after[128];

    assert_int_equal(mkdir(p.path, 0700), 0);
    write_journal(&p, identity_owner(&(struct identity){.node_id = 2, .cluster_id = "blue"}));
    file_in(&p, "identity", path);
    for (size_t i = 0; i < sizeof(copies) / sizeof(copies[0]); i++) {
        if (copies[i].level != 0)
            write_identity(f, &p, "identity.copy", copies[i].level, copies[i].format);
        for (int is_corrupt = 0; is_corrupt < 2; is_corrupt++) {
            if (is_corrupt)
                helper_fill(path, 0, "x", 1);
            fingerprint(&p, before);
            assert_int_equal(open_dir(f, &p, 2, "blue", &dir), ERR_UNSUPPORTED_VERSION);
            assert_non_null(strstr(p.message, "feature level 10"));
            assert_int_equal(data_dir_check(f->env, p.path, 2, "blue", p.message, sizeof(p.message)),
                             ERR_UNSUPPORTED_VERSION);
            fingerprint(&p, after);
            assert_string_equal(before, after);
        }
        assert_int_equal(remove(path), 0);
    }
}

static void note_group(void *data, uint64_t raft_group_id)
{
    *(uint64_t *)data += raft_group_id;
}

static void test_data_dir_opens_despite_bit_flip_in_page_cache(void **state)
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

static void test_data_dir_lists_replicas_and_requires_their_journal(void **state)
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
    assert_non_null(strstr(p.message, "journal"));
}

/* A new replica has no directory while its entries are only in the WAL. */
static void test_data_dir_with_wal_files_requires_its_journal(void **state)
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
    assert_non_null(strstr(p.message, "journal"));
}

static void test_data_dir_open_rejects_invalid_arguments(void **state)
{
    struct fixture *f = *state;
    struct test_dir p = test_dir_in(f);
    struct data_dir *dir;

    assert_int_equal(open_dir(f, &p, 2, "", &dir), ERR_INVALID_ARGUMENT);
    assert_int_equal(open_dir(f, &p, 2, "a\nb", &dir), ERR_INVALID_ARGUMENT);
    p.path[0] = '\0';
    assert_int_equal(open_dir(f, &p, 2, "blue", &dir), ERR_INVALID_ARGUMENT);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, fixture_create, fixture_destroy)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_data_dir_of_other_node_or_cluster_is_rejected),
        TEST(test_data_dir_cannot_be_opened_twice),
        TEST(test_data_dir_of_other_version_is_rejected_and_left_untouched),
        TEST(test_new_data_dir_is_at_lowest_level_at_once_and_old_copy_is_no_obstacle),
        TEST(test_data_dir_with_unrelated_files_is_rejected),
        TEST(test_data_dir_with_corrupt_identity_is_rejected),
        TEST(test_data_dir_opens_despite_bit_flip_in_page_cache),
        TEST(test_lost_identity_file_is_restored_from_journal),
        TEST(test_data_dir_without_identity_or_current_copy_is_rejected_and_left_untouched),
        TEST(test_data_dir_lists_replicas_and_requires_their_journal),
        TEST(test_data_dir_with_wal_files_requires_its_journal),
        TEST(test_data_dir_open_rejects_invalid_arguments),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

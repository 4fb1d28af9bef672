/* Implements the disk faults of disk_faults.h and lists the file corruptions that the tests apply. */
#include "tests/cluster/support/disk_faults.h"

#include "node/storage/wal/wal_format.h"
#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tests/runner/c_test.h"

/* ---- scenarios ---- */

static const char *const small_segments[] = {"segment.bytes", "262144"};
/* The last option is used only if the test asks for scrubbing. */
static const char *const small_caches[] = {"--memory-bytes=64MiB", "--scrub-interval=500ms"};

struct scenario *scenario_start_files(const char *topic, uint64_t count, uint64_t rate, bool scrubbed)
{
    struct scenario_options options = {.topic = topic,
                                       .partitions = 1,
                                       .count = count,
                                       .rate = rate,
                                       .config = small_segments,
                                       .config_count = 1,
                                       .node_options = small_caches,
                                       .node_option_count = scrubbed ? 2 : 1};
    return scenario_start_with(&options);
}

void scenario_data_path(struct scenario *s, unsigned node, const char *file, char *out)
{
    char name[256];
    snprintf(name, sizeof(name), "data%s%s", file[0] != 0 ? "/" : "", file);
    local_node_path(&s->cluster, node, name, out, CORRUPTION_PATH_MAX);
}

void scenario_find_files(struct scenario *s, unsigned node, struct replica_files *files)
{
    char data[CORRUPTION_PATH_MAX];
    scenario_data_path(s, node, "", data);
    assert_true(replica_files_find(data, files));
    assert_true(files->count >= DISK_FAULT_SEGMENTS);
}

void scenario_verify_files(struct scenario *s, unsigned node)
{
    char tool[CORRUPTION_PATH_MAX], data[CORRUPTION_PATH_MAX], command[4 * CORRUPTION_PATH_MAX];
    local_program("flotilla", tool, sizeof(tool));
    scenario_data_path(s, node, "", data);
    snprintf(command, sizeof(command), "%s log verify %s >%s.verify 2>&1", tool, data, data);
    if (system(command) != 0) {
        fail_msg("node %u: see %s.verify", node, data);
    }
}

struct log_tail {
    struct scenario *scenario;
    unsigned node;
    long from;
};

static bool has_patch_or_repair(void *data)
{
    const struct log_tail *t = data;
    return scenario_log_has(t->scenario, t->node, t->from, LOGGED_PATCH) ||
           scenario_log_has(t->scenario, t->node, t->from, LOGGED_REPAIR);
}

void scenario_wait_patch_or_repair(struct scenario *s, unsigned node, long from)
{
    wait_until(has_patch_or_repair, &(struct log_tail){s, node, from}, 60000,
               "the node logs a patch or a repair");
}

/* ---- disks ---- */

void scenario_fill_disk(struct scenario *s, unsigned node)
{
    static const char zeros[65536];
    char path[CORRUPTION_PATH_MAX];
    scenario_data_path(s, node, "ballast", path);
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0644);
    assert_true(fd >= 0);
    while (write(fd, zeros, sizeof(zeros)) > 0) {
    }
    assert_int_equal(errno, ENOSPC);
    close(fd);
}

void scenario_free_disk(struct scenario *s, unsigned node)
{
    char path[CORRUPTION_PATH_MAX];
    scenario_data_path(s, node, "ballast", path);
    assert_int_equal(unlink(path), 0);
}

static void trigger_path(struct scenario *s, const char *suffix, char *out)
{
    snprintf(out, CORRUPTION_PATH_MAX, "%s/fault%s", s->cluster.directory, suffix);
}

void scenario_make_disks_breakable(struct scenario *s)
{
    char library[CORRUPTION_PATH_MAX], trigger[CORRUPTION_PATH_MAX];
    local_program("disk_fault.so", library, sizeof(library));
    assert_int_equal(access(library, R_OK), 0);
    trigger_path(s, "", trigger);
    setenv("LD_PRELOAD", library, 1);
    setenv("DISK_FAULT_TRIGGER", trigger, 1);
    setenv("ASAN_OPTIONS", "verify_asan_link_order=0", 1);
}

void scenario_break_disk(struct scenario *s, const char *how, const char *where)
{
    char trigger[CORRUPTION_PATH_MAX], next[CORRUPTION_PATH_MAX];
    trigger_path(s, "", trigger);
    trigger_path(s, ".new", next);
    FILE *f = fopen(next, "we");
    assert_non_null(f);
    fprintf(f, "%s %s", how, where);
    fclose(f);
    assert_int_equal(rename(next, trigger), 0);
}

void scenario_restore_disk(struct scenario *s)
{
    char trigger[CORRUPTION_PATH_MAX];
    trigger_path(s, "", trigger);
    assert_int_equal(unlink(trigger), 0);
}

/* ---- files ---- */

bool corrupt_flip_sealed(struct replica_files *f)
{
    char path[CORRUPTION_PATH_MAX];
    replica_files_path(f, 1, ".log", path);
    return corruption_flip(path, corruption_used_bytes(path) / 2);
}

bool corrupt_flip_header_of_sealed(struct replica_files *f)
{
    char path[CORRUPTION_PATH_MAX];
    replica_files_path(f, 2, ".log", path);
    return corruption_flip(path, 3);
}

/* Finds the newest segment that contains data. A node that is killed right after a segment roll leaves the
 * last segment empty. */
static void find_active(struct replica_files *f, char *path)
{
    replica_files_path(f, f->count - 1, ".log", path);
    if (corruption_used_bytes(path) == 0 && f->count > 1) {
        replica_files_path(f, f->count - 2, ".log", path);
    }
}

bool corrupt_flip_active(struct replica_files *f)
{
    char path[CORRUPTION_PATH_MAX];
    find_active(f, path);
    return corruption_flip(path, corruption_used_bytes(path) / 2);
}

bool corrupt_truncate_active(struct replica_files *f)
{
    char path[CORRUPTION_PATH_MAX];
    find_active(f, path);
    return corruption_truncate(path, corruption_used_bytes(path) / 2);
}

bool corrupt_truncate_sealed(struct replica_files *f)
{
    char path[CORRUPTION_PATH_MAX];
    replica_files_path(f, 1, ".log", path);
    return corruption_truncate(path, corruption_used_bytes(path) / 2);
}

bool corrupt_zero_active(struct replica_files *f)
{
    char path[CORRUPTION_PATH_MAX];
    find_active(f, path);
    return corruption_zero(path, corruption_used_bytes(path) / 4, 512);
}

bool corrupt_zero_sealed(struct replica_files *f)
{
    char path[CORRUPTION_PATH_MAX];
    replica_files_path(f, 0, ".log", path);
    return corruption_zero(path, corruption_used_bytes(path) / 2, 4096);
}

bool corrupt_swap_sealed(struct replica_files *f)
{
    char a[CORRUPTION_PATH_MAX], b[CORRUPTION_PATH_MAX];
    replica_files_path(f, 0, ".log", a);
    replica_files_path(f, 1, ".log", b);
    return corruption_swap(a, b);
}

bool corrupt_copy_over_sealed(struct replica_files *f)
{
    char a[CORRUPTION_PATH_MAX], b[CORRUPTION_PATH_MAX];
    replica_files_path(f, 2, ".log", a);
    replica_files_path(f, 1, ".log", b);
    return corruption_copy(a, b);
}

bool corrupt_delete_sealed(struct replica_files *f)
{
    char path[CORRUPTION_PATH_MAX];
    replica_files_path(f, 1, ".log", path);
    return unlink(path) == 0;
}

bool corrupt_delete_active(struct replica_files *f)
{
    char path[CORRUPTION_PATH_MAX];
    replica_files_path(f, f->count - 1, ".log", path);
    return unlink(path) == 0;
}

bool corrupt_delete_all(struct replica_files *f)
{
    char path[CORRUPTION_PATH_MAX];
    bool ok = true;
    for (unsigned i = 0; i < f->count; i++) {
        replica_files_path(f, i, ".log", path);
        ok = unlink(path) == 0 && ok;
        replica_files_path(f, i, ".idx", path);
        unlink(path);
    }
    return ok;
}

bool corrupt_delete_indexes(struct replica_files *f)
{
    char path[CORRUPTION_PATH_MAX];
    bool ok = true;
    for (unsigned i = 0; i < f->count; i++) {
        replica_files_path(f, i, ".idx", path);
        ok = unlink(path) == 0 && ok;
    }
    return ok;
}

bool corrupt_flip_indexes(struct replica_files *f)
{
    char path[CORRUPTION_PATH_MAX];
    bool ok = true;
    for (unsigned i = 0; i < f->count; i++) {
        replica_files_path(f, i, ".idx", path);
        ok = corruption_flip(path, corruption_file_size(path) * (i % 4) / 4) && ok;
    }
    return ok;
}

bool corrupt_swap_indexes(struct replica_files *f)
{
    char a[CORRUPTION_PATH_MAX], b[CORRUPTION_PATH_MAX];
    replica_files_path(f, 0, ".idx", a);
    replica_files_path(f, 1, ".idx", b);
    return corruption_swap(a, b);
}

const struct disk_fault disk_faults[DISK_FAULT_COUNT] = {
    {"flip in a sealed segment, after a crash", corrupt_flip_sealed, false, true},
    {"flip in a sealed segment", corrupt_flip_sealed, true, true},
    {"flip in a batch header", corrupt_flip_header_of_sealed, true, true},
    {"flip in the active segment, after a crash", corrupt_flip_active, false, true},
    {"flip in the active segment", corrupt_flip_active, true, true},
    {"active segment truncated", corrupt_truncate_active, true, true},
    {"active segment truncated, after a crash", corrupt_truncate_active, false, true},
    {"sealed segment truncated", corrupt_truncate_sealed, true, true},
    {"active segment zeroed", corrupt_zero_active, true, true},
    {"sealed segment zeroed", corrupt_zero_sealed, false, true},
    {"segments swapped", corrupt_swap_sealed, true, true},
    {"segment overwritten with another", corrupt_copy_over_sealed, true, true},
    {"sealed segment deleted", corrupt_delete_sealed, true, true},
    {"active segment deleted", corrupt_delete_active, false, true},
    {"all segments deleted", corrupt_delete_all, true, true},
    {"indexes deleted", corrupt_delete_indexes, true, false},
    {"indexes corrupted", corrupt_flip_indexes, true, false},
    {"indexes swapped", corrupt_swap_indexes, true, false},
};

/* ---- the WAL ---- */

/* Stores frame `n` of the file in `frame` if it exists. Returns the number of frames, without those that
 * remain from before the file was recycled. The shared file of several cores stands for its first region. */
static unsigned find_frame(const char *path, unsigned n, struct wal_frame *frame)
{
    uint64_t number = strtoull(strrchr(path, '/') + 1, NULL, 10);
    struct bytes content;
    struct wal_frame next;
    unsigned count = 0;
    assert_true(corruption_read(path, &content));
    if (number == 0 && wal_directory_decode(content.data, content.size, &next)) {
        number = next.file;
    }
    for (uint64_t at = 0;
         at < content.size && wal_directory_decode(content.data + at, content.size - at, &next) &&
         next.file == number && next.position == at;
         at = wal_frame_end(&next)) {
        if (count++ == n) {
            *frame = next;
        }
    }
    bytes_close(&content);
    return count;
}

bool scenario_find_wal_file(struct scenario *s, unsigned node, char *out)
{
    char pattern[CORRUPTION_PATH_MAX];
    struct wal_frame frame;
    glob_t files = {0};
    bool found = false;
    scenario_data_path(s, node, "shared.wal", pattern);
    if (access(pattern, F_OK) != 0) {
        scenario_data_path(s, node, "wal/*.wal", pattern);
    }
    for (size_t i = glob(pattern, 0, NULL, &files) == 0 ? files.gl_pathc : 0; i > 0 && !found; i--) {
        snprintf(out, CORRUPTION_PATH_MAX, "%s", files.gl_pathv[i - 1]);
        found = find_frame(out, 0, &frame) > 0;
    }
    globfree(&files);
    return found;
}

static bool find_middle_frame(const char *path, struct wal_frame *frame)
{
    return find_frame(path, find_frame(path, 0, frame) / 2, frame) > 0;
}

bool corrupt_flip_wal(const char *path)
{
    struct wal_frame frame;
    return find_middle_frame(path, &frame) &&
           corruption_flip(path, wal_frame_bytes_position(&frame) + frame.record_bytes / 2);
}

bool corrupt_truncate_wal(const char *path)
{
    struct wal_frame frame;
    return find_middle_frame(path, &frame) && corruption_truncate(path, wal_frame_bytes_position(&frame));
}

bool corrupt_cut_last_frame(const char *path)
{
    struct wal_frame frame;
    unsigned count = find_frame(path, 0, &frame);
    return count > 0 && find_frame(path, count - 1, &frame) > 0 && corruption_truncate(path, frame.position);
}

bool corrupt_delete_wal(const char *path)
{
    return unlink(path) == 0;
}

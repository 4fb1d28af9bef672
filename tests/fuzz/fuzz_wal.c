/* Fuzzes the inspection and the replay of a WAL file. Both must end without a crash, and a second replay must
 * reach the same conclusions as the first.
 *
 * The input is the file. Its first directory provides the state of the journal. */
#include "node/base/assert.h"
#include "node/base/file_format.h"
#include "node/storage/inspect/inspect.h"
#include "node/storage/journal/journal_format.h"
#include "node/storage/wal/wal_replay.h"
#include "proto/crc32c.h"
#include "tests/fuzz/support/scratch.h"
#include <stdio.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The layout of a directory (docs/reference/disk-format.md). */
enum { HEADER_SIZE = 40, COUNT_AT = 4, RECORD_SIZE = 56, SIZE_AT = 48, CRC_AT = 52, CRC_SIZE = 4 };

struct node {
    struct scratch *scratch;
    char directory[128], wal[FORMAT_PATH_MAX], file[FORMAT_PATH_MAX];
    struct data_dir *data_dir;
    struct journal_wal state;
    struct wal_record first; /* Its replica is the only one that the journal has. */
};

static void put_numbers(struct bytes *body, enum journal_record_type type, uint64_t group,
                        const uint64_t *numbers, size_t count)
{
    unsigned char payload[JOURNAL_WAL_SIZE];
    for (size_t i = 0; i < count; i++)
        store_be64(payload + 8 * i, numbers[i]);
    journal_record_encode(body, type, group, payload, 8 * count);
}

static void write_journal(const struct node *n)
{
    const struct journal_wal *w = &n->state;
    const uint64_t state[JOURNAL_WAL_NUMBERS] = {w->id,
                                                 w->file_bytes,
                                                 w->first_file,
                                                 w->end_file,
                                                 w->first_frame,
                                                 0,
                                                 0,
                                                 file_format_of(FILE_WAL).version};
    struct bytes body = {0}, frame = {0}, file = {0};
    put_numbers(&body, JOURNAL_INCARNATION, n->first.raft_group_id, &n->first.incarnation, 1);
    put_numbers(&body, JOURNAL_WAL, 0, state, JOURNAL_WAL_NUMBERS);
    journal_frame_encode(&frame, 1, 1, &body);
    journal_header_encode(&file, (struct journal_header){1, data_dir_owner(n->data_dir), 1});
    bytes_append(&file, frame.data, frame.size);
    scratch_write(n->scratch, "data/journal", file.data, file.size);
    bytes_close(&body);
    bytes_close(&frame);
    bytes_close(&file);
}

static void write_files(struct node *n, const uint8_t *data, size_t size)
{
    struct error error;
    char name[FORMAT_PATH_MAX];
    scratch_path(n->scratch, "data", n->directory, sizeof(n->directory));
    format_path(n->wal, n->directory, "wal");
    wal_file_path(n->file, n->wal, n->state.first_file);
    wal_file_path(name, "data/wal", n->state.first_file);
    ASSERT(data_dir_open(n->scratch->env, n->directory, 1, "fuzz", &n->data_dir, &error) == 0);
    ASSERT(env_dir_create(n->scratch->env, n->wal) == 0);
    scratch_write(n->scratch, name, data, size);
    write_journal(n);
}

static void remove_files(const struct node *n)
{
    char path[FORMAT_PATH_MAX];
    data_dir_group_path(n->data_dir, n->first.raft_group_id, path, sizeof(path));
    (void)env_dir_remove(n->scratch->env, path);
    format_path(path, n->directory, "groups");
    (void)env_dir_remove(n->scratch->env, path);
    (void)env_dir_remove(n->scratch->env, n->wal);
    data_dir_close(n->data_dir);
    ASSERT(env_dir_remove(n->scratch->env, n->directory) == 0);
}

static void on_record(void *data, const struct inspect_batch *batch, const struct record *record)
{
    (void)data, (void)record;
    ASSERT(batch->crc_ok);
}

static void inspect(const struct node *n, const char *path)
{
    static const struct inspect_callbacks callbacks = {.record = on_record};
    struct inspect_summary summary;
    struct error error;
    int status = inspect_path(n->scratch->env, path, &callbacks, NULL, &summary, &error);
    ASSERT(status == 0 || error.message[0] != '\0');
}

static struct wal_replica replay(const struct node *n)
{
    struct wal_replica replica = {.raft_group_id = n->first.raft_group_id,
                                  .incarnation = n->first.incarnation};
    struct wal_replay r = {.scan = {.env = n->scratch->env, .directory = n->wal, .state = n->state},
                           .data_dir = n->data_dir,
                           .replicas = &replica,
                           .replica_count = 1};
    ASSERT(wal_replay_run(&r) == 0 || r.error.message[0] != '\0');
    return replica;
}

static void check(const uint8_t *data, size_t size)
{
    struct node n = {.scratch = scratch_get(),
                     .state = {.file_bytes = size, .first_file = 1, .first_frame = 1}};
    struct wal_frame frame;
    if (wal_directory_decode(data, size, &frame) && frame.record_count > 0) {
        n.state = (struct journal_wal){
            .id = frame.wal_id, .file_bytes = size, .first_file = frame.file, .first_frame = frame.number};
        n.first = wal_directory_record(data, 0);
    }
    n.state.end_file = n.state.first_file + 1;
    write_files(&n, data, size);
    inspect(&n, n.file);
    inspect(&n, n.directory);
    struct wal_replica first = replay(&n), second = replay(&n);
    ASSERT(first.durable_index == second.durable_index && first.end_is_unknown == second.end_is_unknown);
    remove_files(&n);
}

/* Corrects the CRCs of a directory and of the records after it. A fuzzer cannot guess CRCs, and would never
 * reach the code behind the checks. */
static void fix_crcs(uint8_t *directory, size_t size)
{
    uint64_t covered = HEADER_SIZE + (uint64_t)load_be32(directory + COUNT_AT) * RECORD_SIZE;
    uint64_t at = covered + CRC_SIZE;
    if (covered == HEADER_SIZE || at > size)
        return;
    for (uint8_t *record = directory + HEADER_SIZE; record < directory + covered; record += RECORD_SIZE) {
        uint32_t record_size = load_be32(record + SIZE_AT);
        if (at + record_size <= size)
            store_be32(record + CRC_AT, crc32c(0, directory + at, record_size));
        at += record_size;
    }
    store_be32(directory + covered, crc32c(0, directory, (size_t)covered));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes fixed = {0};
    if (size < HEADER_SIZE)
        return 0;
    check(data, size);
    bytes_append(&fixed, data, size);
    for (size_t at = 0; at + HEADER_SIZE <= size; at += WAL_ALIGNMENT)
        fix_crcs(fixed.data + at, size - at);
    check(fixed.data, size);
    bytes_close(&fixed);
    return 0;
}

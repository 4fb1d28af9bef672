/* Implements the file format of the side index. */
#include "node/queue/records/side_file.h"

#include "node/base/file_format.h"
#include "proto/crc32c.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#define SUFFIX           ".side"
#define TEMPORARY_SUFFIX ".side.tmp"

enum {
    RANK_BITS = 64 - SIDE_OFFSET_BITS,
    HEADER_SIZE = 40,
    HOLD_SIZE = 8,
    HAS_HOLD = 1 << 30, /* In the number of marks: `held_until_ms` follows the header. */
    MARK_SIZE = 16,
    ENTRY_SIZE = 28,
    CRC_SIZE = 4,
    BLOCK_SIZE = SIDE_BLOCK_ENTRIES * ENTRY_SIZE + CRC_SIZE,
    SUMMARY_SIZE_MAX = HEADER_SIZE + HOLD_SIZE + SIDE_RUN_MARKS_MAX * MARK_SIZE +
                       SIDE_RUN_ENTRIES_MAX / SIDE_BLOCK_ENTRIES * ENTRY_SIZE + CRC_SIZE,
    NAME_DIGITS = 20,
};

static void format_path(char path[PATH_MAX], const struct side_directory *directory, int64_t first_offset,
                        const char *suffix)
{
    snprintf(path, PATH_MAX, "%s/%0*" PRId64 "%s", directory->path, NAME_DIGITS, first_offset, suffix);
}

/* The summary is the part of the file before the blocks. */
static size_t summary_size(const struct side_run *run, size_t marks, size_t blocks)
{
    const size_t hold_size = run->held_until_ms != 0 ? HOLD_SIZE : 0;
    return HEADER_SIZE + hold_size + marks * MARK_SIZE + blocks * ENTRY_SIZE + CRC_SIZE;
}

static size_t entries_in_block(const struct side_run *run, size_t block)
{
    size_t rest = run->entry_count - block * SIDE_BLOCK_ENTRIES;
    return rest < SIDE_BLOCK_ENTRIES ? rest : SIDE_BLOCK_ENTRIES;
}

/* The checksum includes the block's identity, so it also detects a block of another run or position. */
static uint32_t block_crc(const struct side_directory *directory, const struct side_run *run, size_t block,
                          const void *entries)
{
    uint64_t identity[] = {htobe64(directory->log_id), htobe64((uint64_t)run->first_offset),
                           htobe64((uint64_t)run->end_offset), htobe64(block)};
    return crc32c(crc32c(0, identity, sizeof identity), entries, entries_in_block(run, block) * ENTRY_SIZE);
}

/* ---- writing ---- */

static void put_entries(struct bytes *out, const struct side_entry *entries, size_t count)
{
    unsigned char *at = bytes_extend(out, count * ENTRY_SIZE);
    for (size_t i = 0; i < count; i++, at += ENTRY_SIZE) {
        store_be64(at, (uint64_t)entries[i].due_ms);
        store_be64(at + 8, (uint64_t)entries[i].offset << RANK_BITS | (uint64_t)entries[i].rank);
        store_be32(at + 16, entries[i].position);
        store_be32(at + 20, entries[i].size);
        store_be32(at + 24, entries[i].crc);
    }
}

static void encode(struct bytes *out, const struct side_directory *directory, const struct side_run *run)
{
    size_t blocks = run->block_ends.count;
    bytes_reserve(out, summary_size(run, run->mark_count, blocks) + blocks * BLOCK_SIZE);
    file_signature_put(out, FILE_SIDE_INDEX);
    bytes_put_u64(out, directory->log_id);
    bytes_put_u64(out, (uint64_t)run->first_offset);
    bytes_put_u64(out, (uint64_t)run->end_offset);
    bytes_put_u32(out, (uint32_t)run->mark_count | (run->held_until_ms != 0 ? HAS_HOLD : 0));
    bytes_put_u32(out, (uint32_t)run->entry_count);
    if (run->held_until_ms != 0)
        bytes_put_u64(out, (uint64_t)run->held_until_ms);
    for (size_t i = 0; i < run->mark_count; i++) {
        bytes_put_u64(out, (uint64_t)run->marks[i].offset);
        bytes_put_u64(out, run->marks[i].priorities);
    }
    put_entries(out, run->block_ends.entries, blocks);
    bytes_put_u32(out, crc32c(0, out->data, out->size));
    for (size_t block = 0; block < blocks; block++) {
        size_t start = out->size;
        put_entries(out, run->list.entries + block * SIDE_BLOCK_ENTRIES, entries_in_block(run, block));
        bytes_put_u32(out, block_crc(directory, run, block, out->data + start));
    }
}

int side_file_write(const struct side_directory *directory, const struct side_run *run)
{
    char temporary[PATH_MAX], path[PATH_MAX];
    format_path(temporary, directory, run->first_offset, TEMPORARY_SUFFIX);
    format_path(path, directory, run->first_offset, SUFFIX);
    struct env_file *file;
    int status = env_file_open(directory->env, temporary, ENV_WRITE | ENV_CREATE | ENV_TRUNCATE, &file);
    if (status != 0)
        return status;
    struct bytes out;
    bytes_init(&out);
    encode(&out, directory, run);
    status = env_file_write(file, &(struct env_iovec){out.data, out.size}, 1, 0);
    bytes_close(&out);
    env_file_close(directory->env, file);
    if (status == 0)
        status = env_rename(directory->env, temporary, path);
    if (status != 0)
        env_remove(directory->env, temporary);
    return status;
}

void side_file_remove(const struct side_directory *directory, int64_t first_offset)
{
    char path[PATH_MAX];
    format_path(path, directory, first_offset, SUFFIX);
    env_remove(directory->env, path); /* After a failure, the next start removes the file. */
}

/* ---- reading entries ---- */

/* Appends `count` entries to `list`. Returns false if one of them cannot belong to the run. */
static bool get_entries(const unsigned char *at, size_t count, const struct side_run *run,
                        struct side_list *list)
{
    for (size_t i = 0; i < count; i++, at += ENTRY_SIZE) {
        uint64_t word = load_be64(at + 8);
        int priority = (int)(word % (1 << RANK_BITS)) + MESSAGE_NO_PRIORITY;
        struct side_entry entry = side_entry_of((int64_t)load_be64(at), word >> RANK_BITS, priority);
        entry.position = load_be32(at + 16);
        entry.size = load_be32(at + 20);
        entry.crc = load_be32(at + 24);
        int64_t offset = side_entry_position(entry).offset;
        if (offset < run->first_offset || offset >= run->end_offset || priority > UINT8_MAX)
            return false;
        list->entries[list->count++] = entry;
    }
    return true;
}

int side_reader_open(struct side_reader *r, const struct side_directory *directory,
                     const struct side_run *run)
{
    char path[PATH_MAX];
    format_path(path, directory, run->first_offset, SUFFIX);
    *r = (struct side_reader){.directory = directory, .run = run};
    return env_file_open(directory->env, path, ENV_READ, &r->file);
}

int side_reader_append(struct side_reader *r, size_t block, struct side_list *list)
{
    unsigned char bytes[BLOCK_SIZE];
    size_t count = entries_in_block(r->run, block), size = count * ENTRY_SIZE;
    uint64_t position =
        summary_size(r->run, r->run->mark_count, r->run->block_ends.count) + block * BLOCK_SIZE;
    ssize_t n = env_file_read(r->file, bytes, size + CRC_SIZE, position);
    if (n < 0)
        return (int)n;
    bool is_intact = (size_t)n == size + CRC_SIZE &&
                     load_be32(bytes + size) == block_crc(r->directory, r->run, block, bytes);
    return is_intact && get_entries(bytes, count, r->run, list) ? 0 : ERR_CORRUPT;
}

void side_reader_close(struct side_reader *r)
{
    env_file_close(r->directory->env, r->file);
}

int side_file_read_entries(const struct side_directory *directory, const struct side_run *run,
                           struct side_list *list)
{
    struct side_reader reader;
    int status = side_reader_open(&reader, directory, run);
    if (status != 0)
        return status;
    list->entries = memory_alloc((run->entry_count + 1) * sizeof *list->entries);
    for (size_t block = 0; block < run->block_ends.count && status == 0; block++)
        status = side_reader_append(&reader, block, list);
    side_reader_close(&reader);
    if (status != 0)
        side_list_clear(list);
    return status;
}

/* ---- loading summaries ---- */

/* Fills in a run of which only the first offset is known. Returns false if the summary is invalid. */
static bool decode_summary(const unsigned char *bytes, size_t size, uint64_t log_id, struct side_run *run)
{
    struct reader r;
    reader_init(&r, bytes, size);
    if (file_signature_read(&r, FILE_SIDE_INDEX) != 0 || reader_u64(&r) != log_id ||
        reader_u64(&r) != (uint64_t)run->first_offset)
        return false;
    run->end_offset = (int64_t)reader_u64(&r);
    size_t marks = reader_u32(&r);
    run->entry_count = reader_u32(&r);
    if ((marks & HAS_HOLD) != 0 && (run->held_until_ms = (int64_t)reader_u64(&r)) <= 0)
        return false;
    marks &= ~(size_t)HAS_HOLD;
    size_t blocks = (run->entry_count + SIDE_BLOCK_ENTRIES - 1) / SIDE_BLOCK_ENTRIES;
    size_t crc_position = summary_size(run, marks, blocks) - CRC_SIZE;
    if (run->end_offset <= run->first_offset || marks == 0 || run->entry_count > SIDE_RUN_ENTRIES_MAX ||
        crc_position + CRC_SIZE > size || load_be32(bytes + crc_position) != crc32c(0, bytes, crc_position))
        return false;

    run->marks = memory_alloc(marks * sizeof *run->marks);
    for (; run->mark_count < marks; run->mark_count++) {
        run->marks[run->mark_count].offset = (int64_t)reader_u64(&r);
        run->marks[run->mark_count].priorities = reader_u64(&r);
    }
    if (blocks > 0)
        run->block_ends.entries = memory_alloc(blocks * sizeof(struct side_entry));
    return get_entries(r.at, blocks, run, &run->block_ends);
}

/* Returns NULL if the file cannot be read. */
static struct side_run *load_run(const struct side_directory *directory, int64_t first_offset)
{
    unsigned char bytes[SUMMARY_SIZE_MAX];
    struct side_run *run = side_run_create(first_offset);
    struct side_reader reader;
    if (side_reader_open(&reader, directory, run) == 0) {
        ssize_t size = env_file_read(reader.file, bytes, sizeof bytes, 0);
        side_reader_close(&reader);
        run->is_stored = size > 0 && decode_summary(bytes, (size_t)size, directory->log_id, run);
    }
    if (run->is_stored)
        return run;
    side_run_unref(run);
    return NULL;
}

struct listed_file {
    int64_t first_offset;
    bool is_temporary;
};

static void on_name(void *data, const char *name)
{
    if (strspn(name, "0123456789") != NAME_DIGITS)
        return;
    struct listed_file file = {strtoll(name, NULL, 10), strcmp(name + NAME_DIGITS, TEMPORARY_SUFFIX) == 0};
    if (file.is_temporary || strcmp(name + NAME_DIGITS, SUFFIX) == 0)
        bytes_append(data, &file, sizeof file);
}

size_t side_file_load_all(const struct side_directory *directory, struct side_run ***runs, size_t *count)
{
    struct bytes listing;
    bytes_init(&listing);
    env_dir_list(directory->env, directory->path, on_name, &listing); /* Missing runs are rebuilt. */
    const struct listed_file *files = (const struct listed_file *)listing.data;
    size_t file_count = listing.size / sizeof *files, unreadable = 0;
    *runs = file_count > 0 ? memory_alloc(file_count * sizeof **runs) : NULL;
    *count = 0;
    for (size_t i = 0; i < file_count; i++) {
        struct side_run *run = files[i].is_temporary ? NULL : load_run(directory, files[i].first_offset);
        if (run != NULL) {
            (*runs)[(*count)++] = run;
            continue;
        }
        char path[PATH_MAX];
        format_path(path, directory, files[i].first_offset,
                    files[i].is_temporary ? TEMPORARY_SUFFIX : SUFFIX);
        env_remove(directory->env, path);
        unreadable += !files[i].is_temporary;
    }
    bytes_close(&listing);
    return unreadable;
}

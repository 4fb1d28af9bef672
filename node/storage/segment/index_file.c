/* Implements the scans and searches of an index file. */
#include "node/storage/segment/index_file.h"
#include "proto/util/minmax.h"

static uint64_t record_count(const struct index_file *f)
{
    return (f->size - min_u64(f->size, FORMAT_INDEX_HEADER_SIZE)) / FORMAT_INDEX_RECORD_SIZE;
}

static uint64_t record_position(uint64_t number)
{
    return FORMAT_INDEX_HEADER_SIZE + number * FORMAT_INDEX_RECORD_SIZE;
}

int index_file_open(struct index_file *f, struct env *env, const char *path)
{
    unsigned char bytes[FORMAT_INDEX_HEADER_SIZE];
    int status = env_file_open(env, path, ENV_READ, &f->file);

    if (status != 0)
        return status;
    ssize_t n = env_file_read(f->file, bytes, sizeof(bytes), 0);
    status = n < 0 ? (int)n : format_index_header_decode(bytes, (size_t)n, &f->header);
    if (status == 0)
        status = env_file_size(f->file, &f->size);
    if (status != 0)
        env_file_close(env, f->file);
    return status;
}

int index_file_each(const struct index_file *f, uint64_t first,
                    bool (*each)(void *data, const struct index_record *record, uint64_t end), void *data)
{
    unsigned char chunk[128][FORMAT_INDEX_RECORD_SIZE];
    struct index_record record;

    for (uint64_t number = first; number < record_count(f);) {
        ssize_t n = env_file_read(f->file, chunk, sizeof(chunk), record_position(number));
        if (n < FORMAT_INDEX_RECORD_SIZE)
            return n < 0 ? (int)n : 0;
        for (ssize_t i = 0; i < n / FORMAT_INDEX_RECORD_SIZE; i++, number++)
            if (format_index_record_decode(chunk[i], &f->header, &record) &&
                !each(data, &record, record_position(number + 1)))
                return 0;
    }
    return 0;
}

struct checkpoint_search {
    struct index_record *checkpoint;
    struct segment_aborts *aborts;
    uint64_t end;
};

static bool note_record(void *data, const struct index_record *record, uint64_t end)
{
    struct checkpoint_search *s = data;

    if (record->kind == INDEX_ABORT && record->abort_count == s->aborts->n)
        segment_aborts_add(s->aborts, &record->abort);
    if (record->kind == INDEX_CHECKPOINT) {
        *s->checkpoint = *record;
        s->end = end;
    }
    return true;
}

uint64_t index_file_checkpoint(const struct index_file *f, struct index_record *checkpoint,
                               struct segment_aborts *aborts)
{
    const uint64_t count = record_count(f);

    for (uint64_t n = 1;; n *= 8) {
        struct checkpoint_search s = {checkpoint, aborts, 0};
        int status = index_file_each(f, count - min_u64(n, count), note_record, &s);
        if (status == 0 && s.end != 0 && aborts->n >= checkpoint->abort_count) {
            segment_aborts_truncate(aborts, checkpoint->at.offset);
            return s.end;
        }
        segment_aborts_close(aborts);
        if (status != 0 || n >= count)
            return 0;
    }
}

/* Reads the first valid record in [*number, end), and sets `number` to it. Returns false if there is none. */
static bool read_valid(const struct index_file *f, uint64_t *number, uint64_t end,
                       struct index_record *record)
{
    unsigned char bytes[FORMAT_INDEX_RECORD_SIZE];

    for (; *number < end; ++*number) {
        if (env_file_read(f->file, bytes, sizeof(bytes), record_position(*number)) != (ssize_t)sizeof(bytes))
            return false;
        if (format_index_record_decode(bytes, &f->header, record))
            return true;
    }
    return false;
}

void index_file_narrow(const struct index_file *f, struct index_key key, uint64_t limit,
                       struct index_span *span)
{
    struct index_record record;

    for (uint64_t low = 0, high = record_count(f); low < high;) {
        uint64_t middle = low + (high - low) / 2, found = middle;
        if (!read_valid(f, &found, high, &record) || record.at.position >= limit) {
            high = middle;
        } else if (index_key_follows(key, &record.at)) {
            low = found + 1;
            if (record.at.position > span->from.position)
                span->from = record.at;
        } else {
            high = middle;
            if (record.at.position < span->to.position)
                span->to = record.at;
        }
    }
}

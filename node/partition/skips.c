#include "node/partition/skips.h"

#include "proto/error.h"
#include "proto/util/minmax.h"

int64_t skips_distance(const struct offset_set *skips, int64_t first, int64_t end)
{
    return first < end ? end - first - (int64_t)offset_set_count(skips, first, end) : 0;
}

int64_t skips_move(const struct offset_set *skips, int64_t offset, int64_t distance)
{
    int64_t target = max_i64(skips_distance(skips, 0, offset) + distance, 0);
    OFFSET_SET_FOR_EACH (run, skips, 0, INT64_MAX)
        if (run.first <= target)
            target += run.end - run.first;
    return target;
}

void skips_encode(const struct offset_set *skips, struct bytes *out)
{
    OFFSET_SET_FOR_EACH (run, skips, 0, INT64_MAX) {
        bytes_put_u64(out, (uint64_t)run.first);
        bytes_put_u64(out, (uint64_t)run.end);
    }
}

int skips_decode(struct offset_set *skips, const void *data, size_t size)
{
    struct reader r;
    offset_set_clear(skips);
    if (size == 0)
        return 0;
    for (reader_init(&r, data, size); reader_left(&r) > 0;) {
        int64_t first = (int64_t)reader_u64(&r);
        int64_t end = (int64_t)reader_u64(&r);
        if (r.failed || first < 0 || first >= end)
            return ERR_CORRUPT;
        offset_set_add(skips, first, end);
    }
    return 0;
}

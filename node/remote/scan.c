#include "node/base/assert.h"
#include "node/remote/scan.h"
#include "proto/util/minmax.h"

bool scan_header(const struct remote_scan *s, size_t position, struct batch_header *header)
{
    size_t left = s->batches.size - position;
    if (left == 0)
        return false;
    int status = batch_header_decode(s->batches.data + position, left, left, header);
    ASSERT(status == 0);
    return true;
}

struct batch_match {
    int64_t offset, timestamp_ms; /* Of the first record from `from_offset` on that reaches the target. */
    int64_t greatest_ms;          /* Among the records of the range. */
    bool is_unreadable;
};

static struct batch_match match_records(const struct remote_scan *s, struct decode_job *job, size_t position,
                                        const struct batch_header *h, int64_t target_ms)
{
    struct batch_match m = {-1, -1, -1, false};
    struct batch_reader reader;
    struct record r;
    int result = batch_reader_init(&reader, s->batches.data + position, h->size,
                                   decode_job_limit(job, BATCH_MAX_SIZE));
    decode_job_exceeded(job, result);
    while (result >= 0 && (result = batch_reader_next(&reader, &r)) == 1) {
        if (r.offset < s->from_offset)
            continue;
        if (m.offset < 0 && r.timestamp_ms >= target_ms) {
            m.offset = r.offset;
            m.timestamp_ms = r.timestamp_ms;
        }
        if (r.offset < s->limit_offset && r.timestamp_ms <= h->max_timestamp_ms)
            m.greatest_ms = max_i64(m.greatest_ms, r.timestamp_ms);
    }
    batch_reader_close(&reader);
    m.is_unreadable = result < 0;
    return m;
}

size_t scan_first_batch(const struct remote_scan *s, struct decode_job *job)
{
    struct batch_header h;
    size_t at = 0;
    for (; scan_header(s, at, &h); at += h.size) {
        if (h.record_count == 0)
            continue;
        if (!batch_is_thinned(&h) || h.record_count > s->from_offset - h.base_offset)
            break;
        if (job == NULL)
            return SIZE_MAX;
        struct batch_match m = match_records(s, job, at, &h, INT64_MIN);
        if (m.offset >= 0 || m.is_unreadable)
            break;
    }
    return at;
}

void scan_find_timestamp(struct remote_scan *s, struct decode_job *job, int64_t target_ms)
{
    struct batch_header h;
    s->offset = -1;
    for (size_t at = 0; s->offset < 0 && scan_header(s, at, &h) && h.base_offset < s->limit_offset;
         at += h.size) {
        if (h.record_count == 0 || h.max_timestamp_ms < target_ms)
            continue;
        struct batch_match m = match_records(s, job, at, &h, target_ms);
        bool is_cut = !m.is_unreadable && (h.base_offset < s->from_offset || batch_is_thinned(&h));
        s->offset = m.offset >= 0 || is_cut ? m.offset : max_i64(h.base_offset, s->from_offset);
        s->timestamp_ms = m.offset >= 0 ? m.timestamp_ms : h.max_timestamp_ms;
    }
}

void scan_greatest_timestamp(struct remote_scan *s, struct decode_job *job)
{
    struct batch_header h;
    s->timestamp_ms = -1;
    for (size_t at = 0; !job->needs_more && scan_header(s, at, &h) && h.base_offset < s->limit_offset;
         at += h.size) {
        if (h.record_count == 0 || h.max_timestamp_ms <= s->timestamp_ms)
            continue;
        struct batch_match m = {.greatest_ms = h.max_timestamp_ms};
        if (h.base_offset < s->from_offset || batch_next_offset(&h) > s->limit_offset)
            m = match_records(s, job, at, &h, INT64_MAX);
        s->timestamp_ms = max_i64(s->timestamp_ms, m.is_unreadable ? h.max_timestamp_ms : m.greatest_ms);
    }
}

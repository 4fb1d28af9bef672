/* Fuzzes log recovery with arbitrary segment and index files. After recovery has repaired the files, a second
 * recovery must find the same log end, the same aborted transactions and no corruption.
 *
 * The input consists of the size of the index file (2 bytes, big-endian), the index file, and the segment. */
#include "node/base/assert.h"
#include "node/storage/recovery/recovery.h"
#include "proto/batch.h"
#include "proto/bytes.h"
#include "proto/crc32c.h"
#include "tests/fuzz/support/scratch.h"
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { MAX_BATCH = 64 * 1024, LENGTH_AT = 8, CRC_AT = 17, ATTRIBUTES_AT = 21 };

struct outcome {
    struct log_position end;
    size_t aborts;
    bool corrupt;
};

/* Inspects and repairs the log. Returns false if recovery fails. */
static bool recover(const struct scratch *s, uint64_t durable_index, struct outcome *outcome)
{
    struct recovery r;
    recovery_init(&r, s->env, s->directory, MAX_BATCH, durable_index);
    recovery_inspect(&r);
    *outcome = (struct outcome){.end = r.end, .corrupt = r.report.corrupt};
    LIST_FOR_EACH (node, &r.segments)
        outcome->aborts += LIST_ITEM(node, struct segment, node)->aborts.n;
    if (r.status == 0)
        recovery_repair(&r);
    bool succeeded = r.status == 0;
    recovery_close(&r);
    return succeeded;
}

static void check(const uint8_t *index, size_t index_size, const uint8_t *log, size_t log_size,
                  uint64_t durable_index)
{
    const struct scratch *s = scratch_get();
    struct outcome first, second;
    scratch_clear(s);
    scratch_write(s, "00000000000000000001.log", log, log_size);
    if (index_size > 0)
        scratch_write(s, "00000000000000000001.idx", index, index_size);
    if (!recover(s, durable_index, &first))
        return;
    bool succeeded = recover(s, first.corrupt ? 0 : durable_index, &second);
    ASSERT(succeeded && !second.corrupt && second.aborts == first.aborts);
    ASSERT(second.end.index == first.end.index && second.end.offset == first.end.offset);
}

/* Corrects the CRC of each batch. A fuzzer cannot guess CRCs, and would never reach the code behind the
 * check. */
static void fix_crcs(uint8_t *log, size_t size)
{
    while (size >= BATCH_HEADER_SIZE) {
        size_t batch = (size_t)load_be32(log + LENGTH_AT) + BATCH_LENGTH_OFFSET;
        if (batch < BATCH_HEADER_SIZE || batch > size)
            return;
        store_be32(log + CRC_AT, crc32c(0, log + ATTRIBUTES_AT, batch - ATTRIBUTES_AT));
        log += batch;
        size -= batch;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2)
        return 0;
    size_t index_size = load_be16(data);
    data += 2;
    size -= 2;
    if (index_size > size)
        index_size = 0;
    const uint8_t *log = data + index_size;
    size_t log_size = size - index_size;
    struct bytes fixed;
    check(data, index_size, log, log_size, 0);
    check(data, index_size, log, log_size, 3);
    bytes_init(&fixed);
    bytes_append(&fixed, log, log_size);
    fix_crcs(fixed.data, log_size);
    check(data, index_size, fixed.data, log_size, 3);
    bytes_close(&fixed);
    return 0;
}

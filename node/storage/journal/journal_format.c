/* Encodes and decodes the journal's header, records and frames. */
#include "node/storage/journal/journal_format.h"
#include "node/base/assert.h"
#include "node/base/file_format.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include <string.h>

enum {
    FRAME_NUMBER_AT = 8,
    FRAME_SIZE_AT = 16,
    FRAME_CRC_AT = 20,
    HEADER_CRC_AT = JOURNAL_HEADER_SIZE - 4,
};

const char *const journal_copy_suffix[JOURNAL_COPIES] = {"", ".copy"};

void journal_header_encode(struct bytes *out, struct journal_header header)
{
    size_t from = out->size;

    file_signature_put(out, FILE_JOURNAL);
    bytes_put_u64(out, header.first_frame_number);
    bytes_put_u64(out, header.owner);
    bytes_put_u64(out, header.id);
    bytes_put_u32(out, crc32c(0, out->data + from, HEADER_CRC_AT));
}

int journal_header_decode(const void *data, size_t size, struct journal_header *header)
{
    const unsigned char *p = data;
    struct reader r;

    if (size < JOURNAL_HEADER_SIZE || load_be32(p + HEADER_CRC_AT) != crc32c(0, p, HEADER_CRC_AT))
        return ERR_CORRUPT;
    reader_init(&r, data, HEADER_CRC_AT);
    int status = file_signature_read(&r, FILE_JOURNAL);
    if (status != 0)
        return status;
    header->first_frame_number = reader_u64(&r);
    header->owner = reader_u64(&r);
    header->id = reader_u64(&r);
    return 0;
}

/* ---- records ---- */

void journal_record_encode(struct bytes *out, enum journal_record_type type, uint64_t raft_group_id,
                           const void *payload, size_t payload_size)
{
    bytes_put_u8(out, (uint8_t)type);
    bytes_put_u64(out, raft_group_id);
    bytes_put_u32(out, (uint32_t)payload_size);
    bytes_append(out, payload, payload_size);
}

/* Returns true if this version writes such a record. */
static bool journal_record_is_known(const struct journal_record *record)
{
    const uint64_t *n = record->numbers;
    const size_t size = record->payload_size;

    switch (record->type) {
    case JOURNAL_SNAPSHOT:
        return true;
    case JOURNAL_DELETE:
        return size == 0;
    case JOURNAL_DURABLE_INDEX:
    case JOURNAL_INCARNATION:
    case JOURNAL_SCRUB:
    case JOURNAL_CORRUPTION_TIME:
    case JOURNAL_ERASURE_TIME:
        return size == 8;
    case JOURNAL_HARD_STATE:
    case JOURNAL_FETCHED:
    case JOURNAL_COMMIT:
    case JOURNAL_CUT:
        return size == 16;
    case JOURNAL_HOLDING:
        return size == 16 && n[1] <= 1;
    case JOURNAL_MARK:
        return size == 8 && (n[0] & ~(uint64_t)JOURNAL_MUST_SKIP) <= JOURNAL_MARK_WAL_LOSS;
    case JOURNAL_CORRUPT:
        return size == JOURNAL_CORRUPT_SIZE &&
               n[0] <= (JOURNAL_IS_CORRUPT | JOURNAL_IS_WIPED | JOURNAL_IS_FROZEN);
    case JOURNAL_CLEANING:
        return size == JOURNAL_CLEANING_SIZE && (n[0] | n[1] | n[2]) <= INT64_MAX;
    case JOURNAL_MEMBERS:
        return size == JOURNAL_MEMBERS_SIZE && n[2] <= 1;
    case JOURNAL_DOUBT:
        return size == JOURNAL_DOUBT_SIZE;
    case JOURNAL_WAL:
        return size == JOURNAL_WAL_SIZE && n[6] <= 1 && n[7] == file_format_of(FILE_WAL).version;
    }
    return false;
}

int journal_record_decode(struct reader *r, struct journal_record *record)
{
    if (reader_left(r) == 0)
        return 0;
    *record = (struct journal_record){.type = (enum journal_record_type)reader_u8(r)};
    record->raft_group_id = reader_u64(r);
    record->payload_size = reader_u32(r);
    record->payload = reader_bytes(r, record->payload_size);
    if (r->failed)
        return ERR_CORRUPT;
    for (size_t i = 0; i < record->payload_size / 8 && i < JOURNAL_WAL_NUMBERS; i++)
        record->numbers[i] = load_be64(record->payload + 8 * i);
    return journal_record_is_known(record) ? 1 : ERR_UNSUPPORTED_VERSION;
}

struct journal_wal journal_wal_of(const struct journal_record *record)
{
    const uint64_t *n = record->numbers;

    return (struct journal_wal){n[0], n[1], n[2], n[3], n[4], n[5], n[6] != 0};
}

struct journal_members journal_members_of(const struct journal_record *record)
{
    return (struct journal_members){record->numbers[0], record->numbers[1], record->numbers[2] != 0};
}

void journal_members_encode(unsigned char payload[JOURNAL_MEMBERS_SIZE], struct journal_members members)
{
    store_be64(payload, members.term);
    store_be64(payload + 8, members.index);
    store_be64(payload + 16, members.is_only_voter);
}

/* ---- frames ---- */

static uint32_t frame_crc(const unsigned char *frame, size_t body_size)
{
    return crc32c(crc32c(0, frame, FRAME_CRC_AT), frame + JOURNAL_FRAME_HEADER_SIZE, body_size);
}

void journal_frame_encode(struct bytes *frame, uint64_t id, uint64_t frame_number, const struct bytes *body)
{
    ASSERT(body->size <= UINT32_MAX);
    bytes_clear(frame);
    bytes_put_u64(frame, id);
    bytes_put_u64(frame, frame_number);
    bytes_put_u32(frame, (uint32_t)body->size);
    bytes_put_u32(frame, 0);
    bytes_append(frame, body->data, body->size);
    store_be32(frame->data + FRAME_CRC_AT, frame_crc(frame->data, body->size));
}

int journal_frame_decode(const void *data, size_t size, uint64_t id, uint64_t *frame_number,
                         struct reader *body)
{
    const unsigned char *p = data;

    if (size < JOURNAL_FRAME_HEADER_SIZE || load_be64(p) != id)
        return ERR_CORRUPT;
    size_t body_size = load_be32(p + FRAME_SIZE_AT);
    if (body_size > size - JOURNAL_FRAME_HEADER_SIZE ||
        load_be32(p + FRAME_CRC_AT) != frame_crc(p, body_size))
        return ERR_CORRUPT;
    *frame_number = load_be64(p + FRAME_NUMBER_AT);
    reader_init(body, p + JOURNAL_FRAME_HEADER_SIZE, body_size);
    return 0;
}

int64_t journal_find_frame(const void *data, size_t size, size_t from, uint64_t id, uint64_t frame_number)
{
    const unsigned char *p = data;
    unsigned char start[8];
    struct reader body;
    uint64_t found;

    store_be64(start, id);
    while (from < size) {
        const unsigned char *hit = memmem(p + from, size - from, start, sizeof(start));
        if (hit == NULL)
            return -1;
        from = (size_t)(hit - p);
        if (journal_frame_decode(hit, size - from, id, &found, &body) == 0 && found >= frame_number)
            return (int64_t)from;
        from++;
    }
    return -1;
}

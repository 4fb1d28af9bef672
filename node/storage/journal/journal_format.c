/* Encodes and decodes the journal's header, records and frames. */
#include "node/storage/journal/journal_format.h"
#include "node/base/assert.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include <string.h>

enum {
    HEADER_MAGIC = 0x464c4a4c, /* FLJL */
    FRAME_MAGIC = 0x464c4a52,  /* FLJR */
    FRAME_CRC_AT = 16,
    HEADER_CRC_AT = JOURNAL_HEADER_SIZE - 4,
};

const char *const journal_copy_suffix[JOURNAL_COPIES] = {"", ".copy"};

void journal_header_encode(struct bytes *out, uint64_t first_frame_number, uint64_t owner)
{
    size_t from = out->size;

    bytes_put_u32(out, HEADER_MAGIC);
    bytes_put_u32(out, JOURNAL_VERSION);
    bytes_put_u64(out, first_frame_number);
    bytes_put_u64(out, owner);
    bytes_put_u32(out, 0);
    bytes_put_u32(out, crc32c(0, out->data + from, HEADER_CRC_AT));
}

int journal_header_decode(const void *data, size_t size, struct journal_header *header)
{
    const unsigned char *p = data;

    if (size < JOURNAL_HEADER_SIZE || load_be32(p) != HEADER_MAGIC ||
        load_be32(p + HEADER_CRC_AT) != crc32c(0, p, HEADER_CRC_AT))
        return ERR_CORRUPT;
    if (load_be32(p + 4) != JOURNAL_VERSION)
        return ERR_UNSUPPORTED_VERSION;
    header->first_frame_number = load_be64(p + 8);
    header->owner = load_be64(p + 16);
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

static int journal_record_numbers(struct journal_record *record)
{
    const unsigned char *p = record->payload;

    switch (record->type) {
    case JOURNAL_HARD_STATE:
    case JOURNAL_FETCHED:
    case JOURNAL_COMMIT:
        if (record->payload_size != 16)
            return ERR_CORRUPT;
        record->numbers[0] = load_be64(p);
        record->numbers[1] = load_be64(p + 8);
        return 1;
    case JOURNAL_DURABLE_INDEX:
    case JOURNAL_MARK:
    case JOURNAL_INCARNATION:
    case JOURNAL_SCRUB:
        if (record->payload_size != 8)
            return ERR_CORRUPT;
        record->numbers[0] = load_be64(p);
        return 1;
    case JOURNAL_CORRUPT:
        if (record->payload_size != JOURNAL_CORRUPT_SIZE && record->payload_size != JOURNAL_KNOWN_END_SIZE)
            return ERR_CORRUPT;
        record->numbers[0] = p[0];
        record->numbers[1] = record->payload_size == JOURNAL_KNOWN_END_SIZE ? load_be64(p + 1) : 0;
        record->numbers[2] = record->payload_size == JOURNAL_KNOWN_END_SIZE ? load_be64(p + 9) : 0;
        return 1;
    case JOURNAL_CLEANING:
        if (record->payload_size != JOURNAL_CLEANING_SIZE)
            return ERR_CORRUPT;
        for (unsigned i = 0; i < 3; i++) {
            record->numbers[i] = load_be64(p + 8 * i);
            if (record->numbers[i] > INT64_MAX)
                return ERR_CORRUPT;
        }
        return 1;
    case JOURNAL_MEMBERS:
        if (record->payload_size != JOURNAL_MEMBERS_SIZE)
            return ERR_CORRUPT;
        for (unsigned i = 0; i < 3; i++)
            record->numbers[i] = load_be64(p + 8 * i);
        return 1;
    case JOURNAL_WAL:
        if (record->payload_size != JOURNAL_WAL_SIZE)
            return ERR_CORRUPT;
        for (unsigned i = 0; i < JOURNAL_WAL_NUMBERS; i++)
            record->numbers[i] = load_be64(p + 8 * i);
        return 1;
    case JOURNAL_SNAPSHOT:
    case JOURNAL_DELETE:
        return 1;
    }
    return ERR_CORRUPT;
}

int journal_record_decode(struct reader *r, struct journal_record *record)
{
    if (reader_left(r) == 0)
        return 0;
    *record = (struct journal_record){.type = (enum journal_record_type)reader_u8(r)};
    record->raft_group_id = reader_u64(r);
    record->payload_size = reader_u32(r);
    record->payload = reader_bytes(r, record->payload_size);
    return r->failed ? ERR_CORRUPT : journal_record_numbers(record);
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

void journal_frame_encode(struct bytes *frame, uint64_t frame_number, const struct bytes *body)
{
    ASSERT(body->size <= UINT32_MAX);
    bytes_clear(frame);
    bytes_put_u32(frame, FRAME_MAGIC);
    bytes_put_u32(frame, (uint32_t)body->size);
    bytes_put_u64(frame, frame_number);
    bytes_put_u32(frame, 0);
    bytes_append(frame, body->data, body->size);
    store_be32(frame->data + FRAME_CRC_AT, frame_crc(frame->data, body->size));
}

int journal_frame_decode(const void *data, size_t size, uint64_t *frame_number, struct reader *body)
{
    const unsigned char *p = data;

    if (size < JOURNAL_FRAME_HEADER_SIZE || load_be32(p) != FRAME_MAGIC)
        return ERR_CORRUPT;
    size_t body_size = load_be32(p + 4);
    if (body_size > size - JOURNAL_FRAME_HEADER_SIZE ||
        load_be32(p + FRAME_CRC_AT) != frame_crc(p, body_size))
        return ERR_CORRUPT;
    *frame_number = load_be64(p + 8);
    reader_init(body, p + JOURNAL_FRAME_HEADER_SIZE, body_size);
    return 0;
}

int64_t journal_find_frame(const void *data, size_t size, size_t from, uint64_t frame_number)
{
    const unsigned char *p = data;
    unsigned char magic[4];
    struct reader body;
    uint64_t found;

    store_be32(magic, FRAME_MAGIC);
    while (from < size) {
        const unsigned char *hit = memmem(p + from, size - from, magic, sizeof(magic));
        if (hit == NULL)
            return -1;
        from = (size_t)(hit - p);
        if (journal_frame_decode(hit, size - from, &found, &body) == 0 && found >= frame_number)
            return (int64_t)from;
        from++;
    }
    return -1;
}

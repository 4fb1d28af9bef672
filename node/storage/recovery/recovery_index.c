/* Checks a segment file against the fingerprint in its finalized index. The file may have been replaced or
 * corrupted since, and another partition's file could have matching offsets and terms and valid checksums. */
#include "node/storage/recovery/recovery.h"
#include "proto/util/memory.h"
#include <stdlib.h>

bool recovery_read_header(const struct recovery *r, struct env_file *file, uint64_t position,
                          struct batch_header *header)
{
    unsigned char bytes[BATCH_HEADER_SIZE];

    return env_file_read(file, bytes, sizeof(bytes), position) == (ssize_t)sizeof(bytes) &&
           batch_header_decode(bytes, sizeof(bytes), r->max_batch_bytes, header) == 0;
}

static bool is_intact(struct env_file *file, uint64_t position, const struct batch_header *header)
{
    unsigned char *bytes = memory_alloc(header->size);
    bool intact = env_file_read(file, bytes, header->size, position) == (ssize_t)header->size &&
                  batch_crc_ok(bytes, header);

    free(bytes);
    return intact;
}

static enum recovery_match check_batch(const struct recovery *r, struct env_file *file,
                                       const struct segment_fingerprint *fingerprint, uint64_t position)
{
    struct batch_header header;

    if (!recovery_read_header(r, file, position, &header))
        return RECOVERY_CORRUPT;
    if (!format_fingerprint_mismatch(fingerprint, position, header.crc))
        return RECOVERY_MATCHES;
    return is_intact(file, position, &header) ? RECOVERY_FOREIGN : RECOVERY_CORRUPT;
}

enum recovery_match recovery_check_fingerprint(const struct recovery *r, struct env_file *file,
                                               const struct segment_fingerprint *fingerprint)
{
    enum recovery_match match = RECOVERY_MATCHES;

    if (fingerprint->has_first)
        match = check_batch(r, file, fingerprint, 0);
    if (match == RECOVERY_MATCHES && fingerprint->has_last)
        match = check_batch(r, file, fingerprint, fingerprint->last_position);
    return match;
}

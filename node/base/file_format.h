/* The magic number and the version of each kind of file in a data directory
 * (docs/reference/disk-format.md#versions). Segments have neither, because they consist of record batches.
 * All functions may be called on any thread. */
#ifndef BASE_FILE_FORMAT_H
#define BASE_FILE_FORMAT_H

#include "proto/bytes.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include <string.h>

enum file_kind {
    FILE_IDENTITY,
    FILE_ADDRESSES,
    FILE_CORES,
    FILE_REMOTE_LOCATION,
    FILE_RESTORE_STATE,
    FILE_WAL_POINTER,
    FILE_JOURNAL,
    FILE_WAL,
    FILE_INDEX,
    FILE_CLEAN_MARKER,
    FILE_TRACE_INDEX,
    FILE_SIDE_INDEX,
    FILE_SUBJECT_INDEX,
    FILE_ID_INDEX,
    FILE_MESSAGE_HISTORY,
    FILE_KINDS
};

struct file_format {
    const char *magic; /* FILE_MAGIC_SIZE characters, or the first words of a text file. */
    uint32_t version;
    /* True if other data can replace the file. A node then treats one of another version as missing, and
     * otherwise does not start. */
    bool is_derived;
};

struct file_format file_format_of(enum file_kind kind);

/* ---- binary files, whose signature is the magic number and the version (u32) ---- */

enum { FILE_MAGIC_SIZE = 4, FILE_SIGNATURE_SIZE = 8 };

static inline void file_signature_store(unsigned char out[FILE_SIGNATURE_SIZE], enum file_kind kind)
{
    struct file_format format = file_format_of(kind);
    memcpy(out, format.magic, FILE_MAGIC_SIZE);
    store_be32(out + FILE_MAGIC_SIZE, format.version);
}

static inline void file_signature_put(struct bytes *out, enum file_kind kind)
{
    file_signature_store(bytes_extend(out, FILE_SIGNATURE_SIZE), kind);
}

/* Consumes a signature. Returns 0, ERR_CORRUPT for another magic number, or ERR_UNSUPPORTED_VERSION, which
 * only the caller's checksum can distinguish from corruption. */
static inline int file_signature_read(struct reader *r, enum file_kind kind)
{
    struct file_format format = file_format_of(kind);
    const unsigned char *found = reader_bytes(r, FILE_SIGNATURE_SIZE);
    if (found == NULL || memcmp(found, format.magic, FILE_MAGIC_SIZE) != 0)
        return ERR_CORRUPT;
    return load_be32(found + FILE_MAGIC_SIZE) == format.version ? 0 : ERR_UNSUPPORTED_VERSION;
}

/* Returns the CRC of the signature. A file without a header starts its checksums from it. */
static inline uint32_t file_signature_crc(enum file_kind kind)
{
    unsigned char signature[FILE_SIGNATURE_SIZE];
    file_signature_store(signature, kind);
    return crc32c(0, signature, sizeof signature);
}

#endif

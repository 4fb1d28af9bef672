#include "node/coordinator/offsets/offset_commit.h"

bool offsets_metadata_fits(const char *metadata, size_t size)
{
    if (size <= OFFSETS_METADATA_MAX)
        return true;
    if (size > OFFSETS_METADATA_MAX_BYTES)
        return false;
    size_t code_units = 0;
    for (size_t i = 0; i < size; i++) {
        unsigned char byte = (unsigned char)metadata[i];
        if (byte >= 0xf0) /* A four-byte sequence is a surrogate pair in UTF-16. */
            code_units += 2;
        else if ((byte & 0xc0) != 0x80) /* Continuation bytes do not count. */
            code_units++;
    }
    return code_units <= OFFSETS_METADATA_MAX;
}

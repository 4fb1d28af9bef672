/* Adapts ISA-L's iSCSI CRC to the usual CRC-32C conventions. */
#include "proto/crc32c.h"
#include <isa-l/crc.h>

uint32_t crc32c(uint32_t crc, const void *data, size_t size)
{
    /* ISA-L does not invert the CRC state, and its size parameter is an int. */
    enum { STEP = 1 << 30 };
    /* ISA-L's prototype lacks const, but it only reads. */
    unsigned char *at = (unsigned char *)(uintptr_t)data;
    uint32_t state = ~crc;

    while (size > 0) {
        size_t step = size < STEP ? size : STEP;
        state = crc32_iscsi(at, (int)step, state);
        at += step;
        size -= step;
    }
    return ~state;
}

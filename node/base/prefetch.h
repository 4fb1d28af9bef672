/* Hints that load memory into the CPU's cache ahead of its use. They have no other effect, and accept any
 * address, including NULL. */
#ifndef BASE_PREFETCH_H
#define BASE_PREFETCH_H

#include <stddef.h>
#include <stdint.h>

static inline void prefetch(const void *address)
{
    __builtin_prefetch(address);
    __asm__ volatile(""); /* gcc would drop the calls of a function that does nothing but prefetch. */
}

static inline void prefetch_bytes(const void *address, size_t size)
{
    enum { LINE_BYTES = 64 };
    for (uintptr_t at = (uintptr_t)address & -(uintptr_t)LINE_BYTES; at < (uintptr_t)address + size;
         at += LINE_BYTES)
        prefetch((const void *)at);
}

#endif

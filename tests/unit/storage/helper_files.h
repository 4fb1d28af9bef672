/* Helpers that examine and corrupt files directly, bypassing the fixture's env and its injected faults. */
#ifndef UNIT_STORAGE_HELPER_FILES_H
#define UNIT_STORAGE_HELPER_FILES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

uint64_t helper_file_size(const char *path);
bool helper_file_exists(const char *path);
/* Returns the first `size` bytes, which the caller frees. */
unsigned char *helper_content(const char *path, size_t size);
void helper_flip(const char *path, uint64_t position, unsigned char mask);
void helper_fill(const char *path, uint64_t position, const void *data, size_t size);
void helper_truncate(const char *path, uint64_t size);

#endif

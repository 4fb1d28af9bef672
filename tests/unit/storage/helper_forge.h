/* A helper that forges a valid segment with different records. */
#ifndef TESTS_UNIT_STORAGE_HELPER_FORGE_H
#define TESTS_UNIT_STORAGE_HELPER_FORGE_H

/* Changes the records of batch number `from` and all later batches. Sizes, offsets and terms stay the same,
 * and the checksums are recomputed. The result resembles another partition's file or an older copy of this
 * one. */
void helper_forge(const char *path, unsigned from);

#endif

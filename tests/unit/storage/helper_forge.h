/* A helper that forges a valid segment with different records. */
#ifndef TESTS_UNIT_STORAGE_HELPER_FORGE_H
#define TESTS_UNIT_STORAGE_HELPER_FORGE_H

/* Changes the records in the batches from number `from` on, keeping their sizes, offsets and terms and fixing
 * their checksums. The result resembles another partition's file or an older copy of this one. */
void helper_forge(const char *path, unsigned from);

#endif

/* Builds messages and batches for the consensus unit tests. */
#ifndef HELPER_MESSAGE_H
#define HELPER_MESSAGE_H

#include "node/consensus/libraft/heap.h"
#include "node/consensus/wire/message.h"
#include "proto/batch.h"
#include "proto/error.h"

/* Returns a batch of one record, with the given offset and epoch. */
struct slice helper_batch(int64_t base_offset, uint32_t epoch, size_t payload);
/* Returns `n` data entries of one term with consecutive offsets. Free them with heap_batch_destroy. */
struct log_entry *helper_entries(unsigned n, uint64_t term, int64_t first_offset, size_t payload);
/* Encodes and packs the message; `payload` becomes one contiguous slice. */
void helper_pack(const struct message *message, struct bytes *header, struct slice *payload);
/* Unpacks and decodes a message from node 2. Returns 0 or the decoder's error. */
int helper_unpack(const struct bytes *header, const struct slice *payload, struct message *message);

#endif

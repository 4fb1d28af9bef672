/* The native framing (proto/frame.h), which native clients and peers use, on top of the frame reader. */
#ifndef NET_NATIVE_FRAME_H
#define NET_NATIVE_FRAME_H

#include "node/net/frame_reader.h"
#include "proto/frame.h"

struct frame {
    struct frame_head head;
    /* Has head.header_length bytes, and is valid until the reader is settled or closed. */
    const unsigned char *header;
    struct slice payload;
};

/* The frame_end_fn of this framing. */
ssize_t native_frame_end(const struct frame_reader *reader, const unsigned char *data, size_t available,
                         size_t scanned);
/* Like frame_reader_next, for a reader with native_frame_end. After a result of 1, the caller owns the
 * reference of the payload. */
int native_frame_next(struct frame_reader *reader, struct frame *frame);

#endif

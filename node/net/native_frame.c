/* Finds and decodes native frames in a frame reader. */
#include "node/net/native_frame.h"
#include "node/base/assert.h"
#include "proto/error.h"

ssize_t native_frame_end(const struct frame_reader *reader, const unsigned char *data, size_t available,
                         size_t scanned)
{
    struct frame_head head;
    (void)scanned;
    if (available < FRAME_HEAD_SIZE)
        return 0;
    int rv = frame_head_decode(data, reader->max_frame_size, &head);
    if (rv != 0)
        return rv;
    return head.header_length > reader->max_header_size ? ERR_TOO_LARGE : (ssize_t)frame_size(&head);
}

int native_frame_next(struct frame_reader *reader, struct frame *frame)
{
    unsigned char *data = NULL;
    size_t size = 0;
    int rv = frame_reader_next(reader, &data, &size);
    if (rv != 1)
        return rv;
    rv = frame_head_decode(data, size, &frame->head);
    ASSERT(rv == 0); /* native_frame_end has accepted this head. */
    unsigned char *header = data + FRAME_HEAD_SIZE;
    frame->header = header;
    frame->payload =
        frame_reader_take(reader, header + frame->head.header_length, frame_payload_size(&frame->head));
    return 1;
}

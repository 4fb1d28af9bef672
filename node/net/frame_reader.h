/* The frame reader splits a byte stream into frames, for clients and peers alike. The socket reads directly
 * into reference-counted buffers, so a payload can be passed to the log and to other sockets as a slice. The
 * protocol supplies the function that finds a frame's end, by a length prefix or by a delimiter.
 *
 * A reader is a window of unparsed bytes in one buffer. It gets its buffers in one of two ways:
 *
 *   pooled      For many untrusted, mostly idle connections. All readers of a pool read into one shared
 *               chunk, so an idle reader holds no memory. The start of an incomplete frame moves to a private
 *               buffer, which grows with the bytes received and not with the size announced.
 *   dedicated   For a few busy connections. The reader keeps a private buffer and allocates a large frame's
 *               buffer in one step. It never copies a payload out of the buffer.
 *
 * Invariants: a frame is contiguous in memory; no buffer is allocated for a frame beyond `max_frame_size`;
 * bytes that a slice references are never overwritten; the work is linear in the length of the stream.
 *
 * For each read from the socket, call frame_reader_space, frame_reader_filled, frame_reader_next any number
 * of times, and frame_reader_settle. All functions run on the event loop. */
#ifndef NET_FRAME_READER_H
#define NET_FRAME_READER_H

#include "node/base/buf.h"
#include <stdbool.h>
#include <sys/types.h>

enum {
    /* The largest buffer that a pooled reader allocates for a frame whose size is announced but whose bytes
     * have not arrived. */
    READ_FIRST_GROWTH = 1024 * 1024,
    /* The number of bytes at the start of a stream that identify its protocol. */
    FRAME_SNIFF_SIZE = 8,
};

struct read_pool {
    struct buf *chunk; /* private */
    size_t held_bytes; /* Read-only: the sum of frame_reader_held over the pool's readers. */
};
void read_pool_init(struct read_pool *pool);
void read_pool_close(struct read_pool *pool);

struct frame_reader;

/* Finds the end of the frame that starts at `data`. `available` is the number of bytes received so far, at
 * least one. The first `scanned` bytes were already examined by an earlier call, so a search for a delimiter
 * can skip them. Returns the frame's total size, which may exceed `available`; 0 if more bytes are needed to
 * determine it; or ERR_PROTOCOL or ERR_TOO_LARGE. The reader enforces `max_frame_size` itself. */
typedef ssize_t (*frame_end_fn)(const struct frame_reader *reader, const unsigned char *data,
                                size_t available, size_t scanned);

struct frame_reader {
    frame_end_fn find_end; /* Read-only; see frame_reader_set_framing. */
    /* The owner may change the following two fields between frames, for example after a handshake. */
    size_t max_frame_size;  /* Includes any length prefix or delimiter. */
    size_t max_header_size; /* Enforced by `find_end`, if its frames have a header. */

    /* The remaining fields are private. */
    struct read_pool *pool;
    struct buf *own;         /* The reader's private buffer; NULL if it holds no memory. */
    struct buf *source;      /* The buffer that contains the window: `own` or the pool's chunk. */
    unsigned char *at, *end; /* The window of unparsed bytes. */
    size_t next_size;        /* Size of the frame at `at`; 0 while it is unknown. */
    size_t scanned;          /* See frame_end_fn. */
    size_t last_size;        /* Size of the previous frame; 0 before the first. */
};

/* `pool` must outlive the reader. With NULL, the reader is dedicated. */
void frame_reader_init(struct frame_reader *r, struct read_pool *pool, frame_end_fn find_end,
                       size_t max_frame_size);
/* Discards the unparsed bytes and releases the reader's memory. The reader may be used again. */
void frame_reader_close(struct frame_reader *r);
/* Replaces the function that finds a frame's end. It also applies to the bytes that have arrived already. */
void frame_reader_set_framing(struct frame_reader *r, frame_end_fn find_end);

/* Returns the space, at least one byte, for the next read. */
void frame_reader_space(struct frame_reader *r, unsigned char **into, size_t *size);
/* Reports that `size` bytes were read into that space. */
void frame_reader_filled(struct frame_reader *r, size_t size);
/* Returns 1 and the next frame, which is valid until the next settle or close; 0 if more bytes are needed; or
 * ERR_TOO_LARGE or ERR_PROTOCOL, after which the stream cannot be parsed further. */
int frame_reader_next(struct frame_reader *r, unsigned char **frame, size_t *size);
/* Returns a part of the last frame as a slice that the caller owns. A pooled reader copies a part that is
 * much smaller than its buffer, because a log's tail cache would otherwise keep the whole buffer alive. */
struct slice frame_reader_take(struct frame_reader *r, unsigned char *data, size_t size);
/* Moves the unparsed bytes, which may include complete frames, out of the shared chunk, and makes space for
 * more. Must be called before the next frame_reader_space on any reader of the pool. */
void frame_reader_settle(struct frame_reader *r);
/* Returns the size of the buffer that frame_reader_settle would allocate for an incomplete frame, or 0 if it
 * needs none. Only for pooled readers. */
size_t frame_reader_growth(struct frame_reader *r);
/* Moves the unparsed bytes out of the shared chunk without making space for more. An owner that cannot afford
 * the growth calls it instead of frame_reader_settle, and must settle or close before the next read. */
void frame_reader_park(struct frame_reader *r);

/* Returns the stream's first FRAME_SNIFF_SIZE bytes; NULL before they arrive and after the first frame. */
const void *frame_reader_first(const struct frame_reader *r);
/* Returns true if frame_reader_next would return a frame. */
bool frame_reader_has_frame(struct frame_reader *r);
/* Returns the frame that frame_reader_next would return, or NULL. */
const unsigned char *frame_reader_peek(struct frame_reader *r);
/* Returns the capacity of the reader's own buffer. For a pooled reader it is 0 while no bytes are unparsed.
 */
size_t frame_reader_held(const struct frame_reader *r);

#endif

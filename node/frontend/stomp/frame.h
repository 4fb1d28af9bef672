/* The frames of STOMP 1.0, 1.1 and 1.2: a command, header lines, an empty line, a body and a zero byte.
 *
 * All functions are pure and may be called on any thread. */
#ifndef FRONTEND_STOMP_FRAME_H
#define FRONTEND_STOMP_FRAME_H

#include "proto/queue/message.h"
#include <sys/types.h>

enum {
    STOMP_HEADERS_MAX = 512,
    STOMP_FRAME_MAX = MESSAGE_HEADER_BYTES_MAX + MESSAGE_BODY_MAX,
};

/* Version 1.0 has no escapes, and neither have the frames that open a connection. */
enum stomp_version { STOMP_1_0, STOMP_1_1, STOMP_1_2 };

struct stomp_header {
    const char *name, *value;
};

/* Start with a zeroed struct. The next parse reuses its memory. */
struct stomp_frame {
    const char *command;                            /* Empty for a heartbeat. */
    struct stomp_header headers[STOMP_HEADERS_MAX]; /* Only the first one of each name. */
    size_t header_count;
    const unsigned char *body; /* Points into the input. */
    size_t body_size;

    struct bytes text; /* Private. */
};

/* Returns the size of the frame at `data`, 0 if more bytes are needed to determine it, ERR_PROTOCOL or
 * ERR_TOO_LARGE. An earlier call has returned 0 for the first `scanned` bytes. Line ends between frames are a
 * frame of their own. */
ssize_t stomp_frame_size(const unsigned char *data, size_t available, size_t scanned);
/* Parses a frame of the size that stomp_frame_size has returned. Returns NULL, or why it is malformed. */
const char *stomp_frame_parse(struct stomp_frame *f, const unsigned char *data, size_t size,
                              enum stomp_version version);
void stomp_frame_close(struct stomp_frame *f);
/* Returns the value, or NULL. */
const char *stomp_header(const struct stomp_frame *f, const char *name);
/* Parses a decimal number that is not negative. */
bool stomp_parse_number(const char *text, int64_t *number);

/* Appends a header line. Returns false, and appends nothing, if this version cannot represent it. */
bool stomp_put_header(struct bytes *out, enum stomp_version version, const void *name, size_t name_size,
                      const void *value, size_t value_size);

#endif

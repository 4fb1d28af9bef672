/* Ends one direction of a stream. */
#ifndef ENV_HALF_CLOSE_H
#define ENV_HALF_CLOSE_H

struct env_stream;

/* Makes the peer read the end of the stream after all earlier output, while reading continues here. Call it
 * at most once, when no write is outstanding, and write nothing afterwards. The stream must still be closed.
 * It has no effect on a stream that cannot express it, such as a tunnel. */
void env_stream_half_close(struct env_stream *stream);

#endif

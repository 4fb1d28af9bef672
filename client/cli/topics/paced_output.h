/* Writes records to stdout without blocking in write(2), where a group's member could neither commit nor
 * release a revoked partition. Making stdout nonblocking instead would affect the processes that share it. */
#ifndef CLI_TOPICS_PACED_OUTPUT_H
#define CLI_TOPICS_PACED_OUTPUT_H

#include <stdbool.h>
#include <stdio.h>

/* Holds the text of one record. It starts out zeroed. */
struct paced_output {
    FILE *stream;
    char *text;
    size_t size;
    size_t unwritten; /* The bytes at the end of a text that paced_output_start has accepted. */
};
void paced_output_close(struct paced_output *o);

/* Returns the stream for the text of the next record. Requires that nothing is unwritten. */
FILE *paced_output_format(struct paced_output *o);
/* Returns true if the text fits beside what stdout has buffered, so that it needs no wait. */
bool paced_output_fits_buffer(struct paced_output *o);
/* Returns true once the flushed stdout has space for the text, or has failed. Only a pipe reveals whether it
 * has space for more than PIPE_BUF bytes. */
bool paced_output_await_space(struct paced_output *o, int timeout_ms);
/* Accepts the text after one of the two functions above has returned true. A long one becomes unwritten. */
void paced_output_start(struct paced_output *o);
/* Writes until nothing is unwritten, or stdout has been full for `timeout_ms`. Returns 0 or an errno. */
int paced_output_continue(struct paced_output *o, int timeout_ms);

/* Returns true if a write of PIPE_BUF bytes to stdout would not block. */
bool output_is_ready(int timeout_ms);

#endif

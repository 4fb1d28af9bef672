/* Writes log text to a descriptor whose reader may be stuck, without blocking the node for long. */
#ifndef PROTO_UTIL_LOG_OUTPUT_H
#define PROTO_UTIL_LOG_OUTPUT_H

#include <stdbool.h>
#include <stddef.h>

/* The time to wait for the reader: while the node runs, and for the reason why it ends. */
enum { LOG_WAIT_MS = 100, LOG_FATAL_WAIT_MS = 1000 };

/* Makes standard error non-blocking if it is a pipe or a terminal, without affecting other processes. */
void log_output_init(void);
/* Returns true if `fd` accepts a short write within `wait_ms`. Safe in a signal handler. */
bool log_output_wait(int fd, int wait_ms);
/* Writes the text. Returns false after an error, or if the reader made no progress for `wait_ms`. Safe in a
 * signal handler. */
bool log_output_write(int fd, const char *text, size_t size, int wait_ms);
/* Writes the reason why the process ends to standard error, truncated to 4 KiB. */
void log_output_fatal(const char *format, ...) __attribute__((format(printf, 1, 2)));

#endif

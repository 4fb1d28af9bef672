/* Writes key=value log lines to a file descriptor, and keeps the most recent lines of all levels in a ring
 * buffer for post-mortem dumps:
 *
 *    time=2026-03-01T10:00:00.123Z level=info node=2 group=orders/3 term=7 msg="became leader"
 *
 * There is no global logger, and timestamps come from the owner's clock. A logger is not thread-safe and may
 * only be used on the event loop. */
#ifndef BASE_LOGGER_H
#define BASE_LOGGER_H

#include <stdint.h>

enum log_level { LOG_TRACE, LOG_DEBUG, LOG_INFO, LOG_WARN, LOG_ERROR };

struct logger;

/* Creates a logger. `wall_ms(data)` must return milliseconds since the epoch. The caller keeps ownership of
 * `fd`. */
struct logger *logger_create(int fd, uint32_t node_id, enum log_level level, int64_t (*wall_ms)(void *data),
                             void *data);
void logger_destroy(struct logger *l);
void logger_set_level(struct logger *l, enum log_level level);
enum log_level logger_level(const struct logger *l);
/* Returns the level with this name, such as LOG_INFO for "info", or -1 if the name is unknown. */
int log_level_parse(const char *name);

/* Allows an empty format for lines without fields, such as LOG(l, LOG_INFO, "stopped", ""). */
#pragma GCC diagnostic ignored "-Wformat-zero-length"

/* Writes one line. `fields` is a printf format of `key=value` pairs, or "". For example: LOG(l, LOG_INFO,
 * "became leader", "group=%s term=%llu", name, term). The caller must quote values that contain spaces with
 * logger_quote. If the logger is NULL, the line is discarded. */
void logger_write(struct logger *l, enum log_level level, const char *message, const char *fields, ...)
    __attribute__((format(printf, 4, 5)));
#define LOG(logger, level, message, ...) logger_write((logger), (level), (message), __VA_ARGS__)

/* Writes text as a double-quoted, escaped value into `out` (truncated to fit) and returns `out`. */
char *logger_quote(char *out, unsigned long out_size, const char *text);

/* Writes the most recent lines to `fd`, oldest first. */
void logger_dump_recent(const struct logger *l, int fd);

#endif

/* Formats log lines and maintains the ring buffer of recent lines. */
#include "node/base/logger.h"
#include "node/base/assert.h"
#include "node/base/recent_log.h"
#include "proto/node_id.h"
#include "proto/util/log_output.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum {
    LINE_SIZE = 2048, /* Longer lines are truncated. */
    MESSAGE_SIZE = 512,
    RING_SIZE = 128 * 1024,
};

/* The ring buffer holds lines back to back. A new line overwrites the oldest bytes:
 *
 *    ring: |...newest line\n|est line, first half gone\n|second oldest line\n|... |
 *                            ^ at */
struct logger {
    int fd;
    char origin[32]; /* The value of the field `node`, and the field `core` unless that is 0. */
    enum log_level level;
    int64_t (*wall_ms)(void *data);
    void *data;
    uint64_t dropped; /* Lines that could not be written since the last one that could. */
    time_t date_of;   /* The second that is formatted in `date`. */
    char date[32];
    size_t at;    /* Position in the ring of the next byte to write. */
    bool wrapped; /* True if the bytes from `at` on hold old lines, the first of which is incomplete. */
    char ring[RING_SIZE];
};

static const char *const level_names[] = {"trace", "debug", "info", "warn", "error"};
enum { LEVELS = sizeof(level_names) / sizeof(level_names[0]) };

struct logger *logger_create(int fd, uint32_t node_id, enum log_level level, int64_t (*wall_ms)(void *data),
                             void *data)
{
    struct logger *l = memory_zalloc(sizeof(*l));
    l->fd = fd;
    if (core_of_node(node_id) == 0)
        snprintf(l->origin, sizeof(l->origin), "%u", node_id);
    else
        snprintf(l->origin, sizeof(l->origin), "%u core=%u", host_of_node(node_id), core_of_node(node_id));
    l->level = level;
    l->wall_ms = wall_ms;
    l->data = data;
    assert_register_logger(l);
    return l;
}

void logger_destroy(struct logger *l)
{
    if (l == NULL)
        return;
    assert_unregister_logger(l);
    free(l);
}

void logger_set_level(struct logger *l, enum log_level level)
{
    l->level = level;
}

enum log_level logger_level(const struct logger *l)
{
    return l->level;
}

int log_level_parse(const char *name)
{
    for (int i = 0; i < LEVELS; i++) {
        if (strcmp(name, level_names[i]) == 0)
            return i;
    }
    return -1;
}

/* Writes the escaped form of one byte to `out` and returns its length. Bytes of UTF-8 sequences are not
 * escaped. */
static unsigned long escape(unsigned char c, char out[5])
{
    const char *short_form = NULL;
    switch (c) {
    case '"':
        short_form = "\\\"";
        break;
    case '\\':
        short_form = "\\\\";
        break;
    case '\n':
        short_form = "\\n";
        break;
    case '\r':
        short_form = "\\r";
        break;
    case '\t':
        short_form = "\\t";
        break;
    default:
        if (c < 0x20 || c == 0x7f)
            return (unsigned long)snprintf(out, 5, "\\x%02x", c);
        out[0] = (char)c;
        return 1;
    }
    memcpy(out, short_form, 2);
    return 2;
}

char *logger_quote(char *out, unsigned long out_size, const char *text)
{
    ASSERT(out_size >= 3); /* Two quotes and the terminating NUL must fit. */
    unsigned long at = 0;
    out[at++] = '"';
    for (; *text != '\0'; text++) {
        char escaped[5];
        unsigned long size = escape((unsigned char)*text, escaped);
        if (size > out_size - at - 2)
            break;
        memcpy(out + at, escaped, size);
        at += size;
    }
    out[at++] = '"';
    out[at] = '\0';
    return out;
}

static void ring_append(struct logger *l, const char *line, size_t size)
{
    size_t first = size < RING_SIZE - l->at ? size : RING_SIZE - l->at;
    memcpy(l->ring + l->at, line, first);
    memcpy(l->ring, line + first, size - first);
    l->at += size;
    if (l->at >= RING_SIZE) {
        l->at -= RING_SIZE;
        l->wrapped = true;
    }
}

/* Appends to `line`, truncating if necessary, and returns the new length. One byte is reserved for the
 * newline. */
static size_t __attribute__((format(printf, 3, 0)))
line_append(char line[LINE_SIZE], size_t at, const char *format, va_list args)
{
    size_t space = LINE_SIZE - 1 - at;
    int n = vsnprintf(line + at, space, format, args);
    if (n < 0)
        return at;
    return (size_t)n < space ? at + (size_t)n : LINE_SIZE - 2;
}

static size_t __attribute__((format(printf, 3, 4)))
line_print(char line[LINE_SIZE], size_t at, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    at = line_append(line, at, format, args);
    va_end(args);
    return at;
}

/* Returns the formatted date. It is cached because most lines fall in the same second as the previous
 * line. */
static const char *date_of(struct logger *l, time_t second)
{
    struct tm utc;
    if (second != l->date_of || l->date[0] == '\0') {
        gmtime_r(&second, &utc);
        strftime(l->date, sizeof(l->date), "%Y-%m-%dT%H:%M:%S", &utc);
        l->date_of = second;
    }
    return l->date;
}

static size_t line_begin(struct logger *l, char line[LINE_SIZE], enum log_level level)
{
    int64_t now_ms = l->wall_ms(l->data);
    return line_print(line, 0, "time=%s.%03dZ level=%s node=%s", date_of(l, (time_t)(now_ms / 1000)),
                      (int)(now_ms % 1000), level_names[level], l->origin);
}

/* Replaces line breaks with spaces, so a field value cannot split a log line. */
static void line_flatten(char *from, const char *end)
{
    for (; from < end; from++) {
        if (*from == '\n' || *from == '\r')
            *from = ' ';
    }
}

/* Reports the dropped lines, and returns true on success. It does not wait, so a stuck reader delays the node
 * only once. */
static bool report_dropped(struct logger *l)
{
    char line[LINE_SIZE];
    size_t size = line_begin(l, line, LOG_ERROR);
    size = line_print(line, size, " lines=%" PRIu64 " msg=\"log lines dropped\"\n", l->dropped);
    return log_output_write(l->fd, line, size, 0);
}

void logger_write(struct logger *l, enum log_level level, const char *message, const char *fields, ...)
{
    if (l == NULL)
        return;
    char line[LINE_SIZE];
    char quoted[MESSAGE_SIZE];
    size_t at = line_begin(l, line, level);
    if (fields[0] != '\0') {
        va_list args;
        va_start(args, fields);
        if (at < LINE_SIZE - 2)
            line[at++] = ' ';
        at = line_append(line, at, fields, args);
        va_end(args);
    }
    at = line_print(line, at, " msg=%s", logger_quote(quoted, sizeof(quoted), message));
    line_flatten(line, line + at);
    line[at++] = '\n';
    ring_append(l, line, at);
    if (level < l->level)
        return;
    if (l->dropped > 0 && report_dropped(l))
        l->dropped = 0;
    if (l->dropped > 0 || !log_output_write(l->fd, line, at, LOG_WAIT_MS))
        l->dropped++;
}

void logger_dump_recent(const struct logger *l, int fd)
{
    char heading[64];
    int n = snprintf(heading, sizeof(heading), "--- recent log of node %s ---\n", l->origin);
    if (!log_output_write(fd, heading, (size_t)n, LOG_FATAL_WAIT_MS))
        return;
    if (l->wrapped) {
        const char *old = l->ring + l->at;
        size_t size = RING_SIZE - l->at;
        const char *cut = memchr(old, '\n', size);
        if (cut != NULL) {
            log_output_write(fd, cut + 1, size - (size_t)(cut + 1 - old), LOG_FATAL_WAIT_MS);
        } else { /* The incomplete line continues at the start of the ring. */
            cut = memchr(l->ring, '\n', l->at);
            const char *begin = cut == NULL ? l->ring : cut + 1;
            log_output_write(fd, begin, l->at - (size_t)(begin - l->ring), LOG_FATAL_WAIT_MS);
            return;
        }
    }
    log_output_write(fd, l->ring, l->at, LOG_FATAL_WAIT_MS);
}

/* Edits the lines in place. A truncated line can end inside a quoted value. */
static void remove_details(char *text)
{
    static const char field[] = " detail=\"";
    char *to = text;
    for (const char *from = text; *from != '\0';) {
        bool is_detail = strncmp(from, field, strlen(field)) == 0;
        if (!is_detail && *from != '"') {
            *to++ = *from++;
            continue;
        }
        const char *value = from + (is_detail ? strlen(field) : 1), *end = value;
        while (*end != '"' && *end != '\n')
            end += end[0] == '\\' && end[1] != '\n' ? 2 : 1;
        while (from < (is_detail ? value : end))
            *to++ = *from++;
        *to++ = *end;
        from = end + 1;
    }
    *to = '\0';
}

char *logger_copy_recent(const struct logger *l)
{
    size_t old_size = l->wrapped ? RING_SIZE - l->at : 0;
    char *text = memory_zalloc(old_size + l->at + 1);
    memcpy(text, l->ring + l->at, old_size);
    memcpy(text + old_size, l->ring, l->at);
    const char *first = l->wrapped ? text + strcspn(text, "\n") + 1 : text;
    memmove(text, first, strlen(first) + 1);
    remove_details(text);
    return text;
}

/* Reads and writes the address book. */
#include "node/storage/directory/address_book.h"
#include "node/storage/format.h"
#include "node/storage/text_file.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    FILE_BYTES_MAX = 4 << 20, /* Enough for 200,000 retired nodes. */
    LINE_SIZE = ADDRESS_BOOK_HOST_SIZE + 128,
};

struct address_entry *address_book_add(struct address_book *book, uint32_t id, const char *host,
                                       uint16_t port, uint64_t version)
{
    book->nodes = memory_realloc(book->nodes, (book->node_count + 1) * sizeof *book->nodes);
    struct address_entry *entry = &book->nodes[book->node_count++];
    *entry = (struct address_entry){.id = id, .port = port, .version = version};
    snprintf(entry->host, sizeof entry->host, "%s", host);
    return entry;
}

const struct address_entry *address_book_find(const struct address_book *book, uint32_t id)
{
    for (size_t i = 0; i < book->node_count; i++)
        if (book->nodes[i].id == id)
            return &book->nodes[i];
    return NULL;
}

void address_book_close(struct address_book *book)
{
    free(book->nodes);
    id_set_close(&book->retired);
    *book = (struct address_book){0};
}

/* ---- reading ---- */

/* The steps continue the line of the times, where a version without them ignores them. */
static bool decode_steps(const char *line, struct wall_steps *steps)
{
    steps->count = 0;
    for (const char *at = strstr(line, " step="); at != NULL; at = strstr(at + 1, " step=")) {
        struct wall_step s;
        if (steps->count == WALL_STEPS_MAX ||
            sscanf(at, " step=%" SCNd64 ",%" SCNd64, &s.from_ms, &s.to_ms) != 2 ||
            !saved_time_is_in_range(s.from_ms) || !saved_time_is_in_range(s.to_ms))
            return false;
        steps->items[steps->count++] = s;
    }
    return true;
}

/* The generation continues the line of its node, where a version without it ignores it. */
static bool decode_seen(const char *line, struct generation *seen)
{
    const char *at = strstr(line, " seen=");
    return at == NULL || (sscanf(at, " seen=%" SCNx64 ",%" SCNu64, &seen->directory_id, &seen->count) == 2 &&
                          seen->directory_id != 0);
}

static bool decode_line(const char *line, struct address_book *book)
{
    struct address_entry e;
    struct generation *g = &book->generation;
    if (sscanf(line, "directory_id=%" SCNx64 " generation=%" SCNu64, &g->directory_id, &g->count) == 2)
        return g->directory_id != 0;
    struct saved_time *t = &book->time;
    if (sscanf(line, "time=%" SCNd64 " wall=%" SCNd64 " clock=%" SCNd64 " uptime=%" SCNd64, &t->time_ms,
               &t->wall_ms, &t->clock_ms, &t->uptime_ms) == 4)
        return saved_time_is_in_range(t->time_ms) && saved_time_is_in_range(t->wall_ms) &&
               saved_time_is_in_range(t->clock_ms) && saved_time_is_in_range(t->uptime_ms) &&
               decode_steps(line, &book->steps);
    if (sscanf(line, "founding_id=%" SCNx64, &book->founding_id) == 1)
        return book->founding_id != 0;
    if (sscanf(line, "retired=%" SCNu32, &e.id) == 1) {
        id_set_add(&book->retired, e.id);
        return e.id != 0;
    }
    if (sscanf(line, "node=%" SCNu32 " version=%" SCNu64 " port=%" SCNu16 " host=%255s", &e.id, &e.version,
               &e.port, e.host) != 4 ||
        e.id == 0 || address_book_find(book, e.id) != NULL)
        return false;
    return decode_seen(line, &address_book_add(book, e.id, e.host, e.port, e.version)->seen);
}

/* Overwrites the line ends in `text`. */
static int decode(char *text, struct address_book *book)
{
    char *position;
    for (char *line = strtok_r(text, "\n", &position); line != NULL; line = strtok_r(NULL, "\n", &position)) {
        if (!decode_line(line, book)) {
            address_book_close(book);
            return ERR_CORRUPT;
        }
    }
    return 0;
}

int address_book_read(struct env *env, const char *directory, struct address_book *book)
{
    char path[FORMAT_PATH_MAX];
    char *text;
    *book = (struct address_book){0};
    format_path(path, directory, "addresses");
    int status = text_file_read(env, FILE_ADDRESSES, path, FILE_BYTES_MAX, &text);
    if (status != 0)
        return status;
    status = decode(text, book);
    free(text);
    return status;
}

/* ---- writing ---- */

__attribute__((format(printf, 2, 3))) static void append_line(struct bytes *out, const char *format, ...)
{
    char line[LINE_SIZE];
    va_list arguments;
    va_start(arguments, format);
    int size = vsnprintf(line, sizeof line, format, arguments);
    va_end(arguments);
    bytes_append(out, line, (size_t)size);
}

static void encode(const struct address_book *book, struct bytes *out)
{
    if (book->generation.directory_id != 0)
        append_line(out, "directory_id=%016" PRIx64 " generation=%" PRIu64 "\n",
                    book->generation.directory_id, book->generation.count);
    if (book->time.time_ms != 0) {
        append_line(out, "time=%" PRId64 " wall=%" PRId64 " clock=%" PRId64 " uptime=%" PRId64,
                    book->time.time_ms, book->time.wall_ms, book->time.clock_ms, book->time.uptime_ms);
        for (const struct wall_step *s = book->steps.items; s < book->steps.items + book->steps.count; s++)
            append_line(out, " step=%" PRId64 ",%" PRId64, s->from_ms, s->to_ms);
        append_line(out, "\n");
    }
    if (book->founding_id != 0)
        append_line(out, "founding_id=%016" PRIx64 "\n", book->founding_id);
    for (size_t i = 0; i < book->node_count; i++) {
        const struct address_entry *e = &book->nodes[i];
        append_line(out, "node=%" PRIu32 " version=%" PRIu64 " port=%u host=%s", e->id, e->version, e->port,
                    e->host);
        if (e->seen.directory_id != 0)
            append_line(out, " seen=%016" PRIx64 ",%" PRIu64, e->seen.directory_id, e->seen.count);
        append_line(out, "\n");
    }
    for (size_t i = 0; i < book->retired.count; i++)
        append_line(out, "retired=%" PRIu32 "\n", book->retired.ids[i]);
}

int address_book_write(struct env *env, const char *directory, const struct address_book *book)
{
    struct bytes lines;
    bytes_init(&lines);
    encode(book, &lines);
    int status = text_file_write(env, FILE_ADDRESSES, directory, "addresses", "addresses.new", &lines);
    bytes_close(&lines);
    return status;
}

/* Error messages, colours, tables, number formatting and clocks for the commands. */
#include "client/cli/base/cli.h"
#include "proto/util/memory.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

const char *cli_program(const struct cli_command *command)
{
    return command != NULL && command->program != NULL ? command->program : "flotilla";
}

/* Returns the length of the UTF-8 character at `text`, or 0 if it is malformed or controls the terminal. */
static size_t printable_length(const unsigned char *text)
{
    static const uint32_t smallest[] = {0, 0, 0xa0, 0x800, 0x10000}; /* 0x80 to 0x9f are control codes. */
    if (text[0] < 0x80) {
        return text[0] >= ' ' && text[0] != 0x7f ? 1 : 0;
    }
    size_t length = text[0] >= 0xf8 ? 0 : text[0] >= 0xf0 ? 4 : text[0] >= 0xe0 ? 3 : text[0] >= 0xc0 ? 2 : 0;
    uint32_t code = text[0] & (0x7fu >> length);
    for (size_t i = 1; i < length; i++) {
        if ((text[i] & 0xc0) != 0x80) {
            return 0;
        }
        code = code << 6 | (text[i] & 0x3fu);
    }
    bool reorders_text = (code >= 0x202a && code <= 0x202e) || (code >= 0x2066 && code <= 0x2069);
    return code >= smallest[length] && code <= 0x10ffff && !reorders_text ? length : 0;
}

/* Formats a text and replaces each byte that is not printable with \xHH. The caller frees the result. */
__attribute__((format(printf, 1, 0))) static char *format_printable(const char *format, va_list arguments)
{
    char *text = NULL;
    int size = vasprintf(&text, format, arguments);
    char *result = size >= 0 ? malloc(4 * (size_t)size + 1) : NULL, *out = result;
    if (result == NULL) {
        abort();
    }
    for (const unsigned char *at = (unsigned char *)text; *at != 0;) {
        size_t length = printable_length(at);
        if (length == 0) {
            out += sprintf(out, "\\x%02x", *at++);
        } else {
            out = mempcpy(out, at, length);
            at += length;
        }
    }
    *out = 0;
    free(text);
    return result;
}

void cli_error(const struct cli_command *command, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    char *text = format_printable(format, arguments);
    va_end(arguments);
    fprintf(stderr, "%s%s%s%s:%s %s\n", cli_colour(stderr, CLI_RED), cli_program(command),
            command != NULL ? " " : "", command != NULL ? command->name : "", cli_colour(stderr, CLI_PLAIN),
            text);
    free(text);
}

void cli_line(FILE *out, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    char *text = format_printable(format, arguments);
    va_end(arguments);
    fprintf(out, "%s\n", text);
    free(text);
}

void cli_write_shell_word(FILE *out, const char *text)
{
    static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./";
    if (text[0] != 0 && text[strspn(text, plain)] == 0) {
        fputs(text, out);
        return;
    }
    fputc('\'', out);
    for (; *text != 0; text++) {
        fputs(*text == '\'' ? "'\\''" : (char[]){*text, 0}, out);
    }
    fputc('\'', out);
}

void cli_print_shell_word(const char *text)
{
    cli_write_shell_word(stdout, text);
}

bool cli_is_terminal(FILE *out)
{
    return isatty(fileno(out)) == 1;
}

void cli_hint(const char *text)
{
    if (cli_is_terminal(stderr)) {
        fprintf(stderr, "%s%s%s\n", cli_colour(stderr, CLI_DIM), text, cli_colour(stderr, CLI_PLAIN));
    }
}

bool cli_is_dumb_terminal(void)
{
    const char *kind = getenv("TERM");
    return kind == NULL || kind[0] == 0 || strcmp(kind, "dumb") == 0;
}

const char *cli_colour(FILE *out, enum cli_colour colour)
{
    static const char *const codes[] = {"\033[0m",  "\033[1m",  "\033[2m", "\033[31m",
                                        "\033[32m", "\033[33m", "\033[36m"};
    const char *no_colour = getenv("NO_COLOR");
    if (!cli_is_terminal(out) || cli_is_dumb_terminal() || (no_colour != NULL && no_colour[0] != 0)) {
        return "";
    }
    return codes[colour];
}

struct cli_table {
    size_t columns;
    size_t cells;
    size_t capacity;
    char **text; /* The headings, followed by the cells in row order. */
    bool *right;
};

static void table_add(struct cli_table *t, char *text)
{
    if (t->cells == t->capacity) {
        t->capacity = t->capacity == 0 ? 64 : t->capacity * 2;
        t->text = memory_realloc(t->text, t->capacity * sizeof(*t->text));
    }
    t->text[t->cells++] = text;
}

struct cli_table *cli_table_create(const char *const *headings, const bool *right, size_t columns)
{
    struct cli_table *t = memory_zalloc(sizeof(*t));
    t->columns = columns;
    t->right = memory_zalloc(columns * sizeof(*t->right));
    for (size_t i = 0; i < columns; i++) {
        t->right[i] = right != NULL && right[i];
        table_add(t, strdup(headings[i]));
    }
    return t;
}

void cli_table_cell(struct cli_table *t, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    table_add(t, format_printable(format, arguments));
    va_end(arguments);
}

void cli_table_count(struct cli_table *t, int64_t count)
{
    char text[32];
    cli_table_cell(t, "%s", count >= 0 ? cli_count(text, sizeof(text), (uint64_t)count) : "-");
}

/* Returns the number of characters in a UTF-8 text. */
static int text_width(const char *text)
{
    int width = 0;
    for (; *text != 0; text++) {
        width += (*text & 0xc0) != 0x80;
    }
    return width;
}

/* Prints one row without trailing whitespace. */
static void print_row(const struct cli_table *t, FILE *out, char *const *cells, const int *width)
{
    const char *separator = "";
    size_t count = t->columns;
    while (count > 1 && (cells[count - 1][0] == 0 || width[count - 1] == 0)) {
        count--;
    }
    for (size_t i = 0; i < count; i++) {
        int pad =
            i + 1 == count && !t->right[i] ? 0 : width[i] + (int)strlen(cells[i]) - text_width(cells[i]);
        if (width[i] > 0) {
            fprintf(out, t->right[i] ? "%s%*s" : "%s%-*s", separator, pad, cells[i]);
            separator = "  ";
        }
    }
}

/* Returns the width of a column, or 0 if all its cells are empty. */
static int column_width(const struct cli_table *t, size_t column)
{
    int width = t->cells == t->columns ? 1 : 0; /* A table without rows still shows its headings. */
    for (size_t i = column + t->columns; i < t->cells; i += t->columns) {
        int length = text_width(t->text[i]);
        width = length > width ? length : width;
    }
    int heading = (int)strlen(t->text[column]);
    return width > 0 && width < heading ? heading : width;
}

void cli_table_print(const struct cli_table *t, FILE *out)
{
    int *width = memory_zalloc(t->columns * sizeof(*width));
    for (size_t i = 0; i < t->columns; i++) {
        width[i] = column_width(t, i);
    }
    for (size_t i = 0; i + t->columns <= t->cells; i += t->columns) {
        fputs(i == 0 ? cli_colour(out, CLI_BOLD) : "", out);
        print_row(t, out, &t->text[i], width);
        fprintf(out, "%s\n", i == 0 ? cli_colour(out, CLI_PLAIN) : "");
    }
    free(width);
}

void cli_table_destroy(struct cli_table *t)
{
    for (size_t i = 0; i < t->cells; i++) {
        free(t->text[i]);
    }
    free(t->text);
    free(t->right);
    free(t);
}

const char *cli_bytes(char *out, size_t size, uint64_t bytes)
{
    static const char *const units[] = {"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"};
    double value = (double)bytes;
    size_t unit = 0;
    while (value >= 1024.0 && unit + 1 < sizeof(units) / sizeof(units[0])) {
        value /= 1024.0;
        unit++;
    }
    snprintf(out, size, unit == 0 || value == (double)(uint64_t)value ? "%.0f %s" : "%.1f %s", value,
             units[unit]);
    return out;
}

const char *cli_duration(char *out, size_t size, int64_t milliseconds)
{
    double seconds = (double)milliseconds / 1000;
    if (milliseconds < 0) {
        snprintf(out, size, "-");
    } else if (seconds < 120) {
        snprintf(out, size, seconds < 10 ? "%.1f s" : "%.0f s", seconds);
    } else if (seconds < 7200) {
        snprintf(out, size, "%.0f min", seconds / 60);
    } else {
        snprintf(out, size, seconds < 172800 ? "%.0f h" : "%.0f d",
                 seconds < 172800 ? seconds / 3600 : seconds / 86400);
    }
    return out;
}

const char *cli_count(char *out, size_t size, uint64_t count)
{
    char digits[32];
    int length = snprintf(digits, sizeof(digits), "%" PRIu64, count);
    size_t at = 0;
    for (int i = 0; i < length && at + 2 < size; i++) {
        if (i > 0 && (length - i) % 3 == 0) {
            out[at++] = ',';
        }
        out[at++] = digits[i];
    }
    out[at] = 0;
    return out;
}

uint64_t cli_now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

int64_t cli_wall_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

void cli_sleep_ms(int64_t milliseconds)
{
    struct timespec pause = {milliseconds / 1000, (milliseconds % 1000) * 1000000};
    nanosleep(&pause, NULL);
}

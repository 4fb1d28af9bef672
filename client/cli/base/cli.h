/* Declarations shared by the sub-commands of the flotilla program: exit statuses, option parsing, output and
 * time.
 *
 * Each sub-command is a struct cli_command, in the array of a cmd_*.c file that dispatch/commands.c lists.
 * Sub-commands access a cluster only through the public API in flotilla.h. The `log` commands read a node's
 * files offline, through node/storage/inspect/inspect.h, and `apply` checks a file with the node's rules. */
#ifndef CLI_BASE_CLI_H
#define CLI_BASE_CLI_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

/* Exit statuses. Scripts depend on them, and `flotilla help` lists them. */
enum cli_exit {
    CLI_OK = 0,
    CLI_FAILED = 1,      /* The operation was rejected or failed. */
    CLI_USAGE = 2,       /* The command line is invalid. */
    CLI_UNREACHABLE = 3, /* No node responded, or the operation did not finish in time. */
    CLI_DATA_LOSS = 4,   /* A check found lost, duplicated, reordered or corrupt data. */
    CLI_UNHEALTHY = 5,   /* `cluster status` or `backup status` found a problem. */
    CLI_INTERRUPTED = 130,
};

/* A command and its steps return a status. CLI_OK means that the step has succeeded and the command
 * continues. Any other status ends the command, and the step has printed the reason. It is an exit status, or
 * CLI_DONE if nothing is left to do, as after --help. cli_run turns CLI_DONE into CLI_OK. */
enum { CLI_DONE = 256 };

/* ---- options ---- */

enum cli_option_kind {
    CLI_FLAG,      /* Stored as a bool. */
    CLI_TEXT,      /* Stored as a string pointer. */
    CLI_CONDITION, /* Stored like CLI_TEXT. It selects messages, so it must be neither empty nor repeated. */
    CLI_BOOLEAN,   /* Stored like CLI_TEXT. Without a value, it is "true". */
    CLI_NUMBER,    /* Stored as an int64_t. */
    CLI_SIZE,      /* Stored as int64_t bytes. Examples: 4096, 64KiB, 10MB. */
    CLI_DURATION,  /* Stored as int64_t milliseconds. Examples: 250ms, 10s, 5m, 7d. */
    CLI_LIST,      /* Stored as a struct cli_list. The option may be repeated. */
};

struct cli_list {
    const char **items;
    size_t count;
};

struct cli_option {
    const char *name; /* Long name, without the leading dashes. */
    char letter;      /* Short name, or 0 if the option has none. */
    enum cli_option_kind kind;
    void *value;          /* Destination of the parsed value. It holds the default before parsing. */
    const char *argument; /* Placeholder shown in the help, such as "HOST:PORT,...". */
    /* NULL for a connection option. The help only lists those by name. */
    const char *help;
    int64_t min, max; /* Range of a number, size or duration. If both are 0, any value is allowed. */
};

enum { CLI_OPTIONS_MAX = 96 }; /* `queue create` has an option for each setting of a queue. */

struct cli_operation;

/* An array of commands ends with {0}. */
struct cli_command {
    const char *name;      /* The words that select the command, such as "topic create". */
    const char *arguments; /* Positional arguments as shown in the help, such as "NAME". */
    const char *summary;
    const char *examples; /* Example command lines, one per line. --help shows the first four lines. */
    int (*run)(const struct cli_command *self, int argc, char **argv);
    const struct cli_operation *operation; /* For cli_run_operation (util/operation.h). */
    const char *program; /* The program name in help and error messages, or NULL for "flotilla". */
    /* The options that --help shows, in that order and separated by spaces. NULL selects all of its own. */
    const char *common;
    const char *notes; /* Lines that follow the summary in the help, or NULL. */
};

/* Runs the command, and returns its exit status. */
int cli_run(const struct cli_command *command, int argc, char **argv);
/* Returns the program name to print before the command's name. `command` may be NULL. */
const char *cli_program(const struct cli_command *command);

/* Works like units_parse_duration, but requires a unit except for 0, because "30" means seconds in some tools
 * and milliseconds in others. */
bool cli_parse_duration(const char *text, int64_t *milliseconds);

#define CLI_COUNT(options) (sizeof(options) / sizeof((options)[0]))

/* Parses argv[1..] into `options`. Stores the positional arguments in `rest`, which points into argv; there
 * must be between `min_rest` and `max_rest` of them.
 *
 * Returns CLI_OK, CLI_DONE after printing the help, or CLI_USAGE after printing an error. */
int cli_parse(const struct cli_command *command, const struct cli_option *options, size_t count, int argc,
              char **argv, char ***rest, int min_rest, int *rest_count, int max_rest);

/* Formats the option's default value into `out` and returns `out`, which is empty if there is no default. */
const char *cli_option_default(const struct cli_option *option, char *out, size_t size);

void cli_list_free(struct cli_list *list);

/* ---- output ---- */

/* Names such as users, groups and client ids are chosen by others. cli_error, cli_line and cli_table_cell
 * therefore print control characters, including newlines, and malformed UTF-8 as \xHH. */

/* Prints an error line to stderr, with a prefix such as "flotilla topic create:". `command` may be NULL. */
void cli_error(const struct cli_command *command, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Prints a line; `format` has no newline. */
void cli_line(FILE *out, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Prints a hint to stderr, but only if stderr is a terminal. */
void cli_hint(const char *text);

/* Prints text to stdout, in quotes if a shell would otherwise interpret any of its characters. */
void cli_print_shell_word(const char *text);
void cli_write_shell_word(FILE *out, const char *text);

bool cli_is_terminal(FILE *out);
/* Returns true if the terminal does not support escape sequences. */
bool cli_is_dumb_terminal(void);
/* Text styles. cli_colour returns the escape sequence for a style, or "" if `out` is not a terminal, the
 * terminal is dumb, or NO_COLOR is set. */
enum cli_colour { CLI_PLAIN, CLI_BOLD, CLI_DIM, CLI_RED, CLI_GREEN, CLI_YELLOW, CLI_CYAN };
const char *cli_colour(FILE *out, enum cli_colour colour);

/* A text table with aligned columns. Cells are added row by row and are copied. Column i is right-aligned if
 * `right[i]` is true. A column whose cells are all empty is omitted. */
struct cli_table;
struct cli_table *cli_table_create(const char *const *headings, const bool *right, size_t columns);
void cli_table_cell(struct cli_table *t, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Adds a cell with a count such as "12,345", or with "-" if `count` is negative. */
void cli_table_count(struct cli_table *t, int64_t count);
void cli_table_print(const struct cli_table *t, FILE *out);
void cli_table_destroy(struct cli_table *t);

/* These functions format a size ("1.5 GiB") or a count ("12,345") into `out` and return `out`. */
const char *cli_bytes(char *out, size_t size, uint64_t bytes);
const char *cli_count(char *out, size_t size, uint64_t count);
/* Formats a duration as "0.4 s", "12 s", "3 min", "5 h" or "9 d", or as "-" if negative. Returns `out`. */
const char *cli_duration(char *out, size_t size, int64_t milliseconds);

/* ---- time ---- */

uint64_t cli_now_ns(void);
int64_t cli_wall_ms(void);
void cli_sleep_ms(int64_t milliseconds);

#endif

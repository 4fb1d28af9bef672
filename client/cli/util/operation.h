/* Runs the nodes' operations (node/api/) for commands, and prints their results. With --json, a command
 * prints the result unchanged. Its table is a list of columns over the result's items. */
#ifndef CLI_UTIL_OPERATION_H
#define CLI_UTIL_OPERATION_H

#include "client/cli/util/connect.h"

/* ---- results. `path` names a member, such as "load.bytes", and is "" for the value itself. ---- */

json_t *cli_member(const json_t *object, const char *path);          /* NULL if it is absent. */
const char *cli_member_text(const json_t *object, const char *path); /* "" if it is absent. */
int64_t cli_member_integer(const json_t *object, const char *path);  /* -1 if it is absent. */
bool cli_member_is_true(const json_t *object, const char *path);
/* Writes a string, a number or a list such as "1,2,3" to `out`, and returns `out`. True is "yes", and false
 * is empty. */
const char *cli_value_text(const json_t *value, char *out, size_t size);

/* ---- tables ---- */

/* An absent member is unknown, and is shown as "-". COLUMN_OPTIONAL leaves the cell empty instead. */
enum cli_column_format {
    COLUMN_TEXT, /* See cli_value_text. The formats after the next one are right-aligned. */
    COLUMN_OPTIONAL,
    COLUMN_NUMBER,
    COLUMN_COUNT, /* With separators, as in 12,345. */
    COLUMN_RATE,  /* A real number, with one decimal. */
    COLUMN_BYTES,
    COLUMN_DURATION, /* In milliseconds. */
    COLUMN_AGE,      /* The time since a moment in milliseconds since 1970. */
};

/* An array of columns ends with {0}. A column whose cells are all empty is omitted. */
struct cli_column {
    const char *heading;
    const char *path;
    enum cli_column_format format;
    /* If set, adds the cell with cli_table_cell. `path` is then unused, and `format` only aligns. */
    void (*cell)(struct cli_table *table, const json_t *item);
};

void cli_print_table(const json_t *items, const struct cli_column *columns);

/* ---- calls ---- */

/* These work like flotilla_call and flotilla_call_all, with the session's timeout and error. They take
 * over `arguments`; NULL, which json_pack returns for text that is not UTF-8, is an error. `result`, which
 * may be NULL, receives a new object, or NULL after an error. */
int cli_call(struct cli_session *s, const char *operation, json_t *arguments, json_t **result);
int cli_call_all(struct cli_session *s, const char *operation, json_t *arguments, json_t **result);
/* Works like cli_call or, if `is_paged`, cli_call_all, for a caller without a session. */
int cli_client_call(struct flotilla_client *client, const char *operation, json_t *arguments, bool is_paged,
                    int timeout_ms, json_t **result, struct error *error);
/* Works likewise for flotilla_cluster_status. `result` must not be NULL. */
int cli_cluster_status(struct flotilla_client *client, int timeout_ms, json_t **result, struct error *error);

/* ---- commands that make one call ---- */

enum { CLI_OPERATION_ARGUMENTS_MAX = 3 };

struct cli_operation {
    const char *id;
    /* The names that the operation has for the command's positional arguments. */
    const char *arguments[CLI_OPERATION_ARGUMENTS_MAX];
    bool is_paged;
    const struct cli_column *columns; /* For the result's "items". May be NULL. */
    /* The line to print if there are no items or no columns, or NULL. It formats the first two arguments. */
    const char *text;
    void (*print)(const json_t *result); /* Prints whatever follows the table. May be NULL. */
    bool checks_group; /* The first argument is a group, whose absence the operation does not report. */
};

/* Implements cli_command.run for a command that has `operation`, and no options of its own. */
int cli_run_operation(const struct cli_command *self, int argc, char **argv);
/* Does the same after cli_begin, for a command whose options are in `arguments`, which it takes over. Ends
 * the session, and returns the exit status. */
int cli_finish_operation(const struct cli_command *self, struct cli_session *s,
                         const struct cli_operation *operation, json_t *arguments);

#endif

/* Calls operations and prints their results; see operation.h. */
#include "client/cli/util/operation.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { COLUMNS_MAX = 24, CELL_SIZE = 1024 };

/* ---- results ---- */

json_t *cli_member(const json_t *object, const char *path)
{
    for (size_t size; *path != '\0'; path += size + (path[size] == '.')) {
        size = strcspn(path, ".");
        object = json_object_getn(object, path, size);
    }
    return (json_t *)(uintptr_t)object;
}

const char *cli_member_text(const json_t *object, const char *path)
{
    const char *text = json_string_value(cli_member(object, path));
    return text != NULL ? text : "";
}

int64_t cli_member_integer(const json_t *object, const char *path)
{
    const json_t *value = cli_member(object, path);
    return json_is_integer(value) ? json_integer_value(value) : -1;
}

bool cli_member_is_true(const json_t *object, const char *path)
{
    return json_is_true(cli_member(object, path));
}

const char *cli_value_text(const json_t *value, char *out, size_t size)
{
    if (json_is_integer(value))
        snprintf(out, size, "%" JSON_INTEGER_FORMAT, json_integer_value(value));
    else if (json_is_real(value))
        snprintf(out, size, "%g", json_real_value(value));
    else
        snprintf(out, size, "%s", json_is_true(value) ? "yes" : cli_member_text(value, ""));
    for (size_t i = 0, used = 0; i < json_array_size(value) && used + 2 < size; i++) {
        if (i > 0)
            out[used++] = ',';
        used += strlen(cli_value_text(json_array_get(value, i), out + used, size - used));
    }
    return out;
}

/* ---- tables ---- */

static const char *cell_text(const struct cli_column *column, const json_t *item, char text[CELL_SIZE])
{
    const json_t *value = cli_member(item, column->path);
    int64_t number = cli_member_integer(value, "");
    if (column->format == COLUMN_RATE && json_is_number(value)) {
        snprintf(text, CELL_SIZE, "%.1f", json_number_value(value));
        return text;
    }
    if (value == NULL || json_is_null(value) || (column->format >= COLUMN_COUNT && number < 0))
        return column->format == COLUMN_OPTIONAL ? "" : "-";
    switch (column->format) {
    case COLUMN_COUNT:
        return cli_count(text, CELL_SIZE, (uint64_t)number);
    case COLUMN_BYTES:
        return cli_bytes(text, CELL_SIZE, (uint64_t)number);
    case COLUMN_DURATION:
        return cli_duration(text, CELL_SIZE, number);
    case COLUMN_AGE:
        return cli_duration(text, CELL_SIZE, cli_wall_ms() > number ? cli_wall_ms() - number : 0);
    default:
        return cli_value_text(value, text, CELL_SIZE);
    }
}

void cli_print_table(const json_t *items, const struct cli_column *columns)
{
    const char *headings[COLUMNS_MAX];
    bool right[COLUMNS_MAX];
    char text[CELL_SIZE];
    size_t count = 0;
    for (; count < COLUMNS_MAX && columns[count].heading != NULL; count++) {
        headings[count] = columns[count].heading;
        right[count] = columns[count].format >= COLUMN_NUMBER;
    }
    struct cli_table *table = cli_table_create(headings, right, count);
    for (size_t row = 0; row < json_array_size(items); row++) {
        for (const struct cli_column *column = columns; column < columns + count; column++) {
            if (column->cell != NULL)
                column->cell(table, json_array_get(items, row));
            else
                cli_table_cell(table, "%s", cell_text(column, json_array_get(items, row), text));
        }
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
}

/* ---- calls ---- */

int cli_client_call(struct flotilla_client *client, const char *operation, json_t *arguments, bool is_paged,
                    int timeout_ms, json_t **result, struct error *error)
{
    char *text = json_dumps(arguments, JSON_COMPACT);
    const char *response = NULL;
    int status = FLOTILLA_ERR_INVALID_ARGUMENT;
    json_decref(arguments);
    if (text == NULL)
        (void)error_set(error, FLOTILLA_ERR_INVALID_ARGUMENT, "names and values must be UTF-8");
    else
        status =
            library_result(error, (is_paged ? flotilla_call_all : flotilla_call)(
                                      client, operation, text, timeout_ms, &response, LIBRARY_ERROR(error)));
    if (result != NULL)
        *result = status == 0 ? json_loads(response, 0, NULL) : NULL;
    flotilla_result_free(response);
    free(text);
    return status;
}

int cli_call(struct cli_session *s, const char *operation, json_t *arguments, json_t **result)
{
    return cli_client_call(s->client, operation, arguments, false, (int)s->target.timeout_ms, result,
                           &s->error);
}

int cli_call_all(struct cli_session *s, const char *operation, json_t *arguments, json_t **result)
{
    return cli_client_call(s->client, operation, arguments, true, (int)s->target.timeout_ms, result,
                           &s->error);
}

int cli_cluster_status(struct flotilla_client *client, int timeout_ms, json_t **result, struct error *error)
{
    const char *response;
    int status =
        library_result(error, flotilla_cluster_status(client, timeout_ms, &response, LIBRARY_ERROR(error)));
    *result = status == 0 ? json_loads(response, 0, NULL) : NULL;
    flotilla_result_free(response);
    return status;
}

/* ---- commands that make one call ---- */

static void print_result(const struct cli_operation *operation, const json_t *result,
                         const struct cli_session *s)
{
    const json_t *items = json_object_get(result, "items");
    if (operation->columns != NULL && json_array_size(items) > 0)
        cli_print_table(items, operation->columns);
    else if (operation->text != NULL)
        cli_line(stdout, operation->text, s->rest_count > 0 ? s->rest[0] : "",
                 s->rest_count > 1 ? s->rest[1] : "");
    if (operation->print != NULL)
        operation->print(result);
}

int cli_finish_operation(const struct cli_command *self, struct cli_session *s,
                         const struct cli_operation *operation, json_t *arguments)
{
    for (int i = 0; i < s->rest_count && i < CLI_OPERATION_ARGUMENTS_MAX && operation->arguments[i] != NULL;
         i++) {
        if (json_object_set_new(arguments, operation->arguments[i], json_string(s->rest[i])) != 0) {
            json_decref(arguments);
            arguments = NULL;
        }
    }
    if (operation->checks_group &&
        cli_call(s, "getGroup", json_pack("{ss sb}", "group", s->rest[0], "skip_lag", true), NULL) ==
            FLOTILLA_ERR_UNKNOWN_GROUP) {
        json_decref(arguments);
        return cli_end(self, s, FLOTILLA_ERR_UNKNOWN_GROUP);
    }
    json_t *result;
    int status = cli_end(
        self, s, (operation->is_paged ? cli_call_all : cli_call)(s, operation->id, arguments, &result));
    if (status != CLI_OK)
        return status;

    if (s->target.json)
        cli_print_json(json_incref(result));
    else
        print_result(operation, result, s);
    json_decref(result);
    return CLI_OK;
}

int cli_run_operation(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    const struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    int count = 0;
    while (count < CLI_OPERATION_ARGUMENTS_MAX && self->operation->arguments[count] != NULL)
        count++;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, count, count);
    if (status != CLI_OK)
        return status;

    return cli_finish_operation(self, &s, self->operation, json_object());
}

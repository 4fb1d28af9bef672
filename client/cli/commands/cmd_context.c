/* The `flotilla context` commands, which manage named connection profiles. None of them connects to a cluster
 * or opens a file with a secret. */
#include "client/cli/util/connect.h"

#include "proto/security/secret.h"
#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static int failed(const struct cli_command *self, const struct error *error)
{
    cli_error(self, "%s", error_describe(error));
    return CLI_FAILED;
}

static bool is_current(const char *name)
{
    char current[CLIENT_CONTEXT_NAME_SIZE];
    client_context_current(current);
    return strcmp(current, name) == 0;
}

static json_t *context_json(const char *name, const struct client_profile *profile)
{
    json_t *root = json_pack("{ss sb}", "name", name, "current", is_current(name));
    json_object_update_new(root, client_profile_json(profile));
    return root;
}

/* ---- create and import ---- */

struct saving {
    bool use, force, json;
};

/* clang-format off */
#define SAVING_OPTIONS(saving)                                                                               \
    {"use", 'u', CLI_FLAG, &(saving).use, NULL, "make it the current context", 0, 0},                        \
    {"force", 0, CLI_FLAG, &(saving).force, NULL, "replace a context with the same name", 0, 0},           \
    {"json", 0, CLI_FLAG, &(saving).json, NULL, "print JSON instead of text", 0, 0}
/* clang-format on */

/* Returns false after printing an error if a file is missing. The message omits the path of a password file,
 * which may be a password that was passed by mistake. */
static bool files_exist(const struct cli_command *self, const struct client_profile *profile)
{
    for (size_t i = 0; i < CLIENT_PROFILE_FIELDS; i++) {
        const char *path = client_profile_get(profile, &client_profile_fields[i]);
        if (client_profile_fields[i].is_path && path[0] != 0 && access(path, R_OK) != 0) {
            bool is_password = path == profile->password_file;
            cli_error(self, "cannot read the %s%s%s: %s", client_profile_fields[i].key,
                      is_password ? "" : " ", is_password ? "" : secret_safe_path(path), strerror(errno));
            return false;
        }
    }
    return true;
}

static int save(const struct cli_command *self, const char *name, const struct client_profile *profile,
                struct saving saving)
{
    struct error error;
    if (!saving.force && client_context_exists(name)) {
        cli_error(self, "context %s already exists; --force replaces it", name);
        return CLI_FAILED;
    }
    if (!files_exist(self, profile)) {
        return CLI_FAILED;
    }
    if (!client_context_save(profile, name, &error) || (saving.use && !client_context_use(name, &error))) {
        return failed(self, &error);
    }
    if (saving.json) {
        cli_print_json(context_json(name, profile));
    } else if (is_current(name)) {
        printf("saved context %s, which is the current context\n", name);
    } else {
        printf("saved context %s; `flotilla context use %s` makes it the current context\n", name, name);
    }
    return CLI_OK;
}

static int run_create(const struct cli_command *self, int argc, char **argv)
{
    struct cli_target target = CLI_TARGET_DEFAULT;
    struct saving saving = {0};
    struct cli_option options[] = {
        {"bootstrap", 'b', CLI_TEXT, &target.bootstrap, "HOST:PORT,...",
         "nodes to connect to first; required", 0, 0},
        SAVING_OPTIONS(saving),
        CLI_SECURITY_OPTIONS(target),
    };
    char **rest = NULL, directory[PATH_MAX];
    int count = 0;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, 1, &count, 1);
    if (status != CLI_OK) {
        return status;
    }

    if (target.bootstrap == NULL) {
        cli_error(self, "--bootstrap is required: a context's credentials are sent only to its own cluster");
        return CLI_USAGE;
    }
    if (!cli_target_flags(self, &target, &target.profile)) {
        return CLI_USAGE;
    }
    if (getcwd(directory, sizeof(directory)) == NULL || !client_profile_anchor(&target.profile, directory)) {
        cli_error(self, "the working directory is inaccessible or its path is too long");
        return CLI_FAILED;
    }
    return save(self, rest[0], &target.profile, saving);
}

static int run_import(const struct cli_command *self, int argc, char **argv)
{
    struct saving saving = {0};
    struct cli_option options[] = {SAVING_OPTIONS(saving)};
    struct client_profile profile;
    char **rest = NULL;
    struct error error;
    int count = 0;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, 2, &count, 2);
    if (status != CLI_OK) {
        return status;
    }

    return client_profile_load(&profile, rest[1], &error) ? save(self, rest[0], &profile, saving)
                                                          : failed(self, &error);
}

/* ---- list and show ---- */

/* Parses the command line of a command whose only option is --json. `name` is left unchanged if there is no
 * argument. Returns a status. */
static int parse(const struct cli_command *self, int argc, char **argv, int min_names, int max_names,
                 bool *json, const char **name)
{
    struct cli_option options[] = {{"json", 0, CLI_FLAG, json, NULL, "print JSON instead of text", 0, 0}};
    char **rest = NULL;
    int count = 0;
    int status =
        cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, min_names, &count, max_names);
    if (status == CLI_OK && count > 0) {
        *name = rest[0];
    }
    return status;
}

static void add_row(struct cli_table *table, const char *name, const struct client_profile *p)
{
    bool has_tls = p->tls || p->ca_file[0] != 0 || p->cert_file[0] != 0 || p->server_name[0] != 0;
    const char *login = p->token_file[0] != 0  ? "(token)"
                        : p->user[0] != 0      ? p->user
                        : p->cert_file[0] != 0 ? "(certificate)"
                                               : "-";
    cli_table_cell(table, "%s", name);
    cli_table_cell(table, "%s", is_current(name) ? "yes" : "no");
    cli_table_cell(table, "%s", has_tls ? "yes" : "no");
    cli_table_cell(table, "%s", login);
    cli_table_cell(table, "%s", p->bootstrap);
}

/* A context that cannot be read is reported, and does not hide the others. */
static int run_list(const struct cli_command *self, int argc, char **argv)
{
    static const char *const headings[] = {"CONTEXT", "CURRENT", "TLS", "LOGIN", "BOOTSTRAP"};
    static const bool right[CLI_COUNT(headings)] = {false};
    struct error error;
    const char *name = NULL;
    bool json = false;
    int status = parse(self, argc, argv, 0, 0, &json, &name);
    if (status != CLI_OK) {
        return status;
    }

    json_t *names = client_context_names(), *list = json_array();
    struct cli_table *table = cli_table_create(headings, right, CLI_COUNT(headings));
    status = CLI_OK;
    for (size_t i = 0; i < json_array_size(names); i++) {
        struct client_profile profile;
        name = json_string_value(json_array_get(names, i));
        if (client_context_load(&profile, name, &error)) {
            add_row(table, name, &profile);
            json_array_append_new(list, context_json(name, &profile));
        } else {
            status = failed(self, &error);
        }
    }
    if (json) {
        cli_print_json(json_pack("{sO}", "contexts", list));
    } else if (json_array_size(list) > 0) {
        cli_table_print(table, stdout);
    } else {
        cli_hint("no contexts; create one with `flotilla context create` or `flotilla context import`");
    }
    cli_table_destroy(table);
    json_decref(list);
    json_decref(names);
    return status;
}

static int run_show(const struct cli_command *self, int argc, char **argv)
{
    char current[CLIENT_CONTEXT_NAME_SIZE];
    struct error error;
    struct client_profile profile;
    const char *name = NULL;
    bool json = false;
    int status = parse(self, argc, argv, 0, 1, &json, &name);
    if (status != CLI_OK) {
        return status;
    }

    if (name == NULL) {
        client_context_current(current);
        name = current;
    }
    if (strcmp(name, CLIENT_CONTEXT_NONE) == 0) {
        cli_error(self, "there is no current context. Select one with `flotilla context use`");
        return CLI_FAILED;
    }
    if (!client_context_load(&profile, name, &error)) {
        return failed(self, &error);
    }
    if (json) {
        cli_print_json(context_json(name, &profile));
        return CLI_OK;
    }
    printf("%-14s %s%s\n", "context", name, is_current(name) ? " (current)" : "");
    for (size_t i = 0; i < CLIENT_PROFILE_FIELDS; i++) {
        const char *value = client_profile_get(&profile, &client_profile_fields[i]);
        if (value[0] != 0) {
            printf("%-14s %s\n", client_profile_fields[i].key, value);
        }
    }
    if (profile.tls) {
        printf("%-14s true\n", "tls");
    }
    return CLI_OK;
}

/* ---- use and delete ---- */

static int run_use(const struct cli_command *self, int argc, char **argv)
{
    struct error error;
    const char *name = NULL;
    bool json = false;
    int status = parse(self, argc, argv, 1, 1, &json, &name);
    if (status != CLI_OK) {
        return status;
    }

    if (!client_context_use(name, &error)) {
        return failed(self, &error);
    }
    if (json) {
        cli_print_json(json_pack("{ss}", "current", name));
    } else {
        printf("the current context is %s\n", name);
    }
    if (getenv("FLOTILLA_CONTEXT") != NULL || getenv("FLOTILLA_BOOTSTRAP") != NULL) {
        cli_hint("FLOTILLA_CONTEXT or FLOTILLA_BOOTSTRAP is set in this shell and takes precedence");
    }
    return CLI_OK;
}

static int run_delete(const struct cli_command *self, int argc, char **argv)
{
    struct error error;
    const char *name = NULL;
    bool json = false;
    int status = parse(self, argc, argv, 1, 1, &json, &name);
    if (status != CLI_OK) {
        return status;
    }

    if (!client_context_delete(name, &error)) {
        return failed(self, &error);
    }
    if (json) {
        cli_print_json(json_pack("{ss}", "deleted", name));
    } else {
        printf("deleted context %s\n", name);
    }
    return CLI_OK;
}

const struct cli_command context_commands[] = {
    {
        .name = "context create",
        .arguments = "NAME",
        .summary = "Save a cluster's address and credentials under a name",
        .common = "bootstrap use force",
        .examples = "  flotilla context create prod --bootstrap node1:9192 --ca-file ca.pem \\\n"
                    "      --user alice --password-file alice.password --use\n"
                    "  flotilla context create test --bootstrap 127.0.0.1:19192",
        .run = run_create,
    },
    {
        .name = "context import",
        .arguments = "NAME FILE",
        .summary = "Save a context file, such as the one from `flotilla init`",
        .examples = "  flotilla context import prod cluster/admin/context.json --use",
        .run = run_import,
    },
    {
        .name = "context list",
        .arguments = "",
        .summary = "List the contexts",
        .examples = "  flotilla context list\n  flotilla context list --json",
        .run = run_list,
    },
    {
        .name = "context describe",
        .arguments = "[CONTEXT]",
        .summary = "Show a context, by default the current one",
        .examples = "  flotilla context describe\n  flotilla context describe prod --json",
        .run = run_show,
    },
    {
        .name = "context use",
        .arguments = "CONTEXT",
        .summary = "Select the context that commands use by default",
        .examples = "  flotilla context use prod\n  flotilla context use none",
        .run = run_use,
    },
    {
        .name = "context delete",
        .arguments = "CONTEXT",
        .summary = "Delete a context, but not the files that it names",
        .examples = "  flotilla context delete test",
        .run = run_delete,
    },
    {0},
};

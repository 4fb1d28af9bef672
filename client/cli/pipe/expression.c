#include "client/cli/pipe/expression.h"

#include "client/cli/base/cli.h"
#include "client/cli/pipe/number.h"
#include "proto/util/memory.h"
#include <ctype.h>
#include <jq.h>
#include <stdlib.h>
#include <string.h>

#define UNAVAILABLE "unavailable_in_pipe_"

struct expression {
    jq_state *jq;
    jv text;
    bool uses[EXPRESSION_VARIABLES];
    bool uses_variables; /* If so, the program's input is an array of the value and the variables. */
};

/* ---- compiling ---- */

static bool begins_with_word(const char *text, const char *word)
{
    size_t size = strlen(word);
    return strncmp(text, word, size) == 0 && !isalnum((unsigned char)text[size]) && text[size] != '_';
}

static bool mentions(const char *text, const char *variable)
{
    for (const char *at = text; (at = strchr(at, '$')) != NULL; at++)
        if (begins_with_word(at, variable))
            return true;
    return false;
}

/* Redefines a function of one argument, $x, so that it fails if the condition holds. */
#define GUARD(name, condition, cause)                                                                        \
    "def unguarded_" name "(x): " name "(x); def " name "($x): if " condition " then error(\"" name          \
    " " cause "\") else unguarded_" name "($x) end; "
#define GUARD_FORMAT(name) GUARD(name, "($x | type) != \"string\"", "needs a string as its format")
#define GUARD_SEARCH(name)                                                                                   \
    GUARD(name, "$x == \"\" and type == \"string\"", "cannot search for an empty string")

/* libjq without assertions takes any format for a pointer, and libjq 1.6 searches for an empty string until
 * memory runs out. */
static const char *const guards[] = {GUARD_FORMAT("strftime"), GUARD_FORMAT("strflocaltime"),
                                     GUARD_SEARCH("index"), GUARD_SEARCH("rindex"), GUARD_SEARCH("indices")};

/* Returns the text that precedes the expression. It has no newline, so that line numbers stay the same, and
 * it ends in a pipe, after which jq's grammar allows no import. */
static jv prelude(const struct expression *e, const char *const *variables)
{
    static const char *const unavailable[] = {
        "halt",  "halt_error", "halt_error(f)", "input", "inputs",     "input_filename", "input_line_number",
        "debug", "debug(f)",   "stderr",        "env",   "modulemeta", "get_search_list"};
    jv text = jv_string("");
    for (size_t i = 0; i < CLI_COUNT(guards); i++)
        text = jv_string_append_str(text, guards[i]);
    /* jq discards unused definitions, so each of these is a compile error only if the expression calls it. */
    for (size_t i = 0; i < CLI_COUNT(unavailable); i++)
        text = jv_string_concat(text,
                                jv_string_fmt("def %s: " UNAVAILABLE "%s; ", unavailable[i], unavailable[i]));
    for (int i = 0; i < EXPRESSION_VARIABLES; i++)
        if (e->uses[i])
            text = jv_string_concat(text, jv_string_fmt(".[%d] as %s | ", i + 1, variables[i]));
    /* jq 1.6 also accepts "$ ENV", which `mentions` does not find. */
    return jv_string_concat(text, jv_string_fmt("{} as $ENV | %s", e->uses_variables ? ".[0] | " : ""));
}

static void cut_at(char *text, const char *marker)
{
    char *at = strstr(text, marker);
    if (at != NULL)
        *at = 0;
}

/* Parses "jq: error: CAUSE at <top-level>, line N:\nSOURCE". */
static void describe_compile_error(struct expression_error *error, const char *text)
{
    static const char prefix[] = "jq: error: ", location[] = " at <top-level>, line ";
    if (strncmp(text, prefix, strlen(prefix)) == 0)
        text += strlen(prefix);
    if (strncmp(text, UNAVAILABLE, strlen(UNAVAILABLE)) == 0) {
        text += strlen(UNAVAILABLE);
        (void)error_set(&error->cause, ERR_INVALID_ARGUMENT, "%.*s is not available in a pipe",
                        (int)strcspn(text, "/"), text);
        return;
    }
    const char *at = strstr(text, location);
    if (at != NULL)
        error->line = strtoul(at + strlen(location), NULL, 10);
    (void)error_set(&error->cause, ERR_INVALID_ARGUMENT, "%s", text);
    cut_at(error->cause.message, location);
    cut_at(error->cause.message, " (Unix shell");
}

static void on_compile_error(void *data, jv message)
{
    struct expression_error *error = data;
    if (error->cause.code == 0 && jv_get_kind(message) == JV_KIND_STRING)
        describe_compile_error(error, jv_string_value(message));
    jv_free(message);
}

static bool compile(struct expression *e, const char *program, struct expression_error *error)
{
    e->jq = jq_init();
    if (e->jq == NULL)
        abort();
    jq_set_nomem_handler(e->jq, NULL, NULL); /* libjq 1.6 leaves it uninitialized. */
    jq_set_attr(e->jq, jv_string("JQ_LIBRARY_PATH"), jv_array());
    jq_set_error_cb(e->jq, on_compile_error, error);
    number_reset();
    bool is_valid = jq_compile(e->jq, program);
    jq_set_error_cb(e->jq, NULL, NULL);
    if (!is_valid || number_keep_constants())
        return is_valid;
    (void)error_set(&error->cause, ERR_INVALID_ARGUMENT, "jq would round a constant integer of 2^53 or more");
    return false;
}

struct expression *expression_compile(const char *text, struct expression_error *error)
{
    static const char *const variables[EXPRESSION_VARIABLES] = {"$key", "$headers", "$timestamp"};
    *error = (struct expression_error){.line = 1};
    bool imports = begins_with_word(text, "import") || begins_with_word(text, "include");
    if (imports || mentions(text, "$ENV")) {
        (void)error_set(&error->cause, ERR_INVALID_ARGUMENT, "%s not available in a pipe",
                        imports ? "modules are" : "$ENV is");
        return NULL;
    }
    struct expression *e = memory_zalloc(sizeof(*e));
    for (int i = 0; i < EXPRESSION_VARIABLES; i++) {
        e->uses[i] = mentions(text, variables[i]);
        e->uses_variables |= e->uses[i];
    }
    e->text = jv_string(text);
    jv program = jv_string_append_str(prelude(e, variables), text);
    bool is_valid = compile(e, jv_string_value(program), error);
    jv_free(program);
    if (is_valid)
        return e;
    expression_destroy(e);
    return NULL;
}

void expression_destroy(struct expression *e)
{
    if (e == NULL)
        return;
    jq_teardown(&e->jq);
    jv_free(e->text);
    free(e);
}

const char *expression_text(const struct expression *e)
{
    return jv_string_value(e->text);
}

/* ---- evaluating ---- */

bool expression_uses(const struct expression *e, enum expression_variable variable)
{
    return e->uses[variable];
}

void expression_start(struct expression *e, jv value, const jv variables[EXPRESSION_VARIABLES])
{
    jv input = e->uses_variables ? JV_ARRAY(value) : value;
    for (int i = 0; i < EXPRESSION_VARIABLES; i++) {
        if (e->uses_variables)
            input = jv_array_append(input, variables[i]);
        else
            jv_free(variables[i]);
    }
    jq_start(e->jq, input, 0);
}

jv expression_next(struct expression *e)
{
    return jq_next(e->jq);
}

#include "client/cli/pipe/expression.h"

#include "client/cli/cli.h"
#include "client/cli/pipe/value.h"
#include <ctype.h>
#include <jq.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define UNAVAILABLE "unavailable_in_pipe_"

struct expression {
    jq_state *jq;
    jv program; /* The text with its prelude. */
    bool uses[EXPRESSION_VARIABLES];
    bool uses_variables;          /* If so, the program's input is an array of the value and the variables. */
    volatile sig_atomic_t cpu_ms; /* The CPU time of the current evaluation, as sampled by on_cpu_tick. */
};

/* ---- the limit on CPU time ---- */

enum { CPU_TICK_MS = 100, CPU_LIMIT_MS = 2000 };

static _Thread_local struct expression *volatile running; /* Set while this thread is in jq_next. */

/* jq_halt only sets fields, which the interpreter checks before each instruction. */
static void on_cpu_tick(int number)
{
    (void)number;
    struct expression *e = running;
    if (e != NULL && (e->cpu_ms += CPU_TICK_MS) == CPU_LIMIT_MS)
        jq_halt(e->jq, jv_null(), jv_null());
}

/* Starts a periodic timer on the calling thread's CPU time, so that an evaluation needs no system call. */
static void start_cpu_ticks(void)
{
    static _Thread_local bool is_started;
    if (is_started)
        return;
    struct sigevent event = {.sigev_notify = SIGEV_THREAD_ID, .sigev_signo = SIGVTALRM};
    event._sigev_un._tid = gettid(); /* Older versions of glibc lack the name sigev_notify_thread_id. */
    const struct timespec tick = {.tv_nsec = CPU_TICK_MS * 1000 * 1000};
    timer_t timer;
    sigaction(SIGVTALRM, &(struct sigaction){.sa_handler = on_cpu_tick, .sa_flags = SA_RESTART}, NULL);
    is_started = timer_create(CLOCK_THREAD_CPUTIME_ID, &event, &timer) == 0;
    if (is_started)
        timer_settime(timer, 0, &(struct itimerspec){tick, tick}, NULL);
}

/* ---- faults in libjq ---- */

static _Thread_local sigjmp_buf *volatile recovery; /* Set while this thread is in jq_next. */
static struct sigaction previous_abort, previous_arithmetic;

static void on_fault(int number)
{
    if (recovery != NULL)
        siglongjmp(*recovery, 1);
    sigaction(number, number == SIGABRT ? &previous_abort : &previous_arithmetic, NULL);
    raise(number);
}

static void handle_faults(void)
{
    /* SA_NODEFER leaves the signal mask alone, so that sigsetjmp needs no system call to save it. */
    struct sigaction action = {.sa_handler = on_fault, .sa_flags = SA_NODEFER};
    sigaction(SIGABRT, &action, &previous_abort);
    sigaction(SIGFPE, &action, &previous_arithmetic);
}

/* Returns false if libjq has raised a signal. */
static bool try_next(jq_state *jq, jv *result)
{
    sigjmp_buf here;
    if (sigsetjmp(here, 0) != 0) {
        recovery = NULL;
        return false;
    }
    recovery = &here;
    *result = jq_next(jq);
    recovery = NULL;
    return true;
}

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

/* Covers the faults that on_fault cannot: libjq without assertions takes any format for a pointer, and
 * libjq 1.6 searches for an empty string until memory runs out. */
static const char *const guards[] = {GUARD_FORMAT("strftime"), GUARD_FORMAT("strflocaltime"),
                                     GUARD_SEARCH("index"), GUARD_SEARCH("rindex"), GUARD_SEARCH("indices")};

/* Redefines a function that parses a string, so that libjq 1.6 cannot make one number of two different ids.
 */
#define GUARD_DIGITS(name)                                                                                   \
    "def unguarded_" name ": " name "; def " name ": type as $type | unguarded_" name " | "                  \
    "if $type == \"string\" and ([.. | numbers | fabs] | max) >= 9007199254740992 "                          \
    "then error(\"" name                                                                                     \
    " would round a number from 2^53; keep it as a string, or use libjq 1.7\") else . end; "

/* Returns the text that precedes the expression. It has no newline, so that line numbers stay the same, and
 * it ends in a pipe, after which jq's grammar allows no import. */
static jv prelude(const struct expression *e, const char *const *variables)
{
    static const char *const unavailable[] = {
        "halt",  "halt_error", "halt_error(f)", "input", "inputs",     "input_filename", "input_line_number",
        "debug", "debug(f)",   "stderr",        "env",   "modulemeta", "get_search_list"};
    jv text = jv_string(value_keeps_digits() ? "" : GUARD_DIGITS("tonumber") GUARD_DIGITS("fromjson"));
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
        snprintf(error->text, sizeof(error->text), "%.*s is not available in a pipe", (int)strcspn(text, "/"),
                 text);
        return;
    }
    const char *at = strstr(text, location);
    if (at != NULL)
        error->line = strtoul(at + strlen(location), NULL, 10);
    snprintf(error->text, sizeof(error->text), "%s", text);
    cut_at(error->text, location);
    cut_at(error->text, " (Unix shell");
}

static void on_compile_error(void *data, jv message)
{
    struct expression_error *error = data;
    if (error->text[0] == 0 && jv_get_kind(message) == JV_KIND_STRING)
        describe_compile_error(error, jv_string_value(message));
    jv_free(message);
}

static bool compile(struct expression *e, struct expression_error *error)
{
    e->jq = jq_init();
    if (e->jq == NULL)
        abort();
    jq_set_attr(e->jq, jv_string("JQ_LIBRARY_PATH"), jv_array());
    jq_set_error_cb(e->jq, on_compile_error, error);
    bool is_valid = jq_compile(e->jq, jv_string_value(e->program));
    jq_set_error_cb(e->jq, NULL, NULL);
    return is_valid;
}

struct expression *expression_compile(const char *text, struct expression_error *error)
{
    static const char *const variables[EXPRESSION_VARIABLES] = {"$key", "$headers", "$timestamp"};
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, handle_faults);

    *error = (struct expression_error){.line = 1};
    bool imports = begins_with_word(text, "import") || begins_with_word(text, "include");
    if (imports || mentions(text, "$ENV")) {
        snprintf(error->text, sizeof(error->text), "%s not available in a pipe",
                 imports ? "modules are" : "$ENV is");
        return NULL;
    }
    struct expression *e = calloc(1, sizeof(*e));
    if (e == NULL)
        abort();
    for (int i = 0; i < EXPRESSION_VARIABLES; i++) {
        e->uses[i] = mentions(text, variables[i]);
        e->uses_variables |= e->uses[i];
    }
    e->program = jv_string_append_str(prelude(e, variables), text);
    if (compile(e, error))
        return e;
    expression_destroy(e);
    return NULL;
}

void expression_destroy(struct expression *e)
{
    if (e == NULL)
        return;
    jq_teardown(&e->jq);
    jv_free(e->program);
    free(e);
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
    start_cpu_ticks();
    e->cpu_ms = 0;
    jq_start(e->jq, input, 0);
}

jv expression_next(struct expression *e)
{
    jv result;
    running = e;
    bool has_returned = try_next(e->jq, &result);
    running = NULL;
    if (has_returned) {
        if (e->cpu_ms < CPU_LIMIT_MS)
            return result;
        jv_free(result);
        return jv_invalid_with_msg(jv_string_fmt(
            "the expression exceeded %d ms of CPU time; check it for an endless loop", CPU_LIMIT_MS));
    }
    /* The interpreter stopped within an instruction, so it can be neither used nor freed. */
    if (!compile(e, &(struct expression_error){0}))
        abort();
    return jv_invalid_with_msg(
        jv_string("libjq failed internally; check the types of the arguments of functions"));
}

/* Compiles and matches the regular expressions of subscriptions with PCRE2. */
#include "node/coordinator/native/topic_regex.h"

#include "node/base/assert.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>
#include <string.h>

#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>

enum {
    COMPILED_BYTES_MAX = 16 * 1024, /* PCRE2 copies a group for each of its counted repetitions. */
    /* The work per character is quadratic in the number of states. Each open alternative is one state, and
     * so is each position at which a "+" may have begun. */
    STATES_MAX = 512,
    /* The matcher keeps a header of two integers and two lists with three integers per state. */
    WORKSPACE_INTS = 2 + 2 * 3 * STATES_MAX,
    /* A step of the backtracking matcher may read the whole name. All of them cost about as much as the
       states. */
    STEPS_PER_CHARACTER = 1000,
    BACKTRACKING_KIB_MAX = 256,
};

struct topic_regex {
    pcre2_code *code;
    pcre2_match_data *match;
    pcre2_match_context *limits, *backtracking_limits;
    uint64_t states;
};

/* ---- syntax ---- */

static bool is_one_of(char c, const char *set)
{
    return c != '\0' && strchr(set, c) != NULL;
}

/* Returns true if the text after "(?" begins a named group, a plain group or a change of flags. */
static bool is_re2_group(const char *at)
{
    if (at[0] == '<' || strncmp(at, "P<", 2) == 0)
        return !is_one_of(at[1], "=!*");
    return is_one_of(at[strspn(at, "imsU-")], ":)");
}

/* Returns true if the construct that begins at `at`, outside a character class, is an extension of PCRE2. */
static bool is_extension(const char *at)
{
    if (at[0] == '\\')
        return is_one_of(at[1], "123456789gkGKRXZ");
    return is_one_of(at[0], "*+?}") && at[1] == '+';
}

/* Returns the position after the character, escape sequence or quotation that begins at `at`. */
static const char *skip_atom(const char *at)
{
    if (at[0] != '\\' || at[1] == '\0')
        return at + 1;

    const char *end;
    if (at[1] == 'Q')
        end = "\\E";
    else if (is_one_of(at[1], "pPx") && at[2] == '{')
        end = "}";
    else
        return at + 2;

    const char *found = strstr(at + 2, end);
    return found != NULL ? found + strlen(end) : at + strlen(at);
}

static const char *skip_class(const char *at)
{
    at += at[1] == '^' ? 2 : 1;
    at += at[0] == ']';
    while (at[0] != '\0' && at[0] != ']')
        at = skip_atom(at);
    return at;
}

/* Returns the first construct that RE2 lacks, or NULL. Groups are checked even inside classes and quotations,
 * so that no difference between this scan and PCRE2's parser can hide one. No topic name contains "(". */
static const char *find_extension(const char *text)
{
    for (const char *at = strchr(text, '('); at != NULL; at = strchr(at + 1, '('))
        if (at[1] == '*' || (at[1] == '?' && !is_re2_group(at + 2)))
            return at;
    for (const char *at = text; at[0] != '\0'; at = at[0] == '[' ? skip_class(at) : skip_atom(at))
        if (is_extension(at))
            return at;
    return NULL;
}

/* ---- compiling and matching ---- */

static pcre2_code *compile(const char *text, struct error *error)
{
    int status;
    size_t offset, size = 0;
    /* The optimization of the start would skip the trial match against an empty name. */
    uint32_t options = PCRE2_ANCHORED | PCRE2_NO_AUTO_POSSESS | PCRE2_NO_START_OPTIMIZE;
    pcre2_code *code =
        pcre2_compile((PCRE2_SPTR)text, PCRE2_ZERO_TERMINATED, options, &status, &offset, NULL);
    if (code == NULL) {
        PCRE2_UCHAR reason[120];
        (void)pcre2_get_error_message(status, reason, sizeof(reason));
        error_set(error, ERR_INVALID_PATTERN, "%s at offset %zu", (const char *)reason, offset);
        return NULL;
    }
    (void)pcre2_pattern_info(code, PCRE2_INFO_SIZE, &size);
    if (size <= COMPILED_BYTES_MAX)
        return code;
    error_set(error, ERR_INVALID_PATTERN, "it is too complex; use fewer counted repetitions");
    pcre2_code_free(code);
    return NULL;
}

/* Returns PCRE2's status, which is negative if no prefix of the name matches or a limit is exceeded. */
static int run(struct topic_regex *r, const char *name)
{
    int workspace[WORKSPACE_INTS];
    return pcre2_dfa_match(r->code, (PCRE2_SPTR)name, PCRE2_ZERO_TERMINATED, 0, 0, r->match, r->limits,
                           workspace, WORKSPACE_INTS);
}

struct topic_regex *topic_regex_create(const char *text, struct error *error)
{
    if (strlen(text) > TOPIC_REGEX_MAX) {
        error_set(error, ERR_INVALID_PATTERN, "it is longer than %d bytes", TOPIC_REGEX_MAX);
        return NULL;
    }
    const char *extension = find_extension(text);
    if (extension != NULL) {
        error_set(error, ERR_INVALID_PATTERN, "the construct at offset %td is not part of RE2's syntax",
                  extension - text);
        return NULL;
    }
    pcre2_code *code = compile(text, error);
    if (code == NULL)
        return NULL;
    struct topic_regex *r = memory_alloc(sizeof(*r));
    /* Only with a counted repetition or a "+" can a pattern have many more states than characters. */
    const uint64_t states = strpbrk(text, "{+") != NULL ? STATES_MAX : min_u64(strlen(text), STATES_MAX);
    *r = (struct topic_regex){code, pcre2_match_data_create(1, NULL), pcre2_match_context_create(NULL),
                              pcre2_match_context_create(NULL), states};
    ASSERT(r->match != NULL && r->limits != NULL && r->backtracking_limits != NULL);
    (void)pcre2_set_heap_limit(r->backtracking_limits, BACKTRACKING_KIB_MAX);
    /* The matcher calls itself only for PCRE2's extensions. This stops any that find_extension misses. */
    (void)pcre2_set_match_limit(r->limits, 1);
    /* An expression that exceeds a limit before the first character would do so for every topic. */
    int status = run(r, "");
    if (status >= 0 || status == PCRE2_ERROR_NOMATCH)
        return r;
    error_set(error, ERR_INVALID_PATTERN, "it is too complex; use fewer alternatives");
    topic_regex_destroy(r);
    return NULL;
}

void topic_regex_destroy(struct topic_regex *r)
{
    if (r == NULL)
        return;
    pcre2_match_context_free(r->limits);
    pcre2_match_context_free(r->backtracking_limits);
    pcre2_match_data_free(r->match);
    pcre2_code_free(r->code);
    free(r);
}

enum regex_result topic_regex_match(struct topic_regex *r, const char *name)
{
    const size_t size = strlen(name);
    int status = run(r, name);
    if (status == PCRE2_ERROR_DFA_WSSIZE) {
        /* Many states mean many ways to match, of which backtracking usually finds one quickly. */
        (void)pcre2_set_match_limit(r->backtracking_limits, (uint32_t)size * STEPS_PER_CHARACTER);
        status = pcre2_match(r->code, (PCRE2_SPTR)name, size, 0, PCRE2_ENDANCHORED, r->match,
                             r->backtracking_limits);
    }
    if (status < 0)
        return status == PCRE2_ERROR_NOMATCH ? REGEX_DIFFERS : REGEX_UNDECIDED;
    /* The first match that the DFA matcher reports is the longest. */
    return pcre2_get_ovector_pointer(r->match)[1] == size ? REGEX_MATCHES : REGEX_DIFFERS;
}

uint64_t topic_regex_cost(const struct topic_regex *r, const char *name)
{
    enum { CHARACTER_COST = 50 };
    return (strlen(name) + 1) * (CHARACTER_COST + r->states * r->states * (r->states == STATES_MAX ? 2 : 1));
}

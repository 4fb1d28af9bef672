#include "client/cli/util/wrong_kind.h"
#include "client/cli/base/objects.h"

#include "client/cli/util/operation.h"
#include <string.h>

enum { KINDS = CLI_OBJECT_KINDS, LOOKUP_TIMEOUT_MS = 3000 };

static const struct kind {
    const char *noun, *subject, *operation;
    int missing;
    bool has_vhost;
} kinds[KINDS] = {
    [CLI_TOPIC] = {"topic", "A topic", "getTopic", FLOTILLA_ERR_UNKNOWN_TOPIC, false},
    [CLI_QUEUE] = {"queue", "A queue", "getQueue", FLOTILLA_ERR_UNKNOWN_QUEUE, true},
    [CLI_EXCHANGE] = {"exchange", "An exchange", "getExchange", FLOTILLA_ERR_UNKNOWN_EXCHANGE, true},
    [CLI_GROUP] = {"group", "A consumer group", "getGroup", FLOTILLA_ERR_UNKNOWN_GROUP, false},
};

/* Each row has the commands for one task, in the order of `kinds`. The first row serves all other commands.
 * It also serves deletions, because the user should check an unexpected object before deleting it. */
static const char *const equivalents[][KINDS] = {
    {"flotilla topic describe", "flotilla queue describe", "flotilla exchange describe",
     "flotilla group describe"},
    {"flotilla produce", "flotilla queue send", "flotilla exchange publish"},
    {"flotilla consume", "flotilla queue peek"},
    {"flotilla consume", "flotilla queue receive"},
    {"flotilla topic alter", "flotilla queue alter"},
    {"flotilla topic history", "flotilla queue history", NULL, "flotilla group history"},
    {"flotilla partition list", "flotilla partition list --queue"},
    {"flotilla partition move", "flotilla partition move --queue"},
    {"flotilla queue create --topic", "flotilla queue work"},
    {NULL, "flotilla queue consumers", NULL, "flotilla group members"},
    {NULL, "flotilla queue seek", NULL, "flotilla group reset"},
    {NULL, "flotilla request", "flotilla request --exchange"},
    {NULL, "flotilla exchange bind", "flotilla exchange bind --to-exchange"},
    {NULL, "flotilla exchange unbind", "flotilla exchange unbind --to-exchange"},
};

static const char *equivalent(const struct cli_command *command, size_t expected, size_t actual)
{
    for (size_t i = 0; command != NULL && i < CLI_COUNT(equivalents); i++) {
        const char *const *row = equivalents[i];
        if (row[expected] != NULL && row[actual] != NULL &&
            strcmp(strchr(row[expected], ' ') + 1, command->name) == 0)
            return row[actual];
    }
    return equivalents[0][actual];
}

static bool exists(struct cli_session *s, const struct kind *kind, const char *name)
{
    json_t *arguments =
        json_pack("{ss ss*}", kind->noun, name, "vhost", kind->has_vhost ? s->target.vhost : NULL);
    return cli_call(s, kind->operation, arguments, NULL) == 0;
}

/* Returns the first name that the command expects to be of this kind, and that is not. An option such as
 * --queue can change the kind of an argument, so the command's only name counts for every kind. */
static const char *find_missing(struct cli_session *s, size_t kind)
{
    const struct cli_object *object;
    for (size_t i = 0; (object = cli_object_at(i)) != NULL; i++) {
        bool is_candidate = object->kind == kind || cli_object_at(1) == NULL;
        if (is_candidate && !exists(s, &kinds[kind], object->name))
            return object->name;
    }
    return NULL; /* A group may lack only the offsets that the command needs. */
}

/* Returns the kind of an object with this name other than `expected`, or KINDS if there is none. */
static size_t find_other_kind(struct cli_session *s, size_t expected, const char *name)
{
    size_t kind = 0;
    while (kind < KINDS && (kind == expected || !exists(s, &kinds[kind], name)))
        kind++;
    return kind;
}

bool wrong_kind_report(const struct cli_command *command, const struct cli_target *target, int status,
                       const char *text)
{
    size_t expected = 0;
    while (expected < KINDS && kinds[expected].missing != status)
        expected++;
    if (expected == KINDS || cli_object_at(0) == NULL)
        return false;

    struct cli_session s = {.target = *target};
    s.target.timeout_ms = target->timeout_ms < LOOKUP_TIMEOUT_MS ? target->timeout_ms : LOOKUP_TIMEOUT_MS;
    s.client = cli_connect(command, &s.target, NULL);
    if (s.client == NULL)
        return false;

    const char *name = find_missing(&s, expected);
    size_t actual = name != NULL ? find_other_kind(&s, expected, name) : KINDS;
    cli_end(command, &s, 0);
    if (actual == KINDS)
        return false;

    cli_error(command, "%s. %s has this name: see `%s`", text, kinds[actual].subject,
              equivalent(command, expected, actual));
    return true;
}

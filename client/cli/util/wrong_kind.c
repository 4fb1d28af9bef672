#include "client/cli/util/wrong_kind.h"

#include "client/cli/util/operation.h"
#include <string.h>

enum { KINDS = 4, NAME_SIZE = 256, LOOKUP_TIMEOUT_MS = 3000 };

static const struct kind {
    const char *noun, *subject, *operation;
    int missing;
    bool has_vhost;
} kinds[KINDS] = {
    {"topic", "A topic", "getTopic", FLOTILLA_ERR_UNKNOWN_TOPIC, false},
    {"queue", "A queue", "getQueue", FLOTILLA_ERR_UNKNOWN_QUEUE, true},
    {"exchange", "An exchange", "getExchange", FLOTILLA_ERR_UNKNOWN_EXCHANGE, true},
    {"group", "A consumer group", "getGroup", FLOTILLA_ERR_UNKNOWN_GROUP, false},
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

/* Finds the name in "no topic NAME", "no queue 'NAME'" or "group NAME:". Only the error tells which of a
 * command's names is missing, and that name may come from a file. */
static bool find_name(const char *text, const char *noun, char name[NAME_SIZE])
{
    char before[32];
    int size = snprintf(before, sizeof(before), "%s ", noun);
    const char *at = strstr(text, before);
    return at != NULL &&
           (sscanf(at + size, "'%255[^']", name) == 1 || sscanf(at + size, "%255[^ ;,:]", name) == 1);
}

static bool exists(struct cli_session *s, const struct kind *kind, const char *name)
{
    json_t *arguments =
        json_pack("{ss ss*}", kind->noun, name, "vhost", kind->has_vhost ? s->target.vhost : NULL);
    return cli_call(s, kind->operation, arguments, NULL) == 0;
}

bool wrong_kind_report(const struct cli_command *command, const struct cli_target *target, int status,
                       const char *text)
{
    char name[NAME_SIZE];
    size_t expected = 0, actual = 0;
    while (expected < KINDS && kinds[expected].missing != status)
        expected++;
    if (expected == KINDS || !find_name(text, kinds[expected].noun, name))
        return false;
    struct cli_session s = {.target = *target};
    s.target.timeout_ms = target->timeout_ms < LOOKUP_TIMEOUT_MS ? target->timeout_ms : LOOKUP_TIMEOUT_MS;
    if ((s.client = cli_connect(command, &s.target, NULL)) == NULL)
        return false;
    if (exists(&s, &kinds[expected], name)) /* A group may lack only the offsets that the command needs. */
        actual = KINDS;
    while (actual < KINDS && (actual == expected || !exists(&s, &kinds[actual], name)))
        actual++;
    cli_end(command, &s, 0);
    if (actual == KINDS)
        return false;
    cli_error(command, "%s. %s has this name: see `%s`", text, kinds[actual].subject,
              equivalent(command, expected, actual));
    return true;
}

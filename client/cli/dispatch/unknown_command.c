#include "client/cli/dispatch/unknown_command.h"
#include "client/cli/dispatch/commands.h"

#include "client/cli/dispatch/spellings.h"
#include <string.h>

#define PROGRAM "flotilla"

enum { WORDS_MAX = 4, TEXT_SIZE = 256 };

/* `typed` lists the alternatives for the first word and, unless any will do, for the second. They also match
 * with a plural s. If `meant` is a group of commands, the next word selects one. The first match applies. */
static const struct hint {
    const char *typed[2];
    const char *meant;
} hints[] = {
    {{"node broker server", "delete decommission"}, "`flotilla cluster decommission`"},
    {{"node broker server", "drain maintenance"}, "`flotilla cluster drain`"},
    {{"node broker server cluster", "create join"}, "`flotillad --join`"},
    {{"node broker server", "start run"}, "`flotillad`"},
    {{"node broker server status health ping"}, "`flotilla cluster status`"},
    {{"cluster", "list node broker metadata"}, "`flotilla cluster status`"},
    {{"cluster", "maintenance"}, "`flotilla cluster drain`"},
    {{"alert alarm"}, "`flotilla cluster alerts`"},
    {{"config setting kafka-config"}, "`flotilla cluster config`"},
    {{"rebalance"}, "`flotilla cluster balance`"},
    {{"reassign kafka-reassign-partition"}, "`flotilla partition move`"},
    {{"dlq dead", "retry replay requeue"}, "`flotilla queue dead redrive`"},
    {{"dlq dead dead-letter deadletter"}, "`flotilla queue dead`"},
    {{"queue", "dlq dead-letter"}, "`flotilla queue dead`"},
    {{"queue", "redrive retry"}, "`flotilla queue dead redrive`"},
    {{"redrive"}, "`flotilla queue dead redrive`"},
    {{"queue", "transfer shovel"}, "`flotilla queue move`"},
    {{"shovel"}, "`flotilla queue move`"},
    {{"queue", "produce put push"}, "`flotilla queue send`"},
    {{"queue", "browse view message"}, "`flotilla queue peek`"},
    {{"queue", "status stat"}, "`flotilla queue describe`"},
    {{"queue", "clear empty"}, "`flotilla queue purge`"},
    {{"queue", "unpause"}, "`flotilla queue resume`"},
    {{"queue", "bind"}, "`flotilla exchange bind`"},
    {{"binding", "create"}, "`flotilla exchange bind`"},
    {{"binding", "delete"}, "`flotilla exchange unbind`"},
    {{"binding"}, "`flotilla exchange describe`"},
    {{"pub publish send"}, "`flotilla produce` or `flotilla queue send`"},
    {{"sub subscribe receive tail"}, "`flotilla consume` or `flotilla queue receive`"},
    {{"req"}, "`flotilla request`"},
    {{"kafka-console-producer"}, "`flotilla produce`"},
    {{"kafka-console-consumer"}, "`flotilla consume`"},
    {{"topic stream", "send publish"}, "`flotilla produce`"},
    {{"topic stream", "view peek read tail"}, "`flotilla consume`"},
    {{"topic", "alter-config add-partition config"}, "`flotilla topic alter`"},
    {{"topic", "trim-prefix"}, "`flotilla topic trim`"},
    {{"stream kafka-topic"}, "`flotilla topic`"},
    {{"group consumer-group kafka-consumer-group", "seek reset-offset"}, "`flotilla group reset`"},
    {{"group", "lag offset"}, "`flotilla group describe`"},
    {{"lag"}, "`flotilla group list`"},
    {{"consumer-group kafka-consumer-group"}, "`flotilla group`"},
    {{"consumer subscription"}, "`flotilla group list` or `flotilla queue list`"},
    {{"client channel"}, "`flotilla connection`"},
    {{"acl permission kafka-acl", "create set"}, "`flotilla acl grant`"},
    {{"acl permission kafka-acl", "delete clear"}, "`flotilla acl revoke`"},
    {{"permission kafka-acl"}, "`flotilla acl`"},
    {{"security", "acl"}, "`flotilla acl`"},
    {{"security acl", "user"}, "`flotilla user`"},
    {{"password"}, "`flotilla user password`"},
    {{"whoami"}, "`flotilla user whoami`"},
    {{"policy", "create alter"}, "`flotilla policy set`"},
    {{"policy", "clear"}, "`flotilla policy delete`"},
    {{"quota", "create alter"}, "`flotilla quota set`"},
    {{"registry", "schema subject"}, "`flotilla schema`"},
    {{"registry"}, "`flotilla schema`"},
    {{"context profile", "select switch"}, "`flotilla context use`"},
    {{"profile"}, "`flotilla context`"},
    {{"definition import"}, "`flotilla export` or `flotilla apply`"},
    {{"start up"}, "`flotilla dev` or `flotilla local start`"},
    {{"container"}, "`flotilla local`"},
    {{"logs"}, "`flotilla local logs`"},
    {{"debug diagnostic report bundle"}, "`flotilla doctor --bundle`"},
};

/* Other tools put these before the noun, as in list_queues. */
static const char verbs[] = "list create describe alter change set delete clear purge close";

static bool is_one_of(const char *alternatives, const char *word)
{
    word = spelling_canonical_word(word);
    for (size_t size; *alternatives != 0; alternatives += size + (alternatives[size] == ' ')) {
        size = strcspn(alternatives, " ");
        if (strncmp(word, alternatives, size) == 0 && (word[size] == 0 || strcmp(word + size, "s") == 0))
            return true;
    }
    return false;
}

static const struct hint *find_hint(const char *const *words)
{
    for (const struct hint *h = hints; h < hints + CLI_COUNT(hints); h++)
        if (is_one_of(h->typed[0], words[0]) && (h->typed[1] == NULL || is_one_of(h->typed[1], words[1])))
            return h;
    return NULL;
}

/* Returns true if at most one letter after the first is wrong, missing, extra, or swapped with the next.
 * nearest_name is too lenient for words this short: it takes "dlq" for "dev". */
static bool is_typo(const char *a, const char *b)
{
    if (*a != *b)
        return false;
    for (; *a != 0 && *a == *b; a++)
        b++;
    if (*a == 0 || *b == 0)
        return strlen(a) + strlen(b) <= 1;
    return strcmp(a + 1, b + 1) == 0 || strcmp(a + 1, b) == 0 || strcmp(a, b + 1) == 0 ||
           (a[0] == b[1] && a[1] == b[0] && strcmp(a + 2, b + 2) == 0);
}

/* Writes the word of a command that follows `path`, such as "flotilla queue". Returns false if it has none.
 */
static bool word_after(const char *path, const struct cli_command *command, char word[TEXT_SIZE])
{
    char name[TEXT_SIZE];
    size_t size = strlen(path);
    snprintf(name, sizeof(name), PROGRAM " %s", command->name);
    return strncmp(name, path, size) == 0 && name[size] == ' ' && sscanf(name + size, "%255s", word) == 1;
}

static void append(char text[TEXT_SIZE], const char *word)
{
    size_t used = strlen(text);
    snprintf(text + used, TEXT_SIZE - used, "%s%.64s", used > 0 ? " " : "", word);
}

/* Extends `path` by the word of a command that `typed` stands for. Returns false if there is none. */
static bool descend(char path[TEXT_SIZE], const char *typed, bool allows_typo)
{
    char word[TEXT_SIZE];
    for (size_t i = 0; cli_command_at(i) != NULL; i++) {
        if (word_after(path, cli_command_at(i), word) &&
            (allows_typo ? is_typo(typed, word)
                         : strcmp(spelling_canonical_word(typed), spelling_canonical_word(word)) == 0)) {
            append(path, word);
            return true;
        }
    }
    return false;
}

/* Lists the words that may follow `path`. */
static void list_next_words(const char *path, char list[TEXT_SIZE])
{
    char word[TEXT_SIZE];
    for (size_t i = 0; cli_command_at(i) != NULL; i++)
        if (word_after(path, cli_command_at(i), word) && !is_one_of(list, word))
            append(list, word);
}

static bool is_group(const char *words)
{
    char path[TEXT_SIZE] = PROGRAM, list[TEXT_SIZE] = "";
    append(path, words);
    list_next_words(path, list);
    return list[0] != 0;
}

/* Splits a text such as "topics --list" or "list_topics", and puts the noun first. Missing words are empty.
 */
static void split(char *text, const char *words[WORDS_MAX])
{
    for (size_t i = 0; i < WORDS_MAX; i++) {
        const char *word = strsep(&text, " _");
        words[i] = word != NULL ? word + strspn(word, "-") : "";
    }
    if (is_one_of(verbs, words[0])) {
        const char *verb = words[0];
        words[0] = words[1];
        words[1] = verb;
    }
}

static void suggest(const char *given, const char *words[WORDS_MAX])
{
    char path[TEXT_SIZE] = PROGRAM, list[TEXT_SIZE] = "";
    const struct hint *hint = find_hint(words);
    size_t used = hint == NULL ? 0 : hint->typed[1] == NULL ? 1 : 2;
    if (hint != NULL)
        snprintf(path, sizeof(path), "%.*s", (int)strlen(hint->meant) - 2, hint->meant + 1);
    while (used < WORDS_MAX && (descend(path, words[used], false) || descend(path, words[used], true)))
        used++;
    list_next_words(path, list);
    if (used == 0)
        cli_error(NULL, "unknown command \"%s\"; `flotilla help` lists the groups of commands", given);
    else if (list[0] != 0)
        cli_error(NULL, "unknown command \"%s\"; `%s` has these commands: %s", given, path, list);
    else
        cli_error(NULL, "unknown command \"%s\"; did you mean `%s`?", given, path);
}

int unknown_command_report(int argc, char **argv)
{
    char given[TEXT_SIZE] = "", text[TEXT_SIZE] = "";
    const char *words[WORDS_MAX];
    if (argv[0][0] == '-') {
        cli_error(NULL, "options must follow the command: flotilla COMMAND %s ...", argv[0]);
        return CLI_USAGE;
    }
    /* Later arguments are not repeated, because they may be secret, as in `add_user NAME PASSWORD`. */
    for (int i = 0; i < argc && i < 2 && argv[i][0] != '-'; i++)
        append(given, argv[i]);
    for (int i = 0; i < argc && i < WORDS_MAX; i++)
        append(text, argv[i]);
    if (argc > 2 && argv[1][0] != '-' && is_group(given))
        append(given, argv[2]);
    split(text, words);
    suggest(given, words);
    return CLI_USAGE;
}

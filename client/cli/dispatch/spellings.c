#include "client/cli/dispatch/spellings.h"
#include "client/cli/dispatch/commands.h"

#include <string.h>

struct synonym {
    const char *spelling, *name;
};

static const struct synonym word_synonyms[] = {
    {"add", "create"},
    {"new", "create"},
    {"declare", "create"},
    {"ls", "list"},
    {"rm", "delete"},
    {"del", "delete"},
    {"remove", "delete"},
    {"info", "describe"},
    {"show", "describe"},
    {"get", "describe"},
    {"update", "alter"},
    {"edit", "alter"},
    {"acls", "acl"},
    {"contexts", "context"},
    {"groups", "group"},
    {"queues", "queue"},
    {"quotas", "quota"},
    {"connections", "connection"},
    {"exchanges", "exchange"},
    {"policies", "policy"},
    {"topics", "topic"},
    {"roles", "role"},
    {"users", "user"},
    {"vhosts", "vhost"},
    {"schemas", "schema"},
    {"partitions", "partition"},
    {"transactions", "transaction"},
};

/* The spellings consist of canonical words, so "cluster describe" also covers "cluster info". */
static const struct synonym command_synonyms[] = {
    {"topic consume", "consume"},
    {"topic produce", "produce"},
    {"cluster describe", "cluster status"},
    {"cluster health", "cluster status"},
    {"queue publish", "queue send"},
    {"queue consume", "queue receive"},
    {"cluster config list", "cluster config get"},
    {"local list", "local status"},
    {"local up", "local start"},
    {"cert describe", "cert show"},
    {"queue dead describe", "queue dead show"},
    {"queue dead retry", "queue dead redrive"},
    {"schema describe", "schema show"},
    {"schema create", "schema register"},
};

const char *spelling_canonical_word(const char *word)
{
    for (size_t i = 0; i < CLI_COUNT(word_synonyms); i++) {
        if (strcmp(word, word_synonyms[i].spelling) == 0) {
            return word_synonyms[i].name;
        }
    }
    return word;
}

static bool is_word(const char *word, const char *at, size_t length)
{
    return strlen(word) == length && strncmp(word, at, length) == 0;
}

/* Returns the number of words in `name` if argv starts with all of them, and 0 otherwise. */
static int words_matched(const char *name, int argc, char **argv)
{
    int words = 0;
    for (const char *at = name; *at != 0; words++) {
        size_t length = strcspn(at, " ");
        if (words >= argc || !(is_word(argv[words], at, length) ||
                               is_word(spelling_canonical_word(argv[words]), at, length))) {
            return 0;
        }
        at += length + (at[length] == ' ' ? 1 : 0);
    }
    return words;
}

static const struct cli_command *command_named(const char *name)
{
    size_t i = 0;
    while (cli_command_at(i) != NULL && strcmp(cli_command_at(i)->name, name) != 0) {
        i++;
    }
    return cli_command_at(i);
}

/* Prefers a command whose last word was typed: "restore status" is not "restore" with an argument. */
static const struct cli_command *closest_command(int argc, char **argv, int *words)
{
    const struct cli_command *found = NULL;
    for (size_t i = 0; cli_command_at(i) != NULL; i++) {
        const char *name = cli_command_at(i)->name, *last = strrchr(name, ' ');
        int count = words_matched(name, argc, argv);
        if (count > 0 && (found == NULL || (last != NULL && strcmp(last + 1, argv[count - 1]) == 0))) {
            found = cli_command_at(i);
            *words = count;
        }
    }
    return found;
}

const struct cli_command *spelling_find_command(int argc, char **argv, int *words)
{
    const struct cli_command *found = closest_command(argc, argv, words);
    for (size_t i = 0; found == NULL && i < CLI_COUNT(command_synonyms); i++) {
        *words = words_matched(command_synonyms[i].spelling, argc, argv);
        found = *words > 0 ? command_named(command_synonyms[i].name) : NULL;
    }
    return found;
}

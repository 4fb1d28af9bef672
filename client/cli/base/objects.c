#include "client/cli/base/objects.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

enum { OBJECTS_MAX = 16 };

static const struct {
    const char *word;
    enum cli_object_kind kind;
} words[] = {
    {"topic", CLI_TOPIC},
    {"queue", CLI_QUEUE},
    {"exchange", CLI_EXCHANGE},
    {"group", CLI_GROUP},
    {"source", CLI_QUEUE},
    {"target", CLI_QUEUE},
    /* A binding leads to either. */
    {"destination", CLI_QUEUE},
    {"destination", CLI_EXCHANGE},
};

static struct cli_object objects[OBJECTS_MAX];
static size_t object_count;

void cli_object_add(enum cli_object_kind kind, const char *name)
{
    if (object_count == OBJECTS_MAX || strlen(name) >= sizeof(objects[0].name))
        return;

    objects[object_count].kind = kind;
    strcpy(objects[object_count++].name, name);
}

bool cli_object_add_for(const char *word, const char *name)
{
    size_t size = 0;
    while (isalpha((unsigned char)word[size]) || word[size] == '-')
        size++;

    bool is_object = false;
    for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++) {
        if (strlen(words[i].word) == size && strncasecmp(words[i].word, word, size) == 0) {
            cli_object_add(words[i].kind, name);
            is_object = true;
        }
    }
    return is_object;
}

const struct cli_object *cli_object_at(size_t index)
{
    return index < object_count ? &objects[index] : NULL;
}

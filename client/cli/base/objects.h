/* Records the topics, queues, exchanges and groups that the command names, so that the advice for a missing
 * one can look its name up. A process runs one command, and cli_parse records those of the command line. */
#ifndef CLI_BASE_OBJECTS_H
#define CLI_BASE_OBJECTS_H

#include <stdbool.h>
#include <stddef.h>

enum cli_object_kind { CLI_TOPIC, CLI_QUEUE, CLI_EXCHANGE, CLI_GROUP, CLI_OBJECT_KINDS };

struct cli_object {
    enum cli_object_kind kind; /* The kind that the command expects. */
    char name[256];
};

/* Records a copy of the name. Only the first few names are kept. */
void cli_object_add(enum cli_object_kind kind, const char *name);
/* Records the name and returns true if `word` stands for a kind of object. `word` is an option's name or an
 * argument's placeholder, such as "topic" or "QUEUE", and ends at the first character that is not a letter or
 * a hyphen. */
bool cli_object_add_for(const char *word, const char *name);
/* Enumerates the objects in the order of their addition, from index 0 until the result is NULL. */
const struct cli_object *cli_object_at(size_t index);

#endif

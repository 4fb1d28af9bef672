/* The settings of topics and queues on the command line: their options, their units and their table. */
#ifndef CLI_USAGE_SETTINGS_H
#define CLI_USAGE_SETTINGS_H

#include "client/cli/base/cli.h"
#include "proto/util/setting_value.h"
#include <jansson.h>

/* Works like setting_convert, but prints the error. */
const char *setting_plain_value(const struct cli_command *command, const char *name, const char *value,
                                char number[SETTING_NUMBER_SIZE]);

struct queue_setting_key;
enum { SETTING_HELP_SIZE = 256 };

/* Returns the option for a queue's setting. It refers to `value`, and to `help`, which this function fills.
 */
struct cli_option setting_option(const struct queue_setting_key *key, const char **value,
                                 char help[SETTING_HELP_SIZE]);

/* clang-format off */
#define ALL_SETTINGS_OPTION(all) {"all", 'a', CLI_FLAG, &(all), NULL, "also show the settings that have their default", 0, 0}
/* clang-format on */

/* These print the settings that were changed, or all of them, with units and with the source of each value.
 */
void settings_print_queue(const json_t *queue, bool all); /* For a result of getQueue. */
void settings_print_topic(const json_t *topic, bool all); /* For a result of getTopic or getDefaults. */
/* Returns true if such a topic's member `list`, such as "unused", names the setting. */
bool settings_list_has(const json_t *topic, const char *list, const char *name);

#endif

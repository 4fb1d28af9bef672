#include "client/cli/usage/setting_units.h"

const char *setting_plain_value(const struct cli_command *command, const char *name, const char *value,
                                char number[SETTING_NUMBER_SIZE])
{
    char reason[512];
    const char *plain = setting_convert(name, value, number, reason, sizeof(reason));
    if (plain == NULL) {
        cli_error(command, "%s", reason);
    }
    return plain;
}

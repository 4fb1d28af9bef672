#include "client/cli/usage/deletion.h"

#include <stdarg.h>
#include <string.h>
#include <strings.h>

static bool read_yes(void)
{
    char line[256];
    if (fgets(line, sizeof(line), stdin) == NULL) {
        fputc('\n', stderr);
        return false;
    }
    line[strcspn(line, "\r\n")] = 0;
    return strcasecmp(line, "y") == 0 || strcasecmp(line, "yes") == 0;
}

int deletion_confirm(const struct cli_command *command, struct cli_target *target, bool yes,
                     const char *format, ...)
{
    char question[1024];
    va_list arguments;
    if (yes || !cli_is_terminal(stdin) || !cli_is_terminal(stderr)) {
        return -1;
    }
    if (target != NULL && !cli_resolve(command, target)) {
        return CLI_USAGE;
    }
    va_start(arguments, format);
    vsnprintf(question, sizeof(question), format, arguments);
    va_end(arguments);
    cli_line(stderr, "This deletes %s%s%s.", question, target != NULL ? " in the cluster at " : "",
             target != NULL ? cli_bootstrap(target) : "");
    fputs("Continue? [y/N] ", stderr);
    if (read_yes()) {
        return -1;
    }
    cli_error(command, "nothing was deleted; --yes skips the question");
    return CLI_FAILED;
}

int deletion_open(const struct cli_command *command, struct cli_session *s, const struct deletion *d)
{
    int status = deletion_confirm(command, &s->target, d->yes, "%s %s%s", d->kind, s->rest[0],
                                  d->effect != NULL ? d->effect : "");
    return status >= 0 ? status : cli_open(command, s);
}

int deletion_end(const struct cli_command *command, struct cli_session *s, const struct deletion *d,
                 int status)
{
    int failure = cli_end(command, s, d->if_exists && status == d->missing ? 0 : status);
    if (failure >= 0) {
        return failure;
    }
    if (s->target.json) {
        cli_print_json(json_pack("{s:o, s:b}", d->kind, cli_json_text(s->rest[0]), "deleted", status == 0));
    } else {
        cli_line(stdout, status == 0 ? "deleted %s" : "%s does not exist", s->rest[0]);
    }
    return CLI_OK;
}

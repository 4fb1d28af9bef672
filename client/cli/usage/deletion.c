#include "client/cli/usage/deletion.h"

#include "flotilla_queues.h"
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

bool deletion_asks(bool yes)
{
    return !yes && cli_is_terminal(stdin) && cli_is_terminal(stderr);
}

int deletion_confirm(const struct cli_command *command, struct cli_target *target, bool yes,
                     const char *format, ...)
{
    char question[1024];
    va_list arguments;
    if (!deletion_asks(yes)) {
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

static bool is_selected(const struct affected_queues *a, const struct flotilla_queue_info *q,
                        const char *vhost)
{
    size_t size = a->group != NULL ? strlen(a->group) : 0;
    if (q->topic[0] == '\0' || (a->topic != NULL && strcmp(q->topic, a->topic) != 0)) {
        return false;
    }
    return a->group == NULL || (strcmp(vhost, "/") == 0 && strncmp(q->name, a->group, size) == 0 &&
                                q->name[size] == '@' && strcmp(q->name + size + 1, q->topic) == 0);
}

/* A client works in one virtual host. Returns 0 or a library error, which is explained in the session. */
static int name_queues_in_vhost(const struct cli_command *command, struct cli_session *s,
                                const struct affected_queues *a, const char *vhost)
{
    const struct flotilla_queues *list = NULL;
    bool is_default = strcmp(vhost, "/") == 0;
    s->target.vhost = vhost;
    struct flotilla_client *client = cli_connect(command, &s->target, NULL);
    s->target.vhost = NULL;
    int status = client != NULL
                     ? flotilla_queue_list(client, 0, (int)s->target.timeout_ms, &list, CLI_ERROR(*s))
                     : FLOTILLA_ERR_INVALID_ARGUMENT;
    for (size_t i = 0; status == 0 && i < list->count; i++) {
        if (is_selected(a, list->queues[i], vhost)) {
            cli_line(stderr, "The queue %s%s%s %s.", list->queues[i]->name,
                     is_default ? "" : " in the virtual host ", is_default ? "" : vhost, a->effect);
        }
    }
    flotilla_result_free(list);
    flotilla_client_destroy(client);
    return status == FLOTILLA_ERR_UNKNOWN_VHOST ? 0 : status;
}

int deletion_name_queues(const struct cli_command *command, struct cli_session *s,
                         const struct affected_queues *a)
{
    const struct flotilla_vhosts *vhosts = NULL;
    struct flotilla_client *client = cli_connect(command, &s->target, NULL);
    if (client == NULL) {
        return CLI_USAGE;
    }
    int status = flotilla_vhost_list(client, (int)s->target.timeout_ms, &vhosts, CLI_ERROR(*s));
    for (size_t i = 0; status == 0 && i < vhosts->count; i++) {
        status = name_queues_in_vhost(command, s, a, vhosts->names[i]);
    }
    flotilla_result_free(vhosts);
    flotilla_client_destroy(client);
    return status != 0 ? cli_failed(command, &s->target, status, s->error) : -1;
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

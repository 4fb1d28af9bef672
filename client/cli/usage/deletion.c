#include "client/cli/usage/deletion.h"

#include "client/cli/util/operation.h"
#include <stdarg.h>
#include <string.h>
#include <strings.h>

bool deletion_continues(void)
{
    char line[256];
    fputs("Continue? [y/N] ", stderr);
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
        return CLI_OK;
    }
    if (target != NULL && !cli_resolve(command, target)) {
        return CLI_USAGE;
    }
    va_start(arguments, format);
    vsnprintf(question, sizeof(question), format, arguments);
    va_end(arguments);
    cli_line(stderr, "This deletes %s%s%s.", question, target != NULL ? " in the cluster at " : "",
             target != NULL ? cli_bootstrap(target) : "");
    if (deletion_continues()) {
        return CLI_OK;
    }
    cli_error(command, "nothing was deleted; --yes skips the question");
    return CLI_FAILED;
}

int deletion_confirm_notice(const struct cli_command *command, bool yes, const char *notice)
{
    cli_line(stderr, "%s", notice);
    if (!deletion_asks(yes) || deletion_continues())
        return CLI_OK;
    cli_error(command, "nothing was changed; --yes skips the question");
    return CLI_FAILED;
}

static bool is_selected(const struct affected_queues *a, const json_t *queue, const char *vhost)
{
    const char *name = cli_member_text(queue, "name"), *topic = cli_member_text(queue, "topic");
    size_t size = a->group != NULL ? strlen(a->group) : 0;
    if (topic[0] == '\0' || (a->topic != NULL && strcmp(topic, a->topic) != 0)) {
        return false;
    }
    return a->group == NULL || (strcmp(vhost, "/") == 0 && strncmp(name, a->group, size) == 0 &&
                                name[size] == '@' && strcmp(name + size + 1, topic) == 0);
}

/* Returns 0 or a library error, which is explained in the session. */
static int name_queues_in_vhost(struct cli_session *s, const struct affected_queues *a, const char *vhost)
{
    json_t *list, *queue;
    bool is_default = strcmp(vhost, "/") == 0;
    int status = cli_call_all(s, "listQueues", json_pack("{ss}", "vhost", vhost), &list);
    for (size_t i = 0; (queue = json_array_get(cli_member(list, "items"), i)) != NULL; i++) {
        if (is_selected(a, queue, vhost)) {
            cli_line(stderr, "The queue %s%s%s %s.", cli_member_text(queue, "name"),
                     is_default ? "" : " in the virtual host ", is_default ? "" : vhost, a->effect);
        }
    }
    json_decref(list);
    return status == FLOTILLA_ERR_UNKNOWN_VHOST ? 0 : status;
}

int deletion_name_queues(const struct cli_command *command, struct cli_session *session,
                         const struct affected_queues *a)
{
    struct flotilla_client *client = cli_connect(command, &session->target, NULL);
    if (client == NULL) {
        return CLI_USAGE;
    }
    struct cli_session s = {.target = session->target, .client = client};
    json_t *list, *vhost;
    int status = cli_call_all(&s, "listVhosts", json_object(), &list);
    for (size_t i = 0; status == 0 && (vhost = json_array_get(cli_member(list, "items"), i)) != NULL; i++) {
        status = name_queues_in_vhost(&s, a, cli_member_text(vhost, "name"));
    }
    json_decref(list);
    return cli_end(command, &s, status);
}

int deletion_open(const struct cli_command *command, struct cli_session *s, const struct deletion *d)
{
    int status = deletion_confirm(command, &s->target, d->yes, "%s %s%s", d->kind, s->rest[0],
                                  d->effect != NULL ? d->effect : "");
    if (status != CLI_OK) {
        return status;
    }

    return cli_open(command, s);
}

int deletion_end(const struct cli_command *command, struct cli_session *s, const struct deletion *d,
                 int status)
{
    int failure = cli_end(command, s, d->if_exists && status == d->missing ? 0 : status);
    if (failure != CLI_OK) {
        return failure;
    }

    if (s->target.json) {
        cli_print_json(json_object());
    } else {
        cli_line(stdout, status == 0 ? "deleted %s" : "%s does not exist", s->rest[0]);
    }
    return CLI_DONE;
}

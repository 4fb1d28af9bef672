#include "client/cli/queues/session.h"
#include "proto/queue/message.h"
#include "proto/util/memory.h"
#include <errno.h>

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

/* `queue receive` also uses --timeout as its wait for messages, which may be too short for a request. */
enum { RECEIVER_TIMEOUT_MIN_MS = 10000 };

static int receiver_timeout(const struct cli_session *s)
{
    return session_timeout(s) > RECEIVER_TIMEOUT_MIN_MS ? session_timeout(s) : RECEIVER_TIMEOUT_MIN_MS;
}

int session_open_for_messages(const struct cli_command *command, struct cli_session *s)
{
    s->client = cli_connect(command, &s->target, NULL);
    return s->client != NULL ? CLI_OK : CLI_USAGE;
}

int session_create_receiver(struct cli_session *s, int64_t prefetch, int64_t max_messages, int64_t lease_ms,
                            const char *filter, struct flotilla_receiver **receiver)
{
    const struct {
        const char *name;
        int64_t value;
    } numbers[] = {{"prefetch.messages", prefetch}, {"max.messages", max_messages}, {"lease.ms", lease_ms}};
    struct flotilla_options *options = flotilla_options_create();
    int status = options != NULL ? 0 : FLOTILLA_ERR_OUT_OF_MEMORY;
    for (size_t i = 0; status == 0 && i < CLI_COUNT(numbers); i++) {
        char value[24];
        snprintf(value, sizeof(value), "%" PRId64, numbers[i].value);
        status = flotilla_options_set(options, numbers[i].name, value, CLI_ERROR(*s));
    }
    if (status == 0 && filter != NULL)
        status = flotilla_options_set(options, "filter", filter, CLI_ERROR(*s));
    if (status == 0)
        status = flotilla_receiver_create(receiver, s->client, s->rest[0], options, receiver_timeout(s),
                                          CLI_ERROR(*s));
    flotilla_options_destroy(options);
    return status;
}

int session_close_receiver(struct cli_session *s, struct flotilla_receiver *receiver, int status)
{
    if (status == 0)
        status = flotilla_receiver_flush(receiver, receiver_timeout(s), CLI_ERROR(*s));
    flotilla_receiver_destroy(receiver);
    return status;
}

json_t *session_arguments(const struct cli_session *s, const char *kind, json_t *others)
{
    json_t *arguments = kind != NULL ? json_pack("{ss* ss}", "vhost", s->target.vhost, kind, s->rest[0])
                                     : json_pack("{ss*}", "vhost", s->target.vhost);
    if (json_object_update_new(arguments, others) == 0)
        return arguments;
    json_decref(arguments);
    return NULL;
}

int session_run_operation(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    const struct cli_option options[] = {QUEUE_TARGET_OPTIONS(s.target)};
    int count = self->operation->arguments[0] != NULL;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, count, count);
    if (status != CLI_OK)
        return status;

    return cli_finish_operation(self, &s, self->operation, session_arguments(&s, NULL, json_object()));
}

int session_end(const struct cli_command *command, struct cli_session *s, int status, json_t *result)
{
    int failure = cli_end(command, s, status);
    if (failure != CLI_OK || !s->target.json)
        return failure;
    cli_print_json(result != NULL ? result : json_object());
    return CLI_DONE;
}

int session_create(const struct cli_command *command, struct cli_session *s, const char *operation,
                   json_t *arguments, bool if_not_exists)
{
    json_t *result;
    int status = cli_call(s, operation, arguments, &result);
    if (if_not_exists && status == FLOTILLA_ERR_DEFINITION_DIFFERS) {
        status = 0;
        result = json_pack("{sb}", "created", false);
    }
    status = session_end(command, s, status, result);
    if (status != CLI_OK)
        return status;

    cli_line(stdout, cli_member_is_true(result, "created") ? "created %s" : "%s already exists", s->rest[0]);
    if (cli_member_is_true(result, "awaits_bucket"))
        cli_error(command,
                  "warning: the queue starts once the bucket delivers the records at its start time; "
                  "`flotilla cluster status` gives the cause");
    json_decref(result);
    return CLI_OK;
}

struct flotilla_header *headers_parse(const struct cli_command *command, const char *option,
                                      const struct cli_list *list, bool allows_null)
{
    struct flotilla_header *headers = memory_zalloc((list->count + 1) * sizeof(*headers));
    for (size_t i = 0; i < list->count; i++) {
        const char *item = list->items[i];
        size_t size = strcspn(item, "=");
        const char *value = item[size] == '=' ? item + size + 1 : NULL;
        if (size == 0 || (value == NULL && !allows_null)) {
            cli_error(command, "%s takes NAME=VALUE, not \"%s\"", option, item);
            free(headers);
            return NULL;
        }
        headers[i] = (struct flotilla_header){item, size, value, value != NULL ? strlen(value) : 0};
    }
    return headers;
}

int session_read_body(struct cli_session *s, const char *path, struct bytes *body)
{
    enum { READ_STEP_BYTES = 64 * 1024 };
    FILE *in = strcmp(path, "-") == 0 ? stdin : fopen(path, "rbe");
    while (in != NULL && !feof(in) && !ferror(in) && body->size <= MESSAGE_BODY_MAX) {
        unsigned char *chunk = bytes_extend(body, READ_STEP_BYTES);
        body->size -= READ_STEP_BYTES - fread(chunk, 1, READ_STEP_BYTES, in);
    }
    const char *problem = in == NULL || ferror(in)        ? strerror(errno)
                          : body->size > MESSAGE_BODY_MAX ? "a message is limited to 16 MiB"
                                                          : NULL;
    if (in != NULL && in != stdin)
        fclose(in);
    if (problem == NULL)
        return 0;
    return error_set(&s->error, FLOTILLA_ERR_INVALID_ARGUMENT, "cannot send %s: %s",
                     in == stdin ? "the input" : path, problem);
}

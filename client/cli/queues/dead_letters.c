#include "client/cli/queues/dead_letters.h"

#include "proto/util/units.h"
#include <string.h>

const char *dead_letters_setting(const struct flotilla_queue_info *q, const char *name)
{
    for (size_t i = 0; i < q->setting_count; i++)
        if (strcmp(q->settings[i]->name, name) == 0 &&
            !(q->settings[i]->is_default && q->settings[i]->value[0] == 0))
            return q->settings[i]->value;
    return NULL;
}

static int ask_for_source(struct dead_letters *d, const char *problem)
{
    return error_set(&d->session.error, FLOTILLA_ERR_INVALID_ARGUMENT,
                     "the dead letters of %s %s, name the queue that holds them with --source",
                     d->session.rest[0], problem);
}

/* Succeeds if the exchange's bindings can lead to only one queue. */
static int follow_exchange(struct dead_letters *d, const char *exchange, const char *routing_key)
{
    struct cli_session *s = &d->session;
    json_t *info, *b;
    int status = cli_call(s, "getExchange",
                          session_arguments(s, NULL, json_pack("{ss}", "exchange", exchange)), &info);
    if (status != 0)
        return status;
    bool compares_keys = routing_key != NULL && strcmp(cli_member_text(info, "type"), "direct") == 0;
    bool is_unique =
        cli_member_integer(info, "binding_count") == (int64_t)json_array_size(cli_member(info, "bindings"));
    for (size_t i = 0; (b = json_array_get(cli_member(info, "bindings"), i)) != NULL; i++) {
        const char *destination = cli_member_text(b, "destination");
        if (compares_keys && strcmp(cli_member_text(b, "routing_key"), routing_key) != 0)
            continue;
        if (cli_member_is_true(b, "to_exchange") ||
            (d->holder[0] != 0 && strcmp(d->holder, destination) != 0))
            is_unique = false;
        snprintf(d->holder, sizeof(d->holder), "%s", destination);
    }
    json_decref(info);
    if (is_unique && d->holder[0] != 0)
        return 0;
    return error_set(
        &s->error, FLOTILLA_ERR_INVALID_ARGUMENT,
        "the dead letters of %s go to an exchange with %s; see `flotilla exchange describe %s`, and name "
        "the queue that holds them with --source",
        s->rest[0], is_unique ? "no binding for them" : "several destinations", exchange);
}

static int use_dead_letter_queue(struct dead_letters *d, const char *name)
{
    struct cli_session *s = &d->session;
    const struct flotilla_queue_info *holder = NULL;
    snprintf(d->holder, sizeof(d->holder), "%s", name);
    int status = flotilla_queue_describe(s->client, name, session_timeout(s), &holder, CLI_ERROR(*s));
    flotilla_result_free(holder);
    d->is_absent = status == FLOTILLA_ERR_UNKNOWN_QUEUE;
    return d->is_absent ? 0 : status;
}

static int follow_settings(struct dead_letters *d, const struct flotilla_queue_info *source)
{
    const char *mode = dead_letters_setting(source, "dead-letter"),
               *exchange = dead_letters_setting(source, "dead-letter-exchange");
    const char *routing_key = dead_letters_setting(source, "dead-letter-routing-key");
    if (source->dead_letter_queue[0] != 0)
        return use_dead_letter_queue(d, source->dead_letter_queue);
    if (exchange == NULL || (mode != NULL && strcmp(mode, "drop") == 0))
        return ask_for_source(d, "are dropped, because its setting dead-letter is drop. To see earlier ones");
    if (exchange[0] != 0)
        return follow_exchange(d, exchange, routing_key);
    return routing_key != NULL
               ? use_dead_letter_queue(d, routing_key)
               : ask_for_source(d, "go to the queues that their routing keys name. To see them");
}

/* Describes the source queue. It first waits briefly for dead letters that are on their way, so that a script
 * finds a message that it has just rejected. */
static int describe_source(struct cli_session *s, const struct flotilla_queue_info **source)
{
    uint64_t deadline_ns = cli_now_ns() + DEAD_LETTERS_WAIT_MS * NS_PER_MS;
    for (;;) {
        int status =
            flotilla_queue_describe(s->client, s->rest[0], session_timeout(s), source, CLI_ERROR(*s));
        if (status != 0 || (*source)->stats == NULL || (*source)->stats->moving == 0 ||
            cli_now_ns() > deadline_ns)
            return status;
        flotilla_result_free(*source);
        *source = NULL;
        cli_sleep_ms(DEAD_LETTERS_POLL_MS);
    }
}

/* Fails if the queue holds the dead letters of another one. Lists, traces and alerts show the name of such a
 * queue, so a user who gives that name means those messages. */
static int check_is_not_holder(struct cli_session *s)
{
    const char *queue = s->rest[0];
    json_t *summary = NULL, *group;
    int status = cli_call(s, "summarizeDeadLetters",
                          session_arguments(s, NULL, json_pack("{ss}", "queue", queue)), &summary);
    for (size_t i = 0; status == 0 && (group = json_array_get(cli_member(summary, "groups"), i)) != NULL;
         i++) {
        const char *origin = cli_member_text(group, "queue");
        if (strcmp(origin, queue) == 0)
            continue;
        status = error_set(
            &s->error, FLOTILLA_ERR_INVALID_ARGUMENT,
            "%s holds dead letters of %s, and has none of its own. Name the queue from which they came, "
            "as in `flotilla queue dead list %s --source %s`",
            queue, origin, origin, queue);
    }
    json_decref(summary);
    /* A user may have the right to read only the queue's dead letters. */
    return status == FLOTILLA_ERR_QUEUE_DENIED ? 0 : status;
}

static bool may_be_only_holder(const struct flotilla_queue_info *q)
{
    const struct flotilla_queue_stats *stats = q->stats;
    return stats != NULL && stats->ready + stats->in_flight + stats->delayed > 0 &&
           stats->dead_lettered == 0 && q->dead_letters <= 0;
}

int dead_letters_locate(struct dead_letters *d)
{
    struct cli_session *s = &d->session;
    d->selection.dead_queue = s->rest[0];
    if (d->selection.queue != NULL)
        return 0;
    d->selection.queue = d->holder;
    const struct flotilla_queue_info *source = NULL;
    int status = describe_source(s, &source);
    if (status == 0 && may_be_only_holder(source))
        status = check_is_not_holder(s);
    if (status == 0)
        status = follow_settings(d, source);
    flotilla_result_free(source);
    return status;
}

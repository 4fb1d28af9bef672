/* `flotilla cluster losses` and `flotilla cluster accept-loss`. */
#include "client/cli/usage/deletion.h"
#include "client/cli/util/operation.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { ACCEPT_TIMEOUT_MS = 60000, POLL_MS = 100 };

#define FOR_EACH_ITEM(item, list)                                                                            \
    for (size_t item##_index = 0; (item = json_array_get(list, item##_index)) != NULL; item##_index++)

static bool is(const json_t *object, const char *member, const char *text)
{
    return strcmp(cli_member_text(object, member), text) == 0;
}

/* Returns 0 after printing an error. */
static int64_t parse_id(const struct cli_command *self, const char *text)
{
    char *end;
    long long id = strtoll(text, &end, 10);
    if (id > 0 && *end == '\0')
        return id;
    cli_error(self, "'%s' is not the id of a loss; flotilla cluster losses lists them", text);
    return 0;
}

static int get_loss(struct cli_session *s, int64_t id, json_t **loss)
{
    return cli_call(s, "getLoss", json_pack("{sI}", "id", (json_int_t)id), loss);
}

static void print_cost(FILE *out, const json_t *loss)
{
    const json_t *sentence;
    cli_line(out, "Loss %" PRId64 " (%s, revision %" PRId64 "): %s.", cli_member_integer(loss, "id"),
             cli_member_text(loss, "state"), cli_member_integer(loss, "revision"),
             cli_member_text(loss, "summary"));
    FOR_EACH_ITEM (sentence, cli_member(loss, "cost"))
        cli_line(out, "  - %s", json_string_value(sentence));
    if (is(loss, "state", "open"))
        cli_line(out, "  The way back: %s", cli_member_text(loss, "way_back"));
}

/* ---- cluster losses ---- */

static const struct cli_column columns[] = {
    {"ID", .path = "id", .format = COLUMN_NUMBER},
    {"STATE", .path = "state"},
    {"AGE", .path = "time_ms", .format = COLUMN_AGE},
    {"ACCEPTED BY", .path = "accepted_by", .format = COLUMN_OPTIONAL},
    {"LOSS", .path = "summary"},
    {0},
};

static void print_next_step(const json_t *result)
{
    const json_t *first = json_array_get(cli_member(result, "items"), 0);
    int64_t id = cli_member_integer(first, "id");
    if (is(first, "state", "open"))
        printf("\nShow the cost and the way back:  flotilla cluster losses %" PRId64
               "\nGive up the records:             flotilla cluster accept-loss %" PRId64 "\n",
               id, id);
}

static void print_loss(const json_t *loss)
{
    print_cost(stdout, loss);
}

static int show_losses(const struct cli_command *self, int argc, char **argv)
{
    static const struct cli_operation list = {"listLosses", .is_paged = true, .columns = columns,
                                              .text = "no loss is known", .print = print_next_step},
                                      get = {"getLoss", .print = print_loss};
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    int64_t id = 0;
    int rc = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 1);
    if (rc != CLI_OK)
        return rc;

    if (s.rest_count == 1 && (id = parse_id(self, s.rest[0])) == 0)
        return CLI_USAGE;
    rc = cli_open(self, &s);
    if (rc != CLI_OK)
        return rc;

    return id == 0 ? cli_finish_operation(self, &s, &list, json_object())
                   : cli_finish_operation(self, &s, &get, json_pack("{sI}", "id", (json_int_t)id));
}

/* ---- cluster accept-loss ---- */

struct acceptance {
    const struct cli_command *command;
    struct cli_session session;
    bool all, yes;
    int64_t revision;
    struct cli_list commits, aborts;
    json_t *losses;
    size_t shown, done; /* The number of leading losses whose cost was shown, and that are carried out. */
};

/* Loads the loss with this id or, given 0, all that are not done. */
static int load(struct acceptance *a, int64_t id)
{
    json_t *result, *loss;
    int status = id != 0 ? get_loss(&a->session, id, &result)
                         : cli_call_all(&a->session, "listLosses", json_object(), &result);
    if (status == 0 && id != 0)
        json_array_append(a->losses, result);
    FOR_EACH_ITEM (loss, cli_member(result, "items"))
        if (!is(loss, "state", "done"))
            json_array_append(a->losses, loss);
    json_decref(result);
    return status;
}

/* An option names a transaction by its producer id or its transactional id. */
static bool names(const char *name, const json_t *transaction)
{
    char id[24];
    snprintf(id, sizeof id, "%" PRId64, cli_member_integer(transaction, "producer_id"));
    return strcmp(name, id) == 0 || (name[0] != '\0' && is(transaction, "transactional_id", name));
}

static bool has(const struct cli_list *list, const json_t *transaction)
{
    for (size_t i = 0; i < list->count; i++)
        if (names(list->items[i], transaction))
            return true;
    return false;
}

/* Returns false after printing an error if a name has no transaction that can get this outcome. */
static bool check_names(const struct acceptance *a, const struct cli_list *list, const char *outcome)
{
    for (size_t i = 0; i < list->count; i++) {
        const json_t *loss, *t;
        bool is_found = false;
        FOR_EACH_ITEM (loss, a->losses)
            FOR_EACH_ITEM (t, cli_member(loss, "transactions"))
                is_found |=
                    names(list->items[i], t) && (is(t, "outcome", "undecided") || is(t, "outcome", outcome));
        if (!is_found) {
            cli_error(a->command, "--%s %s names no undecided transaction", outcome, list->items[i]);
            return false;
        }
    }
    return true;
}

static void ask_for_choice(const struct acceptance *a, const json_t *loss, const json_t *transaction)
{
    char number[24];
    const char *name = cli_member_text(transaction, "transactional_id");
    snprintf(number, sizeof number, "%" PRId64, cli_member_integer(transaction, "producer_id"));
    if (name[0] == '\0')
        name = number;
    cli_error(a->command, "loss %" PRId64 " needs either --commit %s or --abort %s",
              cli_member_integer(loss, "id"), name, name);
}

/* Returns false after printing the choices that are missing. */
static bool check_choices(const struct acceptance *a)
{
    const json_t *loss, *t;
    bool is_complete = check_names(a, &a->commits, "commit") && check_names(a, &a->aborts, "abort");
    FOR_EACH_ITEM (loss, a->losses) {
        FOR_EACH_ITEM (t, cli_member(loss, "transactions")) {
            if (is(t, "outcome", "undecided") && has(&a->commits, t) == has(&a->aborts, t)) {
                ask_for_choice(a, loss, t);
                is_complete = false;
            }
        }
    }
    return is_complete;
}

/* Shows the cost. Returns CLI_OK to continue, or an exit status after printing why not. */
static int confirm(struct acceptance *a)
{
    const json_t *loss;
    bool has_open = false;
    for (; (loss = json_array_get(a->losses, a->shown)) != NULL; a->shown++) {
        print_cost(a->session.target.json ? stderr : stdout, loss);
        has_open |= is(loss, "state", "open");
    }
    fflush(stdout);
    if (!check_choices(a))
        return CLI_USAGE;
    if (!has_open || a->yes || (deletion_asks(false) && deletion_continues()))
        return CLI_OK;
    cli_error(a->command, "nothing was accepted; to give up these records, repeat the command with --yes");
    return CLI_FAILED;
}

static int submit(struct acceptance *a, const json_t *loss)
{
    const json_t *t;
    json_t *commits = json_array(), *aborts = json_array();
    int64_t revision = a->revision != 0 ? a->revision : cli_member_integer(loss, "revision");
    FOR_EACH_ITEM (t, cli_member(loss, "transactions"))
        if (is(t, "outcome", "undecided"))
            json_array_append(has(&a->commits, t) ? commits : aborts, cli_member(t, "producer_id"));
    return cli_call(&a->session, "acceptLoss",
                    json_pack("{sO sI so so}", "id", cli_member(loss, "id"), "revision", (json_int_t)revision,
                              "commit", commits, "abort", aborts),
                    NULL);
}

static bool is_listed(const struct acceptance *a, const json_t *loss)
{
    const json_t *listed;
    FOR_EACH_ITEM (listed, a->losses)
        if (cli_member_integer(listed, "id") == cli_member_integer(loss, "id"))
            return true;
    return false;
}

static bool stops_same_partition(const json_t *loss, const json_t *other)
{
    static const char *const names[] = {"topic", "queue", "vhost"};
    const json_t *effect;
    bool is_same = cli_member_integer(loss, "partition") == cli_member_integer(other, "partition");
    for (size_t i = 0; i < CLI_COUNT(names); i++)
        is_same = is_same && is(other, names[i], cli_member_text(loss, names[i]));

    FOR_EACH_ITEM (effect, cli_member(other, "effects"))
        if (is_same && strcmp(json_string_value(effect), "stops_partition") == 0)
            return true;
    return false;
}

/* A stopped partition assesses its next hole only after the previous one is given up, and no loss of it is
 * done before it runs. Adds such a further loss to the list, or returns an error without --all. */
static int add_next_loss(struct acceptance *a, const json_t *accepted)
{
    json_t *result, *loss;
    int status = cli_call_all(&a->session, "listLosses", json_object(), &result);
    FOR_EACH_ITEM (loss, cli_member(result, "items")) {
        if (!is(loss, "state", "open") || !stops_same_partition(accepted, loss) || is_listed(a, loss))
            continue;
        if (a->all) {
            json_array_append(a->losses, loss);
            continue;
        }
        status = error_set(&a->session.error, FLOTILLA_ERR_CORRUPT,
                           "loss %" PRId64
                           " is accepted, but another one keeps its partition stopped; continue with "
                           "flotilla cluster accept-loss %" PRId64,
                           cli_member_integer(accepted, "id"), cli_member_integer(loss, "id"));
    }
    json_decref(result);
    return status;
}

static bool needs_confirmation(const struct acceptance *a)
{
    return a->shown < json_array_size(a->losses);
}

/* Updates `loss` until it is done, or a further loss needs a confirmation. It can also disappear, with its
 * topic or from a full history. */
static int await_done(struct acceptance *a, json_t *loss)
{
    struct cli_session *s = &a->session;
    int64_t id = cli_member_integer(loss, "id");
    uint64_t deadline_ns = cli_now_ns() + (uint64_t)s->target.timeout_ms * 1000000;
    for (;; cli_sleep_ms(POLL_MS)) {
        json_t *current;
        int status = get_loss(s, id, &current);
        if (status != 0)
            return status == FLOTILLA_ERR_NOT_FOUND ? 0 : status;
        json_object_update_new(loss, current);
        if (is(loss, "state", "done"))
            return 0;
        if ((status = add_next_loss(a, loss)) != 0 || needs_confirmation(a))
            return status;
        if (cli_now_ns() >= deadline_ns) {
            return error_set(&s->error, FLOTILLA_ERR_TIMED_OUT,
                             "loss %" PRId64
                             " is accepted, but its replicas have not carried it out yet; check "
                             "flotilla cluster status",
                             id);
        }
    }
}

/* Accepts the losses from the index `first` on, and waits for all. */
static int carry_out(struct acceptance *a, size_t first)
{
    json_t *loss;
    int status = 0;
    for (size_t i = first; status == 0 && (loss = json_array_get(a->losses, i)) != NULL; i++)
        if (is(loss, "state", "open"))
            status = submit(a, loss);

    for (; status == 0 && (loss = json_array_get(a->losses, a->done)) != NULL; a->done++) {
        if ((status = await_done(a, loss)) != 0 || needs_confirmation(a))
            return status;
        if (!a->session.target.json)
            printf("accepted loss %" PRId64 "\n", cli_member_integer(loss, "id"));
    }

    if (status == 0 && a->session.target.json)
        cli_print_json(
            json_pack("{sO sI}", "items", a->losses, "total", (json_int_t)json_array_size(a->losses)));
    else if (status == 0 && json_array_size(a->losses) == 0)
        puts("no loss is open");
    return status;
}

static int run_acceptance(struct acceptance *a)
{
    struct cli_session *s = &a->session;
    int64_t id = 0;
    if (a->all == (s->rest_count == 1) || (a->all && a->revision != 0)) {
        cli_error(a->command, "give either the id of a loss or --all; --revision needs an id");
        return CLI_USAGE;
    }
    if (!a->all && (id = parse_id(a->command, s->rest[0])) == 0)
        return CLI_USAGE;
    int rc = cli_open(a->command, s);
    if (rc != CLI_OK)
        return rc;

    int status = load(a, id);
    for (size_t first = 0; status == 0 && (rc = confirm(a)) == CLI_OK; first = a->shown) {
        status = carry_out(a, first);
        if (!needs_confirmation(a))
            break;
    }
    int failure = cli_end(a->command, s, status);
    if (failure != CLI_OK)
        return failure;

    return rc;
}

static int accept_loss(const struct cli_command *self, int argc, char **argv)
{
    struct acceptance a = {self, CLI_SESSION, .losses = json_array()};
    struct cli_session *s = &a.session;
    struct cli_option options[] = {
        {"all", 0, CLI_FLAG, &a.all, NULL, "accept every open loss", 0, 0},
        {"commit", 0, CLI_LIST, &a.commits, "ID",
         "commit the transaction of this producer or transactional id", 0, 0},
        {"abort", 0, CLI_LIST, &a.aborts, "ID", "abort it instead", 0, 0},
        {"revision", 0, CLI_NUMBER, &a.revision, "N", "fail unless the loss still has this revision", 0,
         UINT32_MAX},
        {"yes", 'y', CLI_FLAG, &a.yes, NULL, "accept without asking; required without a terminal", 0, 0},
        CLI_TARGET_OPTIONS(s->target),
    };
    s->target.timeout_ms = ACCEPT_TIMEOUT_MS;
    int rc = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s->rest, 0, &s->rest_count, 1);
    if (rc == CLI_OK)
        rc = run_acceptance(&a);
    cli_list_free(&a.commits);
    cli_list_free(&a.aborts);
    json_decref(a.losses);
    return rc;
}

const struct cli_command loss_commands[] = {
    {
        .name = "cluster losses",
        .arguments = "[ID]",
        .summary = "List the known losses of records, or show the cost of one",
        .examples = "  flotilla cluster losses\n  flotilla cluster losses 3",
        .run = show_losses,
    },
    {
        .name = "cluster accept-loss",
        .arguments = "[ID]",
        .summary = "Show what a loss costs, and then give up its records",
        .examples = "  flotilla cluster accept-loss 3\n  flotilla cluster accept-loss 3 --abort 4001\n"
                    "  flotilla cluster accept-loss --all --yes",
        .run = accept_loss,
    },
    {0},
};

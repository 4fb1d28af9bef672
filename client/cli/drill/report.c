/* The text and the JSON of a drill; see report.h. */
#include "client/cli/drill/report.h"

#include "client/cli/util/operation.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { RATE_WINDOW_MS = 1000, STALL_MS = 500, BAR_WIDTH = 20, EXPLANATION_WIDTH = 50, TEXT_SIZE = 32 };
enum { PAUSES_SHOWN_MIN = 3 };

/* The text lasts until the end of the enclosing block. */
#define COUNT(number) cli_count((char[TEXT_SIZE]){0}, TEXT_SIZE, (number))

static const char *const flow_names[FLOWS] = {
    [FLOW_WRITES] = "writes", [FLOW_GROUP] = "group", [FLOW_QUEUE] = "queue"};

static const char *length_text(char out[TEXT_SIZE], int64_t ms)
{
    if (ms < 1000)
        snprintf(out, TEXT_SIZE, "%" PRId64 " ms", ms);
    else
        snprintf(out, TEXT_SIZE, "%.1f s", (double)ms / 1000);
    return out;
}

/* ---- rates ---- */

void drill_meter_update(struct drill_meter *m, struct drill *d)
{
    pthread_mutex_lock(&d->lock);
    const int64_t now_ms = drill_now_ms(d);
    for (enum pause_flow flow = 0; flow < FLOWS; flow++) {
        m->count[flow] = flow == FLOW_WRITES ? d->checker.acknowledged : d->checker.received[flow];
        m->waiting_ms[flow] = pauses_current_ms(&d->pauses, flow, now_ms);
    }
    pthread_mutex_unlock(&d->lock);
    if (now_ms - m->base_ms < RATE_WINDOW_MS)
        return;
    for (enum pause_flow flow = 0; flow < FLOWS; flow++) {
        m->rate[flow] = (m->count[flow] - m->base_count[flow]) * 1000 / (uint64_t)(now_ms - m->base_ms);
        m->base_count[flow] = m->count[flow];
    }
    m->base_ms = now_ms;
}

static void print_flow(FILE *out, const struct drill *d, const struct drill_meter *m, enum pause_flow flow,
                       const char *label)
{
    char length[TEXT_SIZE];
    fprintf(out, "  %-18s", label);
    if (d->plan.count != UINT64_MAX) {
        const uint64_t filled = m->count[flow] * BAR_WIDTH / d->plan.count;
        fputs(cli_colour(stdout, CLI_CYAN), out);
        for (unsigned i = 0; i < BAR_WIDTH; i++)
            fputc(i < filled ? '=' : '.', out);
        fputs(cli_colour(stdout, CLI_PLAIN), out);
    }
    fprintf(out, " %11s %8s/s", COUNT(m->count[flow]), COUNT(m->rate[flow]));
    if (m->waiting_ms[flow] >= STALL_MS)
        fprintf(out, "  %spaused %s%s", cli_colour(stdout, CLI_RED), length_text(length, m->waiting_ms[flow]),
                cli_colour(stdout, CLI_PLAIN));
    fputc('\n', out);
}

void drill_print_flows(FILE *out, const struct drill *d, const struct drill_meter *m)
{
    char group[TEXT_SIZE];
    const unsigned members = d->members;
    snprintf(group, sizeof(group), "group, %u member%s", members, members == 1 ? "" : "s");
    print_flow(out, d, m, FLOW_WRITES, "acknowledged");
    print_flow(out, d, m, FLOW_GROUP, group);
    print_flow(out, d, m, FLOW_QUEUE, "attached queue");
}

/* ---- pauses ---- */

static const char *explanation(const struct drill *d, const struct pause *p)
{
    if (p->event != NULL)
        return cli_member_text(p->event, "message");
    if (p->is_looked_up)
        return "no event explains it";
    if (d->events_status == FLOTILLA_ERR_CLUSTER_DENIED)
        return "no right to read events";
    return d->events_status != 0 ? "the events could not be read" : "";
}

static int compare_starts(const void *a, const void *b)
{
    const int64_t a_ms = ((const struct pause *)a)->start_ms, b_ms = ((const struct pause *)b)->start_ms;
    return (a_ms > b_ms) - (a_ms < b_ms);
}

/* Returns true if the same event explains a longer pause of the same flow. */
static bool is_aftermath(const struct pauses *all, const struct pause *p)
{
    for (const struct pause *other = all->items; p->event != NULL && other < all->items + all->count; other++)
        if (other->flow == p->flow && pause_outranks(other, p) &&
            json_equal(cli_member(other->event, "id"), cli_member(p->event, "id")))
            return true;
    return false;
}

static void print_pause(FILE *out, const struct drill *d, const struct pause *p, bool is_brief)
{
    char start[2 * TEXT_SIZE], length[TEXT_SIZE], head[4 * TEXT_SIZE];
    const char *text = explanation(d, p);
    snprintf(start, sizeof(start), "%.1f s", (double)p->start_ms / 1000);
    int indent = snprintf(head, sizeof(head), "%9s  %-6s %8s%c  ", start, flow_names[p->flow],
                          length_text(length, p->length_ms), p->is_unfinished ? '+' : ' ');
    do {
        int size = (int)strlen(text);
        const char *space = size > EXPLANATION_WIDTH ? memrchr(text, ' ', EXPLANATION_WIDTH + 1) : NULL;
        if (space != NULL && !is_brief)
            size = (int)(space - text);
        cli_line(out, "%-*s%.*s", indent, head, size, text);
        text += size + (text[size] == ' ');
        head[0] = '\0';
    } while (text[0] != '\0');
}

void drill_print_pauses(FILE *out, struct drill *d, size_t limit, bool is_brief)
{
    struct pause shown[PAUSES_MAX];
    bool is_hidden[PAUSES_MAX];
    size_t count = 0;
    int64_t hidden_ms = 0;
    char length[TEXT_SIZE];
    pthread_mutex_lock(&d->lock);
    const struct pause *first = d->pauses.items, *end = first + d->pauses.count;
    if (first == end)
        fprintf(out, "No pause of %" PRId64 " ms or more.\n", d->pauses.min_ms);
    else
        fprintf(out, "%s%9s  %-6s %8s   %s%s\n", cli_colour(stdout, CLI_BOLD), "AT", "PAUSE", "LENGTH",
                "EVENT", cli_colour(stdout, CLI_PLAIN));
    for (const struct pause *p = first; p < end; p++)
        is_hidden[p - first] = is_aftermath(&d->pauses, p);
    for (const struct pause *p = first; p < end; p++) {
        size_t rank = 0;
        for (const struct pause *other = first; other < end; other++)
            rank += !is_hidden[other - first] && pause_outranks(other, p);
        if (!is_hidden[p - first] && rank < (pause_is_notable(p) ? limit : PAUSES_SHOWN_MIN))
            shown[count++] = *p;
        else if (p->length_ms > hidden_ms)
            hidden_ms = p->length_ms;
    }
    qsort(shown, count, sizeof(*shown), compare_starts);
    for (size_t i = 0; i < count; i++)
        print_pause(out, d, &shown[i], is_brief);
    if (count < d->pauses.count)
        fprintf(out, "%9s  and %s more of at most %s\n", "",
                COUNT(d->pauses.count + d->pauses.omitted - count), length_text(length, hidden_ms));
    pthread_mutex_unlock(&d->lock);
}

/* ---- the result ---- */

int drill_verdict(const struct drill *d)
{
    const struct checker_result r = checker_check(&d->checker);
    if (checker_has_fault(&r))
        return CLI_DATA_LOSS;
    return r.unverified > 0 || d->checker.acknowledged == 0 || d->error.code != 0 ? CLI_UNREACHABLE : CLI_OK;
}

static void print_count(const char *label, uint64_t count, const char *remark)
{
    printf("  %-18s %11s%s%s\n", label, COUNT(count), count > 0 && remark[0] != '\0' ? "  " : "",
           count > 0 ? remark : "");
}

void drill_print_counts(const struct drill *d)
{
    const struct checker_result r = checker_check(&d->checker);
    print_count("acknowledged", d->checker.acknowledged, "");
    if (d->checker.failed > 0)
        print_count("not acknowledged", d->checker.failed, "no fault: the producer got an error");
    print_count("lost", r.lost, "acknowledged, but not in the log");
    print_count("duplicated", r.duplicated, "in the log more than once");
    print_count("reordered", r.reordered, "");
    if (r.altered > 0)
        print_count("altered", r.altered, "not as they were sent");
    if (r.skipped[READER_GROUP] > 0)
        print_count("skipped by group", r.skipped[READER_GROUP], "in the log, but never delivered");
    if (r.skipped[READER_QUEUE] > 0)
        print_count("skipped by queue", r.skipped[READER_QUEUE], "in the log, but never delivered");
    if (r.unverified > 0)
        print_count("unverified", r.unverified, "could not be read back or delivered");
    print_count("repeated to group", r.redelivered[READER_GROUP], "no fault: delivery is at least once");
    print_count("repeated to queue", r.redelivered[READER_QUEUE], "no fault: delivery is at least once");
}

static bool was_overtaken(const struct checker *c)
{
    for (unsigned i = 0; i < c->partition_count; i++)
        for (unsigned reader = 0; reader < READERS; reader++)
            if (c->partitions[i].reads[reader].was_far_behind)
                return checker_is_complete(c, READER_AUDIT);
    return false;
}

static const char *why_unverified(const struct drill *d)
{
    if (d->checker.is_topic_deleted)
        return "the topic was deleted during the drill";
    if (d->error.code != 0)
        return d->error.message;
    if (d->checker.acknowledged == 0)
        return "the cluster has acknowledged no record";
    if (was_overtaken(&d->checker))
        return "retention has overtaken a reader; lower --rate, or raise --max-disk";
    return "the cluster did not deliver the records in time; restore it before the end, or raise --timeout";
}

void drill_print_verdict(const struct drill *d)
{
    const int verdict = drill_verdict(d);
    const bool has_loss = checker_check(&d->checker).lost > 0;
    printf("%s%s%s\n",
           cli_colour(stdout, verdict == CLI_OK          ? CLI_GREEN
                              : verdict == CLI_DATA_LOSS ? CLI_RED
                                                         : CLI_YELLOW),
           verdict == CLI_OK            ? "Nothing acknowledged was lost, duplicated or reordered."
           : verdict == CLI_UNREACHABLE ? "COULD NOT VERIFY. No loss was found in what could be read."
           : has_loss                   ? "ACKNOWLEDGED RECORDS WERE LOST."
                                        : "RECORDS WERE DUPLICATED, REORDERED, ALTERED OR SKIPPED.",
           cli_colour(stdout, CLI_PLAIN));
    if (verdict == CLI_UNREACHABLE)
        cli_line(stdout, "Reason: %s", why_unverified(d));
    if (has_loss && strcmp(d->plan.acks, "1") == 0)
        puts("With acks=1, a change of leader can lose records. Use acks=all to prevent that.");
    if (d->write_error.code != 0)
        cli_line(stdout, "The first failed write: %s", d->write_error.message);
}

static json_t *pauses_json(const struct drill *d)
{
    json_t *list = json_array();
    for (const struct pause *p = d->pauses.items; p < d->pauses.items + d->pauses.count; p++)
        json_array_append_new(list, json_pack("{ss sI sI sb ss sO*}", "flow", flow_names[p->flow], "at_ms",
                                              (json_int_t)p->start_ms, "duration_ms",
                                              (json_int_t)p->length_ms, "ended", !p->is_unfinished,
                                              "explanation", explanation(d, p), "event", p->event));
    return list;
}

static json_t *reader_json(const struct drill *d, const struct checker_result *r, enum checker_reader reader)
{
    return json_pack("{ss sI sI sI}", "name", reader == READER_GROUP ? d->plan.group : d->plan.queue,
                     "received", (json_int_t)d->checker.received[reader], "repeated",
                     (json_int_t)r->redelivered[reader], "skipped", (json_int_t)r->skipped[reader]);
}

json_t *drill_json(const struct drill *d)
{
    const struct checker_result r = checker_check(&d->checker);
    const int verdict = drill_verdict(d);
    return json_pack("{ss so* ss ss sI sI sI sI sI sI sI so so so sI}", "verdict",
                     verdict == CLI_OK          ? "passed"
                     : verdict == CLI_DATA_LOSS ? "failed"
                                                : "unverified",
                     "reason", verdict == CLI_UNREACHABLE ? cli_json_text(why_unverified(d)) : NULL, "topic",
                     d->plan.topic, "acks", d->plan.acks, "acknowledged", (json_int_t)d->checker.acknowledged,
                     "not_acknowledged", (json_int_t)d->checker.failed, "lost", (json_int_t)r.lost,
                     "duplicated", (json_int_t)r.duplicated, "reordered", (json_int_t)r.reordered, "altered",
                     (json_int_t)r.altered, "unverified", (json_int_t)r.unverified, "group",
                     reader_json(d, &r, READER_GROUP), "queue", reader_json(d, &r, READER_QUEUE), "pauses",
                     pauses_json(d), "pauses_omitted", (json_int_t)d->pauses.omitted);
}

#include "client/cli/queues/scan.h"

#include "client/cli/queues/display.h"
#include "client/cli/util/interrupt.h"
#include "client/cli/util/progress.h"
#include "proto/queue/death.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdlib.h>

enum { LIST_STEP = 1000, CHANGE_STEP = 10000, STEPS_PER_SECOND = 10, SLEEP_STEP_MS = 50 };

/* ---- the selection ---- */

/* Returns true if the id has the form PARTITION:OFFSET, and then stores it in `scan`. */
static bool select_position(const char *id, struct flotilla_scan *scan)
{
    char partition[10], offset[19], rest;
    if (sscanf(id, "%9[0-9]:%18[0-9]%c", partition, offset, &rest) != 2)
        return false;
    scan->single = 1;
    scan->partition = (uint32_t)strtoul(partition, NULL, 10);
    scan->offset = strtoll(offset, NULL, 10);
    return true;
}

static void add_equality(FILE *out, const char *header, const char *value)
{
    fprintf(out, "%s\"%s\" = '", ftell(out) > 0 ? " AND " : "", header);
    for (; *value != 0; value++)
        *value == '\'' ? fputs("''", out) : fputc(*value, out);
    fputc('\'', out);
}

/* Fills the scan's selection. Returns the text of its selector, which the caller frees. */
static char *apply_selection(const struct selection *selection, struct flotilla_scan *scan)
{
    bool by_message_id = selection->id != NULL && !select_position(selection->id, scan);
    char *selector = NULL;
    size_t size = 0;
    FILE *out = open_memstream(&selector, &size);
    if (out == NULL)
        abort();
    if (selection->filter != NULL)
        fprintf(out, by_message_id || selection->reason != NULL ? "(%s)" : "%s", selection->filter);
    if (selection->reason != NULL)
        add_equality(out, HEADER_DEAD_REASON, selection->reason);
    if (by_message_id)
        add_equality(out, HEADER_MESSAGE_ID, selection->id);
    fclose(out);
    scan->selector = size > 0 ? selector : NULL;
    scan->dead_queue = selection->dead_queue;
    return selector;
}

/* ---- the steps ---- */

static uint32_t step_size(const struct scan_run *run)
{
    int64_t size = run->action == FLOTILLA_SCAN_LIST ? LIST_STEP : CHANGE_STEP;
    if (run->rate > 0 && run->rate / STEPS_PER_SECOND < size)
        size = run->rate > STEPS_PER_SECOND ? run->rate / STEPS_PER_SECOND : 1;
    /* One message beyond the limit shows whether there are more. */
    if (run->limit > 0 && run->limit - (int64_t)run->count < size)
        size = run->limit - (int64_t)run->count + 1;
    return (uint32_t)size;
}

static int step(struct cli_session *s, const char *queue, struct flotilla_scan *scan, struct scan_run *run)
{
    const struct flotilla_scan_page *page = NULL;
    scan->max_messages = step_size(run);
    int status = flotilla_queue_scan(s->client, queue, scan, session_timeout(s), &page, CLI_ERROR(*s));
    if (status != 0)
        return status;
    uint64_t count = page->count;
    if (run->limit > 0 && run->count + count > (uint64_t)run->limit) {
        count = (uint64_t)run->limit - run->count;
        run->has_more = true;
    }
    for (uint64_t i = 0; run->each != NULL && i < count; i++)
        run->each(run->data, page->messages[i]);
    run->count += count;
    flotilla_result_free(page);
    return 0;
}

static bool is_ahead_of_rate(const struct scan_run *run, uint64_t started_ns)
{
    return run->rate > 0 &&
           (double)run->count / (double)run->rate > (double)(cli_now_ns() - started_ns) / NS_PER_S;
}

int scan_messages(struct cli_session *s, const struct selection *selection, struct scan_run *run)
{
    struct flotilla_scan scan = {.action = run->action, .target = run->target};
    char *selector = apply_selection(selection, &scan);
    struct cli_progress progress = {0};
    uint64_t started_ns = cli_now_ns();
    int status = 0;
    while (status == 0 && !scan.is_complete && !run->has_more) {
        char count[32];
        if (run->each == NULL && cli_progress_is_due(&progress))
            cli_progress_print(&progress, "%s messages so far", cli_count(count, sizeof(count), run->count));
        if (interrupt_count() > 0 || ferror(stdout))
            run->has_more = true;
        else if (is_ahead_of_rate(run, started_ns))
            cli_sleep_ms(SLEEP_STEP_MS);
        else
            status = step(s, selection->queue, &scan, run);
    }
    cli_progress_end(&progress);
    free(selector);
    return status;
}

/* ---- listings ---- */

struct printer {
    const struct listing *listing;
    bool json;
    struct cli_table *table;
    bool has_printed;
    struct decoding decoding;
};

static void print_message(void *data, const struct flotilla_message *message)
{
    struct printer *p = data;
    struct flotilla_message shown = decoding_message(&p->decoding, message);
    if (p->json) {
        cli_print_json(display_message_json(&shown));
    } else if (p->listing->is_full) {
        fputs(p->has_printed ? "\n" : "", stdout);
        display_message(&shown);
        p->has_printed = true;
    } else {
        p->listing->add_row(p->table, &shown);
    }
}

int scan_print(struct cli_session *s, const struct selection *selection, const struct listing *listing,
               uint64_t *count)
{
    struct printer printer = {.listing = listing, .json = s->target.json};
    if (!printer.json && !listing->is_full)
        printer.table = cli_table_create(listing->headings, listing->right, listing->columns);
    struct scan_run run = {
        .action = FLOTILLA_SCAN_LIST, .limit = listing->limit, .each = print_message, .data = &printer};
    decoding_init(&printer.decoding, listing->decoding, &s->target, s->client);
    int status = scan_messages(s, selection, &run);
    decoding_close(&printer.decoding);
    if (printer.table != NULL) {
        if (run.count > 0)
            cli_table_print(printer.table, stdout);
        cli_table_destroy(printer.table);
    }
    if (run.has_more && fflush(stdout) == 0 && !ferror(stdout))
        cli_line(stderr, "there are more messages; --count 0 shows all");
    *count = run.count;
    return status;
}

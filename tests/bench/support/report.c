/* Collects benchmark results, and prints the report as a table or as JSON. */
#include "tests/bench/support/bench.h"

#include <jansson.h>
#include <math.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

struct bench_figure *bench_add(struct bench_report *r, double figure, const char *unit, const char *name, ...)
{
    if (r->count == sizeof(r->figures) / sizeof(r->figures[0])) {
        abort();
    }
    struct bench_figure *f = &r->figures[r->count++];
    va_list arguments;
    *f = (struct bench_figure){.figure = figure, .unit = unit, .met = -1};
    va_start(arguments, name);
    vsnprintf(f->name, sizeof(f->name), name, arguments);
    va_end(arguments);
    return f;
}

void bench_set_ratio(struct bench_figure *f, double ratio, const char *against)
{
    f->ratio = ratio;
    snprintf(f->against, sizeof(f->against), "%s", against);
}

static double compared(const struct bench_figure *f)
{
    return f->against[0] != 0 ? f->ratio : f->figure;
}

/* If the row has no ratio yet, sets the ratio to value / target. */
static void compare_with_target(struct bench_figure *f, double target)
{
    if (f->against[0] == 0 && target > 0) {
        bench_set_ratio(f, f->figure / target, "the target");
    }
}

void bench_target_at_most(struct bench_figure *f, double target)
{
    snprintf(f->target, sizeof(f->target), "<= %g", target);
    f->met = compared(f) >= 0 && compared(f) <= target;
    compare_with_target(f, target);
}

void bench_target_at_least(struct bench_figure *f, double target)
{
    snprintf(f->target, sizeof(f->target), ">= %g", target);
    f->met = compared(f) >= target;
    compare_with_target(f, target);
}

/* Prints one row as JSON. Every key is always present, and missing values are null. */
static void print_json(const struct bench_figure *f)
{
    bool is_compared = f->against[0] != 0, has_target = f->met >= 0;
    json_t *figure = json_real(f->figure); /* json_real returns NULL for NAN. */
    json_t *ratio = is_compared ? json_real(f->ratio) : NULL;
    json_t *root =
        json_pack("{s:s, s:o?, s:s, s:o?, s:s?, s:s?, s:o?}", "name", f->name, "figure", figure, "unit",
                  f->unit, "ratio", ratio, "against", is_compared ? f->against : NULL, "target",
                  has_target ? f->target : NULL, "met", has_target ? json_boolean(f->met) : NULL);
    json_dumpf(root, stdout, JSON_COMPACT | JSON_REAL_PRECISION(6));
    putchar('\n');
    json_decref(root);
}

static void figure_cell(struct cli_table *t, double figure)
{
    if (isnan(figure)) {
        cli_table_cell(t, "not available");
        return;
    }
    cli_table_cell(t, figure >= 1000 ? "%.0f" : figure >= 10 ? "%.1f" : "%.2f", figure);
}

void bench_print_table(const struct bench_report *r, FILE *out)
{
    static const char *const headings[] = {"MEASUREMENT", "VALUE",  "UNIT", "RATIO",
                                           "AGAINST",     "TARGET", "MET"};
    static const bool right[] = {false, true, false, true, false, false, false};
    struct cli_table *t = cli_table_create(headings, right, 7);
    for (size_t i = 0; i < r->count; i++) {
        const struct bench_figure *f = &r->figures[i];
        cli_table_cell(t, "%s", f->name);
        figure_cell(t, f->figure);
        cli_table_cell(t, "%s", f->unit);
        cli_table_cell(t, f->against[0] != 0 ? "%.2f" : "", f->ratio);
        cli_table_cell(t, "%s", f->against);
        cli_table_cell(t, "%s", f->target);
        cli_table_cell(t, "%s", f->met < 0 ? "" : f->met ? "yes" : "no");
    }
    cli_table_print(t, out);
    cli_table_destroy(t);
}

void bench_print(const struct bench_report *r, bool json)
{
    if (!json) {
        bench_print_table(r, stdout);
        return;
    }
    for (size_t i = 0; i < r->count; i++) {
        print_json(&r->figures[i]);
    }
}

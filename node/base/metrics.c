/* Implements the metrics registry and its Prometheus output. */
#include "node/base/metrics.h"
#include "node/base/assert.h"
#include "node/base/metrics_durations.h"
#include "node/base/metrics_read.h"
#include "proto/util/memory.h"
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* One step takes about 100 us. */
enum { LINES_PER_STEP = 500, LINES_PER_HISTOGRAM = 20 };

/* Printed histograms have a bucket boundary at every power of two from 2^15 ns (33 us) to 2^34 ns (17 s). */
enum { PRINTED_FIRST_BITS = 15, PRINTED_LAST_BITS = 34 };
/* Printed durations have two boundaries for each power of ten: 1 ms, 4 ms, 10 ms, 30 ms, 100 ms and so on. */
enum { PRINTED_DURATION_STEP = 3 };

/* Writes the Prometheus escape of one byte of a label value and returns its length. Help texts use the same
 * escapes, except for the quote. */
static size_t escape(char c, char out[2])
{
    if (c != '"' && c != '\\' && c != '\n') {
        out[0] = c;
        return 1;
    }
    out[0] = '\\';
    out[1] = c == '\n' ? 'n' : c;
    return 2;
}

void metrics_init(struct metrics *m)
{
    m->families = NULL;
}

void metrics_close(struct metrics *m)
{
    struct metric_family *family, *next;
    HASH_ITER (hh, m->families, family, next) {
        ASSERT(list_empty(&family->metrics));
        HASH_DEL(m->families, family);
        free(family);
    }
}

static int compare(const struct metric_family *a, const struct metric_family *b)
{
    return strcmp(a->name, b->name);
}

static struct metric_family *create_family(struct metrics *m, enum metric_kind kind, const char *name,
                                           const char *help)
{
    struct metric_family *family = memory_zalloc(sizeof(*family));
    family->name = name;
    family->help = help;
    family->kind = kind;
    list_init(&family->metrics);
    HASH_ADD_KEYPTR_INORDER(hh, m->families, name, strlen(name), family, compare);
    return family;
}

static void add(struct metrics *m, struct metric *metric, enum metric_kind kind, const char *name,
                const char *help, const char *labels)
{
    struct metric_family *family;
    HASH_FIND_STR(m->families, name, family);
    if (family == NULL)
        family = create_family(m, kind, name, help);
    metric->kind = kind;
    metric->owns_labels = labels != NULL;
    metric->labels = labels != NULL ? memory_strdup(labels) : "";
    list_push(&family->metrics, &metric->node);
}

void metrics_add_counter(struct metrics *m, struct metric *metric, const char *name, const char *help,
                         const char *labels, const uint64_t *value)
{
    add(m, metric, METRIC_COUNTER, name, help, labels);
    metric->counter = value;
}

void metrics_add_gauge(struct metrics *m, struct metric *metric, const char *name, const char *help,
                       const char *labels, double (*read)(void *data), void *data)
{
    add(m, metric, METRIC_GAUGE, name, help, labels);
    metric->gauge.read = read;
    metric->gauge.data = data;
}

void metrics_add_computed_counter(struct metrics *m, struct metric *metric, const char *name,
                                  const char *help, const char *labels, double (*read)(void *data),
                                  void *data)
{
    add(m, metric, METRIC_COUNTER, name, help, labels);
    metric->kind = METRIC_GAUGE; /* It is read like a gauge. The family has the exported type. */
    metric->gauge.read = read;
    metric->gauge.data = data;
}

void metrics_add_histogram(struct metrics *m, struct metric *metric, const char *name, const char *help,
                           const char *labels, const struct histogram *h)
{
    add(m, metric, METRIC_HISTOGRAM, name, help, labels);
    metric->histogram = h;
}

void metrics_add_durations(struct metrics *m, struct metric *metric, const char *name, const char *help,
                           const char *labels, const struct durations *d)
{
    add(m, metric, METRIC_HISTOGRAM, name, help, labels);
    metric->kind = METRIC_COUNTER; /* It refers to counters. The family has the exported type. */
    metric->counter = d->counts;
}

void metrics_borrow_labels(struct metric *metric, const char *labels)
{
    ASSERT(!metric->owns_labels);
    metric->labels = labels;
}

void metrics_remove(struct metric *metric)
{
    list_remove(&metric->node);
    if (metric->owns_labels)
        free((void *)(uintptr_t)metric->labels);
    metric->labels = NULL;
}

static void __attribute__((format(printf, 2, 3))) print(struct bytes *out, const char *format, ...)
{
    char text[64];
    va_list args;
    va_start(args, format);
    int n = vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    ASSERT(n >= 0 && (size_t)n < sizeof(text));
    bytes_append(out, text, (size_t)n);
}

static void print_text(struct bytes *out, const char *text)
{
    bytes_append(out, text, strlen(text));
}

static void print_integer(struct bytes *out, uint64_t value)
{
    char digits[20];
    char *first = digits + sizeof(digits);
    do {
        *--first = (char)('0' + value % 10);
        value /= 10;
    } while (value > 0);
    bytes_append(out, first, (size_t)(digits + sizeof(digits) - first));
}

static void print_double(struct bytes *out, double value)
{
    if (value >= 0 && value < 1e15 && value == (double)(uint64_t)value)
        /* Most values are integers, which are much faster to print. */
        print_integer(out, (uint64_t)value);
    else if (isnan(value))
        print_text(out, "NaN");
    else if (isinf(value))
        print_text(out, value > 0 ? "+Inf" : "-Inf");
    else
        print(out, "%.15g", value);
}

/* Prints name_suffix{labels,extra} and the space before the value. */
static void print_series(struct bytes *out, const struct metric_family *family, const struct metric *metric,
                         const char *suffix, const char *extra)
{
    print_text(out, family->name);
    print_text(out, suffix);
    if (metric->labels[0] != '\0' || extra[0] != '\0') {
        print_text(out, "{");
        print_text(out, metric->labels);
        print_text(out, metric->labels[0] != '\0' && extra[0] != '\0' ? "," : "");
        print_text(out, extra);
        print_text(out, "}");
    }
    print_text(out, " ");
}

static void print_count(struct bytes *out, uint64_t count)
{
    print_integer(out, count);
    print_text(out, "\n");
}

static void print_bucket(struct bytes *out, const struct metric_family *family, const struct metric *metric,
                         double bound_s, uint64_t count)
{
    char le[48];
    snprintf(le, sizeof(le), "le=\"%.9g\"", bound_s);
    print_series(out, family, metric, "_bucket", le);
    print_count(out, count);
}

static void print_totals(struct bytes *out, const struct metric_family *family, const struct metric *metric,
                         uint64_t count, double sum_s)
{
    print_series(out, family, metric, "_bucket", "le=\"+Inf\"");
    print_count(out, count);
    print_series(out, family, metric, "_sum", "");
    print_double(out, sum_s);
    print_text(out, "\n");
    print_series(out, family, metric, "_count", "");
    print_count(out, count);
}

static void print_histogram(struct bytes *out, const struct metric_family *family,
                            const struct metric *metric)
{
    const struct histogram *h = metric->histogram;
    uint64_t below = 0;
    unsigned bucket = 0;
    for (unsigned bits = PRINTED_FIRST_BITS; bits <= PRINTED_LAST_BITS; bits++) {
        for (; bucket < histogram_bucket_of((uint64_t)1 << bits); bucket++)
            below += h->counts[bucket];
        print_bucket(out, family, metric, (double)((uint64_t)1 << bits) / 1e9, below);
    }
    print_totals(out, family, metric, h->count, (double)h->sum_ns / 1e9);
}

static void print_durations(struct bytes *out, const struct metric_family *family,
                            const struct metric *metric)
{
    const struct durations *d = (const struct durations *)metric->counter;
    uint64_t below = 0;
    for (unsigned bucket = 0; bucket < DURATION_BUCKETS - 1; bucket++) {
        below += d->counts[bucket];
        if (bucket % PRINTED_DURATION_STEP == 0)
            print_bucket(out, family, metric, (double)duration_bounds_ms[bucket] / 1e3, below);
    }
    print_totals(out, family, metric, durations_count(d), (double)d->sum_ms / 1e3);
}

static void print_value(struct bytes *out, const struct metric_family *family, const struct metric *metric)
{
    switch (metric->kind) {
    case METRIC_COUNTER:
        if (family->kind == METRIC_HISTOGRAM) {
            print_durations(out, family, metric);
            break;
        }
        print_series(out, family, metric, "", "");
        print_count(out, *metric->counter);
        break;
    case METRIC_GAUGE:
        print_series(out, family, metric, "", "");
        print_double(out, metric->gauge.read(metric->gauge.data));
        print_text(out, "\n");
        break;
    case METRIC_HISTOGRAM:
        print_histogram(out, family, metric);
        break;
    case METRIC_CURSOR:
        break;
    }
}

static void print_header(struct bytes *out, const struct metric_family *family)
{
    static const char *const kinds[] = {"counter", "gauge", "histogram"};
    print_text(out, "# HELP ");
    print_text(out, family->name);
    print_text(out, " ");
    for (const char *c = family->help; *c != '\0'; c++) {
        char escaped[2] = {*c};
        bytes_append(out, escaped, *c == '"' ? 1 : escape(*c, escaped));
    }
    print_text(out, "\n# TYPE ");
    print_text(out, family->name);
    print(out, " %s\n", kinds[family->kind]);
}

/* ---- incremental printing ---- */

static void begin_family(struct metrics_printer *p, struct metric_family *family)
{
    p->family = family;
    p->has_header = false;
    if (family != NULL)
        list_push_front(&family->metrics, &p->cursor.node);
}

void metrics_print_start(const struct metrics *m, struct metrics_printer *p)
{
    p->cursor = (struct metric){.kind = METRIC_CURSOR};
    list_init(&p->cursor.node);
    begin_family(p, m->families);
}

void metrics_print_stop(struct metrics_printer *p)
{
    list_remove(&p->cursor.node);
}

static void print_next(struct metrics_printer *p, struct bytes *out)
{
    struct list *node = p->cursor.node.next;
    list_remove(&p->cursor.node);
    if (node == &p->family->metrics) {
        begin_family(p, p->family->hh.next);
        return;
    }
    list_push_front(node, &p->cursor.node); /* Move the cursor past this metric. */
    const struct metric *metric = LIST_ITEM(node, struct metric, node);
    if (!p->has_header && metric->kind != METRIC_CURSOR) {
        print_header(out, p->family);
        p->has_header = true;
    }
    print_value(out, p->family, metric);
}

bool metrics_print_some(struct metrics_printer *p, struct bytes *out)
{
    for (unsigned lines = 0; lines < LINES_PER_STEP && p->family != NULL;) {
        lines += p->family->kind == METRIC_HISTOGRAM ? LINES_PER_HISTOGRAM : 1;
        print_next(p, out);
    }
    return p->family != NULL;
}

bool metrics_read(const struct metrics *m, const char *name, const char *labels, double *value)
{
    struct metric_family *family;
    HASH_FIND_STR(m->families, name, family);
    if (family == NULL || family->kind == METRIC_HISTOGRAM)
        return false;
    bool is_found = false;
    LIST_FOR_EACH (node, &family->metrics) {
        const struct metric *metric = LIST_ITEM(node, struct metric, node);
        if (metric->kind == METRIC_CURSOR || (labels != NULL && strcmp(metric->labels, labels) != 0))
            continue;
        *value = (is_found ? *value : 0) + (metric->kind == METRIC_COUNTER
                                                ? (double)*metric->counter
                                                : metric->gauge.read(metric->gauge.data));
        is_found = true;
        if (labels != NULL)
            break;
    }
    return is_found;
}

const struct histogram *metrics_read_histogram(const struct metrics *m, const char *name)
{
    struct metric_family *family;
    HASH_FIND_STR(m->families, name, family);
    if (family == NULL)
        return NULL;
    LIST_FOR_EACH (node, &family->metrics) {
        const struct metric *metric = LIST_ITEM(node, struct metric, node);
        if (metric->kind == METRIC_HISTOGRAM)
            return metric->histogram;
    }
    return NULL;
}

double metrics_gauge_sum(const struct metrics *m, const char *name)
{
    struct metric_family *family;
    double sum = 0;
    HASH_FIND_STR(m->families, name, family);
    if (family == NULL)
        return 0;
    LIST_FOR_EACH (node, &family->metrics) {
        const struct metric *metric = LIST_ITEM(node, struct metric, node);
        if (metric->kind == METRIC_GAUGE)
            sum += metric->gauge.read(metric->gauge.data);
    }
    return sum;
}

bool metrics_encode_label(const char *value, char *out, size_t size)
{
    size_t used = 0;
    const unsigned char *at = (const unsigned char *)value;
    for (; *at != '\0' && used + 4 <= size; at++) {
        if (*at < ' ' || *at > '~' || strchr("%\"\\", *at) != NULL)
            used += (size_t)snprintf(out + used, 4, "%%%02X", *at);
        else
            out[used++] = (char)*at;
    }
    out[used] = '\0';
    return *at == '\0';
}

/* Counters, gauges and latency histograms, and their Prometheus text format. For use on the event loop only.
 *
 * A metric is a plain struct embedded in its owner, so counting costs one addition. The `struct metrics`
 * registry links the metrics by name and prints them. An owner must remove its metrics before it is freed. */
#ifndef BASE_METRICS_H
#define BASE_METRICS_H

#include "node/base/hash.h"
#include "node/base/list.h"
#include "proto/bytes.h"
#include <stdint.h>

enum metric_kind {
    METRIC_COUNTER,
    METRIC_GAUGE,
    METRIC_HISTOGRAM,
    METRIC_CURSOR /* A printer's position in a list. */
};

/* Log-linear buckets of nanoseconds: 8 per power of two from 1 us to 64 s, as in Gil Tene's HdrHistogram. */
enum { HISTOGRAM_BUCKETS = 26 * 8 + 2 };
struct histogram {
    uint64_t counts[HISTOGRAM_BUCKETS];
    uint64_t count;
    uint64_t sum_ns;
    uint64_t max_ns;
};

void histogram_record(struct histogram *h, uint64_t ns);
/* Returns the upper bound of the bucket that contains the quantile (0 to 1), capped at the largest recorded
 * value. Returns 0 for an empty histogram. */
uint64_t histogram_quantile(const struct histogram *h, double quantile);
/* Returns the index in `counts` of the bucket that contains `ns`. */
unsigned histogram_bucket_of(uint64_t ns);

/* A count of records and of their bytes. */
struct traffic {
    uint64_t records, bytes;
};

static inline void traffic_add(struct traffic *t, uint64_t records, uint64_t bytes)
{
    t->records += records;
    t->bytes += bytes;
}

struct metric {
    struct list node;      /* private */
    enum metric_kind kind; /* private from here */
    bool owns_labels;
    const char *labels; /* Escaped labels, such as topic="orders",partition="3". May be empty. */
    union {
        const uint64_t *counter;
        const struct histogram *histogram;
        struct {
            double (*read)(void *data); /* Called whenever the gauge is printed. */
            void *data;
        } gauge;
    };
};

/* All metrics of one name. */
struct metric_family {
    const char *name;
    const char *help;
    enum metric_kind kind;
    struct list metrics; /* Also contains the cursors of active printers. */
    UT_hash_handle hh;
};

struct metrics {
    struct metric_family *families; /* Sorted by name. */
};

void metrics_init(struct metrics *m);
void metrics_close(struct metrics *m); /* All metrics must have been removed. */
/* Register a metric. `name` (such as "flotilla_produce_acks_total") and `help` must be static strings.
 * `labels` is copied and may be NULL. */
void metrics_add_counter(struct metrics *m, struct metric *metric, const char *name, const char *help,
                         const char *labels, const uint64_t *value);
void metrics_add_gauge(struct metrics *m, struct metric *metric, const char *name, const char *help,
                       const char *labels, double (*read)(void *data), void *data);
void metrics_add_computed_counter(struct metrics *m, struct metric *metric, const char *name,
                                  const char *help, const char *labels, double (*read)(void *data),
                                  void *data);
void metrics_add_histogram(struct metrics *m, struct metric *metric, const char *name, const char *help,
                           const char *labels, const struct histogram *h);
/* Gives labels to a metric that was registered with NULL, without copying them, so that many metrics can
 * share one string. It must stay valid until the metric is removed. */
void metrics_borrow_labels(struct metric *metric, const char *labels);
void metrics_remove(struct metric *metric);
/* Returns the sum of the gauges with this name, or 0 if there are none. */
double metrics_gauge_sum(const struct metrics *m, const char *name);
/* Writes a client's text as a label value. Special and non-ASCII bytes are percent-encoded, because a single
 * label that is not UTF-8 makes Prometheus discard the entire scrape. Returns false if it was truncated. */
bool metrics_encode_label(const char *value, char *out, size_t size);

/* Prints the registry in the Prometheus text exposition format 0.0.4. Metrics of one name are printed
 * together. A histogram is printed as a reduced set of cumulative `le` buckets in seconds, with _sum and
 * _count.
 *
 * A node has about ten metrics for each of thousands of partitions, so printing is incremental. Metrics may
 * be added and removed between steps. */
struct metrics_printer {
    struct metric cursor;         /* Private. Linked into the family's list after the last metric printed. */
    struct metric_family *family; /* The family being printed; NULL when printing is complete. */
    bool has_header;
};
void metrics_print_start(const struct metrics *m, struct metrics_printer *p);
/* Appends the next metrics to `out`. Returns true if more remain. */
bool metrics_print_some(struct metrics_printer *p, struct bytes *out);
void metrics_print_stop(struct metrics_printer *p); /* Needed only to stop before the end. */

#endif

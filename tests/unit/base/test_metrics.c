/* Tests the Prometheus output of the metrics registry. */
#include <stdint.h>

#include "tests/runner/c_test.h"

#include "node/base/metrics.h"
#include <math.h>
#include <string.h>

static double gauge_value(void *data)
{
    return *(double *)data;
}

/* Prints the registry into `out` and returns it as a string. */
static const char *print(const struct metrics *m, struct bytes *out)
{
    struct metrics_printer printer;
    bytes_clear(out);
    metrics_print_start(m, &printer);
    while (metrics_print_some(&printer, out))
        ;
    bytes_put_u8(out, 0);
    return (const char *)out->data;
}

TEST(test_metrics_with_same_name_are_printed_together)
{
    struct metrics m;
    struct metric a;
    struct metric b;
    struct metric other;
    uint64_t one = 1;
    uint64_t two = 2;
    double level = 2.5;
    struct bytes out;
    bytes_init(&out);
    metrics_init(&m);
    metrics_add_counter(&m, &a, "x_total", "Things.", "n=\"1\"", &one);
    metrics_add_gauge(&m, &other, "level", "Level.", NULL, gauge_value, &level);
    metrics_add_counter(&m, &b, "x_total", "Things.", "n=\"2\"", &two);
    assert_string_equal(print(&m, &out), "# HELP level Level.\n# TYPE level gauge\nlevel 2.5\n"
                                         "# HELP x_total Things.\n# TYPE x_total counter\n"
                                         "x_total{n=\"1\"} 1\nx_total{n=\"2\"} 2\n");
    metrics_remove(&a);
    metrics_remove(&b);
    level = INFINITY;
    assert_non_null(strstr(print(&m, &out), "\nlevel +Inf\n"));
    level = NAN;
    assert_non_null(strstr(print(&m, &out), "\nlevel NaN\n"));
    metrics_remove(&other);
    metrics_close(&m);
    bytes_close(&out);
}

TEST(test_metrics_borrowed_labels_outlive_removal_of_one_metric)
{
    struct metrics m;
    struct metric a;
    struct metric b;
    uint64_t one = 1;
    char labels[] = "n=\"1\"";
    struct bytes out;
    bytes_init(&out);
    metrics_init(&m);
    metrics_add_counter(&m, &a, "a_total", "Things.", NULL, &one);
    metrics_add_counter(&m, &b, "b_total", "Things.", NULL, &one);
    metrics_borrow_labels(&a, labels);
    metrics_borrow_labels(&b, labels);
    metrics_remove(&a);
    assert_non_null(strstr(print(&m, &out), "\nb_total{n=\"1\"} 1\n"));
    metrics_remove(&b);
    metrics_close(&m);
    bytes_close(&out);
}

TEST(test_metrics_help_text_is_escaped)
{
    struct metrics m;
    struct metric metric;
    uint64_t value = 7;
    struct bytes out;
    bytes_init(&out);
    metrics_init(&m);
    metrics_add_counter(&m, &metric, "x", "a \"b\"\\\nc", NULL, &value);
    assert_string_equal(print(&m, &out), "# HELP x a \"b\"\\\\\\nc\n# TYPE x counter\nx 7\n");
    metrics_remove(&metric);
    metrics_close(&m);
    bytes_close(&out);
}

TEST(test_metrics_histogram_buckets_are_cumulative)
{
    struct metrics m;
    struct metric metric;
    struct histogram h = {0};
    struct bytes out;
    bytes_init(&out);
    metrics_init(&m);
    histogram_record(&h, 500);
    histogram_record(&h, 40000);
    histogram_record(&h, UINT64_C(60000000000));
    metrics_add_histogram(&m, &metric, "d_seconds", "Duration.", "q=\"1\"", &h);
    const char *text = print(&m, &out);
    assert_non_null(strstr(text, "# TYPE d_seconds histogram\n"));
    assert_non_null(strstr(text, "d_seconds_bucket{q=\"1\",le=\"3.2768e-05\"} 1\n"));
    assert_non_null(strstr(text, "d_seconds_bucket{q=\"1\",le=\"6.5536e-05\"} 2\n"));
    assert_non_null(strstr(text, "d_seconds_bucket{q=\"1\",le=\"17.1798692\"} 2\n"));
    assert_non_null(strstr(text, "d_seconds_bucket{q=\"1\",le=\"+Inf\"} 3\n"));
    assert_non_null(strstr(text, "d_seconds_sum{q=\"1\"} 60.0000405\n"));
    assert_non_null(strstr(text, "d_seconds_count{q=\"1\"} 3\n"));
    metrics_remove(&metric);
    metrics_close(&m);
    bytes_close(&out);
}

static unsigned count_lines(const struct bytes *text, const char *beginning)
{
    unsigned count = 0;
    for (const char *at = (const char *)text->data; (at = strstr(at, beginning)) != NULL; at++)
        count += at == (const char *)text->data || at[-1] == '\n';
    return count;
}

/* Thousands of metrics are printed in several steps, while some are removed and added between the steps. */
TEST(test_metrics_can_be_added_and_removed_during_printing)
{
    enum { MANY = 3000 };
    static struct metric a[MANY], b[MANY], late;
    struct metrics m;
    struct metrics_printer printer, second, abandoned;
    struct bytes out, other;
    uint64_t value = 1;
    bytes_init(&out);
    bytes_init(&other);
    metrics_init(&m);
    for (unsigned i = 0; i < MANY; i++) {
        metrics_add_counter(&m, &a[i], "a", "A.", NULL, &value);
        metrics_add_counter(&m, &b[i], "b", "B.", NULL, &value);
    }
    metrics_print_start(&m, &printer);
    assert_true(metrics_print_some(&printer, &out));
    assert_in_range(out.size, 1, MANY);
    metrics_print_start(&m, &second);
    metrics_print_start(&m, &abandoned);
    assert_true(metrics_print_some(&abandoned, &other));
    metrics_print_stop(&abandoned);
    bytes_clear(&other);
    for (unsigned i = 0; i < MANY; i += 2) /* Includes metrics that were already printed. */
        metrics_remove(&a[i]);
    metrics_add_counter(&m, &late, "aa", "Late.", NULL, &value);
    while (metrics_print_some(&printer, &out) || metrics_print_some(&second, &other))
        ;
    bytes_put_u8(&out, 0);
    bytes_put_u8(&other, 0);
    assert_in_range(count_lines(&out, "a 1\n"), MANY / 2 + 1, MANY - 1);
    assert_int_equal(count_lines(&other, "a 1\n"), MANY / 2);
    assert_int_equal(count_lines(&out, "aa 1\n"), 1);
    assert_int_equal(count_lines(&out, "b 1\n"), MANY);
    assert_int_equal(count_lines(&other, "b 1\n"), MANY);
    assert_int_equal(count_lines(&out, "# TYPE"), 3);
    for (unsigned i = 0; i < MANY; i++) {
        if (i % 2 == 1)
            metrics_remove(&a[i]);
        metrics_remove(&b[i]);
    }
    metrics_remove(&late);
    metrics_close(&m);
    bytes_close(&out);
    bytes_close(&other);
}

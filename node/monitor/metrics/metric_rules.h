/* The rule by which the cores' values of a metric become that of the host. */
#ifndef MONITOR_METRICS_METRIC_RULES_H
#define MONITOR_METRICS_METRIC_RULES_H

enum metric_rule {
    RULE_SUM,      /* Each core counts its own part. This is the default. */
    RULE_FIRST,    /* The value of the cluster or the process, as the lowest core with the series has it. */
    RULE_MAX,      /* A flag, an age or a level, of which the worst counts. */
    RULE_MIN,      /* Likewise, if less is worse. */
    RULE_MEAN,     /* Each core states its part as if all cores were like it. */
    RULE_PER_CORE, /* The series stay separate, and get the label `core`. */
};

struct metric_rule_row {
    const char *name; /* Without the prefix flotilla_. */
    enum metric_rule rule;
};

extern const struct metric_rule_row metric_rule_rows[]; /* Ends with {0}. */

enum metric_rule metric_rule_of(const char *name);

#endif

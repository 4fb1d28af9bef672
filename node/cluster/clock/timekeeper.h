/* Derives the cluster time from the voters' clocks (docs/decisions/0013-cluster-time.md). Pure: the caller
 * passes the local readings and the voters' reports.
 *
 *   a clock            the wall clock of one host, which may be wrong and may step
 *   the wall time      what a majority of the clocks shows; it steps only if a majority does
 *   the cluster time   advances with the uptime, and approaches the wall time without a step
 *
 * Each is kept as a *base*: its value minus the local uptime. A report gives an interval, because it was made
 * at an unknown instant of a round trip. An estimate must move only if the intervals of a majority lie on one
 * side of it. This is the variant of Marzullo's algorithm by Schmid and Schossmaier ("How to reconcile
 * fault-tolerant interval intersection with the Lipschitz condition", 2001). */
#ifndef CLUSTER_CLOCK_TIMEKEEPER_H
#define CLUSTER_CLOCK_TIMEKEEPER_H

#include "node/cluster/clock/wall_steps.h"

enum {
    CLOCK_VOTERS_MAX = 9,
    CLOCK_PRECISION_MS = 250,  /* Times that are this close count as the same time. */
    CLOCK_TOLERANCE_MS = 5000, /* A larger difference is a fault, and not drift. */
    /* A starting node waits this long for further voters and for precise samples. */
    CLOCK_PATIENCE_MS = 1500,
    /* Before that, it waits this long for a voter that can decide the length of an outage of all nodes. */
    CLOCK_DOUBT_MS = 30000,
    /* A node corrects its own drift by 1 ms in this many. That exceeds the 10 % by which uptimes may err. */
    CLOCK_NODE_SLEW = 8,
    /* The whole cluster approaches a distant wall time by 1 ms in this many. */
    CLOCK_CLUSTER_SLEW = 100,
};

/* A simultaneous reading of env_uptime_ms and env_wall_ms. */
struct clock_reading {
    int64_t uptime_ms;
    int64_t clock_ms;
};

/* The times of one node, in milliseconds since the epoch. */
struct clock_report {
    bool is_set; /* Otherwise `time_ms` and `wall_ms` are lower limits from the saved time, or 0. */
    int64_t time_ms;
    int64_t wall_ms;
    int64_t clock_ms;
    int64_t corrected_ms; /* `clock_ms` without the error that the clock had before the node started. */
};

struct clock_sample {
    struct clock_report report;
    int64_t sent_ms, received_ms; /* The local uptimes of the request and of the response. */
    const struct wall_steps *steps; /* Those that the voter knows, or NULL. */
};

/* The recent samples of the voters, including this node's if it votes. */
struct clock_ballot {
    unsigned voters;
    unsigned count;
    struct clock_sample samples[CLOCK_VOTERS_MAX];
};

struct timekeeper {
    bool is_set;    /* Read-only. The node has learned the cluster time, and never loses it again. */
    bool is_agreed; /* Read-only. A majority of the clocks is within the tolerance of the wall time. */
    int64_t doubt_until_ms; /* Read-only. The uptime at which CLOCK_DOUBT_MS ends, or 0 before a doubt. */
    /* Read-only, but the caller stores the saved ones here after timekeeper_init. */
    struct wall_steps steps;
    bool has_saved;         /* The remaining fields are private. */
    bool has_measured_outage;
    int64_t saved_error_ms;
    int64_t patient_until_ms; /* 0 while the reports do not suffice to set the time. */
    int64_t wall_base_ms;
    int64_t voted_ms; /* The uptime of the last ballot with a majority of the voters. */
    /* The base of the cluster time slews from `base_ms`, at the uptime `updated_ms`, to `target_ms`. */
    int64_t base_ms, target_ms, updated_ms;
};

/* `saved` is the last result of timekeeper_save in an earlier process, or all zeros. */
void timekeeper_init(struct timekeeper *k, struct saved_time saved, struct clock_reading now);
/* Returns false if a time is outside the years 1970 to 9999. A ballot must not contain such a report. */
bool clock_report_is_valid(const struct clock_report *report);
/* Call it after each new sample, and about once a second. Returns 0, or the step by which this node has
 * rejoined the others' time after its uptime had failed, as that of a paused virtual machine does. */
int64_t timekeeper_update(struct timekeeper *k, const struct clock_ballot *ballot, struct clock_reading now);
struct clock_report timekeeper_report(const struct timekeeper *k, struct clock_reading now);
/* Returns the cluster time minus the wall time, or 0 if they are within the precision or unknown. */
int64_t timekeeper_lead_ms(const struct timekeeper *k);
/* The time must be set. */
struct saved_time timekeeper_save(const struct timekeeper *k, struct clock_reading now);

#endif

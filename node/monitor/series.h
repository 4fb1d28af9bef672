/* An hour of figures for each topic, queue and consumer group. A series is a list of points, and a point is
 * stored only if it differs from the previous one, so an idle object needs one.
 *
 * Each node makes a contribution for the partitions that it leads. A point is the sum of the contributions,
 * and is unknown unless they cover every partition exactly once.
 *
 * The table holds at most `capacity` series, and SERIES_AVERAGE_POINTS times as many points, which take 1.6
 * KiB per series. Beyond the first limit, new series are omitted. Beyond the second, the longest series lose
 * their oldest points. */
#ifndef MONITOR_SERIES_H
#define MONITOR_SERIES_H

#include "node/monitor/history.h"

enum {
    SERIES_AVERAGE_POINTS = 18,
    SERIES_KEY_MAX = 280,
    SERIES_COUNTERS = 3, /* The first values are counters, which are read as rates. The others are levels. */
    SERIES_VALUES = 6,
    SERIES_SETTLE_MS = 2500, /* The time for which a point waits for its contributions. */
    SERIES_NEWEST = -1,      /* As since_ms, it selects only the newest sample. */
};

struct series_key {
    size_t size;
    unsigned char bytes[SERIES_KEY_MAX];
};

struct series_contribution {
    uint32_t partitions, all_partitions; /* The weights of the covered ones, and of all. */
    /* The number of series that together describe the object, at least 1. Their keys have a common prefix. */
    uint32_t siblings;
    uint32_t basis; /* Counters are comparable only while this sum stays the same. */
    uint64_t values[SERIES_VALUES];
    uint64_t owner; /* The user_tag for whose share a new series counts, or 0. */
};

/* A zeroed table is empty. */
struct series_table {
    size_t capacity;       /* Set by the owner, at any time. */
    struct series *series; /* Hash table. */
    int64_t newest_ms; /* The time of the newest points. Contributions are accepted for the following one. */
    size_t points;
    int64_t omitted_ms; /* The time of the last contribution that found no space, or 0. */
    struct env *env;    /* For the users' shares. May be NULL. */
};

/* Adds a node's contribution. Ignores it if it is late or early. */
void series_table_add(struct series_table *t, int64_t time_ms, const struct series_key *key,
                      const struct series_contribution *contribution);
/* Turns the contributions into points when they are due. The caller must call it several times per interval.
 */
void series_table_advance(struct series_table *t, int64_t now_ms);
size_t series_table_count(const struct series_table *t);
bool series_table_is_full(const struct series_table *t);
/* Returns true if the table is full, or a user's share has just excluded a series. */
bool series_table_omits(const struct series_table *t);
void series_table_close(struct series_table *t);

struct series_sample {
    int64_t time_ms;
    double values[SERIES_VALUES]; /* Rates per second and levels. NaN if unknown. */
};

struct series_query {
    struct series_key key;
    /* If set, `key` is a prefix that selects an object's series, and the result is the sum of those for which
     * this function returns true. It gets the rest of their key. */
    bool (*includes)(const void *context, const unsigned char *suffix);
    const void *context;
    int64_t since_ms;
    void (*each)(void *data, const struct series_sample *sample);
    void *data;
};
/* Visits the samples after `since_ms`, oldest first, as far back as the table has points. */
void series_table_read(const struct series_table *t, const struct series_query *query);

#endif

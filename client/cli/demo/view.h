/* The demo's progress display. On a terminal, a dashboard is redrawn in place below a log of events. Other
 * outputs get plain lines, and --json suppresses the display. */
#ifndef CLI_DEMO_VIEW_H
#define CLI_DEMO_VIEW_H

#include "client/cli/workload/workload.h"
#include <stdio.h>

struct demo_node_view {
    bool down;
    uint32_t leads; /* Number of the demo topic's partitions that the node leads. */
};

enum { DEMO_ROWS_MAX = WORKLOAD_READERS_MAX + 1 };

struct demo_view {
    bool quiet;
    bool live;
    bool utf8;
    bool has_heading;
    unsigned drawn_lines;
    unsigned ticks;
    uint64_t started_ns;
    uint64_t last_ns;
    /* Row 0 counts acknowledged records, and the other rows count each group's reads. */
    uint64_t last_count[DEMO_ROWS_MAX];
    double rate[DEMO_ROWS_MAX];
    char *events; /* Event lines buffered since the last redraw. */
    size_t events_size;
    FILE *events_stream;
};

void demo_view_init(struct demo_view *v, bool quiet);
/* Prints the title of a part. The dashboard must not be visible. */
void demo_view_heading(struct demo_view *v, const char *title);
/* Prints an event line, prefixed with the time since the start. */
void demo_view_event(struct demo_view *v, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Updates the display; call it on every tick. If stdout is not a terminal, it prints only on some ticks and
 * when `last` is true. */
void demo_view_show(struct demo_view *v, const struct workload *f, const struct demo_node_view *nodes,
                    unsigned node_count, bool last);
/* Ends the dashboard. Later headings and events are printed directly. */
void demo_view_close(struct demo_view *v);
/* Restores the terminal's cursor and line wrapping after an interrupt. */
void demo_view_restore_terminal(void);

#endif

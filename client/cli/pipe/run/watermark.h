/* The time up to which all instances together have processed a pipe's source (a low watermark, as in Akidau
 * et al., "MillWheel", 2013). Timeouts follow it instead of the clock, so that an aggregate does not end
 * while its missing parts wait in the source. */
#ifndef CLI_PIPE_RUN_WATERMARK_H
#define CLI_PIPE_RUN_WATERMARK_H

#include "client/cli/pipe/run/instance.h"

/* A zeroed struct is ready for use. */
struct pipe_watermark {
    int64_t time_ms; /* The parts that reached the source before this time are in the parts topic. */

    /* The remaining fields are private. */
    const struct flotilla_topic_info *goal; /* The source topic as it was at goal_ms, or NULL. */
    int64_t goal_ms;                        /* The next value of time_ms. */
    uint64_t next_query_ns;
};

/* Asks the cluster for the progress, unless it has just done so. It can block for the pipe's timeout. */
void pipe_watermark_advance(struct pipe_watermark *w, struct pipe_instance *p);
void pipe_watermark_close(struct pipe_watermark *w);

#endif

/* A few lines on the terminal of stdout that are redrawn in place. No mode of the terminal is changed, so a
 * process that is killed leaves it usable. */
#ifndef CLI_UTIL_SCREEN_H
#define CLI_UTIL_SCREEN_H

#include <stdbool.h>
#include <stdio.h>

/* Start with a zeroed struct. The fields are private. */
struct screen {
    unsigned lines; /* Of the visible frame. */
    FILE *stream;
    char *text;
    size_t size;
};

/* Returns true if stdout is a terminal that can redraw lines. */
bool screen_is_available(void);
/* Returns the stream for the next frame, whose lines end with newlines and may have colours. */
FILE *screen_begin(struct screen *s);
/* Closes that stream, and replaces the visible frame. It cuts off what exceeds the terminal. */
void screen_show(struct screen *s);
/* Removes the visible frame, if there is one. */
void screen_erase(struct screen *s);

#endif

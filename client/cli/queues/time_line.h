/* Shows the messages of a trace as a time line. */
#ifndef CLI_QUEUES_TIME_LINE_H
#define CLI_QUEUES_TIME_LINE_H

#include <jansson.h>

/* Prints the `messages` of a result of getTrace as a table on stdout. */
void time_line_print(const json_t *messages);

#endif

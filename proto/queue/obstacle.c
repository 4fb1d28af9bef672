#include "proto/queue/obstacle.h"
#include <stdio.h>

#define MOVE(name, number, cause, remedy)                                                                    \
    [OBSTACLE_##name] = {"messages cannot move", ", because " cause "; " remedy},
#define TRANSACTION(name, number, cause, remedy)                                                             \
    [OBSTACLE_##name] = {"a transaction is stuck", " at " cause " while messages wait; " remedy},
static const struct {
    const char *effect, *explanation;
} texts[QUEUE_OBSTACLES] = {MOVE_OBSTACLE_TABLE(MOVE) TRANSACTION_OBSTACLE_TABLE(TRANSACTION)};

const char *queue_obstacle_text(enum queue_obstacle obstacle, const char *target,
                                char text[OBSTACLE_TEXT_SIZE])
{
    /* A long name must not displace the remedy. */
    snprintf(text, OBSTACLE_TEXT_SIZE, "%s%s%.200s%s", texts[obstacle].effect,
             target != NULL ? " to queue " : "", target != NULL ? target : "", texts[obstacle].explanation);
    return text;
}

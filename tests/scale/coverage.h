/* Checks that the operations send every type of request, so that a new type cannot be forgotten. The frames
 * of the queue engine stand for the protocols that have no table of requests. */
#ifndef SCALE_COVERAGE_H
#define SCALE_COVERAGE_H

#include <stdbool.h>

enum request_table { TABLE_NATIVE, TABLE_KAFKA, TABLE_AMQP, TABLE_QUEUE_ENGINE, REQUEST_TABLES };

void coverage_reset(void);
void coverage_record(enum request_table table, unsigned type);
/* Prints each type that was neither recorded nor is listed as omitted, or both. Returns true if none is. */
bool coverage_check(void);

#endif

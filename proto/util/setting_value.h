/* Units in the values of topic settings and of their cluster-wide defaults. The metadata holds only plain
 * numbers, as in Kafka, so the tool and the HTTP API convert the values. */
#ifndef PROTO_UTIL_SETTING_VALUE_H
#define PROTO_UTIL_SETTING_VALUE_H

#include "proto/error.h"
#include <stddef.h>

enum { SETTING_NUMBER_SIZE = 24 };

/* Returns the value to store for the setting `name`. If the name ends in ".ms" or ".bytes", and `value` is a
 * duration or size with a unit, that is the plain number, which is written to `number`. Any other value is
 * returned as it is, for the controller to check. Returns NULL and a reason if the unit is wrong. */
const char *setting_convert(const char *name, const char *value, char number[SETTING_NUMBER_SIZE],
                            struct error *error);
/* Does the reverse: returns a stored value with a unit, which is written to `out`, or else `value`. Kafka's
 * largest duration is "unlimited". */
const char *setting_with_unit(const char *name, const char *value, char out[SETTING_NUMBER_SIZE]);

#endif

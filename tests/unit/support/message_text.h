/* Builds requests of both protocols from a short text, for tests that cover many request types.
 *
 * The text is a list of PATH=VALUE items, separated by spaces. A path consists of field names, separated by
 * dots, and addresses the only element of each array that it passes through:
 *
 *     "acks=-1 topic_data.name=$TOPIC topic_data.partition_data.records=$BATCH"
 *
 * A value is a number, a text or a variable. A Kafka string or array may be "null", and an array "empty". An
 * unknown field or variable fails the test. Messages are allocated in `arena` and point into the variables.
 */
#ifndef UNIT_SUPPORT_MESSAGE_TEXT_H
#define UNIT_SUPPORT_MESSAGE_TEXT_H

#include "proto/arena.h"
#include <protobuf-c/protobuf-c.h>

/* An array of these ends with a NULL name. */
struct text_variable {
    const char *name; /* Includes the dollar sign. */
    const void *data;
    size_t size;
};
const struct text_variable *text_variable_find(const struct text_variable *variables, const char *name);

ProtobufCMessage *native_message_from_text(struct arena *arena, const ProtobufCMessageDescriptor *descriptor,
                                           const char *text, const struct text_variable *variables);
/* Builds a CALL from a text such as "getTopic {'topic': '$TOPIC'}". Single quotes stand for double ones. */
ProtobufCMessage *call_from_text(struct arena *arena, const char *text,
                                 const struct text_variable *variables);
/* Returns a struct kafka_<api>_request. Skips the fields that `version` does not have. */
void *kafka_request_from_text(struct arena *arena, int16_t key, int16_t version, const char *text,
                              const struct text_variable *variables);
/* Returns the first nonzero `error_code` at any depth of a struct kafka_<api>_response, or 0. */
int16_t kafka_response_first_error(int16_t key, const void *response);

#endif

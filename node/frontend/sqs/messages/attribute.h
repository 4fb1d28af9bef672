/* The typed attributes of a message: their rules, their JSON form and their digest. */
#ifndef FRONTEND_SQS_MESSAGES_ATTRIBUTE_H
#define FRONTEND_SQS_MESSAGES_ATTRIBUTE_H

#include "node/frontend/sqs/call/call.h"
#include "proto/batch.h"

enum { SQS_ATTRIBUTES_MAX = 10, SQS_ATTRIBUTE_NAME_MAX = 256, SQS_DATA_TYPE_MAX = 256 };

/* Owns no memory. */
struct sqs_attribute {
    struct record_header header; /* A binary value is not encoded. */
    const char *type;            /* Such as "Number" or "Binary.gif". Not zero-terminated. */
    size_t type_size;
};

bool sqs_attribute_is_binary(const struct sqs_attribute *a);
/* Returns false unless the name, the type and the value are valid. */
bool sqs_attribute_check(const struct sqs_attribute *a, struct sqs_error *error);
/* Returns a new MessageAttributeValue for a valid attribute. */
json_t *sqs_attribute_encode(const struct sqs_attribute *a);
/* Sorts the attributes by name, and returns their MD5 digest as a new string. Returns NULL if there are none.
 */
json_t *sqs_attributes_digest(struct sqs_attribute *attributes, size_t count);

#endif

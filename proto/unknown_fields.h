/* Detects protobuf fields that a later version has added. A reader that must reach the same state as the
 * writer stops at such a field, because ignoring it would make the two differ. */
#ifndef PROTO_UNKNOWN_FIELDS_H
#define PROTO_UNKNOWN_FIELDS_H

#include <protobuf-c/protobuf-c.h>

/* Returns the first message that has an unknown field, which is `message` or one nested in it, or NULL if
 * there is none. `message` may be NULL. A message that is packed into a `bytes` field is not searched. */
const ProtobufCMessage *unknown_fields_find(const ProtobufCMessage *message);

#endif

/* Adds the JSON of keys and values that have a schema id to the result of a call.
 *
 * This happens once, on the client's node, after the operation has ended. Nodes therefore exchange only the
 * bytes, and a search decodes only the matches that it returns. */
#ifndef API_DECODING_H
#define API_DECODING_H

#include "node/api/call.h"

/* Extends the messages in `result` that api_operation.messages names, and replaces the call's state and its
 * reaction to a cancellation. `done` gets the call as its data, possibly before this function returns. */
void api_decode_messages(struct api_call *call, json_t *result, api_done_cb done);

#endif

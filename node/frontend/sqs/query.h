/* AWS's query protocol, as a translation to and from the JSON of the actions. A request is a form, in which
 * the periods of a name give the path to its value, and a response is XML:
 *
 *   Attribute.1.Name=A&Attribute.1.Value=B   <-->   {"Attributes": {"A": "B"}}
 *
 * The node only writes XML, and parses none. All functions may run on any thread. Internal to the frontend.
 */
#ifndef FRONTEND_SQS_QUERY_H
#define FRONTEND_SQS_QUERY_H

#include "node/frontend/sqs/services.h"

struct query_call {
    const struct sqs_service *service;
    const struct sqs_action *action;
};

/* Decodes the query and the body of a request. Returns a new object that matches the action's parameters, or
 * NULL after filling `error`. Sets the fields of `call` as soon as they are known. `call->service` must be
 * the service to prefer for a request without a Version. */
json_t *query_decode(const struct http_request *request, struct query_call *call, struct sqs_error *error);

/* Both append a document to `out`. `error` is a result of sqs_error_describe_query. */
void query_encode_result(const struct query_call *call, json_t *output, const char *request_id,
                         struct bytes *out);
void query_encode_error(const struct sqs_service *service, json_t *error, const char *request_id,
                        struct bytes *out);

enum { QUERY_NAME_SIZE = 256 };
/* Returns the name of the elements of a flattened member, which may be in `buffer`. */
const char *query_flattened_name(const struct sqs_member *member, const struct sqs_action *action,
                                 char buffer[QUERY_NAME_SIZE]);

#endif

/* Keeps web pages from reaching an open cluster with an image, a form or DNS rebinding. */
#ifndef FRONTEND_SQS_WEB_PAGES_H
#define FRONTEND_SQS_WEB_PAGES_H

#include "node/config/config.h"
#include "node/frontend/common/http/http.h"
#include "node/frontend/sqs/call/call.h"

/* Returns false, with the error, if a web page could have sent the request. */
bool sqs_exclude_web_pages(const struct http_request *request, const struct node_config *config,
                           struct sqs_error *error);

#endif

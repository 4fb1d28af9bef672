/* The operations on streams. */
#ifndef FRONTEND_NATS_JETSTREAM_STREAMS_HANDLERS_H
#define FRONTEND_NATS_JETSTREAM_STREAMS_HANDLERS_H

#include "node/frontend/nats/jetstream/requests/request.h"

/* stream_changes.c */
void js_handle_stream_create(struct js_request *r);
void js_handle_stream_update(struct js_request *r);
void js_handle_stream_delete(struct js_request *r);
void js_handle_stream_purge(struct js_request *r);
void js_handle_message_delete(struct js_request *r);
extern const struct js_field js_stream_purge_fields[], js_message_delete_fields[];

/* stream_queries.c */
void js_handle_account_info(struct js_request *r);
void js_handle_stream_info(struct js_request *r);
void js_handle_stream_names(struct js_request *r);
void js_handle_stream_list(struct js_request *r);
void js_handle_message_get(struct js_request *r);
void js_handle_direct_get(struct js_request *r);
extern const struct js_field js_stream_info_fields[], js_stream_list_fields[], js_message_get_fields[];

#endif

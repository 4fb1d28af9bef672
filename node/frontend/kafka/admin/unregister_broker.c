/* Handles UnregisterBroker, which removes a dead node. */
#include "node/frontend/kafka/admin/admin_call.h"
#include "node/frontend/kafka/admin/handlers.h"
#include "proto/error.h"

static int16_t error_of(int status)
{
    if (status == ERR_NOT_FOUND)
        return KAFKA_ERR_BROKER_ID_NOT_REGISTERED;
    return status == ERR_UNSAFE ? KAFKA_ERR_INVALID_REQUEST : admin_error_from(status);
}

static void on_done(struct admin_req *req, int status)
{
    struct kafka_unregister_broker_response response = kafka_unregister_broker_response_default;
    response.error_code = error_of(status);
    if (status != 0)
        response.error_message = kafka_string_of(req->error->message);
    kafka_respond(req->data, &response);
}

void kafka_unregister_broker(struct request *r)
{
    const struct kafka_unregister_broker_request *m = r->message;
    struct node_removal *removal = request_state(r, sizeof(*removal));
    removal->req.data = r;
    admin_remove_node(request_session(r), removal, m->broker_id > 0 ? (uint32_t)m->broker_id : 0,
                      REMOVAL_DEAD, on_done);
}

/* Finds and follows a coordinator; see coordinator_link.h. */
#include "tests/sim/transactions/coordinator_link.h"

void coordinator_link_init(struct coordinator_link *l, struct model_client *client, enum link_kind kind,
                           const char *key)
{
    *l = (struct coordinator_link){.kind = kind, .key = key};
    model_connection_init(&l->connection, client);
}

void coordinator_link_close(struct coordinator_link *l)
{
    model_connection_close(&l->connection);
}

void coordinator_link_tick(struct coordinator_link *l)
{
    model_connection_tick(&l->connection);
}

bool coordinator_link_must_retry(struct coordinator_link *l, int16_t api_key, int16_t error)
{
    struct model_client *c = l->connection.client;
    model_count_error(c, api_key, error);
    switch (error) {
    case KAFKA_ERR_NOT_COORDINATOR:
    case KAFKA_ERR_COORDINATOR_NOT_AVAILABLE:
    case KAFKA_ERR_REQUEST_TIMED_OUT:
        l->state = LINK_UNKNOWN;
        break;
    case KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS:
    case KAFKA_ERR_CONCURRENT_TRANSACTIONS:
    case KAFKA_ERR_UNSTABLE_OFFSET_COMMIT:
    case KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION: /* The coordinator's metadata lags. */
    case KAFKA_ERR_OPERATION_NOT_ATTEMPTED:
        break;
    case KAFKA_ERR_POLICY_VIOLATION: /* At the limit on ids, the application starts another producer. */
        if (api_key != KAFKA_API_INIT_PRODUCER_ID)
            return false;
        model_fail_on_error(c, api_key, error);
        break;
    default:
        return false;
    }
    l->retry_ms = model_backoff_deadline_ms(c);
    return true;
}

static void on_found(void *data, const void *response)
{
    struct coordinator_link *l = data;
    const struct kafka_find_coordinator_response *m = response;
    l->state = LINK_UNKNOWN;
    if (m == NULL)
        return;
    struct kafka_find_coordinator_response_coordinator found = {
        .host = m->host, .port = m->port, .error_code = m->error_code};
    if (m->coordinators.count > 0)
        found = m->coordinators.items[0];
    if (found.error_code == KAFKA_ERR_NONE) {
        model_connection_set_address(&l->connection, found.host, found.port);
        l->state = LINK_FOUND;
    } else if (!coordinator_link_must_retry(l, KAFKA_API_FIND_COORDINATOR, found.error_code)) {
        model_fail_on_error(l->connection.client, KAFKA_API_FIND_COORDINATOR, found.error_code);
    }
}

static void find(struct coordinator_link *l)
{
    struct kafka_string key = kafka_string_of(l->key);
    const struct kafka_find_coordinator_request request = {
        .key = key, .key_type = (int8_t)l->kind, .coordinator_keys = {&key, 1}};
    struct model_connection *connection = model_client_any_broker(l->connection.client);
    if (connection == NULL)
        return;
    l->state = LINK_SEARCHING;
    model_connection_send(connection, KAFKA_API_FIND_COORDINATOR, &request, 0, on_found, l);
}

struct model_connection *coordinator_link_ensure(struct coordinator_link *l)
{
    if (l->state == LINK_SEARCHING || model_now_ms(l->connection.client) < l->retry_ms)
        return NULL;
    if (l->state == LINK_CONTACTED && l->connection.stream == NULL)
        l->state = LINK_UNKNOWN;
    if (l->state == LINK_UNKNOWN) {
        find(l);
        return NULL;
    }
    bool is_ready = model_connection_ensure(&l->connection);
    if (l->connection.stream != NULL)
        l->state = LINK_CONTACTED;
    return is_ready ? &l->connection : NULL;
}

/* Handles LIST_ALERTS, LIST_CONNECTIONS and DISCONNECT. */
#include "node/service/monitor/monitor.h"
#include "node/base/memory.h"
#include "node/frontend/native/dispatch.h"
#include "node/service/monitor/clients.h"
#include "proto/schema/client_monitor.pb-c.h"

struct alert_list {
    size_t count;
    Flotilla__Monitor__Alert *pointers[ALERTS_MAX], items[ALERTS_MAX];
};

static void add_alert(void *data, const struct alert *alert)
{
    struct alert_list *list = data;
    Flotilla__Monitor__Alert *m = &list->items[list->count];
    flotilla__monitor__alert__init(m);
    m->code = (char *)(uintptr_t)alert->rule->code;
    m->is_error = alert->rule->is_error;
    m->subject = (char *)(uintptr_t)alert->subject;
    m->message = (char *)(uintptr_t)alert->message;
    m->advice = (char *)(uintptr_t)alert_rule_advice(alert->rule);
    m->runbook = (char *)(uintptr_t)alert->rule->runbook;
    m->since_ms = alert->since_ms;
    list->pointers[list->count++] = m;
}

void native_list_alerts(struct request *r, const ProtobufCMessage *message)
{
    (void)message;
    Flotilla__Monitor__AlertsResponse response = FLOTILLA__MONITOR__ALERTS_RESPONSE__INIT;
    struct alert_list *list = memory_zalloc(sizeof(*list));
    int error = monitor_each_alert(request_session(r), add_alert, list);
    Flotilla__Status status = status_make(0, NULL);
    response.status = &status;
    response.alerts = list->pointers;
    response.n_alerts = list->count;
    if (error != 0)
        request_fail(r, error, NULL);
    else
        request_respond(r, &response.base);
    free(list);
}

static void on_listed(void *r, int error, const Flotilla__Monitor__ConnectionsResponse *page)
{
    if (error != 0 || (error = request_check_output(r)) != 0) {
        request_fail(r, error, NULL);
        return;
    }
    Flotilla__Monitor__ConnectionsResponse response = *page;
    Flotilla__Status status = status_make(0, NULL);
    response.status = &status;
    request_respond(r, &response.base);
}

void native_list_connections(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Monitor__ConnectionsRequest *m = (const Flotilla__Monitor__ConnectionsRequest *)message;
    clients_list(request_session(r), m->search, m->skip, m->limit, on_listed, r);
}

static void on_disconnected(void *r, int error, const char *message)
{
    request_fail(r, error, message);
}

void native_disconnect(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Monitor__DisconnectRequest *m = (const Flotilla__Monitor__DisconnectRequest *)message;
    clients_disconnect(request_session(r), m->id, on_disconnected, r);
}

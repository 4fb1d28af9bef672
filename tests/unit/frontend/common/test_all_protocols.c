/* Tests how each protocol reports the errors of a limit, and of a state that will end. */
#include "node/api/problem.h"
#include "node/frontend/amqp/call.h"
#include "node/frontend/amqp1/connection.h"
#include "node/frontend/kafka/metadata/lookup.h"
#include "node/frontend/nats/jetstream/requests/errors.h"
#include "node/frontend/pulsar/connection/pulsar_connection.h"
#include "node/frontend/sqs/call/call.h"
#include "proto/kafka/errors.h"

#include "tests/runner/c_test.h"

TEST(test_limit_is_no_internal_error_and_keeps_its_text)
{
    static const struct {
        int status, http, kafka, amqp, jetstream, pulsar;
        const char *sqs;
    } cases[] = {
        {ERR_LIMIT_REACHED, 507, KAFKA_ERR_POLICY_VIOLATION, AMQP_PRECONDITION_FAILED,
         JS_INSUFFICIENT_RESOURCES, PULSAR__CODE__NOT_ALLOWED, "OverLimit"},
        {ERR_STORAGE_QUOTA_EXCEEDED, 507, KAFKA_ERR_POLICY_VIOLATION, AMQP_PRECONDITION_FAILED,
         JS_INSUFFICIENT_RESOURCES, PULSAR__CODE__NOT_ALLOWED, "OverLimit"},
        {ERR_READ_ONLY, 503, KAFKA_ERR_KAFKA_STORAGE_ERROR, AMQP_RESOURCE_ERROR, JS_INSUFFICIENT_RESOURCES,
         PULSAR__CODE__NOT_READY, "ServiceUnavailable"},
        {ERR_OVERLOADED, 429, KAFKA_ERR_REQUEST_TIMED_OUT, AMQP_RESOURCE_ERROR, JS_TOO_MANY_REQUESTS,
         PULSAR__CODE__NOT_READY, "RequestThrottled"},
    };
    const char *text = "limit and remedy";
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        int status = cases[i].status;
        struct js_error jetstream;
        struct sqs_error sqs = {0};
        js_error_from_status(&jetstream, status, text);
        sqs_error_from_status(&sqs, status, text);
        assert_int_equal(problem_status(status), cases[i].http);
        assert_int_equal(kafka_error_from(status), cases[i].kafka);
        assert_int_equal(amqp_reply_of(status), cases[i].amqp);
        assert_string_equal(amqp1_condition_of(status), "amqp:resource-limit-exceeded");
        assert_int_equal(pulsar_code_of(status), cases[i].pulsar);
        assert_int_equal(jetstream.code, cases[i].jetstream);
        assert_string_equal(jetstream.description, text);
        assert_string_equal(sqs.type, cases[i].sqs);
        assert_string_equal(sqs.message, text);
    }
}

TEST(test_state_that_will_end_is_retriable)
{
    static const int states[] = {ERR_NOT_READY, ERR_QUEUE_LOADING, ERR_LEADER_NOT_AVAILABLE, ERR_NOT_PRIMARY,
                                 ERR_SHUTTING_DOWN};
    for (size_t i = 0; i < sizeof states / sizeof states[0]; i++) {
        int status = states[i];
        struct js_error jetstream;
        struct sqs_error sqs = {0};
        js_error_from_status(&jetstream, status, "state");
        sqs_error_from_status(&sqs, status, "state");
        assert_int_equal(problem_status(status), 503);
        assert_int_equal(kafka_coordinator_error(status), status == ERR_SHUTTING_DOWN
                                                              ? KAFKA_ERR_NOT_COORDINATOR
                                                              : KAFKA_ERR_COORDINATOR_NOT_AVAILABLE);
        assert_true(amqp_reply_closes_connection(amqp_reply_of(status)));
        assert_int_equal(pulsar_code_of(status), PULSAR__CODE__NOT_READY);
        assert_int_equal(jetstream.code, JS_UNAVAILABLE);
        assert_string_equal(sqs.type, "ServiceUnavailable");
    }
}

TEST(test_superseded_cluster_is_not_retriable)
{
    const int status = ERR_CLUSTER_MISMATCH;
    struct js_error jetstream;
    struct sqs_error sqs = {0};
    js_error_from_status(&jetstream, status, "state");
    sqs_error_from_status(&sqs, status, "state");
    assert_int_equal(problem_status(status), 409);
    assert_int_equal(kafka_coordinator_error(status), KAFKA_ERR_POLICY_VIOLATION);
    assert_int_equal(amqp_reply_of(status), AMQP_PRECONDITION_FAILED);
    assert_string_equal(amqp1_condition_of(status), "amqp:precondition-failed");
    assert_int_equal(pulsar_code_of(status), PULSAR__CODE__NOT_ALLOWED);
    assert_int_equal(jetstream.code, JS_BAD_REQUEST);
    assert_string_equal(sqs.type, "UnsupportedOperation");
}

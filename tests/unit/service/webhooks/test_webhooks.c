/* Tests the pure parts of webhooks and stored results. The simulator and cluster/queues/webhooks test the rest. */
#include "node/service/requests/ticket.h"
#include "node/service/webhooks/mapping.h"
#include "proto/reserved_headers.h"
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

#define HEADER(name, value)                                                                                  \
    {                                                                                                        \
        name, sizeof(name) - 1, (const unsigned char *)value, sizeof(value) - 1                              \
    }

static struct bytes write_headers(const struct record_header *headers, size_t count)
{
    struct bytes out = {0};
    const struct record record = {.headers = headers, .header_count = count};
    webhook_write_headers(&(struct webhook_message){"id", "q\n", NULL, 7999, 2, &record, .cluster_id = "c"},
                          &out);
    return out;
}

TEST(test_message_cannot_inject_headers)
{
    const struct record_header headers[] = {HEADER("Host", "evil"), HEADER("a:\r\nb", "\0% \xff "),
                                            HEADER("content-type", "x\r\nwebhook-id: 1"),
                                            HEADER("content-type", "y")};
    struct bytes out = write_headers(headers, 4);
    assert_string_equal((char *)out.data, "webhook-id: id\n"
                                          "webhook-timestamp: 7\n"
                                          "flotilla-cluster: c\n"
                                          "flotilla-queue: q%0A\n"
                                          "flotilla-attempt: 2\n"
                                          "content-type: x%0D%0Awebhook-id: 1\n"
                                          "flotilla-header-Host: evil\n"
                                          "flotilla-header-a%3A%0D%0Ab: %00%25 %FF%20\n");
    bytes_close(&out);
}

/* HTTP ignores the case of a name, and many servers turn its hyphens and periods into underscores. */
TEST(test_other_spelling_of_a_reserved_header_is_omitted)
{
    for (const struct reserved_header *row = reserved_headers; row < reserved_headers + reserved_header_count;
         row++) {
        const struct record_header exact = {.key = row->name, .key_size = row->name_size};
        for (unsigned spelling = 0; spelling < 4 && message_header_is_reserved(&exact); spelling++) {
            char name[64];
            snprintf(name, sizeof name, "%s%s", spelling == 3 ? " " : "", row->name);
            if (spelling == 0)
                name[0] = (char)toupper(name[0]);
            else if (spelling < 3)
                *strchr(name, '-') = spelling == 1 ? '_' : '.';
            const struct record_header headers[] = {{name, strlen(name), (const unsigned char *)"forged", 6},
                                                    HEADER("flotilla-user", "ann"),
                                                    HEADER("Flotillas", "kept")};
            struct bytes out = write_headers(headers, 3);
            assert_null(strstr((char *)out.data, "forged"));
            assert_non_null(strstr((char *)out.data, "flotilla-header-flotilla-user: ann\n"
                                                     "flotilla-header-Flotillas: kept\n"
                                                     "flotilla-omitted-headers: 1\n"));
            bytes_close(&out);
        }
    }
}

TEST(test_headers_beyond_limits_are_counted)
{
    static const unsigned char zeros[WEBHOOK_HEADER_BYTES_MAX / 2];
    struct record_header headers[WEBHOOK_HEADERS_MAX + 3] = {{"large", 5, zeros, sizeof(zeros)}};
    for (size_t i = 1; i < WEBHOOK_HEADERS_MAX + 3; i++)
        headers[i] = (struct record_header)HEADER("a", "b");
    struct bytes out = write_headers(headers, WEBHOOK_HEADERS_MAX + 3);
    assert_null(strstr((char *)out.data, "large"));
    assert_non_null(strstr((char *)out.data, "flotilla-omitted-headers: 3\n"));
    bytes_close(&out);
}

TEST(test_status_selects_outcome_and_delay)
{
    static const struct {
        unsigned status;
        int64_t retry_after_s;
        enum message_outcome outcome;
        int64_t delay_ms;
    } cases[] = {
        {200, 5, OUTCOME_DONE, -1},   {299, 0, OUTCOME_DONE, -1},    {0, 0, OUTCOME_RETRY, -1},
        {408, -9, OUTCOME_RETRY, -1}, {429, 5, OUTCOME_RETRY, 5000}, {503, INT64_MAX, OUTCOME_RETRY, 3600000},
        {502, 0, OUTCOME_RETRY, -1},  {301, 0, OUTCOME_DEAD, -1},    {404, 5, OUTCOME_DEAD, -1}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct webhook_settlement s = webhook_settlement_of(
            &(struct http_outcome){.status = cases[i].status, .retry_after_s = cases[i].retry_after_s});
        assert_int_equal(s.outcome, cases[i].outcome);
        assert_int_equal(s.delay_ms, cases[i].delay_ms);
        assert_int_equal(s.is_unresponsive, cases[i].status == 0 || cases[i].status == 502);
    }
}

TEST(test_ticket_is_useless_to_another_user)
{
    struct ticket ticket;
    struct result_address own, other;
    char text[TICKET_LENGTH + 1];
    ticket_encode(&(struct ticket){{1}, 2, 3, 4}, "ann", text, &own);
    assert_false(ticket_decode(text, "bob", &ticket, &other));
    assert_true(ticket_decode(text, "ann", &ticket, &other));
    assert_string_equal(own.id, other.id);
    assert_int_equal(ticket.offset, 4);
    ticket_encode(&ticket, "bob", text, &other); /* Anyone can forge a ticket for their own name. */
    assert_string_not_equal(own.id, other.id);
}

TEST(test_longest_result_address_fits_reply_to)
{
    struct result_address address = {.queue_id = 0xffffffffffff, .expires_ms = 0xffffffffffff}, parsed;
    char text[QUEUE_NAME_MAX + 1];
    memset(address.id, 'a', REQUEST_ID_LENGTH);
    memset(address.callback_url, 'u', CALLBACK_URL_MAX);
    result_address_format(&address, text);
    assert_true(result_address_parse(text, strlen(text), &parsed));
    assert_string_equal(parsed.callback_url, address.callback_url);
    strcat(text, "u");
    assert_false(result_address_parse(text, strlen(text), &parsed));
    assert_false(result_address_parse("amq.result.1.a.-1.", 18, &parsed));
    assert_false(result_address_parse(NULL, 0, &parsed));

    address.target_id = 0xffffffffffff;
    address.proof = 7;
    assert_false(result_address_format(&address, text));
    address.callback_url[160] = '\0';
    assert_true(result_address_format(&address, text));
    assert_true(result_address_parse(text, strlen(text), &parsed));
    assert_int_equal(parsed.target_id, address.target_id);
    assert_int_equal(parsed.proof, 7);
}

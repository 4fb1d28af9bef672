#include "tests/sim/webhooks/endpoint.h"
#include "node/env/env_ops.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

enum fate { REQUEST_LOST, RESPONSE_LOST, UNAVAILABLE, THROTTLED, ACCEPTED };

struct endpoint_client {
    struct http_client base;
    struct sim_endpoint *endpoint;
    struct sim *sim;
    struct env *env;
};

struct http_transfer {
    struct env_timer timer;
    const struct http_outcome *outcome;
    void (*done)(void *data, const struct http_outcome *outcome);
    void *data;
};

static void on_timer(struct env_timer *timer)
{
    struct http_transfer *t = container_of(timer, struct http_transfer, timer);
    t->done(t->data, t->outcome);
    free(t);
}

static struct http_transfer *submit(struct http_client *client, const struct http_outbound *post)
{
    static const struct http_outcome outcomes[] = {[REQUEST_LOST] = {.error = "refused"},
                                                   [RESPONSE_LOST] = {.error = "reset"},
                                                   [UNAVAILABLE] = {.status = 503},
                                                   [THROTTLED] = {.status = 429, .retry_after_s = 1},
                                                   [ACCEPTED] = {.status = 204}};
    struct endpoint_client *c = container_of(client, struct endpoint_client, base);
    bool fails = c->endpoint->may_fail(c->endpoint, post) && sim_random(c->sim, 2) == 0;
    enum fate fate = fails ? (enum fate)sim_random(c->sim, ACCEPTED) : ACCEPTED;
    c->endpoint->attempted(c->endpoint, post, fate == ACCEPTED || fate == RESPONSE_LOST);
    struct http_transfer *t = memory_alloc(sizeof(*t));
    *t = (struct http_transfer){.outcome = &outcomes[fate], .done = post->done, .data = post->data};
    env_timer_start(c->env, &t->timer, sim_random(c->sim, 100 * NS_PER_MS), on_timer);
    return t;
}

static void stop(struct http_client *client, struct http_transfer *t)
{
    env_timer_stop(container_of(client, struct endpoint_client, base)->env, &t->timer);
    free(t);
}

void sim_endpoint_connect(struct sim_endpoint *e, struct sim_node *n)
{
    struct endpoint_client *c = memory_alloc(sizeof(*c));
    *c = (struct endpoint_client){{submit, stop}, e, n->cluster->sim, n->node->env};
    c->env->http = &c->base;
}

void sim_endpoint_header(const struct http_outbound *post, const char *name, char value[ENDPOINT_HEADER_SIZE])
{
    const char *line = strstr(post->headers, name);
    if (line == NULL || sscanf(line + strlen(name), ": %255[^\n]", value) != 1)
        value[0] = '\0';
}

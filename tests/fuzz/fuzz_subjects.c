/* Sends the input as the items of a PEER_SUBJECTS frame to a node that has subscriptions. The same items fill
 * a second trie, which must agree with subject_matches and be empty in the end. */
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "node/frontend/nats/subjects/subject_item.h"
#include "node/rpc/channel.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/unit/support/local_nodes.h"
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct local_nodes cluster;
static struct rpc_channel *sender;

static void count_match(void *data, struct subject_trie_entry *entry)
{
    (void)entry;
    ++*(unsigned *)data;
}

static void check_matches(const struct interest_set *set, const char *subject)
{
    unsigned found = 0, expected = 0;
    subject_trie_match(set->trie, subject, count_match, &found);
    for (const struct interest *i = set->table; i != NULL; i = i->hh.next)
        expected += subject_matches(i->key.pattern, subject);
    ASSERT(found == expected);
}

static void check_trie(const uint8_t *data, size_t size)
{
    struct subject_trie trie = {0};
    struct interest_set set = {.trie = &trie};
    struct subject_item item;
    struct reader r;
    reader_init(&r, data, size);
    while (subject_item_decode(&r, &item)) {
        struct interest *interest =
            item.type == SUBJECT_ITEM_INTEREST ? interest_obtain(&set, &item.interest.key) : NULL;
        if (interest != NULL && item.interest.count == 0)
            interest_remove(interest);
        if (item.type == SUBJECT_ITEM_MESSAGE)
            check_matches(&set, item.envelope.address);
    }
    interest_set_clear(&set);
    ASSERT(set.bytes == 0 && trie.root == NULL && trie.edges == NULL);
}

static void on_message(void *data, const struct subject_message *m)
{
    (void)data;
    ASSERT(m->headers_size <= m->size && strpbrk(m->subject, " \r\n") == NULL);
    ASSERT(m->reply == NULL || strpbrk(m->reply, " \r\n") == NULL);
}

static void on_received(void *data, uint32_t node_id, uint64_t session, const struct rpc_received *frame)
{
    (void)data, (void)node_id, (void)session, (void)frame;
}

static void on_reset(void *data, uint32_t node_id)
{
    (void)data, (void)node_id;
}

static void stop_nodes(void)
{
    rpc_channel_destroy(sender);
    local_nodes_close(&cluster);
}

/* The fuzzer takes over the channel of node 2. */
static void start_nodes(void)
{
    const struct rpc_channel_options options = {FRAME_PEER_SUBJECTS, SIZE_MAX, .received = on_received,
                                                .reset = on_reset};
    local_nodes_open_simulated(&cluster, 1, LOCAL_NODES_MAX, NULL);
    sim_run_for(cluster.sim, NS_PER_S);
    subjects_close(&cluster.nodes[1]->service);
    sender = rpc_channel_create(cluster.nodes[1]->rpc, &options);
    atexit(stop_nodes);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    enum { SUBSCRIPTIONS = 3 };
    static const char *const groups[SUBSCRIPTIONS] = {NULL, "g", "h"};
    struct subject_subscription *subscriptions[SUBSCRIPTIONS];
    struct session session;
    if (size == 0)
        return 0;
    check_trie(data, size);
    if (sender == NULL)
        start_nodes();
    session_init_internal(&session, &cluster.nodes[0]->service.sessions);
    for (unsigned i = 0; i < SUBSCRIPTIONS; i++) {
        int rv = subject_subscribe(
            &session, &(struct subject_subscription_options){">", groups[i], .deliver = on_message},
            &subscriptions[i]);
        ASSERT(rv == 0);
    }
    rpc_channel_send(sender, 1, 0, slice_copy(data, size), NULL, 0);
    sim_run_for(cluster.sim, NS_PER_MS);
    for (unsigned i = 0; i < SUBSCRIPTIONS; i++)
        subject_unsubscribe(subscriptions[i]);
    subject_publish(&session, &(struct subject_message){.subject = "a.b"});
    return 0;
}

/* Keeps the peer table, the RPC layer's links and the address book in step with the cluster. See peers.h. */
#include "node/cluster/peers/peers.h"
#include "node/base/assert.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/rpc/claims.h"
#include "node/rpc/founding.h"
#include "node/rpc/siblings.h"
#include "proto/directory_advice.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const uint64_t save_backoff_ns = 1000 * NS_PER_MS;
static const uint64_t generation_interval_ns = 10 * NS_PER_S;
static const uint64_t generation_poll_ns = NS_PER_S;

static void poll_generations(struct env_timer *timer);
static void save(struct cluster *c);

/* ---- the table ---- */

/* Returns the position of the first entry whose id is not below `node_id`. */
static unsigned position_of(const struct cluster *c, uint32_t node_id)
{
    unsigned low = 0, high = peers_of(c)->count;
    while (low < high) {
        unsigned middle = (low + high) / 2;
        if (peers_of(c)->entries[middle].id < node_id)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

struct peer_state *cluster_peer_state(const struct cluster *c, uint32_t node_id)
{
    unsigned at = position_of(c, node_id);
    return at < peers_of(c)->count && peers_of(c)->entries[at].id == node_id ? &peers_of(c)->entries[at]
                                                                             : NULL;
}

unsigned peers_host_count(const struct cluster *c)
{
    return position_of(c, CORE_ID_STRIDE);
}

static bool is_retired(const struct cluster *c, uint32_t node_id)
{
    return id_set_has(&peers_of(c)->retired, node_id);
}

static void store_address(struct cluster *c, struct peer_state *peer, const char *host, uint16_t port,
                          uint64_t version)
{
    char *previous = peer->host; /* `host` may be the same string. */
    peer->host = memory_strdup(host);
    free(previous);
    peer->port = port;
    peer->address_version = version;
    if (peer->id == cluster_self(c))
        cluster_edit_self_node(c)->address_version = version;
    peers_of(c)->is_dirty = true;
}

static void set_address(struct cluster *c, struct peer_state *peer, const char *host, uint16_t port,
                        uint64_t version)
{
    store_address(c, peer, host, port, version);
    rpc_set_peer(cluster_options(c)->rpc, peer->id, peer->host, port, version);
}

/* Returns false if the table is full. */
static bool add_peer(struct cluster *c, uint32_t node_id, const char *host, uint16_t port, uint64_t version)
{
    if (peers_of(c)->count == CLUSTER_NODES_MAX)
        return false;
    unsigned at = position_of(c, node_id);
    peers_of(c)->entries =
        memory_realloc(peers_of(c)->entries, (peers_of(c)->count + 1) * sizeof *peers_of(c)->entries);
    struct peer_state *peer = &peers_of(c)->entries[at];
    uint64_t now_ns = env_now_ns(cluster_env(c));
    memmove(peer + 1, peer, (peers_of(c)->count++ - at) * sizeof *peer);
    /* The node may have connected before the metadata listed it. */
    bool is_up = node_id != cluster_self(c) && rpc_peer_is_up(cluster_options(c)->rpc, node_id);
    *peer =
        (struct peer_state){.id = node_id, .up_since_ns = is_up ? now_ns : 0, .lost_ns = is_up ? 0 : now_ns};
    peers_of(c)->is_expected = false;
    set_address(c, peer, host, port, version);
    return true;
}

static void remove_peer(struct cluster *c, struct peer_state *peer)
{
    ASSERT(peer->id != cluster_self(c));
    free(peer->host);
    peers_of(c)->count--;
    memmove(peer, peer + 1, (size_t)(peers_of(c)->entries + peers_of(c)->count - peer) * sizeof *peer);
    peers_of(c)->is_dirty = true;
    peers_of(c)->is_expected = false;
}

static void note_retired(struct cluster *c, uint32_t node_id)
{
    id_set_add(&peers_of(c)->retired, node_id);
    peers_of(c)->is_dirty = true;
}

static void expel(struct cluster *c, int status, const char *reason)
{
    struct peer_table *t = peers_of(c);
    if (t->expulsion != 0)
        return;
    t->expulsion = status;
    snprintf(t->expulsion_reason, sizeof t->expulsion_reason, "%s", reason);
    if (status == ERR_NODE_RETIRED)
        note_retired(c, cluster_self(c));
    cluster_wake(c);
}

static void retire(struct cluster *c, uint32_t node_id)
{
    if (node_id == cluster_self(c)) {
        expel(c, ERR_NODE_RETIRED, "the cluster metadata lists it as retired");
        return;
    }
    struct peer_state *peer = cluster_peer_state(c, node_id);
    note_retired(c, node_id);
    if (peer != NULL) {
        LOG(cluster_logger(c), link_log_level(cluster_self(c), node_id, LOG_INFO), "peer retired",
            "peer=%" PRIu32, node_id);
        remove_peer(c, peer);
    }
    rpc_retire_peer(cluster_options(c)->rpc, node_id);
}

/* ---- events of the RPC layer ---- */

static void on_peer_changed(void *data, uint32_t node_id, bool up)
{
    struct cluster *c = data;
    struct peer_state *peer = cluster_peer_state(c, node_id);
    if (peer != NULL) {
        peer->up_since_ns = up ? env_now_ns(cluster_env(c)) : 0;
        peer->lost_ns = up ? 0 : env_now_ns(cluster_env(c));
    }
    cluster_wake(c);
}

static void on_address_changed(void *data, uint32_t node_id, const char *host, uint16_t port,
                               uint64_t version)
{
    struct cluster *c = data;
    struct peer_state *peer = cluster_peer_state(c, node_id);
    if (peer != NULL) {
        store_address(c, peer, host, port, version);
        cluster_wake(c);
    }
}

static void on_expelled(void *data, int status, const char *reason)
{
    expel(data, status, reason);
}

/* Core 0 stands for all directories of its process. */
static void on_copy_rejected(void *data, uint32_t node_id, struct generation generation)
{
    struct cluster *c = data;
    struct peer_state *peer = cluster_peer_state(c, node_id);
    if (peer != NULL && core_of_node(node_id) == 0) {
        peer->rejected_copy = generation;
        cluster_wake(c);
    }
}

/* The table may spell an address as this node's settings do, and the metadata has the member's own spelling.
 * A node whose metadata has not loaded yet has only its address book. A new core has neither, and
 * cannot object: the founders from which it gets them may have no generation yet. */
static bool may_start_empty_at(void *data, uint32_t node_id, const char *host, uint32_t port)
{
    const struct cluster *c = data;
    const struct metadata *m = cluster_metadata(c);
    const struct peer_state *peer = cluster_peer_state(c, node_id);
    char address[ADDRESS_TEXT_SIZE];
    if (peer != NULL && strcasecmp(peer->host, host) == 0 && peer->port == port)
        return true;
    if (m == NULL || metadata_version(m) == 0)
        return !peers_of(c)->has_book || (core_of_node(cluster_self(c)) != 0 && peer == NULL);

    const Flotilla__NodeRecord *node = metadata_node(m, node_id);
    return node == NULL || !node_has_registered(node) ||
           strcasecmp(node->peer_address, address_format(host, (uint16_t)port, address)) == 0;
}

/* ---- start ---- */

static const struct cluster_peer *find_listed(const struct cluster_options *options, uint32_t node_id)
{
    for (unsigned i = 0; i < options->peer_count; i++)
        if (options->peers[i].id == node_id)
            return &options->peers[i];
    return NULL;
}

static int check_list(struct cluster *c, const struct cluster_options *options, struct error *error)
{
    if (options->peer_count > FOUNDERS_MAX)
        return error_set(error, ERR_INVALID_ARGUMENT,
                         "the list of peers names %u nodes, at most %d are possible", options->peer_count,
                         FOUNDERS_MAX);
    if (find_listed(options, cluster_self(c)) == NULL)
        return error_set(error, ERR_INVALID_ARGUMENT,
                         "this is node %" PRIu32 ", which is not in its own list of peers", cluster_self(c));
    for (unsigned i = 0; i < options->peer_count; i++)
        if (find_listed(options, options->peers[i].id) != &options->peers[i])
            return error_set(error, ERR_INVALID_ARGUMENT, "the list of peers names node %" PRIu32 " twice",
                             options->peers[i].id);
    return 0;
}

static bool has_address(const struct peer_state *peer, const char *host, uint16_t port)
{
    return strcmp(peer->host, host) == 0 && peer->port == port;
}

static void add_self(struct cluster *c, const struct cluster_peer *own, const struct address_book *book)
{
    const struct address_entry *stored = book != NULL ? address_book_find(book, own->id) : NULL;
    bool has_moved = stored != NULL && (strcmp(stored->host, own->host) != 0 || stored->port != own->port);
    (void)add_peer(c, own->id, own->host, own->port, stored != NULL ? stored->version + has_moved : 0);
    peers_of(c)->is_dirty = stored == NULL || has_moved;
    if (has_moved)
        LOG(cluster_logger(c), LOG_INFO, "this node's peer address has changed",
            "host=%s port=%u previous_host=%s previous_port=%u", own->host, own->port, stored->host,
            stored->port);
}

static void announce_generation(struct cluster *c, struct generation generation)
{
    if (generation.directory_id != peers_of(c)->former_directory_id)
        rpc_set_generation(cluster_options(c)->rpc, generation);
}

/* A directory that is marked as wiped connects like an empty one. Its book keeps the former id until it is
 * repaired, so that the peers recognize it again if a crash loses the mark. */
static void load_generation(struct cluster *c, struct generation generation)
{
    struct journal_group metadata;
    journal_get(cluster_options(c)->journal, METADATA_GROUP_ID, &metadata);

    peers_of(c)->generation = generation;
    peers_of(c)->former_directory_id = metadata.wiped ? generation.directory_id : 0;
    announce_generation(c, generation);
}

static void load_book(struct cluster *c, const struct address_book *book)
{
    bool was_dirty = peers_of(c)->is_dirty;
    for (size_t i = 0; i < book->retired.count; i++)
        retire(c, book->retired.ids[i]);
    for (size_t i = 0; i < book->node_count; i++) {
        const struct address_entry *e = &book->nodes[i];
        if (e->id != cluster_self(c) && !is_retired(c, e->id) &&
            add_peer(c, e->id, e->host, e->port, e->version)) {
            cluster_peer_state(c, e->id)->seen = e->seen;
            rpc_set_peer_generation(cluster_options(c)->rpc, e->id, e->seen);
        }
    }
    peers_of(c)->is_dirty = was_dirty;
    load_generation(c, book->generation);
    peers_of(c)->founding_id = book->founding_id;
    rpc_set_founding_id(cluster_options(c)->rpc, book->founding_id);
}

/* The address book overrides the list. A listed address is still tried if the stored one fails, because nodes
 * that all moved at the same time have no other way to find each other. */
static void load_listed(struct cluster *c, const struct cluster_peer *listed, const struct address_book *book)
{
    const struct peer_state *peer = cluster_peer_state(c, listed->id);
    if (is_retired(c, listed->id)) {
        LOG(cluster_logger(c), LOG_INFO, "ignoring a retired node in the peers setting", "peer=%" PRIu32,
            listed->id);
    } else if (peer == NULL && book != NULL && book->node_count > 0) {
        peers_of(c)->lists_unknown_node = true;
    } else if (peer == NULL) {
        (void)add_peer(c, listed->id, listed->host, listed->port, 0);
    } else if (!has_address(peer, listed->host, listed->port)) {
        LOG(cluster_logger(c), LOG_INFO, "the data directory overrides an address in the peers setting",
            "peer=%" PRIu32 " host=%s port=%u", peer->id, peer->host, peer->port);
        rpc_set_fallback_address(cluster_options(c)->rpc, listed->id, listed->host, listed->port);
    }
}

/* Until the metadata log has a configuration, its voters are taken to be the first hosts. */
static void assume_voters(struct cluster *c)
{
    struct node_set *voters = &peers_of(c)->voters;
    for (unsigned i = 0;
         i < peers_of(c)->count && i < FOUNDERS_MAX && core_of_node(peers_of(c)->entries[i].id) == 0; i++)
        node_set_add(voters, peers_of(c)->entries[i].id);
    if (voters->count == 0)
        node_set_add(voters, host_of_node(cluster_self(c)));
}

int peers_start(struct cluster *c, const struct cluster_options *options,
                void (*save_time)(struct cluster *c, struct address_book *book), struct error *error)
{
    struct peer_table *t = peers_of(c);
    t->save_time = save_time;

    const struct address_book *book = options->addresses;
    bool is_first_core = core_of_node(cluster_self(c)) == 0;
    struct address own;
    int status = is_first_core ? check_list(c, options, error)
                               : address_parse(cluster_self_node(c)->peer_address, &own, error);
    if (status != 0)
        return status;

    t->has_book = book != NULL || cluster_options(c)->joins;
    t->observer = (struct rpc_observer){.data = c,
                                        .peer_changed = on_peer_changed,
                                        .address_changed = on_address_changed,
                                        .expelled = on_expelled,
                                        .copy_rejected = on_copy_rejected};
    rpc_add_observer(options->rpc, &t->observer);
    rpc_set_address_check(options->rpc, may_start_empty_at, c);

    add_self(c,
             is_first_core ? find_listed(options, cluster_self(c))
                           : &(struct cluster_peer){cluster_self(c), own.host, own.port},
             book);
    if (book != NULL)
        load_book(c, book);
    for (unsigned i = 0; is_first_core && i < options->peer_count; i++)
        load_listed(c, &options->peers[i], book);
    assume_voters(c);

    env_timer_start(cluster_env(c), &t->generation_poll, generation_poll_ns, poll_generations);
    return 0;
}

static struct node_set read_voters(const struct cluster *c)
{
    struct node_set voters = {0};
    unsigned count = 0;
    const struct raft_group *group = cluster_metadata_log(c)->group;
    const uint32_t *ids = group != NULL ? raft_group_voters(group, &count) : NULL;
    return count > 0 && node_set_parse(&voters, ids, count) ? voters : peers_of(c)->voters;
}

/* A list that does not fit the data directory means that the operator expects another cluster. If both have
 * the same id, their Raft logs would meet. In a single-node cluster the reported topic count is exact,
 * because all metadata is loaded by now. */
int peers_check_founders(struct cluster *c, struct error *error)
{
    const struct metadata *m = cluster_metadata(c);
    const struct node_set voters = read_voters(c);
    char ids[NODE_SET_TEXT_SIZE];
    if (!peers_of(c)->lists_unknown_node)
        return 0;
    size_t topics = metadata_topic_count(m) - (metadata_topic(m, OFFSETS_TOPIC) != NULL) -
                    (metadata_topic(m, TRANSACTIONS_TOPIC) != NULL) -
                    (metadata_topic(m, AUDIT_TOPIC) != NULL);
    return error_set(
        error, ERR_CLUSTER_MISMATCH,
        "metadata/0 belongs to node%s %s, but the peers setting lists different nodes: nodes are added with "
        "--join. To keep its topics (known: %zu), restore the previous peers setting, or remove it if this "
        "node ran alone. " SET_ASIDE_ADVICE("To join another cluster"),
        voters.count > 1 ? "s" : "", node_set_format(&voters, ids), topics);
}

/* ---- following the metadata ---- */

bool peers_is_unregistered_founder(const struct cluster *c, uint32_t node_id)
{
    const struct metadata *m = cluster_metadata(c);
    return core_of_node(node_id) == 0 && metadata_node(m, node_id) == NULL &&
           !metadata_node_is_retired(m, node_id) && node_set_has(&peers_of(c)->voters, node_id) &&
           cluster_has_peer(c, node_id);
}

static void follow_node(void *data, const Flotilla__NodeRecord *node)
{
    struct cluster *c = data;
    struct peer_state *peer = cluster_peer_state(c, node->id);
    struct address address;
    if (peer != NULL)
        peer->is_leaving = node->state == NODE_LEAVING;
    if ((peer != NULL && node->address_version <= peer->address_version) || is_retired(c, node->id) ||
        address_parse(node->peer_address, &address, NULL) != 0 || address.host[0] == '\0')
        return;
    if (peer == NULL) {
        if (add_peer(c, node->id, address.host, address.port, node->address_version))
            LOG(cluster_logger(c), link_log_level(cluster_self(c), node->id, LOG_INFO), "peer added",
                "peer=%" PRIu32 " host=%s port=%u", node->id, address.host, address.port);
    } else if (peer->id == cluster_self(c)) { /* The counter was lost with the disk. */
        set_address(c, peer, peer->host, peer->port,
                    node->address_version + !has_address(peer, address.host, address.port));
    } else {
        set_address(c, peer, address.host, address.port, node->address_version);
    }
}

/* Removes the nodes that current metadata does not know. They come from a mistake in the peers setting of an
 * empty node, or from metadata that was lost with a majority. */
static void remove_unknown(struct cluster *c)
{
    for (unsigned i = peers_of(c)->count; i-- > 0;) {
        uint32_t id = peers_of(c)->entries[i].id;
        if (id != cluster_self(c) && core_of_node(id) == 0 &&
            metadata_node(cluster_metadata(c), id) == NULL && !peers_is_unregistered_founder(c, id)) {
            LOG(cluster_logger(c), LOG_WARN, "removing a peer that the cluster metadata does not list",
                "peer=%" PRIu32, id);
            remove_peer(c, &peers_of(c)->entries[i]);
            rpc_remove_peer(cluster_options(c)->rpc, id);
        }
    }
}

/* Removes the cores that have lost their records, once they have stopped and hold no routing lease. */
static void remove_surplus_cores(struct cluster *c)
{
    const struct metadata *m = cluster_metadata(c);
    for (unsigned i = peers_of(c)->count; i-- > 0 && core_of_node(peers_of(c)->entries[i].id) != 0;) {
        uint32_t id = peers_of(c)->entries[i].id;
        if (metadata_node(m, id) != NULL || id == cluster_self(c))
            continue;
        if (cluster_node_alive(c, id) ||
            env_uptime_ms(cluster_env(c)) < peers_of(c)->entries[i].lease_until_ms) {
            peers_of(c)->has_parting_peer = true;
            continue;
        }
        LOG(cluster_logger(c), link_log_level(cluster_self(c), id, LOG_INFO), "peer removed", "peer=%" PRIu32,
            id);
        remove_peer(c, &peers_of(c)->entries[i]);
        rpc_remove_peer(cluster_options(c)->rpc, id);
    }
}

/* Returns true while a decommissioned node may still be serving the last requests of its clients. */
static bool is_parting(struct cluster *c, uint32_t node_id)
{
    const uint64_t parting_ns = 5 * NS_PER_S;
    struct peer_state *peer = cluster_peer_state(c, node_id);
    if (peer == NULL || node_id == cluster_self(c) || !peer->is_leaving || !cluster_node_alive(c, node_id))
        return false;
    if (peer->parted_by_ns == 0)
        peer->parted_by_ns = env_now_ns(cluster_env(c)) + parting_ns;
    return env_now_ns(cluster_env(c)) < peer->parted_by_ns;
}

static void follow_retirements(struct cluster *c)
{
    size_t count;
    const uint32_t *retired = metadata_retired_nodes(cluster_metadata(c), &count);
    peers_of(c)->has_parting_peer = false;
    for (size_t i = 0; i < count; i++) {
        if (is_parting(c, retired[i]))
            peers_of(c)->has_parting_peer = true;
        else if (!is_retired(c, retired[i]))
            retire(c, retired[i]);
    }
}

static void follow_founding_id(struct cluster *c)
{
    const uint64_t founding_id = metadata_founding_id(cluster_metadata(c));
    if (founding_id == 0 || founding_id == peers_of(c)->founding_id)
        return;

    peers_of(c)->founding_id = founding_id;
    peers_of(c)->is_dirty = true;
    rpc_set_founding_id(cluster_options(c)->rpc, founding_id);
}

static void follow_metadata(struct cluster *c)
{
    struct peer_table *t = peers_of(c);
    const struct metadata *m = cluster_metadata(c);
    bool becomes_ready =
        !t->is_ready && cluster_metadata_current(c) && metadata_node(m, cluster_self(c)) != NULL;
    if (metadata_version(m) == t->version && !becomes_ready && !t->has_parting_peer)
        return;
    t->version = metadata_version(m);
    follow_founding_id(c);
    follow_retirements(c);
    if (becomes_ready) {
        t->is_ready = true;
        remove_unknown(c);
    }
    if (t->is_ready)
        remove_surplus_cores(c);
    metadata_each_node(m, follow_node, c);
}

static void expect_replicas(struct cluster *c)
{
    uint32_t ids[NODE_SET_MAX];
    unsigned count = 0;
    if (cluster_metadata_log(c)->group == NULL)
        peers_of(c)->is_expected = false; /* The reopened Raft group will need the list again. */
    if (cluster_metadata_log(c)->group == NULL || peers_of(c)->is_expected)
        return;
    /* Only hosts can vote, and further ones change nothing for the Raft group. */
    for (; count < NODE_SET_MAX && count < peers_host_count(c); count++)
        ids[count] = peers_of(c)->entries[count].id;
    raft_group_expect_replicas(cluster_metadata_log(c)->group, ids, count);
    peers_of(c)->is_expected = true;
}

/* ---- saving ---- */

static void on_backoff_over(struct env_timer *timer)
{
    struct cluster *c = container_of(timer, struct peer_table, backoff)->cluster;
    peers_of(c)->is_backing_off = false;
    cluster_wake(c);
}

static void on_saved(struct data_dir_addresses_req *req, int status)
{
    struct cluster *c = container_of(req, struct peer_table, save)->cluster;
    struct peer_table *t = peers_of(c);
    if (status == 0)
        announce_generation(c, req->book.generation);
    address_book_close(&req->book);
    t->is_saving = false;
    if (status != 0 && cluster_phase(c) == CLUSTER_RUNNING) {
        LOG(cluster_logger(c), LOG_WARN, "cannot save the address book, will try again", "error=%s",
            error_name(status));
        t->is_dirty = true;
        t->is_backing_off = true;
        env_timer_start(cluster_env(c), &t->backoff, save_backoff_ns, on_backoff_over);
    }
    if (status == 0 && cluster_phase(c) == CLUSTER_CLOSING && peers_of(c)->is_closing_cleanly)
        save(c);
    cluster_wake(c);
}

/* Returns false if the directory cannot get an id yet. The repair of a wiped metadata replica commits an
 * entry, so the index is higher than that of any earlier directory of this node. */
static bool ensure_directory_id(struct cluster *c)
{
    struct peer_table *t = peers_of(c);
    struct generation *g = &t->generation;
    if (g->directory_id != t->former_directory_id)
        return true;
    if (!metadata_log_joined(cluster_metadata_log(c)) || !metadata_log_caught_up(cluster_metadata_log(c)))
        return false;

    while (g->directory_id == 0 || g->directory_id == t->former_directory_id)
        env_random_bytes(cluster_env(c), &g->directory_id, sizeof g->directory_id);
    g->count = generation_first_count(raft_group_commit_index(cluster_metadata_log(c)->group));
    return true;
}

/* The generation advances once after each start, and then only while the node stores something, to spare
 * an idle disk. A copy that the peers reject never gets current metadata, and so never catches up. */
static void advance_generation(struct cluster *c)
{
    struct peer_table *t = peers_of(c);
    uint64_t now_ns = env_now_ns(cluster_env(c)), sequence = journal_durable(cluster_options(c)->journal);
    bool is_due =
        t->next_generation_ns == 0 || (now_ns >= t->next_generation_ns && sequence != t->generation_sequence);
    if (!is_due || !t->is_ready || peers_host_count(c) == 1 || !ensure_directory_id(c))
        return;

    t->generation.count++;
    t->generation_sequence = sequence;
    t->next_generation_ns = now_ns + generation_interval_ns;
    t->is_dirty = true;
}

/* Marks the book as dirty if it lacks a peer's directory id or, with `includes_counts`, its count. */
static void note_peer_generations(struct cluster *c, bool includes_counts)
{
    for (unsigned i = 0; i < peers_of(c)->count && peers_of(c)->expulsion == 0; i++) {
        struct generation seen = peers_of(c)->entries[i].seen,
                          newest = rpc_peer_generation(cluster_options(c)->rpc, peers_of(c)->entries[i].id);
        peers_of(c)->is_dirty |=
            newest.directory_id != seen.directory_id || (includes_counts && newest.count != seen.count);
    }
}

/* Writes to partitions do not wake the cluster. Every save includes the peers' counts, so they add at most
 * one save per interval, however many peers there are. */
static void poll_generations(struct env_timer *timer)
{
    struct cluster *c = container_of(timer, struct peer_table, generation_poll)->cluster;
    env_timer_start(cluster_env(c), timer, generation_poll_ns, poll_generations);
    if (cluster_phase(c) != CLUSTER_RUNNING)
        return;

    advance_generation(c);
    note_peer_generations(c, env_now_ns(cluster_env(c)) >= peers_of(c)->next_seen_ns);
    if (peers_of(c)->is_dirty)
        cluster_wake(c);
}

static void save(struct cluster *c)
{
    struct peer_table *t = peers_of(c);
    /* A node with an address book never bootstraps, so a founder saves none until the cluster exists. */
    bool is_enabled =
        t->has_book || t->expulsion == ERR_NODE_RETIRED || metadata_version(cluster_metadata(c)) > 0;
    if (!is_enabled || !t->is_dirty || t->is_saving || t->is_backing_off)
        return;
    for (unsigned i = 0; i < peers_of(c)->count; i++) {
        struct peer_state *peer = &peers_of(c)->entries[i];
        peer->seen = rpc_peer_generation(cluster_options(c)->rpc, peer->id);
        address_book_add(&t->save.book, peer->id, peer->host, peer->port, peer->address_version)->seen =
            peer->seen;
    }
    t->next_seen_ns = env_now_ns(cluster_env(c)) + generation_interval_ns;
    for (size_t i = 0; i < t->retired.count; i++)
        id_set_add(&t->save.book.retired, t->retired.ids[i]);
    t->save.book.generation = t->generation;
    t->save.book.founding_id = t->founding_id;
    t->save_time(c, &t->save.book);
    t->is_dirty = false;
    t->is_saving = true;
    data_dir_save_addresses(cluster_options(c)->data_dir, &t->save, on_saved);
}

void peers_step(struct cluster *c)
{
    struct peer_table *t = peers_of(c);
    t->voters = read_voters(c);
    follow_metadata(c);
    expect_replicas(c);
    advance_generation(c);
    save(c);
    /* If the save has failed, the node is rejected again after its next start. */
    if (t->expulsion != 0 && !t->is_saving && !t->has_reported_expulsion &&
        cluster_options(c)->expelled != NULL) {
        t->has_reported_expulsion = true;
        cluster_options(c)->expelled(cluster_options(c)->data, t->expulsion, t->expulsion_reason);
    }
}

void peers_stop(struct cluster *c, bool clean)
{
    peers_of(c)->is_closing_cleanly = clean;
    env_timer_stop(cluster_env(c), &peers_of(c)->backoff);
    env_timer_stop(cluster_env(c), &peers_of(c)->generation_poll);
    if (clean && cluster_metadata(c) != NULL) {
        note_peer_generations(c, true);
        save(c);
    }
}

void peers_close(struct cluster *c)
{
    env_timer_stop(cluster_env(c), &peers_of(c)->generation_poll);
    if (peers_of(c)->observer.data != NULL) {
        rpc_remove_observer(&peers_of(c)->observer);
        rpc_set_address_check(cluster_options(c)->rpc, NULL, NULL);
    }
    for (unsigned i = 0; i < peers_of(c)->count; i++)
        free(peers_of(c)->entries[i].host);
    free(peers_of(c)->entries);
    id_set_close(&peers_of(c)->retired);
}

/* ---- queries ---- */

unsigned cluster_peer_count(const struct cluster *c)
{
    return peers_of(c)->count;
}

struct cluster_peer cluster_peer_at(const struct cluster *c, unsigned index)
{
    ASSERT(index < peers_of(c)->count);
    const struct peer_state *peer = &peers_of(c)->entries[index];
    return (struct cluster_peer){peer->id, peer->host, peer->port};
}

bool cluster_has_peer(const struct cluster *c, uint32_t node_id)
{
    unsigned at = position_of(c, node_id);
    return at < peers_of(c)->count && peers_of(c)->entries[at].id == node_id;
}

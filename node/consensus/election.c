/* Elections that start before the election timeout expires.
 *
 * A follower rejects vote requests while it knows a leader, so a replica that simply campaigns early gets no
 * votes, and two that campaign concurrently split the vote. Therefore, when the leader's process is known to
 * be dead (its link broke and the reconnect was refused), the first live voter in replica order passes its
 * own libraft a TimeoutNow that appears to come from the leader. It then campaigns immediately, with the flag
 * that makes the other replicas vote even though they know a leader.
 *
 * The next voter does the same 30 ms later, unless it has already voted for a live candidate. The delay is
 * longer when hundreds of Raft groups hold elections concurrently. If a slow disk still causes a split vote,
 * each candidate retries after a short timeout that depends on its rank and doubles with each attempt. A
 * false alarm costs an election, but never affects safety. */
#include "node/consensus/election.h"
#include "node/consensus/raft_group_internal.h"
#include "proto/util/units.h"

enum {
    STAGGER_MS = 30,
    /* Approximate number of elections that a busy machine completes per millisecond. Used to lengthen the
     * delay between voters when there are many elections. */
    ELECTIONS_PER_MS = 2,
    /* A dead node may have led a thousand Raft groups, and their elections must not starve other work. */
    ELECTIONS_PER_ITERATION = 64,
    LEADERLESS_TIMEOUT_MS = 20, /* Election timeout of a voter that knows no leader. */
    CAMPAIGN_FOR_MS = 5000,     /* How long the preferred leader of a new Raft group keeps campaigning. */
    RETRY_MS = 60,              /* Initial timeout of the first-ranked candidate in an early election. */
    RETRY_STAGGER_MS = 120,     /* Additional timeout for each later rank. */
    RETRY_DOUBLINGS = 4,
};

static void on_timer(struct env_timer *timer);

void election_init(struct election *election, bool is_preferred)
{
    election->is_preferred = is_preferred;
    list_init(&election->node);
}

void election_close(struct election *election)
{
    list_remove(&election->node);
}

/* Returns the number of live voters that precede this node in replica order. Slow disks come last. */
static unsigned rank(const struct raft_group *g, uint32_t dead)
{
    unsigned n = g->consensus->disk_is_slow ? g->members.voter_count : 0;
    for (unsigned i = 0; i < g->members.voter_count && g->members.ids[i] != g->consensus->options.node_id;
         i++)
        n += g->members.ids[i] != dead && !consensus_disk_is_slow(g->consensus, g->members.ids[i]) &&
             rpc_peer_is_up(g->consensus->rpc, g->members.ids[i]);
    return n;
}

static bool reaches_majority(const struct raft_group *g)
{
    unsigned n = 1; /* this node */
    FOLLOWERS_FOREACH (f, &g->followers)
        n += f->is_voter && rpc_peer_is_up(g->consensus->rpc, f->node_id);
    return members_is_majority(&g->members, n);
}

static void inject_timeout_now(struct raft_group *g, uint32_t leader)
{
    uint64_t last = libraft_last_index(g->libraft);
    struct message message = {
        .type = MESSAGE_TIMEOUT_NOW,
        .peer = leader,
        .raft_group_id = g->id,
        .term = libraft_term(g->libraft),
        .timeout_now = {.last_log_index = last, .last_log_term = libraft_term_at(g->libraft, last)}};
    g->consensus->counts.elections_early++;
    raft_inbox_receive(g, &message);
}

/* Returns true if this node has voted for another live node, which is then about to lead. libraft may still
 * report the dead leader, because a follower keeps it when the term increases. */
static bool has_voted_for_live_candidate(const struct raft_group *g)
{
    uint32_t candidate = libraft_voted_for(g->libraft);
    return candidate != 0 && candidate != g->consensus->options.node_id &&
           rpc_peer_is_up(g->consensus->rpc, candidate);
}

/* An early election skips the pre-vote, so without a majority it would only raise the term. */
static void start_early_election(struct raft_group *g)
{
    if (!g->running || g->repair.is_corrupt || libraft_state(g->libraft) != LIBRAFT_FOLLOWER ||
        rpc_peer_is_up(g->consensus->rpc, g->election.dead_leader) || has_voted_for_live_candidate(g))
        return;
    uint32_t leader = libraft_leader(g->libraft);
    g->election.not_before_ms = 0;
    if (leader == g->election.dead_leader && reaches_majority(g)) {
        g->election.retries = 0;
        g->election.retry_term = libraft_term(g->libraft) + 1;
        inject_timeout_now(g, g->election.dead_leader);
    } else if (leader == 0 && libraft_election_timeout_ms(g->libraft) > LEADERLESS_TIMEOUT_MS) {
        libraft_set_election_timeout(g->libraft,
                                     LEADERLESS_TIMEOUT_MS + 10 * rank(g, g->election.dead_leader));
    }
    ticks_expedite(&g->consensus->ticks, g);
}

/* Shortens a candidate's election timeout while an early election is unresolved. This also applies in terms
 * that another node started. The retry begins with a pre-vote (guard G15), which has the normal timeout. */
static void retry_soon(struct raft_group *g)
{
    if (rpc_peer_is_up(g->consensus->rpc, g->election.dead_leader)) {
        g->election.retry_term = 0;
        return;
    }
    if (libraft_term(g->libraft) > g->election.retry_term) {
        g->election.retry_term = libraft_term(g->libraft);
        g->election.retries += g->election.retries < RETRY_DOUBLINGS;
    }
    unsigned wait_ms = (RETRY_MS + RETRY_STAGGER_MS * rank(g, g->election.dead_leader))
                       << g->election.retries;
    if (libraft_election_timeout_ms(g->libraft) > wait_ms)
        libraft_set_election_timeout(g->libraft, wait_ms);
}

static void schedule(struct consensus *c)
{
    uint64_t now = env_now_ms(c->options.env);
    uint64_t earliest = UINT64_MAX;
    LIST_FOR_EACH (node, &c->early_elections) {
        const struct raft_group *g = LIST_ITEM(node, struct raft_group, election.node);
        if (g->election.due_ms < earliest)
            earliest = g->election.due_ms;
    }
    if (earliest == UINT64_MAX)
        return;
    uint64_t delay_ms = earliest > now ? earliest - now : 0;
    env_timer_start(c->options.env, &c->early_election_timer, delay_ms * NS_PER_MS, on_timer);
}

static void run_due(struct consensus *c)
{
    uint64_t now = env_now_ms(c->options.env);
    unsigned left = ELECTIONS_PER_ITERATION;
    struct list *next;
    for (struct list *node = list_first(&c->early_elections); node != &c->early_elections && left > 0;
         node = next) {
        next = node->next;
        struct raft_group *g = LIST_ITEM(node, struct raft_group, election.node);
        if (g->election.due_ms > now)
            continue;
        list_remove(node);
        left--;
        start_early_election(g);
    }
    schedule(c);
}

static void on_timer(struct env_timer *timer)
{
    run_due(container_of(timer, struct consensus, early_election_timer));
}

static bool was_led_by(const struct raft_group *g, uint32_t node_id)
{
    if (!g->running || libraft_state(g->libraft) != LIBRAFT_FOLLOWER ||
        !raft_group_has_voter(g, g->consensus->options.node_id))
        return false;
    uint32_t leader = libraft_leader(g->libraft);
    return leader == node_id || (leader == 0 && raft_group_has_voter(g, node_id));
}

void election_leader_died(struct consensus *c, uint32_t node_id)
{
    uint64_t now = env_now_ms(c->options.env);
    unsigned elections = 0;
    LIST_FOR_EACH (node, &c->groups)
        elections += was_led_by(LIST_ITEM(node, struct raft_group, node), node_id);
    unsigned stagger_ms = STAGGER_MS + elections / ELECTIONS_PER_MS;
    LIST_FOR_EACH (node, &c->groups) {
        struct raft_group *g = LIST_ITEM(node, struct raft_group, node);
        if (!was_led_by(g, node_id))
            continue;
        g->election.dead_leader = node_id;
        g->election.due_ms = now + (uint64_t)stagger_ms * rank(g, node_id);
        list_remove(&g->election.node);
        list_push(&c->early_elections, &g->election.node);
    }
    run_due(c);
}

/* With random timeouts, some of the hundreds of Raft groups that a silent node led would split their votes
 * repeatedly. Instead, each follower evicts the leader now, and so grants votes. The first one campaigns
 * after the average timeout, and each further one an election timeout later. The jitter spreads the load. */
void election_leader_is_silent(struct raft_group *g, uint64_t contact_ms)
{
    uint64_t timeout_ms = g->consensus->options.election_timeout_ms;
    uint64_t jitter_ms = env_random(raft_group_env(g)) % (timeout_ms / 4 + 1);
    g->election.not_before_ms =
        contact_ms + timeout_ms * 3 / 2 + timeout_ms * rank(g, libraft_leader(g->libraft)) + jitter_ms;
    libraft_set_election_timer(g->libraft, 0);
    libraft_expire_leader(g->libraft);
}

bool election_is_postponed(const struct raft_group *g)
{
    return libraft_state(g->libraft) == LIBRAFT_FOLLOWER &&
           env_now_ms(raft_group_env(g)) < g->election.not_before_ms;
}

void election_stop(struct consensus *c)
{
    env_timer_stop(c->options.env, &c->early_election_timer);
}

/* Retries early elections. Also makes the preferred leader of a new Raft group campaign repeatedly while the
 * other replicas are still opening. Only its pre-votes are retried this quickly, because they do not raise
 * the term. */
void election_tick(struct raft_group *g)
{
    if (g->election.retry_term != 0 && libraft_state(g->libraft) == LIBRAFT_CANDIDATE &&
        !libraft_is_pre_voting(g->libraft))
        retry_soon(g);
    if (g->election.campaign_until_ms == 0 || g->repair.is_corrupt)
        return;
    if (env_now_ms(raft_group_env(g)) > g->election.campaign_until_ms || raft_group_leader(g) != 0) {
        g->election.campaign_until_ms = 0;
        return;
    }
    if (libraft_state(g->libraft) == LIBRAFT_FOLLOWER)
        libraft_set_election_timeout(g->libraft, 1);
    else if (libraft_is_pre_voting(g->libraft))
        libraft_set_election_timeout(g->libraft, LEADERLESS_TIMEOUT_MS);
}

void election_campaign_if_preferred(struct raft_group *g)
{
    if (!g->election.is_preferred)
        return;
    g->election.campaign_until_ms = env_now_ms(raft_group_env(g)) + CAMPAIGN_FOR_MS;
    ticks_expedite(&g->consensus->ticks, g);
    election_tick(g);
}

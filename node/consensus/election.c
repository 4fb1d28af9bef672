/* Early elections, and the limit and the backoff of all elections.
 *
 * A follower rejects vote requests while it knows a leader, so a replica that simply campaigns early gets no
 * votes, and two that campaign concurrently split the vote. Therefore, when the leader's process is known to
 * be dead (its link broke and the reconnect was refused), or a majority suspects its node, the first live
 * voter in replica order passes its own libraft a TimeoutNow that appears to come from the leader. It then
 * campaigns immediately, with the flag that makes the other replicas vote even though they know a leader.
 *
 * The next voter does the same 30 ms later, unless it has already voted for a live candidate. The delay is
 * longer on a slow network, and when hundreds of Raft groups hold elections concurrently. If a slow disk
 * still causes a split vote, each candidate retries after a short timeout that depends on its rank and
 * doubles with each attempt. A false alarm costs an election, but never affects safety.
 *
 * Each campaign needs one of the node's permits. Without that limit, thousands of elections would share the
 * CPU and the disk, and all of them would time out. */
#include "node/consensus/election.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/sabotage.h"
#include "proto/util/minmax.h"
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
    /* A permit expires after this many heartbeat intervals, so Raft groups that cannot elect a leader do not
     * hold up the others. */
    PERMIT_HEARTBEATS = 2,
    /* From this many terms without a leader on, a replica waits for up to 2^terms heartbeat intervals. */
    BACKOFF_TERMS_MIN = 3,
    BACKOFF_TERMS_MAX = 5,
    /* The candidate and then the voter store their votes, and each may wait for an earlier sync. */
    SYNCS_PER_ELECTION = 4,
};

/* ---- the lists of a node ---- */

static void on_start(struct env_timer *timer);

/* The timer lets other work run between two rounds of starts. */
static void start_soon(struct consensus *c)
{
    struct elections *all = &c->elections;
    if (all->waiting_count > 0 && !c->closing && !env_timer_running(&all->start_timer))
        env_timer_start(c->options.env, &all->start_timer, 0, on_start);
}

static void set_idle(struct raft_group *g)
{
    struct elections *all = &g->consensus->elections;
    struct election *e = &g->election;
    all->waiting_count -= e->state == ELECTION_WAITING;
    all->running_count -= e->state == ELECTION_RUNNING;
    if (e->state == ELECTION_RUNNING)
        start_soon(g->consensus);
    e->state = ELECTION_IDLE;
    list_remove(&e->node);
}

/* The metadata log, which is the only Raft group that stays awake, never waits for the partitions. */
static bool is_urgent(const struct raft_group *g)
{
    return g->stays_awake;
}

static bool has_free_permit(const struct raft_group *g)
{
    return g->consensus->elections.running_count < ELECTION_PERMITS || is_urgent(g) ||
           env_sabotaged(raft_group_env(g), SABOTAGE_ELECTIONS_UNLIMITED);
}

static void take_permit(struct raft_group *g)
{
    struct consensus *c = g->consensus;
    set_idle(g);
    g->election.state = ELECTION_RUNNING;
    g->election.due_ms = raft_clock_ms(&c->peers) + PERMIT_HEARTBEATS * c->options.heartbeat_ms;
    list_push(&c->elections.running, &g->election.node);
    c->elections.running_count++;
}

static struct raft_group *first_of(const struct list *list)
{
    return list_empty(list) ? NULL : LIST_ITEM(list_first(list), struct raft_group, election.node);
}

/* Clients wait for the Raft groups that were in use, so those go before the thousands that were idle. */
static struct raft_group *next_waiting(const struct elections *all)
{
    return first_of(list_empty(&all->waiting) ? &all->waiting_idle : &all->waiting);
}

static void await_permit(struct raft_group *g)
{
    struct elections *all = &g->consensus->elections;
    set_idle(g);
    g->election.state = ELECTION_WAITING;
    if (is_urgent(g))
        list_push_front(&all->waiting, &g->election.node);
    else if (raft_group_is_running(g) && g->quiescence.index == libraft_last_index(g->libraft))
        list_push(&all->waiting_idle, &g->election.node);
    else
        list_push(&all->waiting, &g->election.node);
    all->waiting_count++;
}

void elections_init(struct elections *all)
{
    list_init(&all->scheduled);
    list_init(&all->waiting);
    list_init(&all->waiting_idle);
    list_init(&all->running);
}

void elections_tick(struct consensus *c)
{
    struct raft_group *g;
    while ((g = first_of(&c->elections.running)) != NULL && g->election.due_ms <= raft_clock_ms(&c->peers))
        set_idle(g);
}

void elections_stop(struct consensus *c)
{
    env_timer_stop(c->options.env, &c->elections.schedule_timer);
    env_timer_stop(c->options.env, &c->elections.start_timer);
}

void election_init(struct election *election, bool is_preferred)
{
    election->is_preferred = is_preferred;
    list_init(&election->node);
}

void election_close(struct raft_group *g)
{
    set_idle(g);
}

/* ---- early elections ---- */

static bool is_live(const struct raft_group *g, uint32_t node_id)
{
    return rpc_peer_is_up(g->consensus->rpc, node_id) &&
           !suspicion_is_suspected(&g->consensus->peers, node_id);
}

/* Returns the number of live voters that precede this node in replica order. Slow disks come last. */
static unsigned rank(const struct raft_group *g, uint32_t lost)
{
    unsigned n = g->consensus->disk_is_slow ? g->members.voter_count : 0;
    for (unsigned i = 0; i < g->members.voter_count && g->members.ids[i] != g->consensus->options.node_id;
         i++)
        n += g->members.ids[i] != lost && !consensus_disk_is_slow(g->consensus, g->members.ids[i]) &&
             is_live(g, g->members.ids[i]);
    return n;
}

/* Returns the longest round trip to another live voter. */
static unsigned round_trip_ms(const struct raft_group *g)
{
    uint64_t longest_ms = 0;
    FOLLOWERS_FOREACH (f, &g->followers) {
        const struct watched_peer *p = presence_find(&g->consensus->peers, f->node_id);
        if (f->is_voter && p != NULL && is_live(g, f->node_id))
            longest_ms = max_u64(longest_ms, p->round_trip_peak_ms);
    }
    return (unsigned)(longest_ms / g->consensus->peers.clock.slowdown);
}

static bool reaches_majority(const struct raft_group *g)
{
    unsigned n = 1; /* this node */
    FOLLOWERS_FOREACH (f, &g->followers)
        n += f->is_voter && is_live(g, f->node_id);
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
 * report the lost leader, because a follower keeps it when the term increases. */
static bool has_voted_for_live_candidate(const struct raft_group *g)
{
    uint32_t candidate = libraft_voted_for(g->libraft);
    return candidate != 0 && candidate != g->consensus->options.node_id && is_live(g, candidate);
}

static bool is_suspected_by_majority(const struct raft_group *g, uint32_t node_id)
{
    unsigned n = 0;
    for (unsigned i = 0; i < g->members.voter_count; i++)
        n += suspicion_is_held_by(&g->consensus->peers, g->members.ids[i], node_id);
    return members_is_majority(&g->members, n);
}

static bool is_still_lost(const struct raft_group *g)
{
    const struct election *e = &g->election;
    return !is_live(g, e->lost_leader) && (e->is_dead || is_suspected_by_majority(g, e->lost_leader));
}

/* An early election skips the pre-vote, so without a majority it would only raise the term. */
static void start_early_election(struct raft_group *g)
{
    if (!raft_group_is_running(g) || repair_is_pending(g) || libraft_state(g->libraft) != LIBRAFT_FOLLOWER ||
        !is_still_lost(g) || has_voted_for_live_candidate(g))
        return;
    uint32_t leader = libraft_leader(g->libraft);
    g->election.not_before_ms = 0;
    if (leader == g->election.lost_leader && reaches_majority(g)) {
        g->election.retries = 0;
        g->election.retry_term = libraft_term(g->libraft) + 1;
        inject_timeout_now(g, g->election.lost_leader);
    } else if (leader == 0 && libraft_election_timeout_ms(g->libraft) > LEADERLESS_TIMEOUT_MS) {
        libraft_set_election_timeout(g->libraft,
                                     LEADERLESS_TIMEOUT_MS + 10 * rank(g, g->election.lost_leader));
    }
    ticks_expedite(&g->consensus->ticks, g);
}

/* Shortens a candidate's election timeout while an early election is unresolved. This also applies in terms
 * that another node started. The retry begins with a pre-vote (guard G15), which has the normal timeout. */
static void retry_soon(struct raft_group *g)
{
    if (is_live(g, g->election.lost_leader)) {
        g->election.retry_term = 0;
        return;
    }
    if (libraft_term(g->libraft) > g->election.retry_term) {
        g->election.retry_term = libraft_term(g->libraft);
        g->election.retries += g->election.retries < RETRY_DOUBLINGS;
    }
    unsigned wait_ms = (RETRY_MS + 2 * round_trip_ms(g) + RETRY_STAGGER_MS * rank(g, g->election.lost_leader))
                       << g->election.retries;
    if (libraft_election_timeout_ms(g->libraft) > wait_ms)
        libraft_set_election_timeout(g->libraft, wait_ms);
}

static void on_start(struct env_timer *timer)
{
    struct consensus *c = container_of(timer, struct consensus, elections.start_timer);
    for (unsigned started = 0; started < ELECTIONS_PER_ITERATION; started++) {
        struct raft_group *g = next_waiting(&c->elections);
        if (g == NULL || !has_free_permit(g))
            return;
        take_permit(g);
        if (g->election.is_early)
            start_early_election(g);
        else if (!raft_group_is_quiescent(g))
            raft_group_tick(g);
        election_advance(g);
    }
    start_soon(c);
}

static void on_schedule(struct env_timer *timer)
{
    struct consensus *c = container_of(timer, struct consensus, elections.schedule_timer);
    struct list *scheduled = &c->elections.scheduled, *next;
    uint64_t now_ms = raft_clock_ms(&c->peers), earliest_ms = UINT64_MAX;
    for (struct list *node = list_first(scheduled); node != scheduled; node = next) {
        next = node->next;
        struct raft_group *g = LIST_ITEM(node, struct raft_group, election.node);
        if (g->election.due_ms <= now_ms)
            await_permit(g);
        else
            earliest_ms = min_u64(earliest_ms, g->election.due_ms);
    }
    if (earliest_ms != UINT64_MAX)
        env_timer_start(c->options.env, timer, (earliest_ms - now_ms) * c->peers.clock.slowdown * NS_PER_MS,
                        on_schedule);
    on_start(&c->elections.start_timer);
}

static bool was_led_by(const struct raft_group *g, uint32_t node_id)
{
    if (!raft_group_is_running(g) || libraft_state(g->libraft) != LIBRAFT_FOLLOWER ||
        !raft_group_has_voter(g, g->consensus->options.node_id))
        return false;
    uint32_t leader = libraft_leader(g->libraft);
    return leader == node_id || (leader == 0 && raft_group_has_voter(g, node_id));
}

static bool needs_early_election(const struct raft_group *g, uint32_t node_id, bool is_dead)
{
    const struct election *e = &g->election;
    bool is_pending = e->state == ELECTION_SCHEDULED || (e->state == ELECTION_WAITING && e->is_early);
    return was_led_by(g, node_id) &&
           (is_dead || (!(is_pending && e->lost_leader == node_id) && is_suspected_by_majority(g, node_id)));
}

/* Neighbouring ranks visit the Raft groups in opposite orders. If the first voter is slow, the second would
 * otherwise catch up with it, and then compete in every remaining group. */
static void schedule_early_election(struct raft_group *g, uint64_t stagger_ms)
{
    struct consensus *c = g->consensus;
    struct election *e = &g->election;
    unsigned position = rank(g, e->lost_leader);
    set_idle(g);
    e->state = ELECTION_SCHEDULED;
    e->is_early = true;
    /* The voters may reach a verdict a round trip apart, and the vote request must arrive as well. */
    unsigned travel_ms = (e->is_dead ? 1u : 2u) * round_trip_ms(g);
    e->due_ms = raft_clock_ms(&c->peers) + ((is_urgent(g) ? STAGGER_MS : stagger_ms) + travel_ms) * position;
    if (position % 2 == 1)
        list_push_front(&c->elections.scheduled, &e->node);
    else
        list_push(&c->elections.scheduled, &e->node);
}

static void replace_leader(struct consensus *c, uint32_t node_id, bool is_dead)
{
    unsigned elections = 0;
    LIST_FOR_EACH (node, &c->groups)
        elections += was_led_by(LIST_ITEM(node, struct raft_group, node), node_id);
    LIST_FOR_EACH (node, &c->groups) {
        struct raft_group *g = LIST_ITEM(node, struct raft_group, node);
        if (!needs_early_election(g, node_id, is_dead))
            continue;
        g->election.lost_leader = node_id;
        g->election.is_dead = is_dead;
        schedule_early_election(g, STAGGER_MS + elections / ELECTIONS_PER_MS);
    }
    on_schedule(&c->elections.schedule_timer);
}

void election_leader_died(struct consensus *c, uint32_t node_id)
{
    replace_leader(c, node_id, true);
}

void election_leader_suspected(struct consensus *c, uint32_t node_id)
{
    replace_leader(c, node_id, false);
}

/* ---- elections by timeout ---- */

/* With random timeouts, some of the hundreds of Raft groups that a silent node led would split their votes
 * repeatedly. Instead, each follower evicts the leader now, and so grants votes. The first one campaigns
 * after the average timeout, and each further one an election timeout later. The jitter spreads the load. */
void election_leader_is_silent(struct raft_group *g, uint64_t silence_ms)
{
    uint64_t timeout_ms = g->consensus->options.election_timeout_ms;
    uint64_t jitter_ms = env_random(raft_group_env(g)) % (timeout_ms / 4 + 1);
    uint64_t wait_ms = timeout_ms * 3 / 2 + timeout_ms * rank(g, libraft_leader(g->libraft)) + jitter_ms;
    g->election.not_before_ms = raft_clock_ms(&g->consensus->peers) + wait_ms - min_u64(silence_ms, wait_ms);
    libraft_set_election_timer(g->libraft, 0);
    libraft_expire_leader(g->libraft);
}

/* Returns UINT64_MAX for a node that is not live. */
static uint64_t disk_latency_ms(const struct raft_group *g, uint32_t node_id)
{
    const struct consensus *c = g->consensus;
    if (node_id == c->options.node_id)
        return c->disk_latency_us / 1000;
    return is_live(g, node_id) ? rpc_peer_status(c->rpc, node_id).disk_latency_us / 1000 : UINT64_MAX;
}

uint64_t election_disk_delay_ms(const struct raft_group *g)
{
    uint64_t needed_ms = UINT64_MAX;
    for (unsigned i = 0; i < g->members.voter_count; i++) {
        uint64_t latency_ms = disk_latency_ms(g, g->members.ids[i]);
        unsigned as_fast = 0;
        for (unsigned k = 0; k < g->members.voter_count; k++)
            as_fast += disk_latency_ms(g, g->members.ids[k]) <= latency_ms;
        if (members_is_majority(&g->members, as_fast))
            needed_ms = min_u64(needed_ms, latency_ms);
    }
    return needed_ms != UINT64_MAX ? SYNCS_PER_ELECTION * needed_ms : 0;
}

/* The next attempt would discard the votes that the disks have yet to store. */
static bool awaits_votes(const struct raft_group *g, uint64_t now_ms)
{
    return libraft_state(g->libraft) == LIBRAFT_CANDIDATE && !libraft_is_pre_voting(g->libraft) &&
           now_ms < libraft_election_deadline_ms(g->libraft) +
                        election_disk_delay_ms(g) / g->consensus->peers.clock.slowdown;
}

bool election_may_tick(struct raft_group *g)
{
    struct election *e = &g->election;
    uint64_t now_ms = raft_clock_ms(&g->consensus->peers);
    enum libraft_state state = libraft_state(g->libraft);
    if (state == LIBRAFT_UNAVAILABLE || now_ms < libraft_election_deadline_ms(g->libraft))
        return true;
    if (e->state == ELECTION_SCHEDULED || e->state == ELECTION_WAITING || now_ms < e->backoff_until_ms ||
        (state == LIBRAFT_FOLLOWER && now_ms < e->not_before_ms) || awaits_votes(g, now_ms))
        return false;
    /* Without a majority there is no election to pay for. The pre-vote only shows that a leader is missing.
     */
    if (e->state == ELECTION_RUNNING || !reaches_majority(g))
        return true;
    if (has_free_permit(g) && (g->consensus->elections.waiting_count == 0 || is_urgent(g))) {
        take_permit(g);
        return true;
    }
    e->is_early = false;
    await_permit(g);
    start_soon(g->consensus);
    return false;
}

/* If an election takes longer than the timeout, each attempt ends the one before. Only new terms count, so
 * the pre-votes of a replica that is cut off do not delay the election after its return. */
static void back_off(struct raft_group *g)
{
    struct election *e = &g->election;
    e->failed_terms += e->failed_terms < BACKOFF_TERMS_MAX;
    if (e->failed_terms < BACKOFF_TERMS_MIN || env_sabotaged(raft_group_env(g), SABOTAGE_ELECTIONS_UNLIMITED))
        return;
    uint64_t half_ms = g->consensus->options.heartbeat_ms << (e->failed_terms - 1);
    e->backoff_until_ms =
        raft_clock_ms(&g->consensus->peers) + half_ms + env_random(raft_group_env(g)) % half_ms;
}

void election_advance(struct raft_group *g)
{
    struct election *e = &g->election;
    uint64_t term = libraft_term(g->libraft);
    if (e->state == ELECTION_RUNNING &&
        (!raft_group_is_running(g) || libraft_state(g->libraft) != LIBRAFT_CANDIDATE))
        set_idle(g);
    if (raft_group_leader(g) != 0) {
        e->failed_terms = 0;
        e->backoff_until_ms = 0;
    } else if (term != e->term && e->term != 0) {
        back_off(g);
    }
    e->term = term;
}

/* Retries early elections. Also makes the preferred leader of a new Raft group campaign repeatedly while the
 * other replicas are still opening. Only its pre-votes are retried this quickly, because they do not raise
 * the term. */
void election_tick(struct raft_group *g)
{
    if (g->election.retry_term != 0 && libraft_state(g->libraft) == LIBRAFT_CANDIDATE &&
        !libraft_is_pre_voting(g->libraft))
        retry_soon(g);
    if (g->election.campaign_until_ms == 0 || repair_is_pending(g))
        return;
    if (raft_clock_ms(&g->consensus->peers) > g->election.campaign_until_ms || raft_group_leader(g) != 0) {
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
    g->election.campaign_until_ms = raft_clock_ms(&g->consensus->peers) + CAMPAIGN_FOR_MS;
    ticks_expedite(&g->consensus->ticks, g);
    election_tick(g);
}

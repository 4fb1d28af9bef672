/* A model of the ownership of an archive, of promotion, and of deletion (docs/internals/archive.md).
 *
 * A site is a whole cluster, whose metadata log is its disk. The bucket has the cuts, the claim, and one remote
 * object that stands for all. Each option of a loop is one step, and Spin tries every order of them. A bucket that is
 * away needs no state: any request can stay pending forever, or be abandoned with or without its effect.
 *
 * test_archive.sh defines the limits (CUTS, FAULTS, COPIES, STANDBYS, WIPES, TAKEOVERS, SWEEPS), and a wrong rule in RULE.
 * With MOVED, the copy runs at another place than production.
 * The model omits the nodes within a site, demotion, damage, uploads, the release of a claim, the deletion of old cuts, and a
 * second create request of one site while the first is in flight. */
#define SITES      3
#define PRODUCTION 0
#define COPY       1
#define STANDBY    2
#define BIT(n)     (1 << (n))

mtype = { Absent, Following, Checking, Serving, Superseded, Idle, Listed, Announced, Claiming };
mtype = { Current, TermProvesOwnership, AnnouncedAfterWrite, PermitReused, ClaimIgnored, TakeoverUnclaimed,
          WindowAfterListing, UnknownIsPrimary, StandbyForgotten, WipedSiteServes, MoveIgnored, SupersededUnclaimed,
          ServesBeforeSkip, SkipForgotten, LossForgotten };

typedef Cut {
    byte id, owner, term, restarts;
    byte former_owners;     /* A set of bits. */
    bool has_object;
    byte writers            /* For the properties: the sites whose disks descend from its announcement. */
};
Cut cuts[CUTS + 2];
byte newest = 1;
byte expired;               /* The cuts up to this number are older than the window. */
bool has_claim, has_registration;

typedef Site {
    /* On disk. */
    byte owner, term, restarts;
    byte own_cuts;          /* A set of bits. */
    bool needs_object, has_conflict, is_taking_over, must_skip, has_open_loss, has_standby, is_empty;
    /* In memory. */
    mtype role = Absent, step = Idle;
    byte listed;            /* The newest cut of this round's listing. */
    byte boundary;          /* The sweep may delete what this cut lacks. 0 forbids it. */
    bool is_deleting;
    /* The create request in flight, which can outlive its round and its process. */
    byte number;
    Cut sent;
    /* For the properties. */
    byte checked;           /* The newest cut to which the site has reacted. */
    bool was_away, has_permit, started_replaced, started_outdated
};
Site sites[SITES];
#define me   sites[s]
#define last cuts[newest]
#define RUNS (me.role == Checking || me.role == Serving)

byte ids = 1, faults, takeovers, wipes;
byte i = SITES; /* Each loop ends with this value, so it adds no states. */

/* ---- the properties ---- */

/* Without a command, a site continues only a cut that its own disks have announced. */
#define NEVER_TAKES_ARCHIVE ((last.writers & BIT(s)) || me.has_permit)
/* Restarts, lost responses and late writes never lock a site out of its own archive. */
#define NO_FALSE_CONFLICT (!(last.writers & BIT(s)))
/* A site keeps its object, unless it did not reach the bucket for a whole window. That does not excuse a moved copy. */
#define KEEPS_NEEDED_OBJECT (!sites[i].needs_object || sites[i].was_away && !HAS_MOVED)
/* A site that starts behind its archive and reads the bucket confirms no write before it has skipped offsets,
 * and an operator has accepted the loss. */
#define STOPS_WHEN_OUTDATED (!me.started_outdated)
/* A site that starts after it was replaced confirms no write, if it reads the bucket or has recorded a standby. */
#define REPLACED_SITE_REJECTS (!me.started_replaced)

#define CHECK(property) if :: property :: else -> printf(#property); assert(false) fi

/* ---- the rules ---- */

/* These are coordinator_check_owner in backup/ownership.c. */
#define IS_SUPERSEDED (last.former_owners & BIT(me.owner))
#define IS_OWN (last.owner == me.owner && \
                ((me.own_cuts & BIT(last.id)) || (RULE == TermProvesOwnership && last.term < me.term)))
#define MAY_TAKE_OVER (last.owner == me.owner && me.is_taking_over && (last.restarts < me.restarts || RULE == PermitReused))
/* These are in backup/survey.c and backup/clearance.c. */
#define HAS_MOVED (MOVED && s == COPY)
#define MUST_CLAIM (HAS_MOVED && !has_claim && RULE != MoveIgnored)
#define FINDS_COPY (last.owner == me.owner && !IS_OWN && !me.has_conflict && !me.is_taking_over)
#define AWAITS_SKIP ((me.must_skip || FINDS_COPY) && RULE != ServesBeforeSkip)

inline set_cut(to, from) {
    to.id = from.id; to.owner = from.owner; to.term = from.term; to.restarts = from.restarts;
    to.former_owners = from.former_owners; to.has_object = from.has_object; to.writers = from.writers
}

inline send_cut(previous) {
    ids++;
    set_cut(me.sent, cuts[previous]);
    me.number = previous + 1;
    me.sent.id = ids; me.sent.owner = me.owner; me.sent.term = me.term; me.sent.restarts = me.restarts;
    me.sent.writers = BIT(s)
}

inline drop_request() { me.number = 0; set_cut(me.sent, cuts[0]) }
inline end_round() { me.step = Idle; me.listed = 0 }

inline start_process() {
    end_round();
    me.boundary = 0;
    me.term = me.term + (RULE == TermProvesOwnership);
    me.role = (STANDBYS -> Checking : Serving);
    me.must_skip = me.must_skip && RULE != SkipForgotten;
    me.started_outdated = me.started_outdated || STANDBYS && FINDS_COPY;
    me.started_replaced = last.owner != me.owner
}

/* Begins a round. */
inline list_cuts() {
    me.boundary = 0;
    if
    :: IS_SUPERSEDED -> me.role = Superseded
    :: !IS_SUPERSEDED && !me.has_conflict && (IS_OWN || MAY_TAKE_OVER && (has_claim || RULE == TakeoverUnclaimed)) ->
        me.step = Listed; me.listed = newest; me.checked = newest * me.needs_object;
        if
        :: MUST_CLAIM -> me.step = Claiming
        :: !MUST_CLAIM && SWEEPS && IS_OWN && !me.needs_object && (!has_claim || RULE == ClaimIgnored) ->
            me.boundary = (RULE == WindowAfterListing -> newest : expired)
        :: else
        fi
    :: else ->
        CHECK(NO_FALSE_CONFLICT);
        me.must_skip = FINDS_COPY && me.started_outdated;
        me.has_conflict = !MAY_TAKE_OVER; me.is_taking_over = MAY_TAKE_OVER;
        me.step = (last.owner == me.owner -> Claiming : Idle)
    fi
}

/* Executes a create request, which has If-None-Match. */
inline create_cut() {
    if
    :: me.number == newest + 1 ->
        CHECK(NEVER_TAKES_ARCHIVE);
        newest++;
        set_cut(last, me.sent);
        for (i : 0 .. SITES - 1) {
            sites[i].has_permit = sites[i].has_permit && !((last.writers & BIT(i)) && last.restarts == sites[i].restarts)
        }
        me.own_cuts = me.own_cuts | (me.step == Announced -> BIT(last.id) : 0)
    :: else
    fi;
    drop_request()
}

inline copy_disks(from) {
    me.owner = from.owner; me.term = from.term; me.restarts = from.restarts; me.own_cuts = from.own_cuts;
    me.needs_object = from.needs_object; me.has_standby = from.has_standby; me.is_empty = from.is_empty;
    last.writers = last.writers | (last.writers & BIT(PRODUCTION) -> BIT(s) : 0);
    from.sent.writers = from.sent.writers | (from.number -> BIT(s) : 0)
}

proctype site(byte s)
{
end:
    do
    /* The backup. */
    :: d_step { RUNS && me.step == Idle && !me.must_skip -> list_cuts() }
    :: d_step { RUNS && me.must_skip -> me.must_skip = false; me.has_open_loss = RULE != LossForgotten }
    :: d_step { me.step == Listed && !me.number && ids <= CUTS ->
                send_cut(me.listed);
                me.sent.has_object = me.needs_object;
                me.own_cuts = me.own_cuts | (RULE == AnnouncedAfterWrite -> 0 : BIT(ids));
                me.step = Announced; me.listed = 0 }
    :: d_step { me.number -> create_cut() }
    :: d_step { me.step == Claiming || me.role == Superseded && me.needs_object ->
                has_claim = has_claim || RULE != SupersededUnclaimed;
                me.checked = (CUTS + 1) * me.needs_object; end_round() }
    :: d_step { me.step != Idle -> end_round() } /* The round ends, or a request times out. */

    /* Retention and the sweep. */
    :: d_step { me.role == Serving && me.needs_object -> me.needs_object = false; me.checked = 0; me.was_away = false }
    :: d_step { me.boundary && me.boundary <= expired && !cuts[me.boundary].has_object -> me.is_deleting = true }
    :: d_step { me.is_deleting -> for (i : 0 .. SITES - 1) { CHECK(KEEPS_NEEDED_OBJECT) }; skip }

    /* The start (backup/clearance.c): the bucket responds, or the wait for it ends. */
    :: d_step { me.role == Checking && (RULE == UnknownIsPrimary ||
                    !IS_SUPERSEDED && !AWAITS_SKIP && !me.has_open_loss &&
                    (last.owner == me.owner || !me.is_empty || RULE == WipedSiteServes)) ->
                CHECK(REPLACED_SITE_REJECTS);
                if :: RULE != UnknownIsPrimary -> CHECK(STOPS_WHEN_OUTDATED) :: else fi;
                me.role = Serving }
    :: d_step { me.role == Checking && (!me.has_standby || RULE == StandbyForgotten) ->
                me.started_replaced = me.started_replaced && me.has_standby;
                CHECK(REPLACED_SITE_REJECTS); me.role = Serving }

    /* The standby, and its promotion (restore/claim.c). */
    :: d_step { STANDBYS && s == STANDBY && me.role == Absent -> me.role = Following; me.owner = 2; has_registration = true }
    :: d_step { RUNS && has_registration -> me.has_standby = true }
    :: d_step { me.role == Following && last.owner != me.owner && !me.number && ids <= CUTS ->
                send_cut(newest);
                me.sent.former_owners = last.former_owners | BIT(last.owner);
                me.has_permit = true }
    :: d_step { me.role == Following && last.owner == me.owner ->
                me.own_cuts = BIT(last.id); me.needs_object = last.has_object; me.has_standby = true;
                start_process() }

    /* The operator. */
    :: d_step { RUNS && me.has_open_loss -> me.has_open_loss = false; me.started_outdated = false }
    :: d_step { RUNS && me.has_conflict && !me.must_skip && !me.has_open_loss && last.owner == me.owner &&
                takeovers < TAKEOVERS ->
                takeovers++;
                me.restarts = last.restarts + 1; me.has_conflict = false; me.is_taking_over = true; me.has_permit = true;
                end_round() }
    :: d_step { COPIES && s == COPY && me.role == Absent -> copy_disks(sites[PRODUCTION]); start_process() }
    :: d_step { s == PRODUCTION && IS_SUPERSEDED && wipes < WIPES ->
                wipes++;
                me.owner = 3; me.own_cuts = 0; me.needs_object = false; me.has_standby = false; me.is_empty = true;
                me.must_skip = false; me.has_open_loss = false; me.started_outdated = false;
                start_process() }

    /* Faults. */
    :: d_step { RUNS && faults < FAULTS -> faults++; start_process() }
    :: d_step { me.number && faults < FAULTS -> faults++; drop_request() }
    od
}

init
{
    atomic {
        last.id = 1; last.owner = 1; last.has_object = SWEEPS; last.writers = BIT(PRODUCTION);
        sites[PRODUCTION].owner = 1; sites[PRODUCTION].own_cuts = BIT(1);
        sites[PRODUCTION].needs_object = SWEEPS; sites[PRODUCTION].role = Serving;
        run site(PRODUCTION); run site(COPY); run site(STANDBY)
    }
end:
    do /* A cut becomes older than the window. */
    :: d_step { SWEEPS && expired < newest ->
                expired++;
                for (i : 0 .. SITES - 1) {
                    sites[i].was_away = sites[i].was_away ||
                        (sites[i].needs_object && !cuts[expired].has_object && sites[i].checked < expired)
                }; skip }
    od
}

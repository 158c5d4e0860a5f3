/*
 * Lossless failover in one shard, for the model checker Spin. eagle-server/docs/lossless-protocol.md has the rules.
 *
 * Any node may try to be the primary, or give that up, at any time. That covers every failure detector and election, and kills.
 * Any step may be delayed for ever, which covers pauses, partitions and lost messages. A node's data are a set of writes.
 *
 * The one assertion is in `reply`: a reply shows every write that an earlier reply has shown. So no write is lost, no read is
 * undone, and no read is out of date.
 *
 * NODES, TERMS, CHANGES and WRITES bound the model. With MOVES 1, the keepers change from {0,1,2} to {1,2,3}. WITHOUT names a
 * rule to leave out.
 */
#define RULE(number) (WITHOUT != number)
#define BIT(at) (1 << (at))
#define HAS(all, some) (((all) & (some)) == (some))
#define EVERYBODY (BIT(NODES) - 1)

/* A record is one number, so that a later record is greater. */
#define OLD 0
#define JOINT 1
#define NEW 2
#define RECORD(term, serial, keepers, members) ((term) << 8 | (serial) << 5 | (keepers) << 3 | (members))
#define SERIAL(record) ((record) >> 5 & 7)
#define KEEPERS(record) ((record) >> 3 & 3)
#define MEMBERS(record) ((record) & 7)

#define TWO_OF(set) (HAS(set, 3) || HAS(set, 5) || HAS(set, 6))
#define QUORUM(record, set) ((KEEPERS(record) == NEW || TWO_OF(set)) && (KEEPERS(record) == OLD || TWO_OF((set) >> 1)))

#define REPLICA 0
#define PREPARING 1
#define STORING 2
#define HOLDING 3

byte promised[4];
short kept[4];

byte phase[NODES], term[NODES], data[NODES];
bool is_complete[NODES];
/* A primary's term, the keepers that have answered, and its latest record. */
byte ballot[NODES], answered[NODES];
short record[NODES];
bool is_committed[NODES];
/* A primary's replicas: those that it waits for, that have acknowledged all its data, and that have granted a lease. */
byte awaited[NODES], caught_up[NODES], leased[NODES];

byte terms = 1, changes, writes, shown;

inline forget(n) {
    ballot[n] = 0; answered[n] = 0; is_committed[n] = false; awaited[n] = 0; caught_up[n] = 0; leased[n] = 0
}

#define PROPOSE(keepers, members) \
    record[n] = RECORD(ballot[n], SERIAL(record[n]) + 1, keepers, members); answered[n] = 0; is_committed[n] = false; changes++

inline reply(n) {
    assert(HAS(data[n], shown));
    shown = data[n]
}

/* The messages between a node and one keeper. A record may arrive late, also from a node that only passes it on. */
#define WITH_KEEPER(k) \
    :: d_step { phase[n] == PREPARING && !HAS(answered[n], BIT(k)) && promised[k] < ballot[n] && (k < 3 || MOVES) -> \
        promised[k] = (RULE(5) -> ballot[n] : promised[k]); answered[n] = answered[n] | BIT(k); \
        record[n] = (kept[k] > record[n] -> kept[k] : record[n]) } \
    :: d_step { phase[n] >= STORING && !HAS(answered[n], BIT(k)) && (promised[k] <= ballot[n] || !RULE(5)) && !is_committed[n] \
            && (k < 3 || MOVES) -> \
        promised[k] = ballot[n]; answered[n] = answered[n] | BIT(k); kept[k] = (kept[k] > record[n] -> kept[k] : record[n]) } \
    :: d_step { (phase[n] == REPLICA || is_committed[n]) && kept[k] < record[n] && promised[k] <= record[n] >> 8 \
            && (k < 3 || MOVES) -> \
        promised[k] = record[n] >> 8; kept[k] = record[n] }

/* What a primary n and another node r do together. */
#define WITH_NODE(r) \
    :: d_step { r < NODES && r != n && phase[n] == HOLDING && phase[r] == REPLICA && (term[r] <= ballot[n] || !RULE(6)) -> \
        term[r] = ballot[n]; data[r] = data[n]; is_complete[r] = true; caught_up[n] = caught_up[n] | BIT(r) } \
    :: d_step { r < NODES && r != n && phase[n] == HOLDING && phase[r] == REPLICA && term[r] <= ballot[n] -> \
        term[r] = ballot[n]; leased[n] = leased[n] | BIT(r) } \
    :: d_step { r < NODES && r != n && phase[n] == HOLDING && changes < CHANGES && !HAS(MEMBERS(record[n]), BIT(r)) \
            && (HAS(caught_up[n], BIT(r)) || !RULE(3)) -> \
        awaited[n] = awaited[n] | BIT(r); PROPOSE(KEEPERS(record[n]), MEMBERS(record[n]) | BIT(r)) } \
    :: d_step { r < NODES && r != n && phase[n] == HOLDING && changes < CHANGES && HAS(MEMBERS(record[n]), BIT(r)) -> \
        awaited[n] = (RULE(2) -> awaited[n] : awaited[n] & ~BIT(r)); \
        PROPOSE(KEEPERS(record[n]), MEMBERS(record[n]) & ~BIT(r)) }

proctype node(byte n) {
end:
    do
    /* A new term begins when the leases that this node has granted have ended. */
    :: d_step { terms < TERMS ->
        terms++; forget(n); phase[n] = PREPARING; ballot[n] = terms;
        if
        :: RULE(8) ->
            leased[0] = leased[0] & ~BIT(n); leased[1] = leased[1] & ~BIT(n); leased[NODES - 1] = leased[NODES - 1] & ~BIT(n)
        :: else
        fi }
    :: d_step { phase[n] == PREPARING && QUORUM(record[n], answered[n]) && is_complete[n] &&
            (HAS(MEMBERS(record[n]), BIT(n)) || !RULE(4)) ->
        phase[n] = STORING; term[n] = ballot[n]; answered[n] = 0;
        record[n] = RECORD(ballot[n], 0, KEEPERS(record[n]), MEMBERS(record[n]) | BIT(n)) }
    /* The first record of a term may leave out the other members. */
    :: d_step { phase[n] == STORING && answered[n] == 0 && SERIAL(record[n]) == 0 ->
        record[n] = RECORD(ballot[n], 1, KEEPERS(record[n]), BIT(n)) }
    :: d_step { phase[n] >= STORING && !is_committed[n] && QUORUM(record[n], answered[n]) ->
        phase[n] = HOLDING; is_committed[n] = true; answered[n] = 0; awaited[n] = MEMBERS(record[n]) & ~BIT(n) }
    :: d_step { MOVES && phase[n] == HOLDING && is_committed[n] && KEEPERS(record[n]) != NEW && changes < CHANGES ->
        PROPOSE((RULE(9) -> KEEPERS(record[n]) + 1 : NEW), MEMBERS(record[n])) }
    :: d_step { phase[n] == HOLDING && writes < WRITES -> data[n] = data[n] | BIT(writes); writes++; caught_up[n] = 0 }
    :: d_step { phase[n] == HOLDING && (HAS(caught_up[n], awaited[n]) || !RULE(1)) && HAS(leased[n], awaited[n]) -> reply(n) }
    :: d_step { phase[n] != REPLICA -> phase[n] = REPLICA; forget(n) }
    /* A power cut, or a full synchronisation that deletes the old data first. */
    :: d_step { phase[n] == REPLICA && is_complete[n] -> data[n] = 0; is_complete[n] = !RULE(7) }
    WITH_KEEPER(0) WITH_KEEPER(1) WITH_KEEPER(2) WITH_KEEPER(3)
    WITH_NODE(0) WITH_NODE(1) WITH_NODE(2)
    od
}

init {
    byte at;
    atomic {
        for (at : 0 .. 2) { promised[at] = 1; kept[at] = RECORD(1, 0, OLD, EVERYBODY) }
        for (at : 0 .. NODES - 1) { term[at] = 1; is_complete[at] = true; record[at] = kept[0] }
        phase[0] = HOLDING; ballot[0] = 1; is_committed[0] = true; awaited[0] = EVERYBODY & ~1;
        for (at : 0 .. NODES - 1) { run node(at) }
    }
}

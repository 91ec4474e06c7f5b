---- MODULE Raft ----
\* Raft as synod runs it: a node acts on its memory at once, its writes become durable later and in order, and a
\* configuration is in force from the moment when it is appended.
\*
\* The network is the set of all messages that a node has ever been allowed to send. Any of them may arrive at any
\* time, repeatedly or never. The last four variables describe that set.
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS Nodes, Founders  \* sets of positive numbers

VARIABLES
    node,      \* the memory, the disk and the pending writes of each node
    requests,  \* the vote requests
    votes,     \* the granted votes
    acks,      \* for each node and term, the greatest acknowledged index
    leaders    \* the log and commit index of each leadership; an append is any slice of such a log

vars == <<node, requests, votes, acks, leaders>>

None == 0
Min(a, b) == IF a < b THEN a ELSE b
Max(a, b) == IF a > b THEN a ELSE b

\* Logs. An entry is "blank", a "command", "joint" with the incoming voters, or "voters" with the only voters.

Entry(term, kind, data) == [term |-> term, kind |-> kind, data |-> data]
TermAt(log, i) == IF i = 0 THEN 0 ELSE log[i].term
Prefix(log, i) == SubSeq(log, 1, i)
Agree(a, b, i) == i <= Len(a) /\ i <= Len(b) /\ Prefix(a, i) = Prefix(b, i)

RECURSIVE Common(_, _, _)
Common(a, b, i) == IF Agree(a, b, i) THEN i ELSE Common(a, b, i - 1)

\* Configurations. Each is a set of one or two sets of voters, and a quorum has a majority of each (Raft, section 6).

RECURSIVE ConfigIndex(_, _)
ConfigIndex(log, i) ==
    IF i = 0 THEN 0 ELSE IF log[i].kind \in {"joint", "voters"} THEN i ELSE ConfigIndex(log, i - 1)
VotersAt(log, c) == IF c = 0 THEN Founders ELSE log[c].data
IsJoint(log, c) == c > 0 /\ log[c].kind = "joint"
Config(log, i) ==
    LET c == ConfigIndex(log, i)
    IN IF IsJoint(log, c) THEN {VotersAt(log, ConfigIndex(log, c - 1)), VotersAt(log, c)} ELSE {VotersAt(log, c)}
IsQuorum(set, log) == \A voters \in Config(log, Len(log)) : 2 * Cardinality(set \cap voters) > Cardinality(voters)

\* Nodes. The log is known to match the current leader's up to `matched`. `writes` lists the future contents of the disk.

Image(s) == [term |-> s.term, vote |-> s.vote, log |-> s.log]
Write(s) == [s EXCEPT !.writes = Append(@, Image(s))]
WriteLog(s, log) == IF log = s.log THEN s ELSE Write([s EXCEPT !.log = log])
Start(disk) ==
    [term |-> disk.term, vote |-> disk.vote, log |-> disk.log, role |-> "follower", commit |-> 0, matched |-> 0,
     disk |-> disk, writes |-> <<>>]
EnterTerm(s, term, vote, role) == Write([s EXCEPT !.term = term, !.vote = vote, !.role = role, !.matched = 0])
Extend(s, entry) == [WriteLog(s, Append(s.log, entry)) EXCEPT !.matched = Len(s.log) + 1]
Leadership(n, s) == [from |-> n, term |-> s.term, log |-> s.log, commit |-> s.commit]
Acked(n, term, i) == i = 0 \/ \E a \in acks : a.from = n /\ a.term = term /\ a.index >= i

\* Gives node n the state s. A node acknowledges matching entries once they and the term are durable. So does a leader.
Become(n, s) ==
    LET durable == IF s.disk.term = s.term THEN Common(s.log, s.disk.log, s.matched) ELSE 0
    IN /\ node' = [node EXCEPT ![n] = s]
       /\ acks' = IF Acked(n, s.term, durable) THEN acks
                  ELSE {a \in acks : a.from # n \/ a.term # s.term} \cup {[from |-> n, term |-> s.term, index |-> durable]}

\* `\E s \in {next}` makes the checker evaluate `next` once instead of at each use.
Local(n, next) == \E s \in {next} : Become(n, s) /\ UNCHANGED <<requests, votes, leaders>>

\* A leader sends its entries before they are durable (dissertation, section 10.2.1).
Lead(n, next) == \E s \in {next} :
    /\ Become(n, s)
    /\ leaders' = (leaders \ {Leadership(n, node[n])}) \cup {Leadership(n, s)}
    /\ UNCHANGED <<requests, votes>>

Init ==
    /\ node = [n \in Nodes |-> Start([term |-> 0, vote |-> None, log |-> <<>>])]
    /\ requests = {} /\ votes = {} /\ acks = {} /\ leaders = {}

\* The next write becomes durable. Only then may a vote or a vote request leave.
Persist(n) ==
    /\ node[n].writes # <<>>
    /\ LET disk == Head(node[n].writes)
           vote == [from |-> n, term |-> disk.term, to |-> disk.vote]
           request == [from |-> n, term |-> disk.term, index |-> Len(disk.log), last |-> TermAt(disk.log, Len(disk.log))]
       IN /\ Become(n, [node[n] EXCEPT !.disk = disk, !.writes = Tail(@)])
          /\ votes' = IF disk.vote = None THEN votes ELSE votes \cup {vote}
          /\ requests' = IF disk.vote = n /\ vote \notin votes THEN requests \cup {request} ELSE requests
    /\ UNCHANGED leaders

Crash(n) == Local(n, Start(node[n].disk))

\* A removed voter campaigns until it knows that its removal is committed (dissertation, section 4.2.2).
MayCampaign(n, s) ==
    LET c == ConfigIndex(s.log, Len(s.log))
    IN n \in (UNION Config(s.log, c)) \/ (c > s.commit /\ n \in (UNION Config(s.log, c - 1)))

Campaign(n) ==
    /\ node[n].role # "leader"
    /\ MayCampaign(n, node[n])
    /\ Local(n, EnterTerm(node[n], node[n].term + 1, n, "candidate"))

ObserveTerm(n, term) ==
    /\ term > node[n].term
    /\ term \in {r.term : r \in requests}
    /\ Local(n, EnterTerm(node[n], term, None, "follower"))

IsUpToDate(r, log) == r.last > TermAt(log, Len(log)) \/ (r.last = TermAt(log, Len(log)) /\ r.index >= Len(log))

\* Learners vote, too: a candidate may know earlier than they do that they are voters.
Vote(n, candidate) ==
    /\ node[n].vote = None
    /\ \E r \in requests : r.from = candidate /\ r.term = node[n].term /\ IsUpToDate(r, node[n].log)
    /\ Local(n, Write([node[n] EXCEPT !.vote = candidate]))

BecomeLeader(n) ==
    /\ node[n].role = "candidate"
    /\ IsQuorum({v \in Nodes : [from |-> v, term |-> node[n].term, to |-> n] \in votes}, node[n].log)
    /\ Lead(n, Extend([node[n] EXCEPT !.role = "leader"], Entry(node[n].term, "blank", {})))

StepDown(n) == node[n].role = "leader" /\ Local(n, [node[n] EXCEPT !.role = "follower"])

\* A configuration needs the previous one and an entry of this term committed. A change of learners keeps the voters.
MayConfigure(s, kind, voters) ==
    LET c == ConfigIndex(s.log, Len(s.log))
    IN /\ s.commit >= c /\ TermAt(s.log, s.commit) = s.term
       /\ \/ kind = "joint" /\ ~IsJoint(s.log, c) /\ voters # {}
          \/ kind = "voters" /\ voters = VotersAt(s.log, c)

Propose(n, kind, data) ==
    /\ node[n].role = "leader"
    /\ kind \in {"command", "blank"} \/ MayConfigure(node[n], kind, data)
    /\ Lead(n, Extend(node[n], Entry(node[n].term, kind, data)))

\* Only an entry of the leader's term is committed by counting (Raft, section 5.4.2).
Commit(n, i) ==
    /\ node[n].role = "leader" /\ i > node[n].commit /\ i <= Len(node[n].log)
    /\ TermAt(node[n].log, i) = node[n].term
    /\ IsQuorum({v \in Nodes : Acked(v, node[n].term, i)}, node[n].log)
    /\ Lead(n, [node[n] EXCEPT !.commit = i])

\* Truncates at the first entry of another term, and appends the rest. A crash may separate the two writes.
RECURSIVE Merge(_, _, _, _)
Merge(s, log, i, last) ==
    IF i > last THEN s
    ELSE IF i <= Len(s.log) /\ s.log[i].term = log[i].term THEN Merge(s, log, i + 1, last)
    ELSE WriteLog(WriteLog(s, Prefix(s.log, i - 1)), Prefix(s.log, i - 1) \o SubSeq(log, i, last))

Fits(log, l, before) == before <= Len(log) /\ TermAt(log, before) = TermAt(l.log, before)

\* Accepts the entries before + 1 .. last of the leadership l.
Accept(n, l, before, last, commit) ==
    /\ l.term = node[n].term /\ l.from # n
    /\ before <= last /\ last <= Len(l.log) /\ commit <= l.commit
    /\ Fits(node[n].log, l, before)
    /\ Local(n, [Merge(node[n], l.log, before + 1, last)
                 EXCEPT !.role = "follower", !.matched = Max(@, last), !.commit = Max(@, Min(commit, last))])

\* The steps of node n, with the nodes that may fail or time out, and the pairs of kind and data that a leader may propose.
Step(n, faulty, candidates, proposals) ==
    \/ Persist(n) \/ BecomeLeader(n)
    \/ n \in faulty /\ (Crash(n) \/ StepDown(n))
    \/ n \in candidates /\ Campaign(n)
    \/ \E r \in requests : ObserveTerm(n, r.term) \/ Vote(n, r.from)
    \/ \E p \in proposals : Propose(n, p[1], p[2])
    \/ \E i \in 1..Len(node[n].log) : Commit(n, i)
    \/ \E l \in {k \in leaders : k.term = node[n].term /\ k.from # n} :
           \E last \in 0..Len(l.log) : \E before \in 0..last, commit \in 0..l.commit : Accept(n, l, before, last, commit)

\* Safety (Raft, figure 3). `leaders` keeps past leaderships, so these invariants cover the whole history.

ElectionSafety == Cardinality({l.term : l \in leaders}) = Cardinality(leaders)

\* Every log, in memory or on disk, is a prefix of the log of the leader that created its last entry.
LogMatching ==
    \A log \in {node[n].log : n \in Nodes} \cup {node[n].disk.log : n \in Nodes} :
        log = <<>> \/ \E l \in leaders : l.term = TermAt(log, Len(log)) /\ Agree(log, l.log, Len(log))

LeaderCompleteness == \A a \in leaders, b \in leaders : a.term < b.term => Agree(a.log, b.log, a.commit)

\* A node commits only entries that a leader has committed. By LeaderCompleteness, all leaders commit the same.
StateMachineSafety ==
    \A n \in Nodes :
        node[n].commit = 0 \/ \E l \in leaders : l.commit >= node[n].commit /\ Agree(node[n].log, l.log, node[n].commit)

\* Committed entries stay on the disks of a quorum of a configuration in which the leader may have counted.
Durability ==
    \A l \in leaders : \E i \in l.commit..Len(l.log) :
        IsQuorum({n \in Nodes : Agree(node[n].disk.log, l.log, l.commit)}, Prefix(l.log, i))
====

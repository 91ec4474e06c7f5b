---- MODULE Trace ----
\* Follows a trace of the real machine. A line is <<name, node, arguments...>>, and is either an action of Raft or an
\* observation that must hold. The trace is valid if `line` passes its end.
EXTENDS Raft

CONSTANT Lines
VARIABLE line

Holds(condition) == condition = TRUE /\ UNCHANGED vars

Follow(e, name, n) ==
    CASE name = "Crash" -> Crash(n)
      [] name = "Campaign" -> Campaign(n)
      [] name = "ObserveTerm" -> ObserveTerm(n, e[3])
      [] name = "Vote" -> Vote(n, e[3])
      [] name = "BecomeLeader" -> BecomeLeader(n)
      [] name = "StepDown" -> StepDown(n)
      [] name = "Propose" -> Propose(n, e[3].kind, e[3].data)
      [] name = "Commit" -> Commit(n, e[3])
      [] name = "Receive" ->
            (\E l \in {k \in leaders : k.term = node[n].term} :
                IF Fits(node[n].log, l, e[3]) THEN Accept(n, l, e[3], e[4], e[5]) ELSE UNCHANGED vars)
      [] name = "Memory" -> Holds(Image(node[n]) = e[3] /\ node[n].commit = e[4] /\ (node[n].role = "leader") = e[5])
      [] name = "Disk" -> Holds(node[n].disk = e[3])
      [] name = "SendRequest" -> Holds([from |-> n, term |-> e[3], index |-> e[4], last |-> e[5]] \in requests)
      [] name = "SendVote" -> Holds([from |-> n, term |-> e[3], to |-> e[4]] \in votes)
      [] name = "SendAck" -> Holds(node[n].disk.term >= e[3] /\ Acked(n, e[3], e[4]))
      [] name = "SendAppend" ->
            Holds(\E l \in leaders :
                /\ l.from = n /\ l.term = e[3] /\ e[4] + Len(e[6]) <= Len(l.log) /\ e[7] <= l.commit
                /\ TermAt(l.log, e[4]) = e[5] /\ SubSeq(l.log, e[4] + 1, e[4] + Len(e[6])) = e[6])
      [] name = "Apply" ->
            Holds(e[3] <= node[n].commit /\ Agree(node[n].log, node[n].disk.log, e[3]) /\ node[n].log[e[3]] = e[4])

TraceInit == Init /\ line = 1

\* One write of the machine may be several of the specification. A line that cannot be followed is a deadlock.
TraceNext ==
    IF line > Len(Lines) THEN UNCHANGED vars /\ UNCHANGED line
    ELSE \E e \in {Lines[line]} :
        IF e[1] = "Disk" /\ node[e[2]].disk # e[3] THEN Persist(e[2]) /\ UNCHANGED line
        ELSE Follow(e, e[1], e[2]) /\ line' = line + 1
====

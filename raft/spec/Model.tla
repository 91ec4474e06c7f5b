---- MODULE Model ----
\* Raft within bounds, for exhaustive checking.
EXTENDS Raft

CONSTANTS
    Faulty,      \* the nodes that may crash or step down
    Candidates,  \* for each term, the nodes that may campaign in it
    MaxLength,   \* the length of a log at which proposals end
    Proposals,
    MaxWrites    \* the number of pending writes in the cluster at which only disks and crashes take steps

CandidatesIn(term) == IF term <= Len(Candidates) THEN Candidates[term] ELSE {}
Pending == UNION {{<<n, i>> : i \in 1..Len(node[n].writes)} : n \in Nodes}

Next ==
    IF Cardinality(Pending) >= MaxWrites THEN \E p \in Pending : Persist(p[1]) \/ (p[1] \in Faulty /\ Crash(p[1]))
    ELSE \E n \in Nodes : Step(n, Faulty, CandidatesIn(node[n].term + 1), IF Len(node[n].log) < MaxLength THEN Proposals ELSE {})
====

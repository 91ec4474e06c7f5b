//! The texts of `--help`.

pub(crate) const MAIN: &str = "\
synod-kv: a key-value service that survives the loss of its leader

  synod-kv demo     start three nodes, load them, kill the leader, check that nothing was lost
  synod-kv serve    run one node of a cluster
  synod-kv put      set a key
  synod-kv get      read a key
  synod-kv status   what each node is doing
  synod-kv members  who belongs to the cluster; add, remove and replace nodes
  synod-kv transfer make another voter the leader

`synod-kv COMMAND --help` tells more.
";

pub(crate) const DEMO: &str = "\
synod-kv demo: a cluster of real processes on this machine, and proof that it loses nothing

It starts the nodes with write-ahead logs in a temporary directory and TCP on loopback, drives them
with concurrent clients, kills the leader with SIGKILL in the middle, restarts it, and checks from
the outside that every acknowledged write is there exactly once and that what clients saw is
linearizable. The last line holds the figures. It exits with 0 only if every check has passed.

  --seconds N      how long the load lasts, 3 to 30 (12)
  --nodes N        3 to 9 (3; with fast-paxos 5, of which four choose fast)
  --clients N      1 to 256 (16)
  --input FILE     commands to run besides the generated load; `-` reads standard input
                   (a bundled sample). One command a line: put KEY VALUE, get KEY,
                   append KEY VALUE, delete KEY, cas KEY OLD NEW; # begins a comment
  --encoding NAME  how FILE is written if it is neither UTF-8 nor UTF-16, as windows-1252
  --report FILE    write the figures as JSON
  --keep           keep the directory with the logs
  --wipe-follower  also delete a follower's disk and start it again: it must notice and stop
  --protocol NAME  raft, multi-paxos, fast-paxos or zab (raft)
";

pub(crate) const SERVE: &str = "\
synod-kv serve: run one node

  --id N                     which of --peers this node is
  --peers ID=HOST:PORT,...   all nodes, this one too: where they talk to each other
  --data DIR                 where the write-ahead log is; made if it is not there
  --client-addr HOST:PORT    where clients are served
  --cluster-id N             nodes of another cluster are refused (1)
  --join                     join a cluster that runs: see `members --help`
  --exit-with-stdin          stop when standard input ends, as when a parent process dies
  --protocol NAME            raft, multi-paxos, fast-paxos or zab: the same on all nodes (raft)

On SIGTERM or Ctrl-C a leader hands over to another voter before it stops (not with zab).

A node serves as many clients as half of the open files that the process may have (`ulimit -n`).
Beyond that, the connection that has been idle for the longest time is closed for a new one.

Nodes prove to each other who they are with these PEM files, which SIGHUP has read again:

  --tls-cert FILE            the certificate of this node, and intermediate ones after it
  --tls-key FILE             its private key
  --tls-authorities FILE     the CA certificates that nodes are accepted from
  --tls-revoked FILE         revocation lists
  --tls-names TEMPLATE       how certificates name nodes (n{node}.c{cluster}.synod), or
                             spiffe://TRUST-DOMAIN/PATH with {node} and {cluster} in the path
  --max-connection-age SECS  make new connections after this time (86400 with TLS)

Without them, traffic between nodes is neither encrypted nor authenticated, and that from clients
never is: use it on loopback or a private network.
";

pub(crate) const CLIENT: &str = "\
synod-kv put KEY VALUE --cluster ...
synod-kv get KEY [--stale] --cluster ...
synod-kv status --cluster ...

  --cluster ID=HOST:PORT,...  the client addresses of the nodes; or set SYNOD_KV_CLUSTER
  --stale                     ask any one node, which may lag behind

A put is applied once, however often it is tried again. A get is linearizable: it sees every write
that was acknowledged before it began.
";

pub(crate) const MEMBERS: &str = "\
synod-kv members [list]                     show the voters and the learners
synod-kv members add-learner ID=HOST:PORT   add a node that receives the log and does not vote
synod-kv members remove-learner ID          remove such a node
synod-kv members replace OLD NEW=HOST:PORT  replace a voter, which may be down or lead
synod-kv members promote ID                 make a learner a voter, once it has caught up
synod-kv members demote ID                  make a voter a learner
synod-kv transfer ID                        make this voter the leader (not with zab)

  --cluster ID=HOST:PORT,...  the client addresses of all nodes, a new one too; or set
                              SYNOD_KV_CLUSTER
  --timeout SECS              how long replace, promote, demote (60) and transfer (5) keep trying

Start a new node first: with a new id, an empty directory, --join, and all members in --peers.
HOST:PORT is its address in --peers. After a time-out or an interruption, repeat the command to
continue.
";

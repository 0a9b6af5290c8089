"""Raft: several members agree on one log, and keep it while any minority of them fails.

Time is divided into numbered *terms*, and a term has at most one leader. The leader appends entries to its
log and copies them to its followers. An entry is *committed* when it can no longer be lost. Each member
applies the committed entries in order, so all members reach the same state.

The package is a pure state machine: it has no I/O, clock, randomness or event loop of its own. So a
simulation can run a whole cluster under one seed. Upstream: go.etcd.io/raft.

Read `node` first. Then read `state`, `terms`, `election`, `replication` and `reads`. The modules `lease` and
`deferral` only save messages.

A number like §5.2 is a section of the paper: Ongaro and Ousterhout, "In Search of an Understandable Consensus
Algorithm (Extended Version)". "Thesis" is Ongaro's "Consensus: Bridging Theory and Practice".

Safety rests on eight rules. Search for "Safety rule" to find each one with its reason.

    rule                    where                                  without it
    newer term wins         terms.admit_message                    a deposed leader goes on writing
    one vote per term       election.is_free_to_vote_for           a term has two leaders
    election restriction    Log.is_up_to_date                      a new leader erases committed entries
    consistency check       Log.maybe_append                       members apply different entries
    commit own term only    replication.maybe_commit               a committed entry is replaced
    persist before reply    Raft.send                              a restart takes back a vote or an entry
    one change at a time    replication.append_proposal            two majorities share no member
    confirm before reading  reads.request_read_index               a deposed leader serves stale reads
"""

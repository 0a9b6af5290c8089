"""Observes what is in force on the hosts, for `status`, `why`, `trace`, `lab check` and `bare check`.

    hosts --inspection--> facts --network, rules, daemons (pure)--> findings

`survey` does all of it for a cluster.
"""

"""`hardway bare check`: checks a reader's progress through Kelsey Hightower's *Kubernetes The Hard Way*.

    bare hosts --probe--> facts --rules (pure)--> complete chapters, and the first problem

The rules use the names and paths of the edition with a jumpbox, and check only what the cluster needs.
"""

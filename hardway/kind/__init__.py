"""`hardway-kind`, which takes kind's arguments and configuration, and translates them to `hardway` commands.

main.py        parses kind's command line
commands.py    runs the `hardway` commands for each of kind's commands
kubeconfig.py  adds and removes the cluster's context
companions.py  adapts the topology to a project's registry and to cloud-provider-kind
machine.py     checks the ports and folders that a new cluster needs
config.py      translates kind's configuration file to a topology
effective.py   computes the kubeadm configuration that kind would write, from its defaults and the patches
kubeadm.py     translates that configuration
containerd.py  computes and translates containerd's configuration
mounts.py      translates `extraMounts`, and knows which paths have a meaning on a kind node
patches.py     reads and applies patches, and keeps their line numbers
draft.py       holds the topology, and traces its errors back to the user's file
shapes.py      declares the value types that the translations share
"""

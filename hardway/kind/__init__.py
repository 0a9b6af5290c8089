"""`hardway-kind`, which takes kind's arguments and configuration, and translates them to `hardway` commands.

main.py        parses kind's command line
commands.py    runs the `hardway` commands for each of kind's commands
kubeconfig.py  adds and removes the cluster's context
companions.py  adapts the topology to a project's registry and to cloud-provider-kind
machine.py     checks the ports and folders that a new cluster needs
config.py      translates kind's configuration file to a topology
kubeadm.py     translates its `kubeadmConfigPatches`
containerd.py  translates its `containerdConfigPatches`
shapes.py      declares the value types that the three translations share
"""

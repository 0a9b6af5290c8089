"""The machine below the lab: namespaces, cgroups, packages and accounts."""

"""The machine below the lab: namespaces, cgroups and packages."""

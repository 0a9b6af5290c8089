"""The simulated cluster, with stand-ins for the programs that do not run there."""

"""The simulated cluster for testing an application, with stand-ins for programs that do not run there."""

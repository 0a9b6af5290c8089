"""Brings each pod to the state that its spec asks for."""

"""Explains a violation by showing the events that led to it. This does not depend on the simulation.

concerned   selects the objects that are relevant to a violation
changes     describes one write as text
rows        merges actions, faults, writes and the violation into one timeline
page        renders the timeline as HTML
"""

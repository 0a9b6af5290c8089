"""Explains a violation by what led to it. All of this is pure, and knows nothing of the simulation.

concerned   chooses the objects that matter for a violation
changes     puts one write into words
rows        orders actions, faults, writes and the violation as one timeline
page        shows that as HTML
"""

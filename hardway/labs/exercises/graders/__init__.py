"""One module for each exercise, with the functions `plain_cases` and `edge_cases`.

A grader checks only what the lab's page demands, and never runs our solution. The docstring of a check is
shown to the learner, above its input.

Values that a learner could confuse must differ in some case, such as `committed` and `applied`.
"""

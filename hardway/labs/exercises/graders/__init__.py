"""The exercise graders: one module per exercise, each with the functions `plain_cases` and `edge_cases`.

A grader checks only what the lab page requires, and never runs the reference solution. When a check fails,
its docstring is shown to the learner above the failing input.

Values that a learner could confuse must differ in some case, such as `committed` and `applied`.
"""

"""The exercises: labs in which the learner writes functions of the daemons (docs/labs/exercises.md).

    catalogue   names the functions of each exercise
    workspace   makes the learner's lasting copy, and empties functions in it with `stubs`
    graders     list small inputs, and check the rules of the lab's page on each
    grading     runs these cases under limits
    simulation  runs the whole copy as a simulated cluster

`hardway lab` only finds or makes the copy. Then it runs the copy's own `__main__`, so pages, graders and code
are of one version even after an upgrade.

To add an exercise, write its page and its grader, list it in `catalogue`, and give it two mistakes in
tests/hardway/labs/test_graders.py, and seven solutions in `solutions.yaml` beside it.
"""

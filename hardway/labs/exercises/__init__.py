"""The exercises: labs in which the learner writes functions of the daemons (docs/labs/exercises.md).

    catalogue   names the functions of each exercise
    workspace   creates the learner's copy of the source, and replaces functions in it using `stubs`
    graders     generate small test cases, and check the rules from the lab page on each
    grading     runs the test cases with time and memory limits
    simulation  runs the whole copy as a simulated cluster

`hardway lab` only finds or creates the copy. It then runs the copy's own `__main__`, so that the pages,
graders and code stay at the same version even after an upgrade.

To add an exercise, write its page and its grader, and list it in `catalogue`. Then add two incorrect
solutions to tests/hardway/labs/test_graders.py, and seven solutions to `solutions.yaml` in the same folder.
"""

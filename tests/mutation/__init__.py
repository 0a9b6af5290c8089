"""Mutation testing: do the quick tests notice a small fault in the product?

    python -m tests.mutation --seed 7 --count 200
    python -m tests.mutation --count 150 hardway deploy --tests tests/hardway tests/deploy
    python -m tests.mutation --count 0 controllers/job --tests tests/controllers    # all mutants of a folder

Cosmic Ray makes the mutants. Its own runner would change the checkout, and start pytest for each mutant.
Here pytest collects once. Each mutant lives only in a confined fork, which runs the tests that reach the
mutant's line. A program that such a test starts sees the mutated file too. The score is a lower bound: the
runner cannot see which lines another process reaches, and a mutant does not change what was computed at
import.
"""

"""Plays the owner of a real cluster with databases and Secrets, who runs `hardway`'s commands in any order.

    sudo .venv/bin/python -m tests.e2e.owner --seeds 20

Before each command, the owner writes a row and a Secret. Some commands are killed halfway. The owner then
does only what the messages say. After each command, exactly the acknowledged writes must be there; after a
restore, exactly those of the backup. The same holds for the loaded image, the IP families, and the recipes of
docs/configure.md. A seed gives the commands. The moment of a kill depends on the machine.
"""

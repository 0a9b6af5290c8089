"""Runs the `hardway` command as `python -m hardway`."""

from hardway.main import run

if __name__ == "__main__":
    run()

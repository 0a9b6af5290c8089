"""`python -m deploy.topologydoc` writes docs/topology.md. Released manuals name this command."""

from deploy.topology.reference import PATH, page

if __name__ == "__main__":
    PATH.write_text(page())

"""A simulated user, who performs random actions on the cluster while faults are injected.

- `actions.py` describes one action as data.
- `manifests.py` builds the objects that the user creates.
- `generator.py` chooses the actions for a seed.
- `webhook.py` serves the mutating webhook.
- `perform.py` sends the API requests for an action.
"""

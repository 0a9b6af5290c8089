"""The command `python -m webui`. The code is in `hardway/webui`, beside the rules of `why` that it runs."""

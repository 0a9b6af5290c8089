"""Stands in for `kubelet.stoppods`, and imports nothing of ours.

`$PODS` lists the node's pods as JSON. Each request goes into the file `$JOURNAL`. A pod whose name begins
with `slow` is killed, and the program exits or hangs at a pod named `crash` or `hang`.
"""

import json
import os
import signal
import sys


def main() -> None:
    pods = json.loads(os.environ["PODS"])
    print("Welcome to this machine", json.dumps({"pods": pods}), sep="\n", flush=True)
    for line in sys.stdin:
        requests = json.loads(line)["pods"]
        seconds = {each["object"]["metadata"]["name"]: round(each["grace"]) for each in requests}
        with open(os.environ["JOURNAL"], "a") as journal:  # noqa: PTH123
            print("pods stopped", *sys.argv[1:], json.dumps(seconds), file=journal)
        for name, request in zip(seconds, requests, strict=True):
            if name == "crash":
                return
            if name == "hang":
                signal.pause()
            problem = "was killed" if name.startswith("slow") else ""
            print(json.dumps({"uid": request["uid"], "problem": problem}), flush=True)


if __name__ == "__main__":
    main()

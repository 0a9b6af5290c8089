"""Dynamic resource allocation (DRA, KEP-4381): the scheduler chooses a pod's devices, such as GPUs. Pure.

A driver publishes devices in ResourceSlices, and a ResourceClaim asks for some. The claim is *allocated* when
its status names the devices, and *reserved* for each pod that may use them.

    inventory    which devices exist, and which are taken
    requests     what a pod's claims ask for
    generated    the claim for a pod's extended resources
    allocator    the search for devices on one node
    results      the answer, as it is written to the claim

`plugins/dynamic_resources.py` connects these to the scheduling framework.
"""

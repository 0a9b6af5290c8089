"""The test load that runs during a scenario. All its requests and responses are recorded.

etcd.py     etcd clients that send puts, gets and transactions, run a watch, and track the leader
api.py      API clients that write, read and watch ConfigMaps
service.py  a Deployment behind a Service, and requests to it
setup.py    helpers that create the load's objects, with retries
"""

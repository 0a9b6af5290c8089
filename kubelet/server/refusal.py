"""The error with which every part of the kubelet's server refuses a request."""


class Refused(Exception):
    """The request is not served. `status` is the HTTP status; the client gets the message."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status

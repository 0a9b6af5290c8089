"""Parts of objects that several benchmarks create, so that their figures can be compared."""

from apimachinery.objects import Object


def container(image: str) -> Object:
    return {"name": "c", "image": image, "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}}}

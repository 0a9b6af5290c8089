"""Your own fields, types and kinds. Each daemon adds them to Kubernetes' schema when it starts.

    Field("core.v1.PodSpec", "timeZone", "string", 100, "The time zone of all containers."),
    Kind("example.v1.Widget", "example.k8s.io", "A thing of some size."),
    Struct("example.v1.WidgetSpec", "The desired state of a Widget."),
    Field("example.v1.Widget", "spec", "example.v1.WidgetSpec", 2, "The desired state."),
    Field("example.v1.WidgetSpec", "size", "int32", 1, "In centimetres."),

`extend.py` explains the arguments. The lab "field" follows a field from here to the kubelet.
"""

from apimachinery.schema.extend import Field, Kind, Struct

ADDITIONS: list[Field | Struct | Kind] = [
    # Add yours here.
]

"""Pod specs, in pods and in the templates of workloads: defaults, validation and warnings.

The rules are those of `pkg/apis/core/validation` and `pkg/api/pod`. `spec.py` calls all of them.
"""

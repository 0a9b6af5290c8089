"""The fixtures that several files of this folder use."""

from tests.kubeproxy.network import net

__all__ = ["net"]

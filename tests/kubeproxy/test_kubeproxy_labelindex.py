"""The index of labels finds the same objects as a test of every object."""

from hypothesis import given
from hypothesis import strategies as st

from apimachinery.selectors import label_selector_from
from kubeproxy.labelindex import LabelIndex

KEYS, VALUES = st.sampled_from("abc"), st.sampled_from(["", "x", "y"])
LABELS = st.dictionaries(KEYS, VALUES)
WITH_VALUES = {
    "key": KEYS,
    "operator": st.sampled_from(["In", "NotIn"]),
    "values": st.lists(VALUES, min_size=1),
}
WITHOUT_VALUES = {"key": KEYS, "operator": st.sampled_from(["Exists", "DoesNotExist"])}
EXPRESSIONS = st.lists(st.fixed_dictionaries(WITH_VALUES) | st.fixed_dictionaries(WITHOUT_VALUES), max_size=2)
SELECTORS = st.fixed_dictionaries({}, optional={"matchLabels": LABELS, "matchExpressions": EXPRESSIONS})


@given(st.lists(LABELS, max_size=8), SELECTORS)
def test_the_index_selects_each_matching_object_once(objects, selector) -> None:
    expected = [
        number for number, labels in enumerate(objects) if label_selector_from(selector).matches(labels)
    ]
    assert sorted(LabelIndex(range(len(objects)), objects.__getitem__).select(selector)) == expected

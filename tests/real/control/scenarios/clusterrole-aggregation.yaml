.get: &get {apiGroups: [""], resources: [pods], verbs: [get]}
.list: &list {apiGroups: [""], resources: [pods], verbs: [list]}
.all: &all
- create ClusterRole/$ns: {aggregationRule.clusterRoleSelectors: [{matchLabels: {first: $ns}}, {matchLabels: {second: $ns}}]}

rules-come-in-the-order-of-the-selectors-and-once:
- *all
- create ClusterRole/$ns-a: {labels.second: $ns, rules: [*get, *get]}
- create ClusterRole/$ns-b: {labels.first: $ns, labels.second: $ns, rules: [*list]}
- expect ClusterRole/$ns: {rules: [*list, *get]}

rules-go-with-their-role-or-its-label:
- *all
- create ClusterRole/$ns-a: {labels.first: $ns, rules: [*get]}
- create ClusterRole/$ns-b: {labels.first: $ns, rules: [*list]}
- expect ClusterRole/$ns: {rules: [*get, *list]}
- patch ClusterRole/$ns-a: {labels.first: null}
- expect ClusterRole/$ns: {rules: [*list]}
- patch ClusterRole/$ns-b: {rules: [*get]}
- expect ClusterRole/$ns: {rules: [*get]}

rules-written-by-hand-are-replaced:
- *all
- create ClusterRole/$ns-a: {labels.first: $ns, rules: [*get]}
- expect ClusterRole/$ns: {rules: [*get]}
- patch ClusterRole/$ns: {rules: [*list], labels.first: $ns}
- keep ClusterRole/$ns: {rules: [*get]}

aggregates-of-aggregates:
- *all
- create ClusterRole/$ns-middle: {labels.first: $ns, aggregationRule.clusterRoleSelectors: [{matchLabels: {inner: $ns}}]}
- create ClusterRole/$ns-a: {labels.inner: $ns, rules: [*get]}
- expect ClusterRole/$ns: {rules: [*get]}

.flags: &flags [--allocate-node-cidrs, --cluster-cidr=10.200.0.0/21, --service-cluster-ip-range=10.200.7.0/24]

blocks-are-given-in-turn-and-survive-a-restart:
  differs: On a busy machine, the real controller has skipped a block, which it gave out later.
  alone: true
  manager: *flags
  steps:
  - nodes: {large: {spec.podCIDR: 10.200.2.0/23}, small: {spec.podCIDR: 10.200.4.128/25}}
  - restart: manager
  - nodes: [a]
  - expect Node/$ns-a: {spec.podCIDR: 10.200.0.0/24, spec.podCIDRs: [10.200.0.0/24]}
  - delete Node/$ns-a
  - nodes: [b]
  - {expect Node/$ns-b: {spec.podCIDR: 10.200.1.0/24}, side: ours}
  - expect Node/$ns-b: {spec.podCIDR: 10.200.*/24}
  - set block: $(Node/$ns-b spec.podCIDR)
  - nodes: [c, d, e]
  - expect Node/$ns-* spec.podCIDR=*/24: [{spec.podCIDR: 10.200.1.0/24}, {spec.podCIDR: 10.200.5.0/24}, {spec.podCIDR: 10.200.6.0/24}, {spec.podCIDR: 10.200.0.0/24}]
  - nodes: [f]
  - events Node/$ns-f: ["Normal CIDRNotAvailable: Node $ns-f status is now: CIDRNotAvailable", ...]
  - delete Node/$ns-b
  - expect Node/$ns-f: {spec.podCIDR: $block}

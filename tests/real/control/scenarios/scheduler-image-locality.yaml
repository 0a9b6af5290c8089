a-large-image-draws-the-pod-and-a-small-one-does-not:
  alone: true
  steps:
  - nodes:
      a: {cpu: 3, status.images: [{names: ["ok-large:latest"], sizeBytes: 1500000000}, {names: ["ok-small:1"], sizeBytes: 20000000}]}
      b: {cpu: 8}
  - create Pod/small: {image: "ok-small:1", cpu: 1}
  - expect Pod/small: {node: $ns-b}
  - create Pod/other-tag: {image: "ok-large:2", cpu: 1}
  - expect Pod/other-tag: {node: $ns-b}
  - create Pod/large: {image: ok-large, cpu: 1}
  - expect Pod/large: {node: $ns-a}

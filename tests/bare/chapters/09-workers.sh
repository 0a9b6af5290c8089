for node in "${NODES[@]}"; do
    scp downloads/worker/* "$node:/usr/local/bin"
    scp -r downloads/cni-plugins "$node:/opt/cni/bin"
    echo net.bridge.bridge-nf-call-iptables=1 | put "$node" /etc/sysctl.d/kubernetes.conf
    ssh "$node" 'swapoff -a && modprobe br-netfilter && sysctl --system'

    put "$node" /etc/cni/net.d/10-bridge.conf <<END
{"type": "bridge", "name": "pods", "cniVersion": "1.0.0", "ipMasq": true, "isDefaultGateway": true,
 "ipam": {"ranges": [[{"subnet": "$(column "$node" 4)"}]], "type": "host-local"}}
END
    ssh "$node" containerd config default | sed 's/SystemdCgroup = false/SystemdCgroup = true/' |
        put "$node" /etc/containerd/config.toml
    service "$node" containerd 'Type=notify\nExecStartPre=/sbin/modprobe overlay\nKillMode=process\nDelegate=yes\nOOMScoreAdjust=-999'

    put "$node" /var/lib/kubelet/kubelet-config.yaml <<END
---
{apiVersion: kubelet.config.k8s.io/v1beta1, kind: KubeletConfiguration,
 cgroupDriver: systemd, containerRuntimeEndpoint: "unix:///var/run/containerd/containerd.sock",
 tlsCertFile: /var/lib/kubelet/kubelet.crt, tlsPrivateKeyFile: /var/lib/kubelet/kubelet.key,
 authentication: {x509: {clientCAFile: /var/lib/kubelet/ca.crt}},
 evictionHard: {memory.available: 100Mi}, imageGCHighThresholdPercent: 100,
 maxPods: 16, runtimeRequestTimeout: 15m, memorySwap: {swapBehavior: NoSwap}}
END
    service "$node" kubelet 'Type=notify\n[Unit]\nRequires=containerd.service\nAfter=containerd.service' \
        --v=2 --config=/var/lib/kubelet/kubelet-config.yaml --kubeconfig=/var/lib/kubelet/kubeconfig

    put "$node" /var/lib/kube-proxy/kube-proxy-config.yaml <<END
---
{apiVersion: kubeproxy.config.k8s.io/v1alpha1, kind: KubeProxyConfiguration,
 mode: iptables, clusterCIDR: 10.200.0.0/16, clientConnection: {kubeconfig: /var/lib/kube-proxy/kubeconfig}}
END
    service "$node" kube-proxy '' --config=/var/lib/kube-proxy/kube-proxy-config.yaml
done
eventually ssh server kubectl --kubeconfig admin.kubeconfig wait --for condition=Ready node "${NODES[@]}"

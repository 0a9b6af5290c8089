# Uses all offered add-ons: a page on a volume, behind an Ingress and a Gateway, in a pod with metrics.
kubectl wait --for condition=Established -f gateway-api.yaml
kubectl apply -f - <<'END'
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: site}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: site, labels: {app: site}}
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: site
      image: busybox:1.35
      command: [sh, -c, "echo stored > /site/index.html; exec httpd -f -h /site"]
      volumeMounts: [{name: site, mountPath: /site}]
  volumes: [{name: site, persistentVolumeClaim: {claimName: site}}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: site}
spec: {gatewayClassName: hardway, listeners: [{name: http, protocol: HTTP, port: 80}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: site}
spec: {parentRefs: [{name: site}], rules: [{backendRefs: [{name: site, port: 80}]}]}
END
kubectl expose pod site --port 80
kubectl create ingress site --class hardway --rule '/*=site:80'
kubectl wait --for condition=Ready --timeout 4m pod/site
kubectl wait --for 'jsonpath={.status.loadBalancer.ingress[0].ip}' --timeout 4m ingress/site

serves() { [ "$(curl -s -m 10 "$1")" = stored ]; }
eventually serves "$(kubectl get ingress site -o 'jsonpath={.status.loadBalancer.ingress[0].ip}')"
port=$(kubectl -n kube-system get services -l k8s-app=ingress -o 'jsonpath={..nodePort}')
for node in 10.240.0.{20,21}; do eventually serves "$node:$port"; done
eventually kubectl top pod site
kubectl top nodes

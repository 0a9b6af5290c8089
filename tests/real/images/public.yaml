# Ten public images, for the workflow `scheduled`. The tests reach no registry, so only that pulls them.
apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: Pod
  metadata: {name: nginx, labels: {public: ""}}
  spec:
    containers:
    - name: main
      image: nginx:stable
      readinessProbe: {tcpSocket: {port: 80}}
- apiVersion: v1
  kind: Pod
  metadata: {name: httpd, labels: {public: ""}}
  spec:
    containers:
    - name: main
      image: httpd:2.4
      readinessProbe: {tcpSocket: {port: 80}}
- apiVersion: v1
  kind: Pod
  metadata: {name: redis, labels: {public: ""}}
  spec:
    containers:
    - name: main
      image: redis:8
      readinessProbe: {tcpSocket: {port: 6379}}
- apiVersion: v1
  kind: Pod
  metadata: {name: memcached, labels: {public: ""}}
  spec:
    containers:
    - name: main
      image: memcached:1
      readinessProbe: {tcpSocket: {port: 11211}}
- apiVersion: v1
  kind: Pod
  metadata: {name: postgres, labels: {public: ""}}
  spec:
    containers:
    - name: main
      image: postgres:17-alpine
      readinessProbe: {tcpSocket: {port: 5432}}
      env: [{name: POSTGRES_PASSWORD, value: test}]
- apiVersion: v1
  kind: Pod
  metadata: {name: mariadb, labels: {public: ""}}
  spec:
    containers:
    - name: main
      image: mariadb:11
      readinessProbe: {tcpSocket: {port: 3306}}
      env: [{name: MARIADB_ROOT_PASSWORD, value: test}]
- apiVersion: v1
  kind: Pod
  metadata: {name: wordpress, labels: {public: ""}}
  spec:
    containers:
    - name: main
      image: wordpress:6
      readinessProbe: {tcpSocket: {port: 80}}
- apiVersion: v1
  kind: Pod
  metadata: {name: rabbitmq, labels: {public: ""}}
  spec:
    containers:
    - name: main
      image: rabbitmq:4-alpine
      readinessProbe: {tcpSocket: {port: 5672}}
- apiVersion: v1
  kind: Pod
  metadata: {name: traefik, labels: {public: ""}}
  spec:
    containers:
    - name: main
      image: traefik:v3
      readinessProbe: {tcpSocket: {port: 80}}
      securityContext: {runAsUser: 65532, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
- apiVersion: v1
  kind: Pod
  metadata: {name: prometheus, labels: {public: ""}}
  spec:
    containers:
    - name: main
      image: prom/prometheus:latest
      readinessProbe: {tcpSocket: {port: 9090}}

name: Hardway
description: Start a Kubernetes cluster from kind's configuration, and delete it when the job ends.
inputs:
  cluster_name:
    description: The name of the cluster. Its context is kind-NAME.
    default: chart-testing
  config:
    description: A configuration file of kind.
  node_image:
    description: kindest/node:VERSION, which selects the version of Kubernetes.
  kubeconfig:
    description: The file that gets the context, in place of the default one. Later steps find it in KUBECONFIG.
  registry:
    description: Serve a registry from which the nodes pull. The output LOCAL_REGISTRY has its name.
    default: "false"
  registry_port:
    description: The registry's port on localhost.
    default: "5000"
  cloud_provider:
    description: Give addresses to Services of type LoadBalancer, and serve Ingresses and Gateways.
    default: "false"
  install_only:
    description: Install the programs, but create no cluster.
    default: "false"
  ignore_failed_clean:
    description: Do not fail the job if the cluster cannot be deleted.
    default: "false"
  logs:
    description: The folder that gets the cluster's logs if this step or the job fails.
    default: hardway-logs
  job_status:
    description: Leave this unset. It tells the last step whether the job has failed.
    default: ${{ job.status }}
  wait:
    description: Has no effect, because the step always waits until the cluster is ready.
  verbosity:
    description: Has no effect.
  version:
    description: Has no effect, because the version of kind does not select that of Kubernetes here. Use node_image.
  version_file:
    description: Has no effect, like version.
  kubectl_version:
    description: Has no effect. The step installs a kubectl only if the runner's is missing or too old.
  registry_name:
    description: Has no effect. The registry's name is always localhost, with its port.
  registry_image:
    description: Has no effect, because the registry is the cluster's own.
  registry_enable_delete:
    description: Has no effect. The job can always delete images.
outputs:
  LOCAL_REGISTRY:
    description: With `registry`, the host and port for the names of images.
runs:
  using: node24
  main: .github/action/start.js
  post: .github/action/stop.js

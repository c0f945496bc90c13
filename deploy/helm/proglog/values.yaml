# See docs/operations/kubernetes.md for installation, scaling and rollouts.

image:
  # Required. Build the image with deploy/Containerfile, and push it to your registry.
  repository: ""
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The number of servers. Three servers tolerate one failure. Before you lower this value, or roll back to a release with
# fewer servers, remove the servers with the highest ordinals from the cluster. See docs/operations/kubernetes.md.
replicas: 3

tls:
  # The name of a Secret with the keys tls.crt, tls.key and ca.crt, as created by cert-manager. It is required unless
  # you set allowInsecurePublic.
  #
  # The certificate must allow both server and client authentication. It must include the names
  # SERVICE.NAMESPACE.svc.cluster.local (used by clients) and *.SERVICE.NAMESPACE.svc.cluster.local (used by servers).
  # SERVICE is the release name, with "-proglog" appended unless it already contains "proglog".
  secretName: ""
  # require: Clients must present a certificate issued by ca.crt.
  # request: Certificates are optional, but every client needs a token, a JWT, or a grant for the name in its
  #          certificate. This mode requires clusterSecretName.
  clientAuth: require

# Allows an installation without tls.secretName. Its traffic is not encrypted, and until you create a token or a grant,
# every pod that can reach the servers can read, change and delete everything.
allowInsecurePublic: false

# The name of a Secret that the servers use to authenticate each other. Its key `secret` must contain the output of
# `proglog cluster secret`.
clusterSecretName: ""

# Additional settings for `proglog serve`, for example `topic-retention-age: 7d`. See docs/reference/settings.md.
# A value can contain $(POD_NAME), as `kafka-advertise` needs for Kafka clients outside Kubernetes.
settings: {}

# Environment variables for the servers, in the format of a container spec. Load secret values from a Secret with
# `valueFrom` or `envFrom`.
env: []
envFrom: []

serviceAccount:
  create: false
  # Defaults to SERVICE if `create` is true, and to the namespace's default service account otherwise.
  name: ""
  # Annotations for the service account that the chart creates, for example eks.amazonaws.com/role-arn.
  annotations: {}

# Additional volumes and mounts, in the format of a pod spec. Use them for a policy file, a CA or an archive directory.
extraVolumes: []
extraVolumeMounts: []

# Pauses any rollout while a pod is not ready, including rollouts started by `kubectl rollout restart` or Argo CD.
# Requires Kubernetes 1.30 or later, and cluster-wide permission to create a ValidatingAdmissionPolicy and its binding.
admissionPolicy: false

storage:
  # The size of each new server's volume. Kubernetes does not allow `helm upgrade` to change it directly. To expand
  # existing volumes, see docs/operations/kubernetes.md.
  size: 10Gi
  # Defaults to the Kubernetes cluster's default storage class.
  className: ""

# If this is empty, each server requests one core and 1Gi of memory, and has a memory limit of 1Gi. Any other value
# replaces all three defaults. The server derives its memory budgets from the limit, which should be at least 256Mi.
resources: {}
clusterDomain: cluster.local
# Makes the servers and relays listen on IPv6 as well as IPv4. Required if a pod's primary address is an IPv6 address.
ipv6: false
nodeSelector: {}
tolerations: []
podAnnotations: {}
# Whether to schedule the servers on different Kubernetes nodes, so that a node failure affects only one server. One of
# preferred, required or none.
antiAffinity: preferred

# Relays for a PostgreSQL outbox table. See docs/guides/postgresql.md. Port 8410 of each pod serves its metrics.
relay:
  # The name of a Secret with the relay's variables: DATABASE_URL, and PROGLOG_TOKEN if the servers need one. If this is
  # empty, no relay runs.
  secretName: ""
  # The name of a Secret with a client certificate in tls.crt and tls.key. It is required if tls.clientAuth is `require`.
  tlsSecretName: ""
  # One is active, and the others stand by.
  replicas: 2
  # For example, --table=shop.outbox.
  extraArgs: []
  # Use these for the CA of the database.
  extraVolumes: []
  extraVolumeMounts: []
  podAnnotations: {}
  # If this is empty, each relay requests 100m and 256Mi, and has a memory limit of 512Mi.
  resources: {}

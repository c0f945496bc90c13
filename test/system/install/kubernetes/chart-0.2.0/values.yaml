# Where the image is: build it with deploy/Containerfile.
image:
  repository: ""
  # The version of the chart's proglog, unless set.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Three tolerate the failure of one. Before you lower it, or roll back to a release that had fewer, remove the servers
# with the highest numbers: docs/operations/cluster.md.
replicas: 3

tls:
  # Secret with tls.crt, tls.key and ca.crt, as cert-manager writes it. The certificate must allow server and
  # client authentication, and name SERVICE.NAMESPACE.svc.cluster.local for clients and
  # *.SERVICE.NAMESPACE.svc.cluster.local for servers. SERVICE is the name of the release, with "-proglog" unless that
  # is in it. Without it, everybody who reaches the servers may read and write.
  secretName: ""
  # require: clients need a certificate of ca.crt. request: nobody may do anything without a token, a JWT or a grant to
  # the name in a certificate; this needs clusterSecretName.
  clientAuth: require

# Secret by which the servers know each other: the key `secret`, made by `proglog cluster secret`.
clusterSecretName: ""

# More settings of `proglog serve`: docs/configuration.md. Example: topic-retention-age: 7d
settings: {}

storage:
  # For new servers. Kubernetes refuses to change it in a release: docs/install.md has the way.
  size: 10Gi
  # The cluster's default, unless set.
  className: ""

resources: {}
clusterDomain: cluster.local
nodeSelector: {}
tolerations: []
podAnnotations: {}
# Servers on different machines: a machine that fails then takes one server with it.
antiAffinity: preferred

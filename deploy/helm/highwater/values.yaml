# The comments here explain the values, and docs/operate/deploy/kubernetes.md shows the usual tasks.
# values.schema.json refuses unknown values.

# The number of brokers. Pod N is node N. Change it with `helm upgrade`, never with
# `kubectl scale`: only the chart's hooks empty a broker before its pod ends.
replicas: 3
# The first pods also vote on the metadata: 3, 5 or 7. With fewer pods, the largest odd number of them votes.
# A new cluster forms only when all its voters run. Changing their number later restarts all pods in turn.
voters: 3
# The id of the cluster, or `any`: pods with empty volumes then never form a new cluster. Default: `any`, from the time
# at which the guard has seen a ready pod.
existingCluster: ""

controllers:
  # Runs the voters in pods of their own, as nodes 1000, 1001 and so on. It cannot change after the installation.
  dedicated: false
  # The volume and the resources of each dedicated controller. The other values apply to both kinds of pods.
  persistence:
    size: 5Gi
    # Default: persistence.storageClass.
    storageClass: ""
  resources:
    requests:
      cpu: 250m
      memory: 512Mi

image:
  # There is no public image. Build one from deploy/Dockerfile, and push it to your registry.
  repository: highwater
  # Default: the chart's appVersion.
  tag: ""
  # For all containers that run this image.
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# Broker configs under Kafka's names, such as `num.partitions: 6`. See docs/reference/configuration.md.
config: {}
# Variables of the node's container, such as HIGHWATER_LOG, or a config that comes from a Secret.
extraEnv: []
# Further volumes of each node's pod, and their mounts in the node's container.
extraVolumes: []
extraVolumeMounts: []
# Further containers and init containers in each node's pod. One without a securityContext gets the one below.
sidecars: []
initContainers: []

serviceAccount:
  # For the nodes' ServiceAccount, such as eks.amazonaws.com/role-arn for the bucket.
  annotations: {}

# The volumes of each broker. Kubernetes allows no change of these after the installation.
persistence:
  size: 20Gi
  # Default: the cluster's default class.
  storageClass: ""
  # Further volumes for partitions. The first volume holds partitions too, and the metadata.
  #   - {name: second, size: 500Gi, storageClass: fast}
  extraDisks: []

# There is no CPU limit, because it would stall a node for whole periods. A node keeps within its memory limit, and uses
# the rest of it as page cache; see docs/operate/deploy/sizing.md.
resources:
  requests:
    cpu: 500m
    memory: 1Gi
# Without limits.memory, the limit equals the request, and is at least 256Mi. This applies to controllers too.
limitMemory: true

# `required` puts each pod on a Kubernetes node of its own. `preferred` also starts on fewer nodes.
antiAffinity: required
# These have Kubernetes' usual meaning. They apply to the pods of the nodes, the guard and the hooks,
# but hooks that check nothing ignore nodeAffinity.
nodeAffinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}

# Spreads the pods over zones, and makes each pod's zone its rack. Needs a ClusterRole that reads nodes.
racks:
  enabled: false
  # The label of a Kubernetes node that names its zone.
  nodeLabel: topology.kubernetes.io/zone

updates:
  # Lets updates and evictions stop a node that is always needed: the only voter, or a replica of a topic with no more
  # replicas than its min.insync.replicas. The cluster or that topic then fails until the node is back.
  allowDowntime: false
  # For an upgrade that repairs a broken cluster. It skips the check before the upgrade, and replaces all unready pods.
  # Set it to false again afterwards.
  force: false
# Lets Kubernetes evict one pod at a time, and only if the cluster can spare it.
disruptionBudget:
  enabled: true
# The pause of a rolling update after a pod is in sync. Its leaderships return meanwhile.
minReadySeconds: 10
# The time in which a stopping node hands its leaderships over and closes its logs, before Kubernetes kills it.
terminationGracePeriodSeconds: 60
# How long the cluster's DNS caches keep an address. A new pod stays hidden from clients until they have expired.
dnsCacheSeconds: 30

# These meet the restricted level of the Pod Security Standards. On OpenShift, set the three ids to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# Admits only the release's own pods to the ports between nodes.
networkPolicy:
  enabled: true
  # NetworkPolicy peers that may reach the admin port. Default: everybody.
  adminFrom: []

# The listeners for Kafka clients. `internal` has port 9092, and `external` has 9096 if there is outside access. These two
# take only `protocol` and `clientAuth`. Any other name adds a listener.
#   secure:
#     port: 9192
#     protocol: SASL_SSL   # PLAINTEXT, SSL or SASL_SSL. Default: follows tls.secretName and auth.enabled.
#     clientAuth: none     # Default: tls.clientAuth.
#     external: false      # Puts the port into the Services for outside access.
#     firstNodePort: 0     # As external.firstNodePort.
listeners: {}

# Access for clients outside Kubernetes: one Service for each pod, and one for bootstrapping.
external:
  # None, NodePort or LoadBalancer.
  type: None
  # The name that each broker advertises, such as kafka-{id}.example.com. Default: the address that Kubernetes assigns.
  # With NodePort, that is the ExternalIP of the pod's Kubernetes node, or else its InternalIP.
  host: ""
  # The NodePort of the bootstrap Service. Pod N gets this number + 1 + N. Default: Kubernetes chooses.
  firstNodePort: 0
  # For the pods' Services. {id} in a value becomes the pod's number.
  annotations: {}
  # For the bootstrap Service.
  bootstrapAnnotations: {}
  # The address ranges that may reach the load balancers. Needs the type LoadBalancer.
  loadBalancerSourceRanges: []
  # A Secret with tls.crt and tls.key for this listener alone, for example from a public CA.
  tlsSecretName: ""
  # Confirms that clients from outside need neither a login nor a certificate.
  allowAnonymous: false
  # Confirms TLS without `host`. The certificate must then name the assigned addresses, or clients must not verify them.
  allowAssignedHost: false

tls:
  # A Secret with the nodes' certificate, key and CA. It turns on TLS for clients and between nodes.
  secretName: ""
  # The keys in that Secret. The defaults are those of cert-manager.
  keys:
    certificate: tls.crt
    key: tls.key
    ca: ca.crt
  # Whether Kafka clients show a certificate: none, requested or required.
  clientAuth: none
  # To secure a running cluster, upgrade with accept, then use, then require.
  betweenNodes: require
  # With an issuerRef, the chart asks cert-manager to write the Secret.
  certManager:
    # Such as {name: my-ca, kind: Issuer}. The issuer must fill ca.crt.
    issuerRef: {}
    # Further names for the certificate, such as the one from which outside clients bootstrap.
    extraDnsNames: []

admin:
  # A Secret with tokens under the keys `admin` and, optionally, `operator`, `viewer` and `records`. It protects the
  # admin port, and needs tls.secretName. The token `records` is a viewer that may also read records.
  tokenSecretName: ""
  # Further host names under which browsers open the console, for example that of a proxy.
  consoleHosts: []
  # Lets people use the admin port and the console with their passwords or the issuer's tokens, under their ACLs. Needs
  # auth.enabled, and a long random text under the key `session` in the Secret above.
  logins: false

# The company's OpenID issuer. `highwater apply` stores these settings in the cluster. Put the ACLs and roles of groups
# into apply.acls, such as "Group:sre may act as operator".
signOn:
  # The claims iss and aud of its tokens, and the URL of its public keys.
  issuer: ""
  audience: ""
  keysUrl: ""
  # The claim that names the user. Default: sub.
  userClaim: ""
  # The claim that lists the groups, as a JSON pointer such as /groups.
  groupsClaim: ""
  # The clients of the console and of `highwater login`. Both need admin.logins.
  clientId: ""
  cliClientId: ""
  # A list with commas. Default: profile.
  scopes: ""
  # The address at which people open the console, such as https://highwater.example.com.
  consoleUrl: ""
  # A Secret with the secret of the console's client, if the issuer demands one.
  clientSecret:
    secretName: ""
    key: secret
  # A Secret with the issuer's CA, if that is not a public one. The nodes trust it for a bucket too.
  ca:
    secretName: ""
    key: ca.crt

# The REST API of the schema registry, on port 8081 of each broker. It has the TLS and the logins of Kafka's clients.
schemaRegistry:
  enabled: true

# An Ingress for the console. It passes on neither the admin API nor the metrics.
ingress:
  # The console's name, such as highwater.example.com. Without it there is no Ingress.
  host: ""
  # The IngressClass, such as nginx.
  className: ""
  # With admin.tokenSecretName, tell the Ingress controller here that the backend speaks HTTPS.
  # Also turn its buffering off. For ingress-nginx:
  #   nginx.ingress.kubernetes.io/backend-protocol: HTTPS
  #   nginx.ingress.kubernetes.io/proxy-buffering: "off"
  annotations: {}
  # A Secret with the certificate for browsers.
  tlsSecretName: ""
  # Confirms that the console needs no token.
  allowAnonymous: false

# Logins with SCRAM, and ACLs. Needs admin.tokenSecretName.
auth:
  enabled: false
  # Each installation and upgrade sets these passwords.
  #   - name: shop
  #     secretName: shop-login
  #     key: password
  #     superUser: false
  users: []
  # Each installation and upgrade adds these ACLs, such as "shop may produce to topic orders".
  acls: []

# Each installation and upgrade runs `highwater apply` with this state. See docs/operate/declare.md.
apply:
  # These have the form of the same keys in a file, and so have groups, cluster, quotas and schemas.
  #   - {name: orders, partitions: 6, configs: {retention.ms: 604800000}}
  topics: []
  acls: []
  #   - {name: shop, password: {file: /secrets/shop-login/password}}
  users: []
  # Whole files by their names, such as Strimzi's: --set-file 'apply.files.topics\.yaml=topics.yaml'
  files: {}
  # The Secrets with passwords. Each key appears as /secrets/NAME/KEY.
  secrets: []
  # Deletes the objects that this release has declared before, and declares no longer.
  prune: false
  # Consents to changes that lose records, or that change which ACLs for groups count. Set it to false again afterwards.
  allowLoss: false

# Both need the Prometheus Operator. `labels` must match the selectors of your Prometheus.
monitoring:
  # Scrapes all pods, also unready ones. On a protected admin port it uses the token `viewer`.
  serviceMonitor:
    enabled: false
    interval: 15s
    labels: {}
  # Loads the alert rules of docs/operate/alerts.md.
  rules:
    enabled: false
    # The rules watch this Prometheus job in the release's namespace. Default: the ServiceMonitor's job, or else all.
    job: ""
    labels: {}

# The DNS domain of the Kubernetes cluster. The nodes' names end with it.
clusterDomain: cluster.local
# The prefix of all objects' names. Default: the release's name, with -highwater unless it has that word.
fullnameOverride: ""

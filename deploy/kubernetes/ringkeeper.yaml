# An ensemble (cluster) of three servers. Requires Kubernetes 1.31 or later, for StatefulSet start ordinals and the pod
# index label.
#
#   kubectl create namespace coordination
#   kubectl -n coordination apply -f deploy/kubernetes/ringkeeper.yaml
#   kubectl -n coordination rollout status statefulset/ringkeeper
#
# The pods and settings are those of the Helm chart's defaults, but the names of the volumes and of the headless Service
# differ, so the chart cannot take over these volumes: see docs/reference/helm-chart.md#without-helm.
#
# First push the image to a registry that your cluster can pull from. The servers' host names below include the
# namespace: change them if you do not use `coordination`.
#
# The default seccomp profiles of container runtimes block io_uring, so a separate thread writes the transaction log. To
# allow io_uring, copy deploy/container/seccomp.json to /var/lib/kubelet/seccomp/ringkeeper.json on every node, and
# change seccompProfile below to `type: Localhost` with `localhostProfile: ringkeeper.json`.
---
# Headless Service for the servers' DNS names. It includes pods that are not ready, because the servers must reach each
# other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: ringkeeper-peers
  labels: {app.kubernetes.io/name: ringkeeper}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: ringkeeper}
  ports:
    - name: peers
      port: 2888
---
# Clients: ringkeeper.coordination.svc:2181. A session stays on one server while the client and that server are healthy.
# Curator's grace period needs the pods' names instead (docs/guides/configure-your-clients.md#grace-period). Do not give
# those to a client that resolves names once, such as Go's.
apiVersion: v1
kind: Service
metadata:
  name: ringkeeper
  labels: {app.kubernetes.io/name: ringkeeper}
spec:
  selector: {app.kubernetes.io/name: ringkeeper}
  ports:
    - name: clients
      port: 2181
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: ringkeeper
  labels: {app.kubernetes.io/name: ringkeeper}
data:
  zoo.cfg: |
    dataDir=/var/lib/ringkeeper
    clientPort=2181
    maxClientCnxns=0
    admin.serverPort=8080
    server.1=ringkeeper-1.ringkeeper-peers.coordination.svc.cluster.local:2888:3888
    server.2=ringkeeper-2.ringkeeper-peers.coordination.svc.cluster.local:2888:3888
    server.3=ringkeeper-3.ringkeeper-peers.coordination.svc.cluster.local:2888:3888
    ensemble.name=coordination
    # A pod's own DNS name may not resolve yet when it starts.
    quorumListenOnAllIPs=true
---
# Node drains may evict only one server at a time: two of three still form a quorum.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ringkeeper
  labels: {app.kubernetes.io/name: ringkeeper}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: ringkeeper}
    # Count members, not replicas: `kubectl scale` does not change the membership.
    matchExpressions:
      - {key: apps.kubernetes.io/pod-index, operator: In, values: ["1", "2", "3"]}
  minAvailable: 2
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ringkeeper
  labels: {app.kubernetes.io/name: ringkeeper}
spec:
  serviceName: ringkeeper-peers
  replicas: 3
  # The pod ordinals, 1 to 3, are the server IDs.
  ordinals:
    start: 1
  # All servers must be running to bootstrap the ensemble, so start them in parallel. A rolling update still replaces
  # one pod at a time, from the highest ordinal to the lowest, and waits until each has caught up and is ready.
  # It does not wait for a lower pod that is down, so change the pod template only while all pods are ready.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  # Wait after a pod becomes ready before stopping the next one.
  minReadySeconds: 10
  # Keep the volumes when the StatefulSet is deleted or scaled down. They can only be deleted manually.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels: {app.kubernetes.io/name: ringkeeper}
  template:
    metadata:
      labels: {app.kubernetes.io/name: ringkeeper}
    spec:
      # One server per node: a node failure that takes down two servers would lose the quorum.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - labelSelector:
                matchLabels: {app.kubernetes.io/name: ringkeeper}
              topologyKey: kubernetes.io/hostname
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: ringkeeper}
      # After SIGTERM, clients have 5 s to read their pending responses.
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: ringkeeper
          image: ringkeeper:0.7.0
          args: ["serve", "/etc/ringkeeper/zoo.cfg"]
          env:
            - name: RINGKEEPER_SERVER_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
          ports:
            - name: clients
              containerPort: 2181
            - name: peers
              containerPort: 2888
            # Probes, metrics and admin commands. No Service exposes this port, but other pods can reach it unless a
            # NetworkPolicy blocks them.
            - name: admin
              containerPort: 8080
          # CPU has a request but no limit: CPU throttling stalls the server for up to 100 ms. The memory request equals
          # the limit, so that the memory is reserved. 1 GiB holds three million znodes of 100 bytes.
          resources:
            requests:
              cpu: "1"
              memory: 1Gi
            limits:
              memory: 1Gi
          # Keep serving until the Service no longer routes here. A client that connects to a deleted pod gets no
          # response, and waits for its timeout.
          lifecycle:
            preStop:
              sleep: {seconds: 2}
          # Liveness checks only that the executors respond, so it also passes while the server loads its data or has no
          # quorum. A restart would not fix quorum loss.
          startupProbe:
            httpGet: {path: /health/live, port: admin}
            periodSeconds: 2
            failureThreshold: 30
          livenessProbe:
            httpGet: {path: /health/live, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Ready means that the server is the leader, or follows a leader and has caught up.
          readinessProbe:
            httpGet: {path: /health/ready, port: admin}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: ["ALL"]
          volumeMounts:
            - name: data
              mountPath: /var/lib/ringkeeper
            - name: configuration
              mountPath: /etc/ringkeeper
              readOnly: true
      volumes:
        - name: configuration
          configMap:
            name: ringkeeper
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: ["ReadWriteOnce"]
        # Prefer a storage class with local SSDs: the ensemble replicates the data itself.
        # storageClassName: local-ssd
        resources:
          requests:
            storage: 10Gi

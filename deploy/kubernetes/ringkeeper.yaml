# An ensemble of three servers on Kubernetes 1.31 or later (numbers of pods that begin with 1, and their labels).
#
#   kubectl create namespace coordination
#   kubectl -n coordination apply -f deploy/kubernetes/ringkeeper.yaml
#   kubectl -n coordination rollout status statefulset/ringkeeper
#
# Before: put the image where your cluster finds it. The namespace is part of the names of the servers below: with another one
# than `coordination`, change them.
#
# The runtimes' own seccomp profiles refuse io_uring, so a thread writes the log. To have it written without a thread between:
# put deploy/container/seccomp.json on every node as /var/lib/kubelet/seccomp/ringkeeper.json, and take the profile below
# for `type: Localhost` with `localhostProfile: ringkeeper.json`.
---
# The servers' names, also of those that are not ready: they need each other to become so.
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
# Clients: ringkeeper.coordination.svc:2181. A session stays with its server while both are well.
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
    # A pod's own name may not be resolved yet when it starts.
    quorumListenOnAllIPs=true
---
# One server at a time may be taken away by those who empty nodes: two make a majority.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ringkeeper
  labels: {app.kubernetes.io/name: ringkeeper}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: ringkeeper}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ringkeeper
  labels: {app.kubernetes.io/name: ringkeeper}
spec:
  serviceName: ringkeeper-peers
  replicas: 3
  # Pods 1 to 3, which are the servers' numbers.
  ordinals:
    start: 1
  # An ensemble is founded by all of its servers together, so all are started at once. A roll-out does go one by one, from
  # the last to the first, and waits until each one is ready: until it has caught up.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  # The next one is not stopped in the moment in which this one was first ready.
  minReadySeconds: 10
  # Data outlive the set: they are removed by hand or not at all.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels: {app.kubernetes.io/name: ringkeeper}
  template:
    metadata:
      labels: {app.kubernetes.io/name: ringkeeper}
    spec:
      # Two servers on one node die together, and with them the majority.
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
      # SIGTERM; clients get 5 s to take their replies.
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
          image: ringkeeper:0.2.0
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
            # Probes, metrics and admin commands. No service leads there, but other pods can reach it: a NetworkPolicy is
            # what keeps them out.
            - name: admin
              containerPort: 8080
          # Processors are requested and not limited: a limit makes the server stand still for up to 100 ms when it is used
          # up. Memory is both, so that nobody else can take it. 1 GiB is room for three million nodes of 100 bytes.
          resources:
            requests:
              cpu: "1"
              memory: 1Gi
            limits:
              memory: 1Gi
          # Alive are its executors, also while it takes up its state: a server without a majority is not mended by a restart.
          startupProbe:
            httpGet: {path: /health/live, port: admin}
            periodSeconds: 2
            failureThreshold: 30
          livenessProbe:
            httpGet: {path: /health/live, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # It leads, or follows a leader and is up to date.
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
        # A local solid-state disk if there is a class of them: the ensemble keeps copies itself.
        # storageClassName: local-ssd
        resources:
          requests:
            storage: 10Gi

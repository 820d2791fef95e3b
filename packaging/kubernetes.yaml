# Three servers. Set "image" below, and follow docs/use-with/kubernetes.md: a new cluster first needs a gossip key.
apiVersion: v1
kind: ConfigMap
metadata:
  name: pyconsul
  labels: {app.kubernetes.io/name: pyconsul}
data:
  server.hcl: |
    server           = true
    bootstrap_expect = 3
    client_addr      = "0.0.0.0"
    retry_join       = ["pyconsul-servers"]
    retry_interval   = "2s"
    ui_config { enabled = true }

    # A stopped server keeps its vote, so that restarts never change the quorum.
    leave_on_terminate = false
    autopilot { min_quorum = 3 }

    # 64 MiB, a sixteenth of the memory limit below: a leak of keys is refused before it kills all servers.
    # Small service instances can exhaust the memory before they reach the quota. Raise both limits together.
    limits { quota_bytes = 67108864 }
---
# Servers find each other by this name. None is ready before they have, so it also lists those that are not.
apiVersion: v1
kind: Service
metadata:
  name: pyconsul-servers
  labels: {app.kubernetes.io/name: pyconsul}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: pyconsul}
  ports:
    - {name: server, port: 8300}
    - {name: serf-lan, port: 8301}
    - {name: serf-lan-udp, port: 8301, protocol: UDP}
---
# For applications: leads to the servers that are ready.
apiVersion: v1
kind: Service
metadata:
  name: pyconsul
  labels: {app.kubernetes.io/name: pyconsul}
spec:
  selector: {app.kubernetes.io/name: pyconsul}
  ports:
    - {name: http, port: 8500, targetPort: http}
    - {name: dns, port: 53, targetPort: dns}
    - {name: dns-udp, port: 53, targetPort: dns-udp, protocol: UDP}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: pyconsul
  labels: {app.kubernetes.io/name: pyconsul}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: pyconsul}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pyconsul
  labels: {app.kubernetes.io/name: pyconsul}
spec:
  replicas: 3
  serviceName: pyconsul-servers
  # One server alone never becomes ready, so all start together. Updates still replace one at a time.
  podManagementPolicy: Parallel
  # Without the partition, kubectl rollout status does not wait for pods that a recreated StatefulSet restarts.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  selector:
    matchLabels: {app.kubernetes.io/name: pyconsul}
  template:
    metadata:
      labels: {app.kubernetes.io/name: pyconsul}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 100
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app.kubernetes.io/name: pyconsul}
      containers:
        - name: pyconsul
          image: pyconsul:latest
          imagePullPolicy: IfNotPresent
          args: [agent, -bind=$(POD_IP)]
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
          ports:
            - {name: http, containerPort: 8500}
            - {name: dns, containerPort: 8600}
            - {name: dns-udp, containerPort: 8600, protocol: UDP}
            - {name: server, containerPort: 8300}
            - {name: serf-lan, containerPort: 8301}
            - {name: serf-lan-udp, containerPort: 8301, protocol: UDP}
          # /v1/status/leader is 200 even without a leader: a lost quorum must not restart the remaining servers.
          startupProbe:
            httpGet: {path: /v1/status/leader, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /v1/status/leader, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # The threshold outlasts an election.
          readinessProbe:
            httpGet: {path: /v1/status/ready, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          lifecycle:
            # Keeps serving until the Service no longer leads here.
            preStop:
              exec: {command: [sleep, "3"]}
          resources:
            # A busy server with little data needs about 200Mi, or 500Mi if the names of its services are always new.
            # These levels are calculated: see "Memory" in docs/operate/sizing.md.
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 1Gi} # 16 times quota_bytes above
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /consul/data}
            - {name: config, mountPath: /consul/config, readOnly: true}
      volumes:
        - name: config
          projected:
            sources:
              - configMap: {name: pyconsul}
              - secret: {name: pyconsul, optional: true}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}

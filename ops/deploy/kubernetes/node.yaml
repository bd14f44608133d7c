# One node. Each node has its own keys, volumes and lifecycle, so it is a StatefulSet with one replica. Replace NODE with its id.
# The volumes are sized for 100,000 terminals and 80 days; see docs/operate/planning.md.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: muster-NODE
  labels: { app: muster, component: node }
spec:
  accessModes: [ReadWriteOnce]
  resources: { requests: { storage: 100Gi } }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: muster-archive-NODE
  labels: { app: muster, component: node }
spec:
  accessModes: [ReadWriteOnce]
  resources: { requests: { storage: 1Ti } }
---
apiVersion: v1
kind: Service
metadata:
  name: muster-NODE
  labels: { app: muster, component: node }
spec:
  selector: { muster-node: "NODE" }
  # Peers must reach the node before it is ready, because it needs them to become ready.
  publishNotReadyAddresses: true
  ports:
    - { name: peers, port: 7400 }
    - { name: api, port: 7500 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: muster-NODE
  labels: { app: muster, component: node }
spec:
  replicas: 1
  serviceName: muster-NODE
  selector: { matchLabels: { muster-node: "NODE" } }
  template:
    metadata:
      labels: { app: muster, component: node, muster-node: "NODE" }
    spec:
      automountServiceAccountToken: false
      # A graceful shutdown transfers leadership and completes the requests in flight.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        # Otherwise each start changes the mode of every file of the log.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: { matchLabels: { app: muster, component: node } }
      initContainers:
        # Waits while the volume is empty. A new node receives its bootstrap file through this container. A node that lost its
        # volume stays blocked here, because it could vote twice.
        - name: birth
          image: muster:latest
          args: [node, bootstrap, --wait, --config, /etc/muster/nodes/NODE/node.toml]
          resources:
            requests: { cpu: 100m, memory: 64Mi }
            limits: { memory: 1Gi }
          securityContext: &confined
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts: &files
            - { name: shared, mountPath: /etc/muster/keyring.json, subPath: keyring.json, readOnly: true }
            - { name: shared, mountPath: /etc/muster/ca.pem, subPath: ca.pem, readOnly: true }
            - { name: shared, mountPath: /etc/muster/nats-ca.pem, subPath: nats-ca.pem, readOnly: true }
            - { name: shared, mountPath: /etc/muster/nats.password, subPath: nats.password, readOnly: true }
            - { name: own, mountPath: /etc/muster/nodes/NODE/node.toml, subPath: node.toml, readOnly: true }
            - { name: own, mountPath: /etc/muster/nodes/NODE/node.pem, subPath: node.pem, readOnly: true }
            - { name: own, mountPath: /etc/muster/nodes/NODE/node.key, subPath: node.key, readOnly: true }
            - { name: data, mountPath: /etc/muster/nodes/NODE/data }
            - { name: archive, mountPath: /archive }
      containers:
        - name: node
          image: muster:latest
          args: [node, --config, /etc/muster/nodes/NODE/node.toml]
          ports:
            - { name: peers, containerPort: 7400 }
            - { name: api, containerPort: 7500 }
          # The node is live while it opens or repairs its log, however long that takes, so that it is not killed meanwhile.
          livenessProbe:
            httpGet: { path: /health/live, port: api, scheme: HTTPS }
            initialDelaySeconds: 30
            periodSeconds: 10
            timeoutSeconds: 6
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /health/ready, port: api, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 6
          resources:
            requests: { cpu: "1", memory: 2Gi }
            limits: { memory: 4Gi }
          securityContext: *confined
          volumeMounts: *files
      volumes:
        - name: shared
          secret: { secretName: muster-shared, defaultMode: 0440 }
        - name: own
          secret: { secretName: muster-node-NODE, defaultMode: 0440 }
        - name: data
          persistentVolumeClaim: { claimName: muster-NODE }
        - name: archive
          persistentVolumeClaim: { claimName: muster-archive-NODE }

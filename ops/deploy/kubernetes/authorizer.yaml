# Two authorizers behind the service `muster-authorizer`. It is a StatefulSet because each needs its own cache to restart
# while the cluster is down.
apiVersion: v1
kind: Service
metadata:
  name: muster-authorizer
  labels: { app: muster, component: authorizer }
spec:
  selector: { app: muster, component: authorizer }
  ports:
    - { name: http, port: 7600 }
    - { name: relay, port: 7601 }
---
# Resolves to the address of every authorizer, for the setting `relay.peers`.
apiVersion: v1
kind: Service
metadata:
  name: muster-authorizer-peers
  labels: { app: muster, component: authorizer }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: muster, component: authorizer }
  ports:
    - { name: http, port: 7600 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: muster-authorizer
  labels: { app: muster }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: muster, component: authorizer } }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: muster-authorizer
  labels: { app: muster }
spec:
  podSelector: { matchLabels: { app: muster, component: authorizer } }
  policyTypes: [Ingress]
  ingress:
    # The authorizer trusts X-Forwarded-For from any pod. Give this label only to the proxy and to Prometheus.
    - from:
        - namespaceSelector: {}
          podSelector: { matchLabels: { muster-authorizer-client: "true" } }
      ports: [{ port: 7600 }, { port: 7601 }]
    - from:
        - podSelector: { matchLabels: { app: muster, component: authorizer } }
      ports: [{ port: 7600 }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: muster-authorizer
  labels: { app: muster, component: authorizer }
spec:
  replicas: 2
  podManagementPolicy: Parallel
  serviceName: muster-authorizer
  selector: { matchLabels: { app: muster, component: authorizer } }
  template:
    metadata:
      labels: { app: muster, component: authorizer }
    spec:
      # Keep this above the `preStop` delay plus the setting `relay.drain`, and any `wait` and `timeout` of a route.
      terminationGracePeriodSeconds: 90
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: { matchLabels: { app: muster, component: authorizer } }
      containers:
        - name: authorizer
          image: muster:latest
          # The state directory is below the volume's root, which belongs to root and is open to the pod's group.
          args:
            - authorizer
            - --config=/etc/muster-authorizer/authorizer.toml
            - --listen=0.0.0.0:7600
            - --state-dir=/var/lib/muster-authorizer/state
          ports:
            - { name: http, containerPort: 7600 }
            - { name: relay, containerPort: 7601 }
          # Proxies keep sending requests for a moment after a pod starts to terminate.
          lifecycle:
            preStop: { sleep: { seconds: 10 } }
          livenessProbe:
            httpGet: { path: /health/live, port: http }
            initialDelaySeconds: 10
            periodSeconds: 10
            timeoutSeconds: 3
          # It stays ready while the cluster is down, up to max_state_age.
          readinessProbe:
            httpGet: { path: /health/ready, port: http }
            periodSeconds: 2
            timeoutSeconds: 3
          resources:
            requests: { cpu: 500m, memory: 256Mi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: login, mountPath: /etc/muster-authorizer, readOnly: true }
            - { name: cache, mountPath: /var/lib/muster-authorizer }
      volumes:
        - name: login
          secret: { secretName: muster-authorizer, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata: { name: cache }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 2Gi } }

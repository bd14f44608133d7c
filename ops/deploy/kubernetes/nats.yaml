# The region's nats-server. Terminals connect to port 4222, and the servers of other regions to port 7222.
apiVersion: v1
kind: Service
metadata:
  name: nats
  labels: { app: muster, component: nats }
spec:
  type: LoadBalancer
  # Preserves client IP addresses. Otherwise all terminals appear to share a few addresses, and detection rules that count by
  # address raise false positives.
  externalTrafficPolicy: Local
  selector: { app: muster, component: nats }
  ports:
    - { name: clients, port: 4222 }
    - { name: gateways, port: 7222 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: nats
  labels: { app: muster, component: nats }
spec:
  replicas: 1
  serviceName: nats
  selector: { matchLabels: { app: muster, component: nats } }
  template:
    metadata:
      labels: { app: muster, component: nats }
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: nats
          image: muster-nats:latest
          args: [--config, server.conf]
          # The certificate path is relative to the working directory.
          workingDir: /etc/nats
          env:
            - { name: GOGC, value: "40" }
            - { name: GOMEMLIMIT, value: 3GiB }
          ports:
            - { name: clients, containerPort: 4222 }
            - { name: gateways, containerPort: 7222 }
          livenessProbe:
            tcpSocket: { port: clients }
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            tcpSocket: { port: clients }
            periodSeconds: 5
          resources:
            requests: { cpu: "1", memory: 1Gi }
            limits: { memory: 4Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: config, mountPath: /etc/nats, readOnly: true }
      volumes:
        - name: config
          secret: { secretName: muster-nats, defaultMode: 0440 }

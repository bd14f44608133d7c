# The disruption budget and network policies. Only one node may be down at a time, because a quorum is two of three.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: muster-nodes
  labels: { app: muster }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: muster, component: node } }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: muster-nodes
  labels: { app: muster }
spec:
  podSelector: { matchLabels: { app: muster, component: node } }
  # Egress is not restricted: DNS, other regions, webhook receivers and trace collectors may be anywhere.
  policyTypes: [Ingress]
  ingress:
    # Peers authenticate with certificates. For members in other regions, add their networks here as `ipBlock` entries.
    - from: [{ podSelector: { matchLabels: { app: muster, component: node } } }]
      ports: [{ port: 7400 }]
    # API clients and Prometheus, from pods in any namespace. They need a token or a certificate.
    - from: [{ namespaceSelector: {} }]
      ports: [{ port: 7500 }]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: muster-nats
  labels: { app: muster }
spec:
  podSelector: { matchLabels: { app: muster, component: nats } }
  policyTypes: [Ingress]
  ingress:
    # Terminals connect from anywhere. So do the servers of other regions, which authenticate with certificates.
    - ports: [{ port: 4222 }, { port: 7222 }]

# Who is let go, and who may speak to whom. One node at a time may be away: two of three decide.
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
  # What nodes call is not limited: DNS, other regions, receivers of webhooks and collectors of traces may be anywhere.
  policyTypes: [Ingress]
  ingress:
    # Peers prove who they are by certificate. Members in other regions: name their networks here, by ipBlock.
    - from: [{ podSelector: { matchLabels: { app: muster, component: node } } }]
      ports: [{ port: 7400 }]
    # Operators' programs and Prometheus, from pods of any namespace. They need a token or a certificate.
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
    # Terminals come from anywhere, and so do other regions' servers, which prove who they are by certificate.
    - ports: [{ port: 4222 }, { port: 7222 }]

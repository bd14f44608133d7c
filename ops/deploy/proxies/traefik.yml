# Dynamic configuration that protects the service at 127.0.0.1:8081 with the authorizer at 127.0.0.1:7600:
#   traefik --entrypoints.web.address=:8080 --providers.file.filename=traefik.yml
# See docs/authorizer.md.
http:
  routers:
    # Nonces, sessions and public keys. Clients can reach no other route of the authorizer.
    muster:
      rule: PathPrefix(`/muster/`)
      service: authorizer
    sports:
      rule: PathPrefix(`/sports/`)
      middlewares: [muster-strip, muster-sports]
      service: site
    site:
      rule: PathPrefix(`/`)
      middlewares: [muster-strip, muster]
      service: site

  middlewares:
    # CGI-style services read Muster_Device as Muster-Device. An empty value removes the header.
    muster-strip:
      headers:
        customRequestHeaders:
          Muster_Device: ""
          Muster_Plan: ""
          Muster_Entitlements: ""
          Muster_Session: ""
    # The expression removes every matching header of the client, and then copies those of the authorizer.
    muster:
      forwardAuth:
        address: http://127.0.0.1:7600/check
        authResponseHeadersRegex: ^Muster-
        trustForwardHeader: false
        maxResponseBodySize: 4096
    muster-sports:
      forwardAuth:
        address: http://127.0.0.1:7600/check/sports
        authResponseHeadersRegex: ^Muster-
        trustForwardHeader: false
        maxResponseBodySize: 4096

  services:
    authorizer:
      loadBalancer:
        servers:
          - url: http://127.0.0.1:7600
    site:
      loadBalancer:
        servers:
          - url: http://127.0.0.1:8081

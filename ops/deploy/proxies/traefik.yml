# Dynamic configuration that protects the service at 127.0.0.1:8081 with the authorizer at 127.0.0.1:7600:
#   cp traefik.yml /etc/traefik/muster.yml    # Traefik takes a file named traefik.yml for its static configuration
#   traefik --entrypoints.web.address=:8080 --providers.file.filename=/etc/traefik/muster.yml
# See docs/service/reverse-proxy.md.
http:
  routers:
    # Nonces, sessions and public keys. Clients can reach no other route of the authorizer.
    muster:
      rule: PathPrefix(`/muster/`)
      service: authorizer
    # Traefik matches a path without decoding %2F, but many services decode it. Some also read a backslash as a slash,
    # or remove `;parameters` from each segment. Such paths get status 404.
    # The first expression also matches the path without its final slash, such as /sports?id=1.
    sports:
      rule: PathRegexp(`(?i)^/sports($|[/;])`) && !PathRegexp(`(?i)%2f|%5c|\x5c|;.*/|/\.\.;`)
      middlewares: [muster-sports]
      service: site
    # Long responses and WebSockets, which the authorizer checks and relays to its `relay.upstream`. The longest rule wins.
    live:
      rule: PathRegexp(`(?i)^/live($|[/;])`) && !PathRegexp(`(?i)%2f|%5c|\x5c|;.*/|/\.\.;`)
      middlewares: [next-relay]
      service: relay
    sports-live:
      rule: PathRegexp(`(?i)^/sports/live($|[/;])`) && !PathRegexp(`(?i)%2f|%5c|\x5c|;.*/|/\.\.;`)
      middlewares: [require-sports, next-relay]
      service: relay
    # For an API whose route in authorizer.toml has a `capacity`:
    # api:
    #   rule: PathRegexp(`(?i)^/api($|[/;])`) && !PathRegexp(`(?i)%2f|%5c|\x5c|;.*/|/\.\.;`)
    #   middlewares: [next-relay]
    #   service: relay
    site:
      rule: PathPrefix(`/`) && !PathRegexp(`(?i)%2f|%5c|\x5c|;.*/|/\.\.;`)
      priority: 1
      middlewares: [muster]
      service: site

  middlewares:
    # The expression removes every matching header of the client, and then copies those of the authorizer.
    # It includes Muster_Device and Muster.Device, which CGI-style services read as Muster-Device.
    # With `?cookies`, the authorizer returns the client's cookies without the token.
    # The check gets no other header of the client, because X-Original-URI would choose the path that the limits see.
    muster:
      forwardAuth:
        address: http://127.0.0.1:7600/check?cookies
        authRequestHeaders: [Muster-Token, Authorization, Cookie, Range]
        authResponseHeadersRegex: (?i)^(Muster[^a-z0-9]|Cookie$)
        trustForwardHeader: false
        maxResponseBodySize: 4096
    muster-sports:
      forwardAuth:
        address: http://127.0.0.1:7600/check/sports?cookies
        authRequestHeaders: [Muster-Token, Authorization, Cookie, Range]
        authResponseHeadersRegex: (?i)^(Muster[^a-z0-9]|Cookie$)
        trustForwardHeader: false
        maxResponseBodySize: 4096
    # Tries another relay if one refuses the connection.
    next-relay:
      retry: { attempts: 3 }
    require-sports:
      headers:
        customRequestHeaders: { Muster-Require: sports }

  serversTransports:
    # A player must have time to try again after an authorizer that hangs.
    authorizer:
      forwardingTimeouts: { dialTimeout: 1s, responseHeaderTimeout: 3s }
    # The timeout includes 5 seconds in the relay's queue. Raise it if the service takes longer to start a response, as with long polling.
    relay:
      forwardingTimeouts: { dialTimeout: 1s, responseHeaderTimeout: 15s }

  services:
    authorizer:
      loadBalancer:
        serversTransport: authorizer
        healthCheck: { path: /health/live, interval: 2s, timeout: 1s }
        servers:
          - url: http://127.0.0.1:7600
    relay:
      loadBalancer:
        serversTransport: relay
        healthCheck: { path: /muster/health, interval: 2s, timeout: 1s }
        servers:
          - url: http://127.0.0.1:7601
    site:
      loadBalancer:
        servers:
          - url: http://127.0.0.1:8081

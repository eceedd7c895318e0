# A sidecar with Istio's ports, timeouts and retries, and mutual TLS. All outgoing calls go to the Service `server`.
node: {id: sidecar, cluster: mesh}
static_resources:
  listeners:
    - name: outbound
      address: {socket_address: {address: 0.0.0.0, port_value: 15001}}
      filter_chains:
        - filters:
            - name: http
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: http
                http_filters:
                  - name: router
                    typed_config: {"@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router}
                route_config:
                  virtual_hosts:
                    - name: all
                      domains: ["*"]
                      routes:
                        - match: {prefix: /}
                          route:
                            cluster: server
                            timeout: 0s
                            retry_policy: {retry_on: "connect-failure,refused-stream", num_retries: 2}
    - name: inbound
      address: {socket_address: {address: 0.0.0.0, port_value: 15006}}
      listener_filters:
        - name: original_destination
          typed_config: {"@type": type.googleapis.com/envoy.extensions.filters.listener.original_dst.v3.OriginalDst}
      filter_chains:
        - transport_socket:
            name: tls
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext
              require_client_certificate: true
              common_tls_context: &identity
                tls_certificates:
                  - certificate_chain: {filename: /mesh/cert.pem}
                    private_key: {filename: /mesh/key.pem}
                validation_context: {trusted_ca: {filename: /mesh/cert.pem}}
          filters:
            - name: http
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: http
                http_filters:
                  - name: router
                    typed_config: {"@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router}
                route_config:
                  virtual_hosts:
                    - name: all
                      domains: ["*"]
                      routes:
                        - match: {prefix: /}
                          route: {cluster: application, timeout: 0s}
    - name: health
      address: {socket_address: {address: 0.0.0.0, port_value: 15021}}
      filter_chains:
        - filters:
            - name: http
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: http
                http_filters:
                  - name: router
                    typed_config: {"@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router}
                route_config:
                  virtual_hosts:
                    - name: all
                      domains: ["*"]
                      routes:
                        - match: {prefix: /}
                          direct_response: {status: 200}
  clusters:
    - name: server
      type: EDS
      connect_timeout: 10s
      lb_policy: LEAST_REQUEST
      eds_cluster_config: {eds_config: {path_config_source: {path: /mesh/endpoints.json}}}
      transport_socket:
        name: tls
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext
          common_tls_context: *identity
    - name: application
      type: ORIGINAL_DST
      connect_timeout: 10s
      lb_policy: CLUSTER_PROVIDED
      upstream_bind_config: {source_address: {address: 127.0.0.6, port_value: 0}}

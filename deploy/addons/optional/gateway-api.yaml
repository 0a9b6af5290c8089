# Substitutes for four CRDs of the Gateway API, for the labs, the drills and offline work. `hardway up` does
# not install them, and the standard CRDs can be applied over them.
#
# Each `spec` has all fields of the standard channel, with their types, enums and numeric ranges. The schemas
# set no defaults, and do not check the format of strings, the length of lists, rules that span several
# fields, or the status.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: gatewayclasses.gateway.networking.k8s.io
  labels: {hardway.dev/stand-in: gateway-api}
  annotations: {api-approved.kubernetes.io: "unapproved, a stand-in"}
spec:
  group: gateway.networking.k8s.io
  names: {kind: GatewayClass, plural: gatewayclasses, shortNames: [gc], categories: [gateway-api]}
  scope: Cluster
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns: &columns
        - {name: Controller, type: string, jsonPath: '.spec.controllerName'}
        - {name: Accepted, type: string, jsonPath: '.status.conditions[?(@.type=="Accepted")].status'}
      schema: &schema
        openAPIV3Schema:
          description: A GatewayClass names the controller that serves the Gateways of this class.
          type: object
          required: [spec]
          properties:
            spec:
              description: The desired state of the class.
              type: object
              required: [controllerName]
              properties:
                controllerName: {type: string, description: "The controller, as a domain and a path."}
                description: {type: string, description: A note for the users of the class.}
                parametersRef:
                  description: An object with settings for the controller.
                  type: object
                  required: [group, kind, name]
                  properties:
                    group: {type: string, description: The object's API group. The core group is the empty string.}
                    kind: {type: string, description: The object's kind.}
                    name: {type: string, description: The object's name.}
                    namespace: {type: string, description: The object's namespace. Omit it for a cluster-scoped kind.}
            status:
              description: The controller reports here whether it accepts the class, and which features it supports.
              type: object
              x-kubernetes-preserve-unknown-fields: true
    - {name: v1beta1, served: true, storage: false, subresources: {status: {}}, additionalPrinterColumns: *columns, schema: *schema}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: gateways.gateway.networking.k8s.io
  labels: {hardway.dev/stand-in: gateway-api}
  annotations: {api-approved.kubernetes.io: "unapproved, a stand-in"}
spec:
  group: gateway.networking.k8s.io
  names: {kind: Gateway, plural: gateways, shortNames: [gtw], categories: [gateway-api]}
  scope: Namespaced
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns: &columns
        - {name: Class, type: string, jsonPath: '.spec.gatewayClassName'}
        - {name: Address, type: string, jsonPath: '.status.addresses[*].value'}
        - {name: Programmed, type: string, jsonPath: '.status.conditions[?(@.type=="Programmed")].status'}
      schema: &schema
        openAPIV3Schema:
          description: A Gateway asks for a proxy that listens on some ports. Routes attach to it, and say where requests go.
          type: object
          required: [spec]
          properties:
            spec:
              description: The desired state of the Gateway.
              type: object
              required: [gatewayClassName, listeners]
              properties:
                gatewayClassName: {type: string, description: The GatewayClass whose controller serves this Gateway.}
                listeners:
                  description: The ports on which the Gateway accepts connections.
                  type: array
                  items:
                    type: object
                    required: [name, port, protocol]
                    properties:
                      name: {type: string, description: A name that is unique in the Gateway. A route's sectionName refers to it.}
                      port: &port {type: integer, format: int32, minimum: 1, maximum: 65535, description: The port number.}
                      protocol: {type: string, description: "HTTP, HTTPS, TLS, TCP, UDP, or a protocol that the controller defines."}
                      hostname: {type: string, description: "Accept only this host name. It may begin with `*.`. The default is all names."}
                      tls:
                        description: The TLS settings of a listener with the protocol HTTPS or TLS.
                        type: object
                        properties:
                          mode:
                            description: Whether the Gateway decrypts the traffic or passes it on. The default is Terminate.
                            type: string
                            enum: [Terminate, Passthrough]
                          certificateRefs:
                            description: The Secrets with the listener's certificates and keys.
                            type: array
                            items:
                              type: object
                              required: [name]
                              properties: &secret
                                group: &group {type: string, description: The object's API group. The core group is the empty string.}
                                kind: {type: string, description: The object's kind. The default is Secret.}
                                name: &name {type: string, description: The object's name.}
                                namespace: &namespace
                                  description: The object's namespace. Another one than the Gateway's needs a ReferenceGrant.
                                  type: string
                          options: {type: object, additionalProperties: {type: string}, description: TLS options that the controller defines.}
                      allowedRoutes:
                        description: The routes that may attach to this listener.
                        type: object
                        properties:
                          kinds:
                            description: The allowed kinds of routes. The default depends on the protocol.
                            type: array
                            items:
                              type: object
                              required: [kind]
                              properties:
                                group: {type: string, description: The route's API group. The default is that of the Gateway API.}
                                kind: {type: string, description: "The route's kind, such as HTTPRoute."}
                          namespaces:
                            description: The namespaces whose routes are allowed.
                            type: object
                            properties:
                              from:
                                description: All namespaces, those that the selector matches, or the Gateway's own. The default is Same.
                                type: string
                                enum: [All, Selector, Same]
                              selector: &selector
                                description: Selects namespaces by their labels, if `from` is Selector.
                                type: object
                                properties:
                                  matchLabels: {type: object, additionalProperties: {type: string}, description: Labels that must all be present.}
                                  matchExpressions:
                                    description: Requirements that must all be met.
                                    type: array
                                    items:
                                      type: object
                                      required: [key, operator]
                                      properties:
                                        key: {type: string, description: The label's key.}
                                        operator: {type: string, description: "In, NotIn, Exists or DoesNotExist."}
                                        values: {type: array, items: {type: string}, description: The values for In and NotIn.}
                addresses:
                  description: The addresses that the Gateway asks for. By default, the controller chooses one.
                  type: array
                  items:
                    type: object
                    properties:
                      type: {type: string, description: "IPAddress, Hostname, or a type that the controller defines. The default is IPAddress."}
                      value: {type: string, description: The address.}
                allowedListeners:
                  description: The ListenerSets that may add listeners to this Gateway.
                  type: object
                  properties:
                    namespaces:
                      description: The namespaces whose ListenerSets are allowed.
                      type: object
                      properties:
                        from: {type: string, enum: [All, Selector, Same, None], description: How the namespaces are chosen. The default is None.}
                        selector: *selector
                infrastructure:
                  description: Settings for the objects that the controller creates for this Gateway.
                  type: object
                  properties:
                    labels: {type: object, additionalProperties: {type: string}, description: Labels for those objects.}
                    annotations: {type: object, additionalProperties: {type: string}, description: Annotations for those objects.}
                    parametersRef:
                      description: An object in the Gateway's namespace with settings for the controller.
                      type: object
                      required: [group, kind, name]
                      properties:
                        group: *group
                        kind: &kind {type: string, description: The object's kind.}
                        name: *name
                tls:
                  description: The settings for client certificates.
                  type: object
                  properties:
                    backend:
                      description: The settings for connections from the Gateway to backends.
                      type: object
                      properties:
                        clientCertificateRef:
                          description: The Secret with the certificate that the Gateway presents to backends.
                          type: object
                          required: [name]
                          properties: *secret
                    frontend:
                      description: The settings for connections from clients to the Gateway.
                      type: object
                      required: [default]
                      properties:
                        default:
                          description: The settings for all HTTPS listeners whose port is not in perPort.
                          type: object
                          properties: &frontend
                            validation:
                              description: How the certificates of clients are verified.
                              type: object
                              required: [caCertificateRefs]
                              properties:
                                caCertificateRefs:
                                  description: The objects with the trusted CAs, usually ConfigMaps.
                                  type: array
                                  items:
                                    type: object
                                    required: [group, kind, name]
                                    properties: {group: *group, kind: *kind, name: *name, namespace: *namespace}
                                mode:
                                  description: Whether a client without a valid certificate is refused. The default is AllowValidOnly.
                                  type: string
                                  enum: [AllowValidOnly, AllowInsecureFallback]
                        perPort:
                          description: The settings for single ports.
                          type: array
                          items:
                            type: object
                            required: [port, tls]
                            properties:
                              port: *port
                              tls: {type: object, properties: *frontend, description: The settings for the HTTPS listeners of this port.}
            status:
              description: The controller reports the Gateway's addresses and conditions here, and the state of each listener.
              type: object
              x-kubernetes-preserve-unknown-fields: true
    - {name: v1beta1, served: true, storage: false, subresources: {status: {}}, additionalPrinterColumns: *columns, schema: *schema}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: httproutes.gateway.networking.k8s.io
  labels: {hardway.dev/stand-in: gateway-api}
  annotations: {api-approved.kubernetes.io: "unapproved, a stand-in"}
spec:
  group: gateway.networking.k8s.io
  names: {kind: HTTPRoute, plural: httproutes, categories: [gateway-api]}
  scope: Namespaced
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns: &columns
        - {name: Hostnames, type: string, jsonPath: '.spec.hostnames'}
      schema: &schema
        openAPIV3Schema:
          description: An HTTPRoute has rules that send the HTTP requests of a Gateway to Services.
          type: object
          required: [spec]
          properties:
            spec:
              description: The desired state of the route.
              type: object
              properties:
                parentRefs:
                  description: The Gateways to which the route attaches. Their listeners must allow that.
                  type: array
                  items:
                    type: object
                    required: [name]
                    properties:
                      group: {type: string, description: The parent's API group. The default is that of the Gateway API.}
                      kind: {type: string, description: The parent's kind. The default is Gateway.}
                      name: {type: string, description: The parent's name.}
                      namespace: {type: string, description: The parent's namespace. The default is the route's own.}
                      sectionName: {type: string, description: Attach only to the listener with this name.}
                      port: {type: integer, format: int32, minimum: 1, maximum: 65535, description: Attach only to the listeners of this port.}
                hostnames:
                  description: The route applies only to these host names. A name may begin with `*.`. The default is all names.
                  type: array
                  items: {type: string}
                rules:
                  description: >-
                    The rules of the route. If several match a request, an exact path wins, and then the longest prefix.
                    Among equal paths, a method counts first, then the number of headers, and then that of query parameters.
                  type: array
                  items:
                    type: object
                    properties:
                      name: {type: string, description: A name that is unique in the route.}
                      matches:
                        description: >-
                          The rule applies if a request meets all conditions of any one entry. Without entries, it applies to all requests.
                        type: array
                        items:
                          type: object
                          properties:
                            path:
                              description: A condition on the path. The default is the prefix `/`.
                              type: object
                              properties:
                                type:
                                  description: How the path is compared. A prefix matches whole segments. The default is PathPrefix.
                                  type: string
                                  enum: [Exact, PathPrefix, RegularExpression]
                                value: {type: string, description: The path. The default is `/`.}
                            method:
                              description: The method that the request must have.
                              type: string
                              enum: [GET, HEAD, POST, PUT, DELETE, CONNECT, OPTIONS, TRACE, PATCH]
                            headers:
                              description: The headers that the request must have. The case of their names is ignored.
                              type: array
                              items: &condition
                                type: object
                                required: [name, value]
                                properties:
                                  name: {type: string, description: The name.}
                                  value: {type: string, description: The value. Put a number in quotes.}
                                  type: {type: string, enum: [Exact, RegularExpression], description: How the value is compared. The default is Exact.}
                            queryParams: {type: array, items: *condition, description: The query parameters that the request must have.}
                      filters:
                        description: What is done to the requests of this rule, and to their responses.
                        type: array
                        items: &filter
                          type: object
                          required: [type]
                          properties:
                            type:
                              description: The kind of filter. The field of the same name has its settings.
                              type: string
                              enum: [RequestHeaderModifier, ResponseHeaderModifier, RequestRedirect, URLRewrite, RequestMirror, CORS, ExtensionRef]
                            requestHeaderModifier:
                              description: Changes the headers of the request.
                              type: object
                              properties: &headers
                                set:
                                  description: Headers that replace those of the same name.
                                  type: array
                                  items: &header
                                    type: object
                                    required: [name, value]
                                    properties:
                                      name: {type: string, description: The header's name.}
                                      value: {type: string, description: The header's value.}
                                add: {type: array, items: *header, description: Headers that are added to those of the same name.}
                                remove: {type: array, items: {type: string}, description: The names of the headers to remove.}
                            responseHeaderModifier: {type: object, properties: *headers, description: Changes the headers of the response.}
                            requestRedirect:
                              description: Responds with a redirect. The parts of the URL that are not given here come from the request.
                              type: object
                              properties:
                                scheme: {type: string, enum: [http, https], description: The new scheme.}
                                hostname: &hostname {type: string, description: The new host name.}
                                port: {type: integer, format: int32, minimum: 1, maximum: 65535, description: The new port.}
                                path: &path
                                  description: The new path.
                                  type: object
                                  required: [type]
                                  properties:
                                    type:
                                      description: Which part of the path is replaced. The field of the same name has the new text.
                                      type: string
                                      enum: [ReplaceFullPath, ReplacePrefixMatch]
                                    replaceFullPath: {type: string, description: Replaces the whole path.}
                                    replacePrefixMatch: {type: string, description: Replaces the prefix that the rule has matched.}
                                statusCode: {type: integer, enum: [301, 302, 303, 307, 308], description: The response's status. The default is 302.}
                            urlRewrite:
                              description: Changes the URL before the request goes to the backend.
                              type: object
                              properties: {hostname: *hostname, path: *path}
                            requestMirror:
                              description: Sends copies of requests to another backend, and ignores its responses.
                              type: object
                              required: [backendRef]
                              properties:
                                backendRef:
                                  description: The backend that gets the copies.
                                  type: object
                                  required: [name]
                                  properties:
                                    group: &group {type: string, description: The backend's API group. The default is the core group.}
                                    kind: &kind {type: string, description: The backend's kind. The default is Service.}
                                    name: &name {type: string, description: The backend's name.}
                                    namespace: &namespace
                                      description: The backend's namespace. Another one than the route's needs a ReferenceGrant.
                                      type: string
                                    port: &port
                                      description: The port of the Service, not its targetPort. A Service needs this field.
                                      type: integer
                                      format: int32
                                      minimum: 1
                                      maximum: 65535
                                percent: {type: integer, format: int32, minimum: 0, maximum: 100, description: The share of requests to copy. The default is all.}
                                fraction:
                                  description: The share of requests to copy, in place of `percent`.
                                  type: object
                                  required: [numerator]
                                  properties:
                                    numerator: {type: integer, format: int32, minimum: 0, description: The number of copied requests.}
                                    denominator: {type: integer, format: int32, minimum: 1, description: Out of how many requests. The default is 100.}
                            cors:
                              description: Tells browsers what the pages of other origins may request.
                              type: object
                              properties:
                                allowOrigins: {type: array, items: {type: string}, description: The origins whose pages may send requests.}
                                allowMethods:
                                  description: The methods that those pages may use.
                                  type: array
                                  items: {type: string, enum: [GET, HEAD, POST, PUT, DELETE, CONNECT, OPTIONS, TRACE, PATCH, "*"]}
                                allowHeaders: {type: array, items: {type: string}, description: The request headers that those pages may send.}
                                allowCredentials: {type: boolean, description: Whether those pages may send cookies and other credentials.}
                                exposeHeaders: {type: array, items: {type: string}, description: The response headers that those pages may read.}
                                maxAge: {type: integer, format: int32, minimum: 1, description: For how many seconds a browser may cache this. The default is 5.}
                            extensionRef:
                              description: An object in the route's namespace, with a filter that the controller defines.
                              type: object
                              required: [group, kind, name]
                              properties:
                                group: {type: string, description: The object's API group.}
                                kind: {type: string, description: The object's kind.}
                                name: {type: string, description: The object's name.}
                      backendRefs:
                        description: The Services that get the requests of this rule.
                        type: array
                        items:
                          type: object
                          required: [name]
                          properties:
                            group: *group
                            kind: *kind
                            name: *name
                            namespace: *namespace
                            port: *port
                            weight:
                              description: The backend's share of requests, relative to the sum of the rule's weights. The default is 1.
                              type: integer
                              format: int32
                              minimum: 0
                              maximum: 1000000
                            filters: {type: array, items: *filter, description: Filters for only the requests that go to this backend.}
                      timeouts:
                        description: Time limits, such as `500ms` or `1m30s`. `0s` means no limit.
                        type: object
                        properties:
                          request: {type: string, description: The limit for the Gateway's response to the client.}
                          backendRequest: {type: string, description: The limit for one request from the Gateway to a backend.}
            status:
              description: For each parent, its controller reports here whether it accepts the route and has found the backends.
              type: object
              x-kubernetes-preserve-unknown-fields: true
    - {name: v1beta1, served: true, storage: false, subresources: {status: {}}, additionalPrinterColumns: *columns, schema: *schema}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: referencegrants.gateway.networking.k8s.io
  labels: {hardway.dev/stand-in: gateway-api}
  annotations: {api-approved.kubernetes.io: "unapproved, a stand-in"}
spec:
  group: gateway.networking.k8s.io
  names: {kind: ReferenceGrant, plural: referencegrants, shortNames: [refgrant], categories: [gateway-api]}
  scope: Namespaced
  versions:
    - name: v1beta1
      served: true
      storage: true
      schema: &schema
        openAPIV3Schema:
          description: A ReferenceGrant lets routes or Gateways of other namespaces refer to objects in its own namespace.
          type: object
          required: [spec]
          properties:
            spec:
              description: The references that are allowed.
              type: object
              required: [from, to]
              properties:
                from:
                  description: The objects that may have such references.
                  type: array
                  items:
                    type: object
                    required: [group, kind, namespace]
                    properties:
                      group: &group {type: string, description: Their API group. The core group is the empty string.}
                      kind: {type: string, description: "Their kind, such as HTTPRoute or Gateway."}
                      namespace: {type: string, description: Their namespace.}
                to:
                  description: The objects in this namespace to which they may refer.
                  type: array
                  items:
                    type: object
                    required: [group, kind]
                    properties:
                      group: *group
                      kind: {type: string, description: "Their kind, such as Service or Secret."}
                      name: {type: string, description: Allow only the object with this name. The default is all objects of the kind.}
    - {name: v1, served: true, storage: false, schema: *schema}

# A gateway for OTLP. With clustering, a pod that stops during an outage hands its data to another one.
alloy:
  clustering:
    enabled: true
  extraPorts:
    - { name: otlp-grpc, port: 4317, targetPort: 4317, appProtocol: grpc }
    - { name: otlp-http, port: 4318, targetPort: 4318 }
controller:
  type: deployment
  replicas: 2
  updateStrategy:
    rollingUpdate: { maxUnavailable: 0, maxSurge: 1 }
service:
  internalTrafficPolicy: Local

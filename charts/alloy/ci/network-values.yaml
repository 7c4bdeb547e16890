# Closed but for what is needed; reached from outside.
alloy:
  clustering: { enabled: true, portName: peers }
  extraPorts:
    - { name: faro, port: 12347, targetPort: 12347, nodePort: 31130 }
    - { name: syslog, port: 514, targetPort: 1514, protocol: UDP }
controller:
  type: deployment
  replicas: 3
  dnsConfig: { options: [{ name: ndots, value: "2" }] }
networkPolicy:
  enabled: true
service:
  type: NodePort
  externalTrafficPolicy: Local
ingress:
  enabled: true
  ingressClassName: nginx
  annotations: { nginx.ingress.kubernetes.io/proxy-body-size: 4m }
  hosts: [faro.example.com, faro.example.org]
  tls:
    - { secretName: faro-tls, hosts: [faro.example.com] }

---
# Source: alloy/templates/configmap.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: r-alloy
  namespace: monitoring
  labels:
    app.kubernetes.io/instance: r
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: alloy
    app.kubernetes.io/version: 0.7.0
    helm.sh/chart: alloy-0.7.0
data:
  "config.alloy": |2
    logging {
    	level  = "info"
    	format = "logfmt"
    }
---
# Source: alloy/templates/service-handover.yaml
apiVersion: v1
kind: Service
metadata:
  name: r-alloy-handover
  namespace: monitoring
  labels:
    app.kubernetes.io/component: handover
    app.kubernetes.io/instance: r
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: alloy
    app.kubernetes.io/version: 0.7.0
    helm.sh/chart: alloy-0.7.0
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: alloy
    app.kubernetes.io/instance: r
---
# Source: alloy/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: r-alloy
  namespace: monitoring
  labels:
    app.kubernetes.io/component: http
    app.kubernetes.io/instance: r
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: alloy
    app.kubernetes.io/version: 0.7.0
    helm.sh/chart: alloy-0.7.0
spec:
  type: ClusterIP
  internalTrafficPolicy: Cluster
  selector:
    app.kubernetes.io/name: alloy
    app.kubernetes.io/instance: r
  ports:
    - name: http-metrics
      port: 12345
      targetPort: 12345
      protocol: TCP
---
# Source: alloy/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: r-alloy
  namespace: monitoring
  labels:
    app.kubernetes.io/instance: r
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: alloy
    app.kubernetes.io/version: 0.7.0
    helm.sh/chart: alloy-0.7.0
automountServiceAccountToken: false
---
# Source: alloy/templates/tests/rollout.yaml
apiVersion: v1
kind: Pod
metadata:
  name: r-alloy-test-dc8cca8a
  namespace: monitoring
  labels:
    app.kubernetes.io/instance: r
    app.kubernetes.io/name: r-alloy-test
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  automountServiceAccountToken: false
  containers:
  - args:
    - doctor
    - --wait=280s
    - --only-configuration
    - --expect=/etc/alloy
    - --insecure-skip-verify
    - --url=http://r-alloy.monitoring:12345
    image: alloy:0.7.0
    imagePullPolicy: IfNotPresent
    name: doctor
    resources:
      requests:
        cpu: 50m
        memory: 64Mi
    securityContext:
      allowPrivilegeEscalation: false
      capabilities:
        drop:
        - ALL
      readOnlyRootFilesystem: true
    terminationMessagePolicy: FallbackToLogsOnError
    volumeMounts:
    - mountPath: /etc/alloy
      name: config
  enableServiceLinks: false
  restartPolicy: Never
  securityContext:
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    runAsGroup: 65532
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile:
      type: RuntimeDefault
  serviceAccountName: r-alloy
  volumes:
  - configMap:
      name: r-alloy
    name: config
---
# Source: alloy/templates/validate.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: r-alloy-validate
  namespace: monitoring
  labels:
    app.kubernetes.io/instance: r
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: r-alloy-validate
    app.kubernetes.io/version: 0.7.0
    helm.sh/chart: alloy-0.7.0
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: "-1"
automountServiceAccountToken: false
---
# Source: alloy/templates/validate.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: r-alloy-validate
  namespace: monitoring
  labels:
    app.kubernetes.io/instance: r
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: r-alloy-validate
    app.kubernetes.io/version: 0.7.0
    helm.sh/chart: alloy-0.7.0
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: "-1"
data:
  "config.alloy": |2
    logging {
    	level  = "info"
    	format = "logfmt"
    }
---
# Source: alloy/templates/validate.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: r-alloy-validate-078756ba
  namespace: monitoring
  labels:
    app.kubernetes.io/instance: r
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: r-alloy-validate
    app.kubernetes.io/version: 0.7.0
    helm.sh/chart: alloy-0.7.0
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      annotations:
        linkerd.io/inject: disabled
      labels:
        app.kubernetes.io/instance: r
        app.kubernetes.io/name: r-alloy-validate
        sidecar.istio.io/inject: "false"
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - validate
        - /etc/alloy/config.alloy
        env:
        - name: K8S_NODE_NAME
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_IP
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        - name: ALLOY_CLUSTER_HANDOVER_ADDRESS
          value: r-alloy-handover.monitoring:12346
        - name: ALLOY_CLUSTER_ADVERTISE_ADDRESS
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        - name: ALLOY_CLUSTER_OPTIONAL_KEYS_FILE
          value: /etc/alloy-cluster/keys
        - name: ALLOY_STORAGE_KEEP_FREE
          value: "true"
        - name: ALLOY_STORAGE_EPHEMERAL
          value: "true"
        - name: ALLOY_CLUSTER_LEAVE_TIMEOUT
          value: 75s
        image: alloy:0.7.0
        imagePullPolicy: IfNotPresent
        name: alloy
        resources:
          requests:
            cpu: 50m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /etc/alloy
          name: config
      enableServiceLinks: false
      restartPolicy: Never
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: r-alloy-validate
      volumes:
      - configMap:
          name: r-alloy-validate
        name: config
---
# Source: alloy/templates/workload.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: r-alloy
  namespace: monitoring
  labels:
    app.kubernetes.io/instance: r
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: alloy
    app.kubernetes.io/version: 0.7.0
    helm.sh/chart: alloy-0.7.0
spec:
  replicas: 1
  minReadySeconds: 10
  revisionHistoryLimit: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: alloy
      app.kubernetes.io/instance: r
  template:
    metadata:
      annotations:
        kubectl.kubernetes.io/default-container: alloy
      labels:
        app.kubernetes.io/instance: r
        app.kubernetes.io/name: alloy
    spec:
      serviceAccountName: r-alloy
      automountServiceAccountToken: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      dnsPolicy: ClusterFirst
      enableServiceLinks: false
      terminationGracePeriodSeconds: 90
      containers:
        - name: alloy
          image: alloy:0.7.0
          imagePullPolicy: IfNotPresent
          args:
            - run
            - /etc/alloy/config.alloy
            - --storage.path=/var/lib/alloy
            - --storage.max-size=4GiB
            - --server.http.listen-addr=0.0.0.0:12345
          env:
            - name: K8S_NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: ALLOY_CLUSTER_HANDOVER_ADDRESS
              value: r-alloy-handover.monitoring:12346
            - name: ALLOY_CLUSTER_ADVERTISE_ADDRESS
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: ALLOY_CLUSTER_OPTIONAL_KEYS_FILE
              value: /etc/alloy-cluster/keys
            - name: ALLOY_STORAGE_KEEP_FREE
              value: "true"
            - name: ALLOY_STORAGE_EPHEMERAL
              value: "true"
            - name: ALLOY_CLUSTER_LEAVE_TIMEOUT
              value: 75s
          ports:
            - name: http-metrics
              containerPort: 12345
              protocol: TCP
          startupProbe:
            failureThreshold: 120
            httpGet:
              path: /-/ready
              port: 12345
              scheme: HTTP
            periodSeconds: 5
            timeoutSeconds: 1
          readinessProbe:
            httpGet:
              path: /-/ready
              port: 12345
              scheme: HTTP
            timeoutSeconds: 1
          resources:
            requests:
              cpu: 100m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - name: config
              mountPath: /etc/alloy
              readOnly: true
            - name: storage
              mountPath: /var/lib/alloy
            - name: tmp
              mountPath: /tmp
            - name: cluster-keys
              mountPath: /etc/alloy-cluster
              readOnly: true
      volumes:
        - name: config
          configMap:
            name: r-alloy
        - name: tmp
          emptyDir:
            sizeLimit: 64Mi
        - name: storage
          emptyDir:
            sizeLimit: 5Gi
        - name: cluster-keys
          secret:
            secretName: r-alloy-member-keys
            optional: true
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/instance: r
                  app.kubernetes.io/name: alloy
              topologyKey: kubernetes.io/hostname
            weight: 100
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/instance: r
              app.kubernetes.io/name: alloy

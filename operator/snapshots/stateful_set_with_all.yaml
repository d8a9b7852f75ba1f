apiVersion: apps/v1
kind: StatefulSet
metadata:
  annotations:
    fairlead.dev/asked-of-pod: 6a14a1a8e2dc22bf927bece80d8e30463bef275f71b3595fedd5cfbfeb873a6c
    fairlead.dev/template-version: 76d4a00270
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/instance: broker
    app.kubernetes.io/managed-by: fairlead-operator
    app.kubernetes.io/name: fairlead
  name: broker
  namespace: shop
  ownerReferences:
  - apiVersion: fairlead.dev/v1alpha1
    controller: true
    kind: BrokerCluster
    name: broker
    uid: 1b4e28ba-2fa1-11d2-883f-0016d3cca427
spec:
  podManagementPolicy: Parallel
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/instance: broker
      app.kubernetes.io/name: fairlead
  serviceName: broker-pods
  template:
    metadata:
      annotations:
        prometheus.io/path: /metrics
        prometheus.io/port: "15672"
        prometheus.io/scrape: "true"
      labels:
        app.kubernetes.io/component: broker
        app.kubernetes.io/instance: broker
        app.kubernetes.io/managed-by: fairlead-operator
        app.kubernetes.io/name: fairlead
    spec:
      affinity: null
      automountServiceAccountToken: false
      containers:
      - args:
        - --config
        - /etc/fairlead/config
        - --config
        - /etc/fairlead/secrets
        - --config
        - /etc/fairlead/operator-keys
        env:
        - name: FAIRLEAD_METRICS_TOKEN_FILE
          value: /etc/fairlead/operator-keys/metrics-token
        image: example.org/fairlead:1
        imagePullPolicy: Always
        livenessProbe:
          httpGet:
            path: /health/live
            port: http
          timeoutSeconds: 5
        name: broker
        ports:
        - containerPort: 5672
          name: amqp
          protocol: TCP
        - containerPort: 15672
          name: http
          protocol: TCP
        readinessProbe:
          httpGet:
            path: /health/ready
            port: http
          periodSeconds: 1
          timeoutSeconds: 2
        resources:
          limits:
            memory: 2Gi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 600
          httpGet:
            path: /health/live
            port: http
          periodSeconds: 1
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /etc/fairlead/config
          name: config
          readOnly: true
        - mountPath: /etc/fairlead/secrets
          name: secrets
          readOnly: true
        - mountPath: /var/lib/fairlead
          name: data
        - mountPath: /etc/fairlead/operator-keys
          name: operator-keys
          readOnly: true
      enableServiceLinks: false
      imagePullSecrets:
      - name: registry
      nodeSelector:
        disk: fast
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 60
      tolerations:
      - key: broker
        operator: Exists
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: DoNotSchedule
      volumes:
      - configMap:
          name: broker-config
        name: config
      - name: secrets
        secret:
          items:
          - key: users.yaml
            path: users.yaml
          secretName: broker-admin
      - name: operator-keys
        secret:
          secretName: broker-keys
  volumeClaimTemplates:
  - metadata:
      annotations:
        argocd.argoproj.io/compare-options: IgnoreExtraneous
        argocd.argoproj.io/sync-options: Prune=false,Delete=false
      labels:
        app.kubernetes.io/component: broker
        app.kubernetes.io/instance: broker
        app.kubernetes.io/managed-by: fairlead-operator
        app.kubernetes.io/name: fairlead
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 100Gi
      storageClassName: gp3

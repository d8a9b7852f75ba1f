apiVersion: v1
kind: Pod
metadata:
  labels:
    app.kubernetes.io/component: restore
    app.kubernetes.io/instance: broker
    app.kubernetes.io/managed-by: fairlead-operator
    app.kubernetes.io/name: fairlead
  name: broker-restore
  namespace: shop
  ownerReferences:
  - apiVersion: fairlead.dev/v1alpha1
    controller: true
    kind: BrokerCluster
    name: broker
    uid: 1b4e28ba-2fa1-11d2-883f-0016d3cca427
spec:
  affinity:
    nodeAffinity: null
  automountServiceAccountToken: false
  containers:
  - args:
    - backup
    - restore
    - --result-file=/dev/termination-log
    - /backups/shop
    - /var/lib/fairlead
    - --name=monday
    env: []
    image: a:1
    imagePullPolicy: IfNotPresent
    name: backup
    resources:
      limits:
        memory: 512Mi
      requests:
        cpu: 100m
        memory: 128Mi
    securityContext:
      allowPrivilegeEscalation: false
      capabilities:
        drop:
        - ALL
      readOnlyRootFilesystem: true
    terminationMessagePolicy: FallbackToLogsOnError
    volumeMounts:
    - mountPath: /backups
      name: backups
    - mountPath: /var/lib/fairlead
      name: data
  enableServiceLinks: false
  imagePullSecrets: []
  nodeSelector: {}
  restartPolicy: OnFailure
  securityContext:
    fsGroup: 10001
    fsGroupChangePolicy: OnRootMismatch
    runAsGroup: 10001
    runAsNonRoot: true
    runAsUser: 10001
    seccompProfile:
      type: RuntimeDefault
  serviceAccountName: null
  tolerations: []
  volumes:
  - name: backups
    persistentVolumeClaim:
      claimName: copies
  - name: data
    persistentVolumeClaim:
      claimName: data-broker-0

apiVersion: batch/v1
kind: CronJob
metadata:
  labels:
    app.kubernetes.io/component: backup
    app.kubernetes.io/managed-by: fairlead-operator
    app.kubernetes.io/name: fairlead
    fairlead.dev/backup: nightly
    fairlead.dev/backup-uid: 1b4e28ba-2fa1-11d2-883f-0016d3cca427
    fairlead.dev/backup-version: 10d56a1a
  name: nightly-backup
  namespace: shop
  ownerReferences:
  - apiVersion: fairlead.dev/v1alpha1
    controller: true
    kind: Backup
    name: nightly
    uid: 1b4e28ba-2fa1-11d2-883f-0016d3cca427
spec:
  concurrencyPolicy: Forbid
  failedJobsHistoryLimit: 1
  jobTemplate:
    metadata:
      labels:
        app.kubernetes.io/component: backup
        app.kubernetes.io/managed-by: fairlead-operator
        app.kubernetes.io/name: fairlead
        fairlead.dev/backup: nightly
        fairlead.dev/backup-uid: 1b4e28ba-2fa1-11d2-883f-0016d3cca427
        fairlead.dev/backup-version: 10d56a1a
    spec:
      activeDeadlineSeconds: 21600
      backoffLimit: 3
      template:
        metadata:
          labels:
            app.kubernetes.io/component: backup
            app.kubernetes.io/managed-by: fairlead-operator
            app.kubernetes.io/name: fairlead
            fairlead.dev/backup: nightly
            fairlead.dev/backup-uid: 1b4e28ba-2fa1-11d2-883f-0016d3cca427
            fairlead.dev/backup-version: 10d56a1a
        spec:
          automountServiceAccountToken: false
          containers:
          - args:
            - backup
            - create
            - --result-file=/dev/termination-log
            - s3://b/shop
            - --source=shop/nightly
            - --keep=7
            env:
            - name: AWS_ENDPOINT_URL_S3
              value: https://s3.example
            - name: AWS_ALLOW_HTTP
              value: "false"
            - name: AWS_CA_BUNDLE
              value: /etc/storage-ca/ca.crt
            - name: AWS_ACCESS_KEY_ID
              valueFrom:
                secretKeyRef:
                  key: AWS_ACCESS_KEY_ID
                  name: keys
            - name: AWS_SECRET_ACCESS_KEY
              valueFrom:
                secretKeyRef:
                  key: AWS_SECRET_ACCESS_KEY
                  name: keys
            - name: FAIRLEAD_URL
              value: https://broker.shop.svc:15671
            - name: FAIRLEAD_CACERT
              value: /etc/broker-ca/ca.crt
            - name: FAIRLEAD_USER
              valueFrom:
                secretKeyRef:
                  key: username
                  name: broker-admin
            - name: FAIRLEAD_PASSWORD
              valueFrom:
                secretKeyRef:
                  key: password
                  name: broker-admin
            image: a:1
            imagePullPolicy: IfNotPresent
            name: backup
            resources:
              limits:
                memory: 256Mi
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
            - mountPath: /etc/storage-ca
              name: storage-ca
              readOnly: true
            - mountPath: /etc/broker-ca
              name: broker-ca
              readOnly: true
          enableServiceLinks: false
          restartPolicy: Never
          securityContext:
            fsGroup: 10001
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 10001
            runAsNonRoot: true
            runAsUser: 10001
            seccompProfile:
              type: RuntimeDefault
          volumes:
          - name: storage-ca
            secret:
              items:
              - key: ca.crt
                path: ca.crt
              secretName: ca
          - name: broker-ca
            secret:
              items:
              - key: ca.crt
                path: ca.crt
              secretName: pair
  schedule: 0 3 * * *
  successfulJobsHistoryLimit: 1
  suspend: false
  timeZone: Etc/UTC

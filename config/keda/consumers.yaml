# Consumers of the queue `orders` (see config/kubernetes/cluster.yaml), which KEDA 2.16 or later scales from 0 to 10 pods.
# Set ADDRESS to the registry path that you pushed the image to, and NAMESPACE to the namespace of the cluster:
#
#     sed "s|ADDRESS|$ADDRESS|; s|NAMESPACE|$NAMESPACE|" config/keda/consumers.yaml | kubectl apply --namespace $NAMESPACE -f -

# KEDA's user. The tag allows it to use the HTTP API. Without patterns, it can count messages but not read or publish them.
apiVersion: fairlead.dev/v1alpha1
kind: User
metadata:
  name: keda
spec:
  clusterRef: {name: cluster}
  tags: [management]
  permissions: [{vhost: /}]
---
# For AMQP, the URI in the user's Secret contains the address, the login and the virtual host.
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: fairlead-amqp
spec:
  secretTargetRef:
    - {parameter: host, name: keda-binding, key: uri}
---
# For HTTP, each trigger gives the address.
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: fairlead-http
spec:
  secretTargetRef:
    - {parameter: username, name: keda-binding, key: username}
    - {parameter: password, name: keda-binding, key: password}
---
# The trigger that asks for the most pods decides. Keep only the triggers that you need.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: consumers
spec:
  scaleTargetRef: {name: consumers}
  minReplicaCount: 0
  maxReplicaCount: 10
  triggers:
    # One pod per 20 ready messages. AMQP does not report the messages that consumers have already received.
    - name: ready
      type: rabbitmq
      metadata: {protocol: amqp, queueName: orders, mode: QueueLength, value: "20"}
      authenticationRef: {name: fairlead-amqp}
    # One pod per 30 ready or unacknowledged messages. This keeps the last pod until it has finished its work.
    - name: unfinished
      type: rabbitmq
      metadata: {protocol: http, host: "http://cluster.NAMESPACE.svc:15672", vhostName: /, queueName: orders, mode: QueueLength, value: "30"}
      authenticationRef: {name: fairlead-http}
    # One pod per 50 messages published per second. This adds pods before a backlog builds up.
    - name: rate
      type: rabbitmq
      metadata: {protocol: http, host: "http://cluster.NAMESPACE.svc:15672", vhostName: /, queueName: orders, mode: MessageRate, value: "50"}
      authenticationRef: {name: fairlead-http}
---
# Your application goes here. The Deployment has no `replicas`, because KEDA sets that field.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: consumers
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: consumers}
  template:
    metadata:
      labels: {app.kubernetes.io/name: consumers}
    spec:
      containers:
        - name: consumer
          image: ADDRESS/fairlead:1.0.0-rc.1
          # A small prefetch count leaves the backlog in the queue, where new pods can take it.
          args: [receive, --forever, --capacity, "10", --ack-frequency, "1", orders]
          envFrom:
            - secretRef: {name: shop-binding}
          env:
            - {name: FAIRLEAD_BROKER, value: $(username)/$(password)@$(host):$(port)}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile: {type: RuntimeDefault}
      terminationGracePeriodSeconds: 5
